// The hash of a replica's keys, and the verdict on the hashes of a group.

import { retrying } from "../../platform/disk-reads.ts";
import { crc32cUpdate } from "../../base/crc32c.ts";
import type { Sliced } from "../../base/sliced.ts";
import { newSpan } from "../../base/span.ts";
import type { ReplicaHash } from "../../proto/gen/shardpb.ts";
import { judge, type MemberHash, type Verdict } from "../../replica/repair/member-hashes.ts";
import { STEP_BYTES, STEP_KEYS } from "../../state/kv/steps.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";

const ALL_KEYS = { key: newSpan(Uint8Array.of(0)), end: newSpan(Uint8Array.of(0)) };

/**
 * The CRC-32C of the keys that exist at `revision`, with their values, revisions and leases.
 * It does not depend on compaction. Null if `revision` is compacted. @throws BoltError, DiskError
 */
export function* hashingKeys(
  store: KvStore,
  revision: number,
  nowMs: number,
): Sliced<number | null> {
  // The revisions above the store's have changed other groups only.
  const view = store.openView(Math.min(revision, store.currentRevision), nowMs);
  if (typeof view === "string") return null;
  const cursor = store.newCursor();
  const stored = newSpan();
  let hash = 0;
  try {
    for (cursor.open(ALL_KEYS, view.revision); ; yield) {
      cursor.skipsLeft = STEP_KEYS;
      for (let keys = 0, bytes = 0; keys < STEP_KEYS && bytes < STEP_BYTES; keys += 1) {
        if (!cursor.next()) {
          if (cursor.isPaused) break;
          return cursor.isCompacted ? null : hash >>> 0;
        }
        if (!(yield* retrying(() => store.readKeyValue(cursor, stored)))) return null;
        hash = crc32cUpdate(hash, stored.bytes, stored.start, stored.end);
        bytes += stored.end - stored.start;
      }
    }
  } finally {
    view.close();
  }
}

/** Applies the rules of a cluster without shards. `hashes` are by member, and include `ownId`. */
export function verdictOf(
  ownId: bigint,
  voters: readonly bigint[],
  hashes: ReadonlyMap<bigint, ReplicaHash | null>,
): Verdict {
  const memberOf = (id: bigint): ClusterMember => {
    return { id, name: "", peerUrls: [], clientUrls: [], isLearner: !voters.includes(id) };
  };
  const hashOf = (id: bigint): MemberHash => {
    const { hash, isCopy } = hashes.get(id)!;
    const reporter = { id, isCopy, clusterId: 0n, isLeader: false, databaseBytes: 0, history: "" };
    return { member: memberOf(id), hash, compactRevision: 0, reporter };
  };
  const others = voters.filter((id) => id !== ownId && hashes.get(id));
  return judge(voters.map(memberOf), hashOf(ownId), others.map(hashOf));
}
