import { prescanTxn } from "../state/kv/txn/prescan.ts";
import { assert } from "../base/assert.ts";
import {
  decodeAlarmRequest,
  decodeAuthRoleGetRequest,
  decodeAuthRoleListRequest,
  decodeAuthStatusRequest,
  decodeAuthUserGetRequest,
  decodeAuthUserListRequest,
  decodeCompactionRequest,
  decodeDefragmentRequest,
  decodeDeleteRangeRequest,
  decodeHashKVRequest,
  decodeHashRequest,
  decodeLeaseGrantRequest,
  decodeLeaseLeasesRequest,
  decodeLeaseRevokeRequest,
  decodeLeaseTimeToLiveRequest,
  decodeMemberAddRequest,
  decodeMemberListRequest,
  decodeMemberPromoteRequest,
  decodeMemberRemoveRequest,
  decodeMemberUpdateRequest,
  decodeMoveLeaderRequest,
  decodePutRequest,
  decodeRangeRequest,
  decodeStatusRequest,
} from "../proto/gen/etcdserverpb.ts";
import { decodeHealthCheckRequest, decodeHealthListRequest } from "../proto/gen/grpc-health-v1.ts";
import { methodEntries } from "../proto/gen/services.ts";
import {
  decodeCampaignRequest,
  decodeLeaderRequest,
  decodeProclaimRequest,
  decodeResignRequest,
} from "../proto/gen/v3electionpb.ts";
import { decodeLockRequest, decodeUnlockRequest } from "../proto/gen/v3lockpb.ts";
import { ProtoError } from "../proto/wire.ts";
import type { AuthService } from "./auth/auth-service.ts";
import type { ClusterCalls } from "./cluster/cluster-calls.ts";
import type { Consensus } from "./consensus.ts";
import { UNREADABLE_MESSAGE, unreadableRequest, WIRE_ERRORS } from "../rpc/errors.ts";
import type { LeaseCalls } from "./lease/lease-calls.ts";
import type { HealthService } from "./health/health-service.ts";
import type { CompactionWaits } from "./kv/compaction-waits.ts";
import type { KvService } from "./kv/kv-service.ts";
import type { ReadTxns } from "./kv/read-txns.ts";
import type { LockCalls } from "./lock/lock-calls.ts";
import type { BackendHashes } from "./maintenance/backend-hashes.ts";
import type { DefragmentCalls } from "./maintenance/defragment-calls.ts";
import type { MaintenanceService } from "./maintenance/maintenance-service.ts";
import type { SnapshotStreams } from "./maintenance/snapshot-streams.ts";
import type { RangeService } from "./range/range-service.ts";
import type { PendingReads } from "./reads.ts";
import type { WatchService } from "./watch/watch-service.ts";
import { Code, type ReplySink, type RpcMethod, type RpcService, type CallId } from "../rpc/rpc.ts";
import { needsLeader, type StreamCalls, type StreamMethod } from "./streams.ts";

/** Requests of the unary methods that are served, by path without its first slash. */
const DECODERS: ReadonlyMap<string, (bytes: Uint8Array, start: number, end: number) => unknown> =
  new Map<string, (bytes: Uint8Array, start: number, end: number) => unknown>([
    ["etcdserverpb.KV/Range", decodeRangeRequest],
    ["etcdserverpb.KV/Put", decodePutRequest],
    ["etcdserverpb.KV/DeleteRange", decodeDeleteRangeRequest],
    ["etcdserverpb.KV/Txn", prescanTxnStart],
    ["etcdserverpb.KV/Compact", decodeCompactionRequest],
    ["etcdserverpb.Lease/LeaseGrant", decodeLeaseGrantRequest],
    ["etcdserverpb.Lease/LeaseRevoke", decodeLeaseRevokeRequest],
    ["etcdserverpb.Lease/LeaseTimeToLive", decodeLeaseTimeToLiveRequest],
    ["etcdserverpb.Lease/LeaseLeases", decodeLeaseLeasesRequest],
    ["etcdserverpb.Maintenance/Status", decodeStatusRequest],
    ["etcdserverpb.Maintenance/Alarm", decodeAlarmRequest],
    ["etcdserverpb.Maintenance/Defragment", decodeDefragmentRequest],
    ["etcdserverpb.Maintenance/Hash", decodeHashRequest],
    ["etcdserverpb.Maintenance/HashKV", decodeHashKVRequest],
    ["etcdserverpb.Maintenance/MoveLeader", decodeMoveLeaderRequest],
    ["etcdserverpb.Cluster/MemberAdd", decodeMemberAddRequest],
    ["etcdserverpb.Cluster/MemberList", decodeMemberListRequest],
    ["v3lockpb.Lock/Lock", decodeLockRequest],
    ["v3lockpb.Lock/Unlock", decodeUnlockRequest],
    ["v3electionpb.Election/Campaign", decodeCampaignRequest],
    ["v3electionpb.Election/Proclaim", decodeProclaimRequest],
    ["v3electionpb.Election/Leader", decodeLeaderRequest],
    ["v3electionpb.Election/Resign", decodeResignRequest],
    ["grpc.health.v1.Health/Check", decodeHealthCheckRequest],
    ["grpc.health.v1.Health/List", decodeHealthListRequest],
    ["etcdserverpb.Cluster/MemberPromote", decodeMemberPromoteRequest],
    ["etcdserverpb.Cluster/MemberRemove", decodeMemberRemoveRequest],
    ["etcdserverpb.Cluster/MemberUpdate", decodeMemberUpdateRequest],
    ["etcdserverpb.Auth/AuthStatus", decodeAuthStatusRequest],
    ["etcdserverpb.Auth/UserGet", decodeAuthUserGetRequest],
    ["etcdserverpb.Auth/UserList", decodeAuthUserListRequest],
    ["etcdserverpb.Auth/RoleGet", decodeAuthRoleGetRequest],
    ["etcdserverpb.Auth/RoleList", decodeAuthRoleListRequest],
  ]);

const RANGE = "etcdserverpb.KV/Range";
/** The methods that a learner serves, besides stale reads. */
const LEARNER_METHODS: ReadonlySet<string> = new Set([
  "etcdserverpb.Maintenance/Status",
  "etcdserverpb.Maintenance/Snapshot",
]);

/**
 * Authentication cannot be enabled yet. The answer "authentication is not enabled" lets a client
 * with name and password go on without a token; any other error would make it give up.
 */
const AUTHENTICATE = "etcdserverpb.Auth/Authenticate";

/** Methods whose calls may go on for ever. None begins once the member is stopping. */
const LONG_LIVED_METHODS: ReadonlySet<string> = new Set([
  "etcdserverpb.Lease/LeaseKeepAlive",
  "etcdserverpb.Watch/Watch",
  "grpc.health.v1.Health/Watch",
  "v3electionpb.Election/Campaign",
  "v3electionpb.Election/Leader",
  "v3electionpb.Election/Observe",
  "v3lockpb.Lock/Lock",
]);

/** Malformed bytes are refused later, as such. */
function isSerializable(request: Uint8Array | null): boolean {
  try {
    return request !== null && decodeRangeRequest(request, 0, request.length).serializable;
  } catch (error) {
    if (error instanceof ProtoError) return true;
    throw error;
  }
}

/** How far a transaction is checked for malformed bytes when it will be refused anyway. */
const PRESCAN_STEPS = 8;

/** Looks for malformed bytes in the first thousands of operations only: there may be a million. */
function prescanTxnStart(bytes: Uint8Array, start: number, end: number): void {
  const steps = prescanTxn(bytes, start, end);
  for (let done = 0; done < PRESCAN_STEPS && steps.next().done !== true;) done += 1;
}

type Handler = (callId: CallId, bytes: Uint8Array, start: number, end: number) => void;

/** The services behind the router. */
export interface RouterOptions {
  readonly kv: KvService;
  readonly ranges: RangeService;
  readonly readTxns: ReadTxns;
  readonly maintenance: MaintenanceService;
  readonly defragmentation: DefragmentCalls;
  readonly snapshots: SnapshotStreams;
  readonly hashes: BackendHashes;
  readonly cluster: ClusterCalls;
  readonly auth: AuthService;
  readonly leases: LeaseCalls;
  readonly locks: LockCalls;
  readonly health: HealthService;
  readonly streams: StreamCalls;
  readonly compactions: CompactionWaits;
  readonly reads: PendingReads;
  readonly consensus: Consensus;
  readonly watch: WatchService;
  /** Receives the sink when the door binds. */
  readonly onBind: (sink: ReplySink) => void;
}

/** The whole API as one `RpcService`: method ids to handlers, and the rules common to all. */
export class Router implements RpcService {
  readonly methods: readonly RpcMethod[] = methodEntries;
  readonly #options: RouterOptions;
  readonly #handlers: readonly (Handler | null)[];
  readonly #streamMethods: readonly (StreamMethod | null)[];
  #sink: ReplySink | null = null;
  #isStopping = false;

  constructor(options: RouterOptions) {
    this.#options = options;
    const served = servedMethods(options);
    this.#handlers = methodEntries.map(
      ({ service, name }) => served.get(`${service}/${name}`) ?? null,
    );
    const streams = servedStreams(options);
    this.#streamMethods = methodEntries.map(
      ({ service, name }) => streams.get(`${service}/${name}`) ?? null,
    );
  }

  bind(sink: ReplySink): void {
    this.#sink = sink;
    this.#options.onBind(sink);
  }

  /** From now on no call begins that may go on for ever. The caller ends those that are running. */
  refuseLongLived(): void {
    this.#isStopping = true;
  }

  request(methodId: number, callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { isLearner } = this.#options.cluster;
    if (isLearner && this.#refuseAsLearner(methodId, callId, bytes.subarray(start, end))) return;
    if (this.#refuseWithoutLeader(callId)) return;
    if (this.#refuseStopping(methodId, callId)) return;
    const handler = this.#handlers[methodId];
    if (handler === null || handler === undefined) {
      this.#refuseUnsupported(methodId, callId);
      return;
    }
    try {
      handler(callId, bytes, start, end);
    } catch (error) {
      if (!(error instanceof ProtoError)) throw error;
      const isUnary = this.methods[methodId]?.kind === "unary";
      const message = isUnary ? unreadableRequest(error) : `${UNREADABLE_MESSAGE}${error.message}`;
      this.#fail(callId, Code.internal, message);
    }
  }

  unreadable(methodId: number, bytes: Uint8Array, start: number, end: number): string | null {
    const method = this.methods[methodId];
    const decode = method && DECODERS.get(`${method.service}/${method.name}`);
    try {
      decode?.(bytes, start, end);
      return null;
    } catch (error) {
      if (!(error instanceof ProtoError)) throw error;
      return unreadableRequest(error);
    }
  }

  beforeFlush(): void {
    this.#options.kv.answerGets();
  }

  open(methodId: number, callId: CallId): void {
    const { isLearner } = this.#options.cluster;
    if (isLearner && this.#refuseAsLearner(methodId, callId, null)) return;
    if (this.#refuseWithoutLeader(callId)) return;
    if (this.#refuseStopping(methodId, callId)) return;
    const method = this.#streamMethods[methodId] ?? null;
    if (method === null) this.#refuseUnsupported(methodId, callId);
    else this.#options.streams.open(callId, method);
  }

  message(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    this.#options.streams.message(callId, bytes, start, end);
  }

  halfClose(callId: CallId): void {
    this.#options.streams.halfClose(callId);
  }

  cancel(callId: CallId): void {
    this.#options.streams.cancel(callId);
    this.#options.kv.cancel(callId);
    this.#options.reads.cancel(callId);
    this.#options.ranges.cancel(callId);
    this.#options.readTxns.cancel(callId);
    this.#options.leases.cancel(callId);
    this.#options.locks.cancel(callId);
    this.#options.health.cancel(callId);
    this.#options.compactions.cancel(callId);
    this.#options.maintenance.cancel(callId);
    this.#options.snapshots.cancel(callId);
    this.#options.hashes.cancel(callId);
  }

  writable(callId: CallId): void {
    this.#options.streams.writable(callId);
    this.#options.ranges.writable(callId);
    this.#options.snapshots.writable(callId);
    this.#options.locks.writable(callId);
  }

  /** A learner answers only what does not need the newest state. */
  #refuseAsLearner(methodId: number, callId: CallId, request: Uint8Array | null): boolean {
    const name = this.#nameOf(methodId);
    if (LEARNER_METHODS.has(name) || (name === RANGE && isSerializable(request))) return false;
    this.#fail(callId, WIRE_ERRORS.learnerUnsupported.code, WIRE_ERRORS.learnerUnsupported.message);
    return true;
  }

  /** Clients that send the metadata `hasleader: true` are refused while there is no leader. */
  #refuseWithoutLeader(callId: CallId): boolean {
    if (this.#options.consensus.hasLeader()) return false;
    if (!needsLeader(this.#boundSink(), callId)) return false;
    this.#fail(callId, WIRE_ERRORS.noLeader.code, WIRE_ERRORS.noLeader.message);
    return true;
  }

  #refuseStopping(methodId: number, callId: CallId): boolean {
    if (!this.#isStopping || !LONG_LIVED_METHODS.has(this.#nameOf(methodId))) return false;
    this.#fail(callId, WIRE_ERRORS.stopped.code, WIRE_ERRORS.stopped.message);
    return true;
  }

  /** The name of a method, without the first slash; empty when there is no such method. */
  #nameOf(methodId: number): string {
    const method = this.methods[methodId];
    return method === undefined ? "" : `${method.service}/${method.name}`;
  }

  #refuseUnsupported(methodId: number, callId: CallId): void {
    const method = this.methods[methodId];
    assert(method !== undefined, "router: method id");
    const name = `${method.service}/${method.name}`;
    if (name === AUTHENTICATE) {
      this.#fail(callId, WIRE_ERRORS.authNotEnabled.code, WIRE_ERRORS.authNotEnabled.message);
      return;
    }
    this.#fail(callId, Code.unimplemented, `skein: ${name} is not served by this version`);
  }

  #fail(callId: CallId, code: Code, message: string): void {
    this.#boundSink().finish(callId, code, message);
  }

  #boundSink(): ReplySink {
    assert(this.#sink !== null, "router: used before it was bound");
    return this.#sink;
  }
}

function servedMethods(options: RouterOptions): Map<string, Handler> {
  const { kv, maintenance, defragmentation, snapshots, hashes, health, auth } = options;
  const { unary: cluster, leader } = options.cluster;
  const lease = options.leases.unary;
  const { locks, elections } = options.locks;
  return new Map<string, Handler>([
    ["etcdserverpb.KV/Range", kv.range.bind(kv)],
    ["etcdserverpb.KV/RangeStream", kv.rangeStream.bind(kv)],
    ["etcdserverpb.KV/Put", kv.put.bind(kv)],
    ["etcdserverpb.KV/DeleteRange", kv.deleteRange.bind(kv)],
    ["etcdserverpb.KV/Txn", kv.txn.bind(kv)],
    ["etcdserverpb.KV/Compact", kv.compact.bind(kv)],
    ["etcdserverpb.Lease/LeaseGrant", lease.grant.bind(lease)],
    ["etcdserverpb.Lease/LeaseRevoke", lease.revoke.bind(lease)],
    ["etcdserverpb.Lease/LeaseTimeToLive", lease.timeToLive.bind(lease)],
    ["etcdserverpb.Lease/LeaseLeases", lease.leases.bind(lease)],
    ["etcdserverpb.Maintenance/Status", maintenance.status.bind(maintenance)],
    ["etcdserverpb.Maintenance/Alarm", maintenance.alarm.bind(maintenance)],
    ["etcdserverpb.Maintenance/Defragment", defragmentation.request.bind(defragmentation)],
    ["etcdserverpb.Maintenance/Snapshot", snapshots.request.bind(snapshots)],
    ["etcdserverpb.Maintenance/Hash", hashes.request.bind(hashes)],
    ["etcdserverpb.Maintenance/HashKV", maintenance.hashKv.bind(maintenance)],
    ["etcdserverpb.Maintenance/MoveLeader", leader.request.bind(leader)],
    ["etcdserverpb.Cluster/MemberAdd", cluster.memberAdd.bind(cluster)],
    ["etcdserverpb.Cluster/MemberList", cluster.memberList.bind(cluster)],
    ["v3lockpb.Lock/Lock", locks.lock.bind(locks)],
    ["v3lockpb.Lock/Unlock", locks.unlock.bind(locks)],
    ["v3electionpb.Election/Campaign", elections.campaign.bind(elections)],
    ["v3electionpb.Election/Proclaim", elections.proclaim.bind(elections)],
    ["v3electionpb.Election/Leader", elections.leader.bind(elections)],
    ["v3electionpb.Election/Observe", elections.observe.bind(elections)],
    ["v3electionpb.Election/Resign", elections.resign.bind(elections)],
    ["grpc.health.v1.Health/Check", health.check.bind(health)],
    ["grpc.health.v1.Health/List", health.list.bind(health)],
    ["grpc.health.v1.Health/Watch", health.watch.bind(health)],
    ["etcdserverpb.Cluster/MemberPromote", cluster.memberPromote.bind(cluster)],
    ["etcdserverpb.Cluster/MemberRemove", cluster.memberRemove.bind(cluster)],
    ["etcdserverpb.Cluster/MemberUpdate", cluster.memberUpdate.bind(cluster)],
    ["etcdserverpb.Auth/AuthStatus", auth.status.bind(auth)],
    ["etcdserverpb.Auth/UserGet", auth.userGet.bind(auth)],
    ["etcdserverpb.Auth/UserList", auth.userList.bind(auth)],
    ["etcdserverpb.Auth/RoleGet", auth.roleGet.bind(auth)],
    ["etcdserverpb.Auth/RoleList", auth.roleList.bind(auth)],
  ]);
}

function servedStreams({ leases, watch }: RouterOptions): Map<string, StreamMethod> {
  return new Map<string, StreamMethod>([
    ["etcdserverpb.Lease/LeaseKeepAlive", leases.keepAlives],
    ["etcdserverpb.Watch/Watch", watch],
  ]);
}
