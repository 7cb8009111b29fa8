/** Binds each method of the method table to the code that implements it. */
import { decodeSeedRequest } from "../proto/gen/skeinpb.ts";
import type { Handler } from "../rpc/call.ts";
import type { KeySpaceMethod, MethodPath } from "../rpc/methods.ts";
import type { AuthService } from "./auth/auth-service.ts";
import type { ChangeStreams } from "./changes/change-streams.ts";
import type { ClusterCalls } from "./cluster/cluster-calls.ts";
import type { HealthService } from "./health/health-service.ts";
import type { InsightService } from "./insight/insight-service.ts";
import type { CompactionWaits } from "./kv/compaction-waits.ts";
import type { KvService } from "./kv/kv-service.ts";
import type { LeaseCalls } from "./lease/lease-calls.ts";
import type { LockCalls } from "./lock/lock-calls.ts";
import type { BackendHashes } from "./maintenance/backend-hashes.ts";
import type { DefragmentCalls } from "./maintenance/defragment-calls.ts";
import type { MaintenanceService } from "./maintenance/maintenance-service.ts";
import type { SnapshotStreams } from "./maintenance/snapshot-streams.ts";
import type { RangeService } from "./range/range-service.ts";
import type { PendingReads } from "./reads.ts";
import type { SettingsService } from "./settings/settings-service.ts";
import type { WatchService } from "./watch/watch-service.ts";

/** The objects that implement the methods. */
export interface HandlerParts {
  readonly kv: KvService;
  readonly ranges: RangeService;
  readonly compactions: CompactionWaits;
  readonly reads: Pick<PendingReads, "cancel">;
  readonly watch: WatchService;
  readonly leases: LeaseCalls;
  readonly cluster: ClusterCalls;
  readonly maintenance: MaintenanceService;
  readonly defragmentation: DefragmentCalls;
  readonly backendHashes: BackendHashes;
  readonly snapshots: SnapshotStreams;
  readonly auth: AuthService;
  readonly health: HealthService;
  readonly locks: LockCalls;
  readonly settings: SettingsService;
  readonly insight: InsightService;
  readonly changes: ChangeStreams;
}

type Request = NonNullable<Handler["request"]>;
type Cancellable = Required<Pick<Handler, "cancel">>;
/** The compiler requires an entry for every method whose path has this prefix. */
type Handlers<Prefix extends string> = Record<Extract<MethodPath, `${Prefix}${string}`>, Handler>;

/** A handler for every method but those that only a key space answers. */
export type ServiceHandlers = Record<Exclude<MethodPath, KeySpaceMethod>, Handler>;

/** Returns the handlers by path. */
export function bindHandlers(parts: HandlerParts): ServiceHandlers {
  const { kv, ranges, reads, maintenance, health, settings } = parts;
  const { writes } = kv;
  const { unary: lease, keepAlives, lists } = parts.leases;
  const { unary: cluster, leader } = parts.cluster;
  const { locks, elections } = parts.locks;
  const hashKv = maintenance.hashKv.bind(maintenance);
  /** For a call that may wait for a read index, and also holds state in `owner`. */
  const afterRead = (request: Request, owner: Cancellable): Handler => ({
    request,
    cancel: (callId) => {
      reads.cancel(callId);
      owner.cancel(callId);
    },
  });
  return {
    "etcdserverpb.KV/Range": { request: kv.range.bind(kv), cancel: kv.cancelRange.bind(kv) },
    "etcdserverpb.KV/RangeStream": {
      ...afterRead(kv.rangeStream.bind(kv), ranges),
      writable: ranges.writable.bind(ranges),
    },
    "etcdserverpb.KV/Put": { request: writes.put.bind(writes) },
    "etcdserverpb.KV/DeleteRange": { request: writes.deleteRange.bind(writes) },
    "etcdserverpb.KV/Txn": { request: writes.txn.bind(writes), cancel: kv.cancelTxn.bind(kv) },
    "etcdserverpb.KV/Compact": cancellable(kv.compact.bind(kv), parts.compactions),
    "etcdserverpb.Watch/Watch": parts.watch,
    "etcdserverpb.Lease/LeaseGrant": { request: lease.grant.bind(lease) },
    "etcdserverpb.Lease/LeaseRevoke": cancellable(lease.revoke.bind(lease), reads),
    "etcdserverpb.Lease/LeaseKeepAlive": keepAlives,
    "etcdserverpb.Lease/LeaseTimeToLive": afterRead(lease.timeToLive.bind(lease), lists),
    "etcdserverpb.Lease/LeaseLeases": cancellable(lease.leases.bind(lease), lease),
    "etcdserverpb.Cluster/MemberAdd": { request: cluster.memberAdd.bind(cluster) },
    "etcdserverpb.Cluster/MemberRemove": { request: cluster.memberRemove.bind(cluster) },
    "etcdserverpb.Cluster/MemberUpdate": { request: cluster.memberUpdate.bind(cluster) },
    "etcdserverpb.Cluster/MemberList": cancellable(cluster.memberList.bind(cluster), reads),
    "etcdserverpb.Cluster/MemberPromote": { request: cluster.memberPromote.bind(cluster) },
    "etcdserverpb.Maintenance/Alarm": { request: maintenance.alarm.bind(maintenance) },
    "etcdserverpb.Maintenance/Status": { request: maintenance.status.bind(maintenance) },
    "etcdserverpb.Maintenance/Defragment": parts.defragmentation,
    "etcdserverpb.Maintenance/Hash": parts.backendHashes,
    "etcdserverpb.Maintenance/HashKV": cancellable(hashKv, maintenance),
    "etcdserverpb.Maintenance/Snapshot": parts.snapshots,
    "etcdserverpb.Maintenance/MoveLeader": leader,
    "etcdserverpb.Maintenance/Downgrade": afterRead(maintenance.downgrade, maintenance),
    ...authHandlers(parts),
    ...changeHandlers(parts),
    ...insightHandlers(parts),
    ...membersHandlers(parts.cluster),
    "grpc.health.v1.Health/Check": { request: health.check.bind(health) },
    "grpc.health.v1.Health/List": { request: health.list.bind(health) },
    "grpc.health.v1.Health/Watch": health,
    "skeinpb.Settings/Get": afterRead(settings.get.bind(settings), settings),
    "skeinpb.Settings/MemberFeatures": afterRead(settings.memberFeatures.bind(settings), settings),
    "skeinpb.Settings/FeatureEnable": afterRead(settings.enable.bind(settings), settings),
    "skeinpb.Settings/FeatureDisable": afterRead(settings.disable.bind(settings), settings),
    "skeinpb.Settings/RoleDenyDelete": afterRead(settings.denyDelete.bind(settings), settings),
    "skeinpb.Settings/RoleAllowDelete": afterRead(settings.allowDelete.bind(settings), settings),
    "v3electionpb.Election/Campaign": waiting(elections.campaign.bind(elections), parts),
    "v3electionpb.Election/Proclaim": { request: elections.proclaim.bind(elections) },
    "v3electionpb.Election/Leader": afterRead(elections.leader.bind(elections), elections),
    "v3electionpb.Election/Observe": {
      ...afterRead(elections.observe.bind(elections), elections),
      writable: elections.writable.bind(elections),
    },
    "v3electionpb.Election/Resign": { request: elections.resign.bind(elections) },
    "v3lockpb.Lock/Lock": waiting(locks.lock.bind(locks), parts),
    "v3lockpb.Lock/Unlock": { request: locks.unlock.bind(locks) },
  };
}

function authHandlers({ auth }: HandlerParts): Handlers<"etcdserverpb.Auth/"> {
  return {
    "etcdserverpb.Auth/AuthEnable": auth.proposing("authEnable"),
    "etcdserverpb.Auth/AuthDisable": auth.proposing("authDisable"),
    "etcdserverpb.Auth/Authenticate": cancellable(auth.authenticate.bind(auth), auth),
    "etcdserverpb.Auth/AuthStatus": auth.proposing("authStatus"),
    "etcdserverpb.Auth/UserAdd": cancellable(auth.userAdd.bind(auth), auth),
    "etcdserverpb.Auth/UserDelete": auth.proposing("authUserDelete"),
    "etcdserverpb.Auth/UserGet": auth.proposing("authUserGet"),
    "etcdserverpb.Auth/UserChangePassword": cancellable(auth.userChangePassword.bind(auth), auth),
    "etcdserverpb.Auth/UserGrantRole": auth.proposing("authUserGrantRole"),
    "etcdserverpb.Auth/UserRevokeRole": auth.proposing("authUserRevokeRole"),
    "etcdserverpb.Auth/UserList": auth.proposing("authUserList"),
    "etcdserverpb.Auth/RoleList": auth.proposing("authRoleList"),
    "etcdserverpb.Auth/RoleAdd": { request: auth.roleAdd.bind(auth) },
    "etcdserverpb.Auth/RoleDelete": auth.proposing("authRoleDelete"),
    "etcdserverpb.Auth/RoleGet": auth.proposing("authRoleGet"),
    "etcdserverpb.Auth/RoleGrantPermission": auth.proposing("authRoleGrantPermission"),
    "etcdserverpb.Auth/RoleRevokePermission": auth.proposing("authRoleRevokePermission"),
  };
}

function insightHandlers({ insight }: HandlerParts): Handlers<"skeinpb.Insight/"> {
  return {
    "skeinpb.Insight/Activity": { request: insight.activity.bind(insight) },
    "skeinpb.Insight/Sizes": { request: insight.sizes.bind(insight) },
  };
}

function membersHandlers(calls: ClusterCalls): Handlers<"skeinpb.Members/"> {
  const { unary, leader, statuses, hash } = calls;
  return {
    "skeinpb.Members/Demote": { request: unary.memberDemote.bind(unary) },
    "skeinpb.Members/MemberHash": hash,
    "skeinpb.Members/Statuses": statuses,
    "skeinpb.Members/TransferLeader": { request: leader.requestAnywhere.bind(leader) },
  };
}

function changeHandlers({ changes, snapshots }: HandlerParts): Handlers<"skeinpb.Changes/"> {
  return {
    "skeinpb.Changes/Stream": changes,
    "skeinpb.Changes/Snapshot": {
      request: (callId, bytes, start, end) => {
        decodeSeedRequest(bytes, start, end);
        snapshots.begin(callId, (totalBytes) => changes.describeSnapshot(totalBytes));
      },
      writable: snapshots.writable.bind(snapshots),
      cancel: snapshots.cancel.bind(snapshots),
    },
  };
}

function cancellable(request: Request, owner: Cancellable): Handler {
  return { request, cancel: (callId) => owner.cancel(callId) };
}

/** For a call that waits for a lock or an election. */
function waiting(request: Request, { reads, locks: { waiters } }: HandlerParts): Handler {
  return {
    request,
    cancel: (callId) => {
      reads.cancel(callId);
      waiters.cancel(callId);
    },
    suspend: waiters.suspend.bind(waiters),
    resume: waiters.resume.bind(waiters),
  };
}
