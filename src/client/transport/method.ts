import type { Connection } from "./connection.ts";

/**
 * The retry policy after an unknown outcome. A `read` is retried. A `write` is retried only if the
 * server certainly did not process it.
 */
export type Policy = "read" | "write";

/** One method as the client calls it. */
export interface Method {
  /** `/package.Service/Name`. */
  readonly path: string;
  readonly policy: Policy;
  /** Its duration grows with the database, so it has no default time limit. */
  readonly isSlow?: boolean;
  /** More requests may follow the first: the caller's side of the stream stays open. */
  readonly isOpen?: boolean;
  /** Sends `hasleader`, so that a member without a leader ends the call instead of stalling it. */
  readonly needsLeader?: boolean;
  /** The caller accepts old data, so `HistoryGuard` allows a standby that is cut off and lags. */
  readonly isSerializable?: boolean;
  /** The call is needed to check or to repair a cluster, so `HistoryGuard` never blocks it. */
  readonly isUnguarded?: boolean;
  /** For the calls of `HistoryGuard` itself: the connection that is being checked. */
  readonly connection?: Connection;
}

/** True if a client with `clusters` sends the method only on a connection that it has checked. */
export function isGuarded({ isUnguarded, connection }: Method): boolean {
  return isUnguarded !== true && connection === undefined;
}

function method(path: string, policy: Policy): Method {
  return { path, policy };
}

function slow(path: string, policy: Policy): Method {
  return { path, policy, isSlow: true };
}

/** The methods the typed part of the client uses; policies are those of etcd's own client. */
export const METHODS = {
  range: method("/etcdserverpb.KV/Range", "read"),
  rangeStream: method("/etcdserverpb.KV/RangeStream", "read"),
  serializableRange: { path: "/etcdserverpb.KV/Range", policy: "read", isSerializable: true },
  serializableRangeStream: {
    path: "/etcdserverpb.KV/RangeStream",
    policy: "read",
    isSerializable: true,
  },
  put: method("/etcdserverpb.KV/Put", "write"),
  deleteRange: method("/etcdserverpb.KV/DeleteRange", "write"),
  txn: method("/etcdserverpb.KV/Txn", "write"),
  compact: slow("/etcdserverpb.KV/Compact", "write"),
  watch: { path: "/etcdserverpb.Watch/Watch", policy: "read", isOpen: true, needsLeader: true },
  status: method("/etcdserverpb.Maintenance/Status", "read"),
  alarm: method("/etcdserverpb.Maintenance/Alarm", "read"),
  alarmDisarm: method("/etcdserverpb.Maintenance/Alarm", "write"),
  defragment: slow("/etcdserverpb.Maintenance/Defragment", "write"),
  downgrade: method("/etcdserverpb.Maintenance/Downgrade", "write"),
  moveLeader: method("/etcdserverpb.Maintenance/MoveLeader", "write"),
  snapshot: method("/etcdserverpb.Maintenance/Snapshot", "read"),
  hash: slow("/etcdserverpb.Maintenance/Hash", "read"),
  hashKv: slow("/etcdserverpb.Maintenance/HashKV", "read"),
  leaseGrant: method("/etcdserverpb.Lease/LeaseGrant", "write"),
  leaseRevoke: method("/etcdserverpb.Lease/LeaseRevoke", "write"),
  leaseTimeToLive: method("/etcdserverpb.Lease/LeaseTimeToLive", "read"),
  leaseLeases: method("/etcdserverpb.Lease/LeaseLeases", "read"),
  /** For a single renewal: one request, one response. */
  leaseKeepAlive: method("/etcdserverpb.Lease/LeaseKeepAlive", "read"),
  /** For a stream of renewals. Only a member with a leader can renew. */
  leaseKeepAlives: {
    path: "/etcdserverpb.Lease/LeaseKeepAlive",
    policy: "read",
    isOpen: true,
    needsLeader: true,
  },
  memberAdd: method("/etcdserverpb.Cluster/MemberAdd", "write"),
  memberRemove: method("/etcdserverpb.Cluster/MemberRemove", "write"),
  memberUpdate: method("/etcdserverpb.Cluster/MemberUpdate", "write"),
  memberPromote: method("/etcdserverpb.Cluster/MemberPromote", "write"),
  memberDemote: method("/skeinpb.Members/Demote", "write"),
  memberList: method("/etcdserverpb.Cluster/MemberList", "read"),
  authenticate: { path: "/etcdserverpb.Auth/Authenticate", policy: "read", isUnguarded: true },
} as const;
