import { type MemberUrl, parseUrl } from "../../base/address.ts";
import { canonicalIp } from "../../base/ip.ts";
import type { Parsed } from "../../base/go/go-number.ts";

/**
 * Parses a comma separated list of URLs; the result is sorted and without duplicates. An empty text
 * gives an empty list.
 */
export function parseUrls(text: string): Parsed<readonly MemberUrl[]> {
  const urls = new Map<string, MemberUrl>();
  if (text === "") return { value: [] };
  for (const part of text.split(",")) {
    const parsed = parseUrl(part);
    if ("error" in parsed) return parsed;
    urls.set(parsed.value.text, parsed.value);
  }
  return { value: [...urls.values()].sort((a, b) => (a.text < b.text ? -1 : 1)) };
}

/**
 * Listeners need an IP address, not a host name: etcd's error for the first URL with a name, or
 * null.
 */
export function bindError(urls: readonly MemberUrl[]): string | null {
  for (const { address, text } of urls) {
    if (address.kind === "unix" || address.host === "localhost") continue;
    if (canonicalIp(address.host) === null) return `expected IP in URL for binding (${text})`;
  }
  return null;
}

/** Advertised URLs need a host: etcd's error for the first one without, or null. */
export function hostError(urls: readonly MemberUrl[]): string | null {
  for (const { address, text } of urls) {
    if (address.kind === "tcp" && address.host === "") return `unexpected empty host (${text})`;
  }
  return null;
}
