import type { ByteSpan } from "../../base/span.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import type { Call } from "../../rpc/call.ts";
import { isReadOnly, isReadRequest } from "../../rpc/reads.ts";
import { isLongTxn } from "../../state/kv/txn/long-txn.ts";

/**
 * Whether a learner accepts `call`. `learnerReads` is the flag --learner-reads.
 * @throws ProtoError
 */
export function isServedByLearner(
  { method, frontEnd }: Call,
  learnerReads: boolean,
  { bytes, start, end }: ByteSpan,
): boolean {
  // A lock request from before a demotion must still be able to take the lock or delete its key.
  if (method.onLearner === "allowed" || frontEnd?.isInProcess === true) return true;
  if (method.onLearner === "refused") return false;
  switch (method.path) {
    case "etcdserverpb.KV/Range":
      return learnerReads || pb.decodeRangeRequest(bytes, start, end).serializable;
    case "etcdserverpb.KV/Txn":
      // A long transaction cannot be decoded in one step.
      if (!learnerReads || isLongTxn(bytes, start, end)) return false;
      return isReadOnly(pb.decodeTxnRequest(bytes, start, end));
    case "etcdserverpb.Maintenance/Alarm":
      if (!learnerReads) return false;
      return isReadRequest(method.path, pb.decodeAlarmRequest(bytes, start, end));
    default:
      return learnerReads;
  }
}
