import type { KvHash } from "../../service/maintenance/kv-hashes.ts";
import type { PeerHash } from "./peer-hashes.ts";

/** Stands for a member id when it is unknown whose data is wrong. */
export const WHOLE_CLUSTER = 0n;

/** A member whose data cannot be right, and the reason. */
export interface Suspect {
  readonly id: bigint;
  readonly reason: string;
}

/** The hashes that a leader has at the end of a periodic check. */
export interface Round {
  readonly memberId: bigint;
  /** The leader's hash at its newest revision, before the requests to the peers. */
  readonly first: KvHash;
  /** The leader's hash after the responses and a linearizable read. */
  readonly second: KvHash;
  /** The hashes of the other members, at the revision of `first`. */
  readonly peers: readonly PeerHash[];
}

/** True when two hashes of one revision can be compared, and are not the same. */
export function differs(own: KvHash, other: Pick<KvHash, "hash" | "compactRevision">): boolean {
  return own.hasKeys && other.compactRevision === own.compactRevision && other.hash !== own.hash;
}

/**
 * The first member whose data must be wrong, by the rules of etcd's leader. Null if there is none.
 */
export function suspectOf({ memberId, first, second, peers }: Round): Suspect | null {
  if (first.hashRevision === second.hashRevision && differs(first, second)) {
    return { id: memberId, reason: "its hash changed, and its revision did not" };
  }
  for (const { id, answer } of peers) {
    if (answer === null) continue;
    const { revision, compactRevision } = answer;
    if (revision > second.hashRevision) {
      return { id, reason: "its revision is above the leader's" };
    }
    if (compactRevision > second.compactRevision) {
      return { id, reason: "its compacted revision is above the leader's" };
    }
    if (differs(first, answer)) return { id, reason: "its hash is not the leader's" };
  }
  return null;
}

/**
 * Compares the hashes of one compaction. On a mismatch, returns the members that differ from the
 * majority, or `WHOLE_CLUSTER` if there is no majority.
 */
export function judgeCompaction(
  memberId: bigint,
  own: KvHash,
  peers: readonly PeerHash[],
): "agreed" | "incomplete" | readonly bigint[] {
  if (!own.hasKeys) return "incomplete";
  const reported = peers.filter(({ answer }) => answer?.compactRevision === own.compactRevision);
  const holders = new Map([[own.hash, [memberId]]]);
  for (const { id, answer } of reported) {
    const same = holders.get(answer!.hash);
    if (same === undefined) holders.set(answer!.hash, [id]);
    else same.push(id);
  }
  if (holders.size === 1) return reported.length === peers.length ? "agreed" : "incomplete";
  const groups = [...holders.values()];
  const majority = groups.find((ids) => ids.length > (peers.length + 1) / 2);
  if (majority === undefined) return [WHOLE_CLUSTER];
  return groups.filter((ids) => ids !== majority).flat();
}
