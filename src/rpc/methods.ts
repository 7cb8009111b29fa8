/** The method table: everything that is known about a method without running it. */
import { assert } from "../base/assert.ts";
import * as pb from "../proto/gen/etcdserverpb.ts";
import * as health from "../proto/gen/grpc-health-v1.ts";
import { methodEntries, type MethodEntry } from "../proto/gen/services.ts";
import * as election from "../proto/gen/v3electionpb.ts";
import * as lock from "../proto/gen/v3lockpb.ts";
import * as skein from "../proto/gen/skeinpb.ts";

/** Whether a method has one request or several, and one response or several. */
export type MethodKind = MethodEntry["kind"];

/** What etcd requires of the caller while authentication is enabled. */
export type Access =
  | "none"
  /** A valid token or client certificate. */
  | "authenticated"
  /** Permission on the keys that the request names. */
  | "keys"
  /** Authenticated, with permission on the attached keys that the request affects or reveals. */
  | "leaseKeys"
  /** Each message of the stream is checked, like `keys` or `leaseKeys`. */
  | "perMessage"
  /** The in-process calls that the method makes for the caller are checked. */
  | "delegated"
  /** Authenticated to read, root to change. */
  | "rootToChange"
  /** Checked when its entry is applied: root, except to read the status or one's own account. */
  | "atApply"
  | "root";

/** Priority under overload, highest first. */
export type Lane = "liveness" | "normal" | "bulk";

/** Scales a front end's memory limits, so that bulk calls are refused first and renewals last. */
export const LANE_MEMORY_FACTORS: Readonly<Record<Lane, number>> = {
  liveness: 9 / 8,
  normal: 1,
  bulk: 7 / 8,
};

/** The properties of a method that the .proto files do not state. */
interface MethodRules {
  /**
   * Decodes a request in one step. A Txn can hold a million operations, so check its size first.
   * @throws ProtoError
   */
  readonly decode: (bytes: Uint8Array, start: number, end: number) => unknown;
  readonly access: Access;
  /** `withReads`: with --learner-reads, unless the request writes. Default: refused. */
  readonly onLearner?: "allowed" | "withReads" | "refused";
  /** A call may last indefinitely, so a graceful shutdown does not wait for it. Default: false. */
  readonly isLongLived?: boolean;
  /** Default: normal. */
  readonly lane?: Lane;
}

/** One row of the method table. */
export interface RpcMethod extends MethodEntry, Required<MethodRules> {
  /** The index in the table. */
  readonly id: number;
  /** The gRPC path without its leading slash, such as `etcdserverpb.KV/Range`. */
  readonly path: string;
}

const RULES = {
  "etcdserverpb.KV/Range": {
    decode: pb.decodeRangeRequest,
    access: "keys",
    onLearner: "withReads",
  },
  "etcdserverpb.KV/RangeStream": {
    decode: pb.decodeRangeRequest,
    access: "keys",
    onLearner: "withReads",
    lane: "bulk",
  },
  "etcdserverpb.KV/Put": { decode: pb.decodePutRequest, access: "keys" },
  "etcdserverpb.KV/DeleteRange": { decode: pb.decodeDeleteRangeRequest, access: "keys" },
  "etcdserverpb.KV/Txn": { decode: pb.decodeTxnRequest, access: "keys", onLearner: "withReads" },
  "etcdserverpb.KV/Compact": { decode: pb.decodeCompactionRequest, access: "root" },
  "etcdserverpb.Watch/Watch": {
    decode: pb.decodeWatchRequest,
    access: "perMessage",
    onLearner: "withReads",
    isLongLived: true,
  },
  "etcdserverpb.Lease/LeaseGrant": { decode: pb.decodeLeaseGrantRequest, access: "authenticated" },
  "etcdserverpb.Lease/LeaseRevoke": { decode: pb.decodeLeaseRevokeRequest, access: "leaseKeys" },
  "etcdserverpb.Lease/LeaseKeepAlive": {
    decode: pb.decodeLeaseKeepAliveRequest,
    access: "perMessage",
    isLongLived: true,
    lane: "liveness",
  },
  "etcdserverpb.Lease/LeaseTimeToLive": {
    decode: pb.decodeLeaseTimeToLiveRequest,
    access: "leaseKeys",
    onLearner: "withReads",
  },
  "etcdserverpb.Lease/LeaseLeases": {
    decode: pb.decodeLeaseLeasesRequest,
    access: "leaseKeys",
    onLearner: "withReads",
    lane: "bulk",
  },
  "etcdserverpb.Cluster/MemberAdd": { decode: pb.decodeMemberAddRequest, access: "root" },
  "etcdserverpb.Cluster/MemberRemove": { decode: pb.decodeMemberRemoveRequest, access: "root" },
  "etcdserverpb.Cluster/MemberUpdate": { decode: pb.decodeMemberUpdateRequest, access: "root" },
  "etcdserverpb.Cluster/MemberList": {
    decode: pb.decodeMemberListRequest,
    access: "authenticated",
    onLearner: "withReads",
  },
  "etcdserverpb.Cluster/MemberPromote": { decode: pb.decodeMemberPromoteRequest, access: "root" },
  "etcdserverpb.Maintenance/Alarm": {
    decode: pb.decodeAlarmRequest,
    access: "rootToChange",
    onLearner: "withReads",
  },
  "etcdserverpb.Maintenance/Status": {
    decode: pb.decodeStatusRequest,
    access: "authenticated",
    onLearner: "allowed",
    lane: "liveness",
  },
  "etcdserverpb.Maintenance/Defragment": {
    decode: pb.decodeDefragmentRequest,
    access: "root",
    onLearner: "withReads",
    lane: "bulk",
  },
  "etcdserverpb.Maintenance/Hash": {
    decode: pb.decodeHashRequest,
    access: "root",
    onLearner: "withReads",
    lane: "bulk",
  },
  "etcdserverpb.Maintenance/HashKV": {
    decode: pb.decodeHashKVRequest,
    access: "root",
    onLearner: "withReads",
    lane: "bulk",
  },
  "etcdserverpb.Maintenance/Snapshot": {
    decode: pb.decodeSnapshotRequest,
    access: "root",
    onLearner: "allowed",
    lane: "bulk",
  },
  "etcdserverpb.Maintenance/MoveLeader": { decode: pb.decodeMoveLeaderRequest, access: "root" },
  "etcdserverpb.Maintenance/Downgrade": { decode: pb.decodeDowngradeRequest, access: "root" },
  "etcdserverpb.Auth/AuthEnable": { decode: pb.decodeAuthEnableRequest, access: "atApply" },
  "etcdserverpb.Auth/AuthDisable": { decode: pb.decodeAuthDisableRequest, access: "atApply" },
  "etcdserverpb.Auth/AuthStatus": {
    decode: pb.decodeAuthStatusRequest,
    access: "atApply",
    onLearner: "withReads",
  },
  "etcdserverpb.Auth/Authenticate": {
    decode: pb.decodeAuthenticateRequest,
    access: "none",
    onLearner: "withReads",
  },
  "etcdserverpb.Auth/UserAdd": { decode: pb.decodeAuthUserAddRequest, access: "atApply" },
  "etcdserverpb.Auth/UserGet": {
    decode: pb.decodeAuthUserGetRequest,
    access: "atApply",
    onLearner: "withReads",
  },
  "etcdserverpb.Auth/UserList": {
    decode: pb.decodeAuthUserListRequest,
    access: "atApply",
    onLearner: "withReads",
  },
  "etcdserverpb.Auth/UserDelete": { decode: pb.decodeAuthUserDeleteRequest, access: "atApply" },
  "etcdserverpb.Auth/UserChangePassword": {
    decode: pb.decodeAuthUserChangePasswordRequest,
    access: "atApply",
  },
  "etcdserverpb.Auth/UserGrantRole": {
    decode: pb.decodeAuthUserGrantRoleRequest,
    access: "atApply",
  },
  "etcdserverpb.Auth/UserRevokeRole": {
    decode: pb.decodeAuthUserRevokeRoleRequest,
    access: "atApply",
  },
  "etcdserverpb.Auth/RoleAdd": { decode: pb.decodeAuthRoleAddRequest, access: "atApply" },
  "etcdserverpb.Auth/RoleGet": {
    decode: pb.decodeAuthRoleGetRequest,
    access: "atApply",
    onLearner: "withReads",
  },
  "etcdserverpb.Auth/RoleList": {
    decode: pb.decodeAuthRoleListRequest,
    access: "atApply",
    onLearner: "withReads",
  },
  "etcdserverpb.Auth/RoleDelete": { decode: pb.decodeAuthRoleDeleteRequest, access: "atApply" },
  "etcdserverpb.Auth/RoleGrantPermission": {
    decode: pb.decodeAuthRoleGrantPermissionRequest,
    access: "atApply",
  },
  "etcdserverpb.Auth/RoleRevokePermission": {
    decode: pb.decodeAuthRoleRevokePermissionRequest,
    access: "atApply",
  },
  "grpc.health.v1.Health/Check": {
    decode: health.decodeHealthCheckRequest,
    access: "none",
    onLearner: "withReads",
    lane: "liveness",
  },
  "grpc.health.v1.Health/List": {
    decode: health.decodeHealthListRequest,
    access: "none",
    onLearner: "withReads",
    lane: "liveness",
  },
  "grpc.health.v1.Health/Watch": {
    decode: health.decodeHealthCheckRequest,
    access: "none",
    onLearner: "withReads",
    isLongLived: true,
    lane: "liveness",
  },
  "skeinpb.Changes/Stream": {
    decode: skein.decodeChangesRequest,
    access: "root",
    onLearner: "allowed",
    isLongLived: true,
  },
  "skeinpb.Changes/Snapshot": {
    decode: skein.decodeSeedRequest,
    access: "root",
    onLearner: "allowed",
    lane: "bulk",
  },
  "skeinpb.Federation/Status": {
    decode: skein.decodeFederationStatusRequest,
    access: "authenticated",
    onLearner: "allowed",
    lane: "liveness",
  },
  "skeinpb.Federation/Configure": { decode: skein.decodeConfigureRequest, access: "root" },
  "skeinpb.Federation/Remove": { decode: skein.decodeClusterName, access: "root" },
  "skeinpb.Federation/Switchover": { decode: skein.decodeClusterName, access: "root" },
  "skeinpb.Federation/Promote": { decode: skein.decodePromoteRequest, access: "root" },
  "skeinpb.Federation/Rejoin": { decode: skein.decodeRejoinRequest, access: "root" },
  "skeinpb.Federation/Divergence": {
    decode: skein.decodeDivergenceRequest,
    access: "root",
    onLearner: "allowed",
  },
  "skeinpb.Federation/Peer": { decode: skein.decodePeerMessage, access: "root", lane: "liveness" },
  "skeinpb.Insight/Activity": {
    decode: skein.decodeActivityRequest,
    access: "root",
    onLearner: "allowed",
  },
  "skeinpb.Insight/Sizes": {
    decode: skein.decodeSizesRequest,
    access: "root",
    onLearner: "allowed",
    lane: "bulk",
  },
  "skeinpb.Members/Demote": { decode: pb.decodeMemberPromoteRequest, access: "root" },
  "skeinpb.Members/Statuses": {
    decode: pb.decodeStatusRequest,
    access: "authenticated",
    onLearner: "allowed",
  },
  "skeinpb.Members/TransferLeader": { decode: pb.decodeMoveLeaderRequest, access: "root" },
  "skeinpb.Settings/Get": { decode: skein.decodeGetRequest, access: "root", onLearner: "allowed" },
  "skeinpb.Settings/MemberFeatures": {
    decode: skein.decodeMemberFeaturesRequest,
    access: "root",
    onLearner: "withReads",
  },
  "skeinpb.Settings/FeatureEnable": { decode: skein.decodeFeatureRequest, access: "root" },
  "skeinpb.Settings/FeatureDisable": { decode: skein.decodeFeatureRequest, access: "root" },
  "skeinpb.Settings/RoleDenyDelete": { decode: skein.decodeDeleteDenial, access: "root" },
  "skeinpb.Settings/RoleAllowDelete": { decode: skein.decodeDeleteDenial, access: "root" },
  "skeinpb.Shards/Rules": { decode: skein.decodeShardRulesRequest, access: "root" },
  "skeinpb.Shards/SetRule": { decode: skein.decodeShardRule, access: "root" },
  "skeinpb.Shards/Drain": { decode: skein.decodeShardDrainRequest, access: "root" },
  "skeinpb.Shards/Status": {
    decode: skein.decodeShardStatusRequest,
    access: "authenticated",
    onLearner: "allowed",
  },
  "v3electionpb.Election/Campaign": {
    decode: election.decodeCampaignRequest,
    access: "delegated",
    isLongLived: true,
  },
  "v3electionpb.Election/Proclaim": { decode: election.decodeProclaimRequest, access: "delegated" },
  "v3electionpb.Election/Leader": {
    decode: election.decodeLeaderRequest,
    access: "keys",
    onLearner: "withReads",
    isLongLived: true,
  },
  "v3electionpb.Election/Observe": {
    decode: election.decodeLeaderRequest,
    access: "keys",
    onLearner: "withReads",
    isLongLived: true,
  },
  "v3electionpb.Election/Resign": { decode: election.decodeResignRequest, access: "delegated" },
  "v3lockpb.Lock/Lock": { decode: lock.decodeLockRequest, access: "delegated", isLongLived: true },
  "v3lockpb.Lock/Unlock": { decode: lock.decodeUnlockRequest, access: "delegated" },
} satisfies Record<string, MethodRules>;

/** The path of a method in `METHODS`. */
export type MethodPath = keyof typeof RULES;

/** The decoded request of a method. */
export type RequestOf<Path extends MethodPath> = ReturnType<(typeof RULES)[Path]["decode"]>;

/** Every method of the API, indexed by method id. */
export const METHODS: readonly RpcMethod[] = methodEntries.map((entry, id) => {
  const path = `${entry.service}/${entry.name}`;
  const rules: MethodRules | undefined = RULES[path as MethodPath];
  assert(rules !== undefined, "every method needs a row in the method table");
  const { decode, access, onLearner = "refused", isLongLived = false, lane = "normal" } = rules;
  return { ...entry, id, path, decode, access, onLearner, isLongLived, lane };
});

const IDS: ReadonlyMap<string, number> = new Map(METHODS.map(({ path, id }) => [path, id]));

/** Returns the id of a method that is known to exist. */
export function methodIdOf(path: string): number {
  const id = IDS.get(path);
  assert(id !== undefined, "unknown method");
  return id;
}

/** True if the client sends a stream of messages instead of one request. */
export function isClientStreaming({ kind }: RpcMethod): boolean {
  return kind === "bidiStream" || kind === "clientStream";
}
