// `skeinctl console --read-only`.
//
// Invariant: a call passes only if it is known to change nothing. A method or an operation that is
// added to the API later is refused until it is listed here.

import * as pb from "../../proto/gen/etcdserverpb.ts";
import type { Interceptor } from "../../rpc/call.ts";
import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import { hasTooManyFields } from "../../rpc/field-limit.ts";
import type { MethodPath } from "../../rpc/methods.ts";
import { Code } from "../../rpc/rpc.ts";

const REFUSAL: WireError = {
  code: Code.permissionDenied,
  message: "skein: this console is read-only; start skeinctl console without --read-only",
};

const READS: ReadonlySet<MethodPath> = new Set<MethodPath>([
  "etcdserverpb.KV/Range",
  "etcdserverpb.Watch/Watch",
  "etcdserverpb.Lease/LeaseTimeToLive",
  "etcdserverpb.Lease/LeaseLeases",
  "etcdserverpb.Cluster/MemberList",
  "etcdserverpb.Maintenance/Status",
  "etcdserverpb.Maintenance/Snapshot",
  "etcdserverpb.Auth/Authenticate",
  "etcdserverpb.Auth/AuthStatus",
  "etcdserverpb.Auth/UserGet",
  "etcdserverpb.Auth/UserList",
  "etcdserverpb.Auth/RoleGet",
  "etcdserverpb.Auth/RoleList",
  "skeinpb.Federation/Status",
  "skeinpb.Insight/Activity",
  "skeinpb.Insight/Sizes",
  "skeinpb.Members/Statuses",
  "skeinpb.Shards/Status",
]);

/** True if both branches have only ranges, at every depth. */
function onlyReads(outermost: pb.TxnRequest): boolean {
  const transactions = [outermost];
  for (const { success, failure } of transactions) {
    for (const { request } of [...success, ...failure]) {
      if (request?.case === "requestTxn") transactions.push(request.value);
      else if (request?.case !== "requestRange") return false;
    }
  }
  return true;
}

/** Refuses every call that could change the cluster. It judges the bytes that are forwarded. */
export const READ_ONLY: Interceptor = {
  admit({ method }, bytes, start, end) {
    const path = method.path as MethodPath;
    if (path !== "etcdserverpb.KV/Txn") return READS.has(path) ? null : REFUSAL;
    const isLong = hasTooManyFields(method.request, bytes, start, end).next().done !== true;
    if (isLong) return WIRE_ERRORS.tooManyOps;
    return onlyReads(pb.decodeTxnRequest(bytes, start, end)) ? null : REFUSAL;
  },
};
