import { DELETE_OPTIONS, type OptionTypes, PUT_OPTIONS, RANGE_OPTIONS } from "./options.ts";

/**
 * The retry policy after an unknown outcome. A `read` is retried. A `write` is retried only if the
 * server certainly did not process it. A `repeatable` call is a write that does no harm if it is
 * applied twice, so it is retried too.
 */
export type Policy = "read" | "write" | "repeatable";

/** One method as the client calls it. */
export interface Method {
  /** `/package.Service/Name`. */
  readonly path: string;
  readonly policy: Policy;
  /** The options that the method takes besides `CallOptions`. `Rpc` refuses all others. */
  readonly options?: OptionTypes | undefined;
  /** True if the method can cause watch events. Its calls then wait for `StartingWatches`. */
  readonly changesKeys?: boolean;
  /**
   * True if a call takes longer with a larger database. Such a call has no default time limit, and
   * `Watchdog` waits longer before it repeats the call on another member.
   */
  readonly isSlow?: boolean;
  /** The largest response, instead of the client's `maxReceiveBytes`. */
  readonly maxReceiveBytes?: number;
  /** More requests may follow the first: the caller's side of the stream stays open. */
  readonly isOpen?: boolean;
  /** Sends `hasleader`, so that a member without a leader ends the call instead of stalling it. */
  readonly needsLeader?: boolean;
  /** The caller accepts old data, so `HistoryGuard` allows a standby that is cut off and lags. */
  readonly isSerializable?: boolean;
  /** The call is needed to check or to repair a cluster, so `HistoryGuard` never blocks it. */
  readonly isUnguarded?: boolean;
  /**
   * Restricts a read of keys, which otherwise prefers read replicas. `never`: learners refuse it.
   * `last`: a replica gets it only if no voter is as responsive.
   */
  readonly replicas?: "never" | "last";
  /** For `HistoryGuard`, `Watchdog` and `ShardRouter`: the connection that is being checked. */
  readonly connection?: object;
}

/** True if a client with `clusters` sends the method only on a connection that it has checked. */
export function isGuarded({ isUnguarded, connection }: Method): boolean {
  return isUnguarded !== true && connection === undefined;
}

/** The name of a method in errors, such as `KV.Put`. */
export function nameOf({ path }: Method): string {
  return path.slice(path.lastIndexOf(".") + 1).replace("/", ".");
}

function method(path: string, policy: Policy, options?: OptionTypes): Method {
  return { path, policy, options };
}

function slow(path: string, policy: Policy, options?: OptionTypes): Method {
  return { path, policy, options, isSlow: true };
}

function keyWrite(path: string, options?: OptionTypes): Method {
  return { path, policy: "write", options, changesKeys: true };
}

/** The largest message that a member sends. */
export const MAX_RECEIVE_BYTES = 2 ** 31 - 1;

const RANGE = method("/etcdserverpb.KV/Range", "read", RANGE_OPTIONS);
const RANGE_STREAM = method("/etcdserverpb.KV/RangeStream", "read", RANGE_OPTIONS);

/** The methods the typed part of the client uses; policies are those of etcd's own client. */
export const METHODS = {
  range: RANGE,
  rangeStream: RANGE_STREAM,
  serializableRange: { ...RANGE, isSerializable: true },
  serializableRangeStream: { ...RANGE_STREAM, isSerializable: true },
  put: keyWrite("/etcdserverpb.KV/Put", PUT_OPTIONS),
  deleteRange: keyWrite("/etcdserverpb.KV/DeleteRange", DELETE_OPTIONS),
  txn: keyWrite("/etcdserverpb.KV/Txn"),
  readOnlyTxn: method("/etcdserverpb.KV/Txn", "read"),
  /** A nested transaction needs a log entry, even if it only reads. */
  nestedReadOnlyTxn: { path: "/etcdserverpb.KV/Txn", policy: "read", replicas: "never" },
  compact: slow("/etcdserverpb.KV/Compact", "write", { physical: "boolean" }),
  watch: {
    path: "/etcdserverpb.Watch/Watch",
    policy: "read",
    isOpen: true,
    maxReceiveBytes: MAX_RECEIVE_BYTES,
  },
  status: method("/etcdserverpb.Maintenance/Status", "read"),
  alarm: method("/etcdserverpb.Maintenance/Alarm", "read"),
  alarmDisarm: method("/etcdserverpb.Maintenance/Alarm", "write"),
  defragment: slow("/etcdserverpb.Maintenance/Defragment", "write"),
  downgrade: method("/etcdserverpb.Maintenance/Downgrade", "write"),
  moveLeader: method("/etcdserverpb.Maintenance/MoveLeader", "write"),
  snapshot: method("/etcdserverpb.Maintenance/Snapshot", "read"),
  hash: slow("/etcdserverpb.Maintenance/Hash", "read"),
  hashKv: slow("/etcdserverpb.Maintenance/HashKV", "read", { revision: "other" }),
  leaseGrant: method("/etcdserverpb.Lease/LeaseGrant", "write", { id: "other" }),
  /** The server chooses the id. A lease whose response was lost has no keys, and expires. */
  sessionGrant: method("/etcdserverpb.Lease/LeaseGrant", "repeatable"),
  leaseRevoke: keyWrite("/etcdserverpb.Lease/LeaseRevoke"),
  leaseTimeToLive: method("/etcdserverpb.Lease/LeaseTimeToLive", "read", { keys: "boolean" }),
  leaseLeases: method("/etcdserverpb.Lease/LeaseLeases", "read"),
  /** For a single renewal. etcd's proxy does not answer on a stream that its caller has ended. */
  leaseKeepAlive: { path: "/etcdserverpb.Lease/LeaseKeepAlive", policy: "read", isOpen: true },
  /** For a stream of renewals. Only a member with a leader can renew. */
  leaseKeepAlives: {
    path: "/etcdserverpb.Lease/LeaseKeepAlive",
    policy: "read",
    isOpen: true,
    needsLeader: true,
  },
  memberAdd: method("/etcdserverpb.Cluster/MemberAdd", "write", { isLearner: "boolean" }),
  memberRemove: method("/etcdserverpb.Cluster/MemberRemove", "write"),
  memberUpdate: method("/etcdserverpb.Cluster/MemberUpdate", "write"),
  memberPromote: method("/etcdserverpb.Cluster/MemberPromote", "write"),
  memberDemote: method("/skeinpb.Members/Demote", "write"),
  memberList: method("/etcdserverpb.Cluster/MemberList", "read", { serializable: "boolean" }),
  shardRoutes: { path: "/skeinpb.Shards/Routes", policy: "read", needsLeader: true },
  authenticate: { path: "/etcdserverpb.Auth/Authenticate", policy: "read", isUnguarded: true },
} as const;
