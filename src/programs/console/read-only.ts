// `skeinctl console --read-only`.
//
// Invariant: a call passes only if it is known to change nothing. A method or an operation that is
// added to the API later is refused until it is listed here.

import * as pb from "../../proto/gen/etcdserverpb.ts";
import type { Interceptor } from "../../rpc/call.ts";
import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import { hasTooManyFields } from "../../rpc/field-limit.ts";
import type { MethodPath, PathWith } from "../../rpc/methods.ts";
import { isReadRequest } from "../../rpc/reads.ts";
import { Code } from "../../rpc/rpc.ts";

const REFUSAL: WireError = {
  code: Code.permissionDenied,
  message: "skein: this console is read-only; start skeinctl console without --read-only",
};

/** The methods that the console needs. The compiler accepts only reads of the method table. */
const ALLOWED: ReadonlySet<MethodPath> = new Set<PathWith<"effect", "read">>([
  "etcdserverpb.KV/Range",
  "etcdserverpb.Watch/Watch",
  "etcdserverpb.Lease/LeaseTimeToLive",
  "etcdserverpb.Lease/LeaseLeases",
  "etcdserverpb.Cluster/MemberList",
  "etcdserverpb.Maintenance/Status",
  "etcdserverpb.Maintenance/HashKV",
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
  "skeinpb.Members/MemberHash",
  "skeinpb.Members/Statuses",
  "skeinpb.Shards/Status",
]);

/** Refuses every call that could change the cluster. It judges the bytes that are forwarded. */
export const READ_ONLY: Interceptor = {
  admit({ method }, bytes, start, end) {
    const path = method.path as MethodPath;
    if (path !== "etcdserverpb.KV/Txn") return ALLOWED.has(path) ? null : REFUSAL;
    const isLong = hasTooManyFields(method.request, bytes, start, end).next().done !== true;
    if (isLong) return WIRE_ERRORS.tooManyOps;
    return isReadRequest(path, pb.decodeTxnRequest(bytes, start, end)) ? null : REFUSAL;
  },
};
