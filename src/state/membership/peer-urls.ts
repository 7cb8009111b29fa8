import { parseUrl } from "../../base/address.ts";

/**
 * Validates and sorts the peer URLs of a new member. Returns null if the list is empty or etcd
 * would reject a URL: such a URL in the log would crash an etcd member at every start.
 */
export function readPeerUrls(given: readonly string[]): readonly string[] | null {
  const urls: string[] = [];
  for (const url of given) {
    const parsed = parseUrl(url, Infinity);
    if ("error" in parsed) return null;
    const { address, text } = parsed.value;
    if (address.kind === "unix" && address.path === "") return null;
    urls.push(text);
  }
  return urls.length > 0 ? urls.sort() : null;
}
