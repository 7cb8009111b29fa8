import { IdMap } from "../../base/id-map.ts";
import { decodeInternalRaftRequest } from "../../proto/gen/etcdserverpb.ts";
import { RequestField } from "../../proto/log-request.ts";
import { ProtoError } from "../../proto/wire.ts";

/** First byte of a revocation: etcd, too, writes the request before the header. */
const REVOKE_TAG = RequestField.leaseRevoke * 8 + 2;

/** The ids of the leases that these log entries revoke, for `KeyConsensus.pendingRevocations`. */
export function revocationsIn(entries: readonly { readonly data: Uint8Array }[]): IdMap<true> {
  const ids = new IdMap<true>();
  for (const { data } of entries) {
    if (data[0] !== REVOKE_TAG) continue;
    try {
      const { request } = decodeInternalRaftRequest(data, 0, data.length);
      if (request?.case === "leaseRevoke") ids.set(request.value.id, true);
    } catch (error) {
      if (!(error instanceof ProtoError)) throw error;
    }
  }
  return ids;
}
