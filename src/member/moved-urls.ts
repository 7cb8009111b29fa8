import { comparableUrl } from "../base/address.ts";
import type { MemberConfig } from "../replica/config.ts";

/** A restart may leave the flag out, so its default says nothing about the member's address. */
export const DEFAULT_URL = "http://localhost:2380";

/** A member whose flags have other peer URLs than its data directory. */
export interface MovedUrls {
  /** One sentence that names both. */
  readonly finding: string;
  /** The command that stores the URLs of the flags. It needs a quorum. */
  readonly command: string;
}

/** Null if the flags name one of the stored peer URLs of `member`, or none at all. */
export function movedUrls(
  member: { readonly id: bigint; readonly peerUrls: readonly string[] } | undefined,
  { initialAdvertisePeerUrls }: Pick<MemberConfig, "initialAdvertisePeerUrls">,
): MovedUrls | null {
  const given = initialAdvertisePeerUrls.map(({ text }) => text);
  if (member === undefined || given.join() === DEFAULT_URL) return null;
  const stored = member.peerUrls.map((url) => comparableUrl(url));
  if (given.some((url) => stored.includes(comparableUrl(url)))) return null;
  return {
    finding:
      `--initial-advertise-peer-urls is ${given.join()}, but the members connect to the stored ` +
      `peer URL ${member.peerUrls.join()}.`,
    command: `skeinctl member update ${member.id.toString(16)} --peer-urls ${given.join()}`,
  };
}
