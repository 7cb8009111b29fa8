import { IdMap } from "../../base/id-map.ts";
import { decodeInternalRaftRequest } from "../../proto/gen/etcdserverpb.ts";
import { ProtoError } from "../../proto/wire.ts";
import type { Consensus } from "../consensus.ts";
import { RequestField } from "../propose/proposer.ts";

/** First byte of a revocation: etcd, too, writes the request before the header. */
const REVOKE_TAG = RequestField.leaseRevoke * 8 + 2;
/** First of the two bytes of the tag of a ShardEntry, which may complete a revocation. */
const SHARD_TAG = ((RequestField.shardEntry * 8 + 2) & 0x7f) | 0x80;

/**
 * Ids of leases whose revocation is in the log and not applied yet. The leader must add nothing
 * about them: entries name a lease only by its id, and a grant in between may give that id to
 * another lease.
 */
export function pendingRevocations(consensus: Consensus): IdMap<true> {
  const ids = new IdMap<true>();
  for (const { data } of consensus.unapplied()) {
    if (data[0] !== REVOKE_TAG && data[0] !== SHARD_TAG) continue;
    try {
      const { request } = decodeInternalRaftRequest(data, 0, data.length);
      if (request?.case === "leaseRevoke") ids.set(request.value.id, true);
      else if (request?.case === "shardEntry") ids.set(request.value.revokedLease, true);
    } catch (error) {
      if (!(error instanceof ProtoError)) throw error;
    }
  }
  return ids;
}
