// A restore records the cluster that its data came from, in `member/restored-from`. The restored
// ids come from flags, so with another token only this record connects the two clusters
// (docs/design/split-brain.md).

import { comparableUrl } from "../../base/address.ts";
import type { Disk } from "../../platform/disk.ts";
import type { BackendReader } from "../backend/backend.ts";
import { Marks } from "../marks.ts";
import { SchemaError } from "../schema/error.ts";
import { readMembers } from "../schema/members.ts";

/** A member of the source, or of a cluster that may be the source. */
interface Peer {
  readonly id: bigint;
  readonly peerUrls: readonly string[];
}

/** The cluster that a snapshot or a backup was taken from. */
export interface RestoreSource {
  /** Hexadecimal. Null after a restore from a snapshot file, which does not hold it. */
  readonly clusterId: string | null;
  readonly members: readonly Peer[];
}

/** The ids in the request of a peer whose cluster id does not show that it is the source. */
export interface UnrelatedDial {
  /** Hexadecimal. */
  readonly clusterId: string;
  /** The member that the peer expects at this address. */
  readonly dialledId: bigint | null;
}

/** Records the members in `snapshot` durably. @throws DiskError. */
export function writeRestoreSource(
  disk: Disk,
  dataDir: string,
  snapshot: BackendReader,
  clusterId: string | null,
): void {
  saveRestoreSource(disk, dataDir, { clusterId, members: membersIn(snapshot) });
}

/** Records `source` durably. @throws DiskError. */
export function saveRestoreSource(disk: Disk, dataDir: string, source: RestoreSource): void {
  const { clusterId } = source;
  const members = source.members.map(({ id, peerUrls }) => ({ id: id.toString(16), peerUrls }));
  new Marks(disk, dataDir).set("restored-from", JSON.stringify({ clusterId, members }));
}

/** A restore replaces the members, so damage in their records must not prevent it. */
function membersIn(snapshot: BackendReader): readonly Peer[] {
  try {
    return readMembers(snapshot);
  } catch (error) {
    if (error instanceof SchemaError) return [];
    throw error;
  }
}

/** Null if there is no readable record, as after a restore by etcdutl. @throws DiskError. */
export function readRestoreSource(disk: Disk, dataDir: string): RestoreSource | null {
  const marks = new Marks(disk, dataDir);
  if (!marks.has("restored-from")) return null;
  const text = marks.read("restored-from");
  try {
    const { clusterId, members } = JSON.parse(text) as {
      clusterId: string | null;
      members: { id: string; peerUrls: string[] }[];
    };
    const parse = ({ id, peerUrls }: (typeof members)[number]): Peer => {
      return { id: BigInt(`0x${id}`), peerUrls: peerUrls.map(String) };
    };
    return { clusterId, members: members.map(parse) };
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof TypeError) return null;
    throw error;
  }
}

/** True if the two lists have a URL in common, however they spell it. */
export function sharesUrl(urls: readonly string[], others: readonly string[]): boolean {
  return urls.some((url) => others.map(comparableUrl).includes(comparableUrl(url)));
}

/**
 * True if the member with the peer URLs `ownUrls` has taken the place of one in `source`.
 * Otherwise it is a copy, which may run alongside the source.
 */
export function replacesSource(source: RestoreSource, ownUrls: readonly string[]): boolean {
  return source.members.some(({ peerUrls }) => sharesUrl(peerUrls, ownUrls));
}

/** True if `peer` is a member of `source`, or has succeeded one at its address. */
export function isSourceMember({ members }: RestoreSource, peer: Peer): boolean {
  return members.some(({ id, peerUrls }) => id === peer.id || sharesUrl(peerUrls, peer.peerUrls));
}

/**
 * True if the cluster that the member at `ownUrls` was meant to replace has dialled it. That
 * cluster may have changed its members since, so any trace counts. The dialled address alone is
 * no trace, because a foreign cluster may have been given it by mistake.
 */
export function isDialOfSource(
  source: RestoreSource | null,
  ownUrls: readonly string[],
  dial: Peer & UnrelatedDial,
): boolean {
  if (source === null || !replacesSource(source, ownUrls)) return false;
  return (
    dial.clusterId === source.clusterId ||
    isSourceMember(source, dial) ||
    source.members.some(({ id }) => id === dial.dialledId)
  );
}
