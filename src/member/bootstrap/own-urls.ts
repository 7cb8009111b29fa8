import { comparableUrl } from "../../base/address.ts";
import type { InitialMember } from "../../replica/config.ts";
import type { Resolved } from "./resolved-urls.ts";

/** A new member's name and URLs, and its initial cluster. */
export interface FirstCluster {
  readonly name: string;
  /** The peer URLs that it advertises. */
  readonly advertised: readonly string[];
  readonly cluster: readonly InitialMember[];
}

/**
 * Validates the initial cluster. Returns etcd's error text, or null. `resolved` is the result of
 * resolving the URLs.
 */
export function firstClusterError(
  { name, advertised, cluster }: FirstCluster,
  resolved: Resolved | Error = comparableUrl,
): string | null {
  const own = cluster.find((member) => member.name === name);
  if (own === undefined) {
    return `couldn't find local name "${name}" in the initial cluster configuration`;
  }
  return ownUrlsError(name, { advertised, listed: own.peerUrls }, resolved) ?? twice(cluster);
}

/** Checks that the advertised URLs resolve to the same addresses as the listed ones. */
function ownUrlsError(
  name: string,
  { advertised, listed }: { advertised: readonly string[]; listed: readonly string[] },
  resolved: Resolved | Error,
): string | null {
  const why =
    resolved instanceof Error
      ? resolved.message
      : difference(advertised.map(resolved).sort(), listed.map(resolved).sort());
  if (why === null) return null;
  const reported = advertised.join(",");
  const missing = listed.filter((url) => !advertised.includes(url));
  if (missing.length > 0) {
    const which = missing.map((url) => `${name}=${url}`).join(",");
    const from = `--initial-advertise-peer-urls=${reported}`;
    return `--initial-cluster has ${which} but missing from ${from} (${why})`;
  }
  const extra = advertised.filter((url) => !listed.includes(url));
  // etcd shows the advertised URLs here once more, not those of the cluster.
  const named = advertised.map((url) => `${name}=${url}`).join(",");
  const flag = `--initial-advertise-peer-urls has ${extra.join(",")}`;
  return `${flag} but missing from --initial-cluster=${named}`;
}

function twice(cluster: readonly InitialMember[]): string | null {
  const all = cluster.flatMap((member) => member.peerUrls);
  if (new Set(all).size === all.length) return null;
  const shown = cluster.flatMap((each) => each.peerUrls.map((url) => `${each.name}=${url}`));
  return `initial cluster ${shown.sort().join(",")} has duplicate url`;
}

/** etcd's text for the difference between two sorted URL lists; null if they are equal. */
function difference(a: readonly string[], b: readonly string[]): string | null {
  const quoted = (urls: readonly string[]): string =>
    `[${urls.map((url) => `"${url}"`).join(" ")}]`;
  if (a.length !== b.length) return `len(${quoted(a)}) != len(${quoted(b)})`;
  const at = a.findIndex((url, index) => url !== b[index]);
  return at < 0 ? null : `resolved urls: "${a[at]}" != "${b[at]}"`;
}
