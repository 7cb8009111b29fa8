import { WriteGate } from "./auth/write-gate.ts";
import { ReplyBuffers } from "./reply-buffers.ts";
import type { ApplyExtension, ApplyResults } from "../state/apply/results.ts";
import type { Quota, SizedBackend } from "../state/apply/quota.ts";
import type { AuthStore } from "../state/auth/auth-store.ts";
import type { Alarms } from "../state/membership/alarms.ts";
import type { Membership } from "../state/membership/membership.ts";
import type { Lessor } from "../state/lease/lessor.ts";
import type { KvStore, OperationCounts } from "../state/mvcc/store/store.ts";
import type { Clock } from "../platform/clock.ts";
import type { Digest, Passwords } from "../platform/crypto.ts";
import type { Logger } from "../platform/logger.ts";
import type { Random } from "../platform/random.ts";
import type { MemoryBudget } from "../platform/sched/memory-budget.ts";
import type { Scheduler } from "../platform/sched/scheduler.ts";
import type { ResponseHeader } from "../proto/gen/etcdserverpb.ts";
import type { Call, Handler, RpcService, Wait } from "../rpc/call.ts";
import type { Dispatcher } from "../rpc/dispatcher.ts";
import type { BackendReader, BackendRoot } from "../storage/backend/backend.ts";
import { AuthService } from "./auth/auth-service.ts";
import type { CommittedLog } from "../consensus/group/committed-log.ts";
import { ChangeStreams } from "./changes/change-streams.ts";
import type { ClusterControl } from "./cluster/cluster-control.ts";
import type { MemberStatusesOptions } from "./cluster/member-statuses.ts";
import { ClusterCalls } from "./cluster/cluster-calls.ts";
import { isServedByLearner } from "./cluster/learner-calls.ts";
import type { Consensus } from "./consensus.ts";
import { WIRE_ERRORS, type WireError } from "../rpc/errors.ts";
import { NO_REFUSALS, type Refusal } from "../rpc/refusal.ts";
import { InProcessFrontEnd } from "../rpc/in-process.ts";
import {
  federatedConsensus,
  federatedKeeper,
  federationHandler,
  type FederationSeam,
} from "./federation.ts";
import { HeaderWriter } from "./header.ts";
import { HealthService } from "./health/health-service.ts";
import { InsightService } from "./insight/insight-service.ts";
import { CompactionWaits } from "./kv/compaction-waits.ts";
import { KvResults } from "./kv/kv-results.ts";
import { KvService } from "./kv/kv-service.ts";
import { LargeReplies } from "./kv/large-replies.ts";
import { ReadTimes } from "./kv/read-times.ts";
import { ReadTxns } from "./kv/read-txns.ts";
import { LeaderAbsence } from "./leader-absence.ts";
import type { RenewalCheck } from "./lease/keep-alives.ts";
import { LeaseCalls } from "./lease/lease-calls.ts";
import type { LeaseKeeper } from "./lease/lease-keeper.ts";
import { LockCalls } from "./lock/lock-calls.ts";
import { LocalLockStore, type LockStore } from "./lock/lock-store.ts";
import { BackendHashes } from "./maintenance/backend-hashes.ts";
import { DefragmentCalls } from "./maintenance/defragment-calls.ts";
import { type DatabaseSnapshot, SnapshotStreams } from "./maintenance/snapshot-streams.ts";
import { KvHashes } from "./maintenance/kv-hashes.ts";
import { MaintenanceService } from "./maintenance/maintenance-service.ts";
import { NoSpaceAlarm } from "./maintenance/no-space-alarm.ts";
import { Proposer, proposalTimeoutMs } from "./propose/proposer.ts";
import { timeoutReason } from "./propose/timeout-reason.ts";
import { RangeService } from "./range/range-service.ts";
import { PendingReads } from "./reads.ts";
import { type ReplySink, type CallId, needsLeader } from "../rpc/rpc.ts";
import { unshardedHandler } from "./cluster/unsharded.ts";
import { UnreadReplies } from "./unread-replies.ts";
import { bindHandlers, type HandlerParts } from "./handlers.ts";
import { WatchService, type WatchServiceOptions } from "./watch/watch-service.ts";
import { AccessControl } from "./auth/access-control.ts";
import type { TokenProvider } from "./auth/authenticator.ts";
import type { Authorizer } from "../state/kv/authorizer.ts";
import type { Metrics } from "../platform/metrics.ts";
import { SettingsService, type SettingsServiceOptions } from "./settings/settings-service.ts";

const BUILT_IN_ERRORS = [Error, TypeError, RangeError, SyntaxError, ReferenceError, URIError];

export interface ServiceOptions {
  readonly dispatcher: Dispatcher;
  readonly clock: Clock;
  /** A scope for this service alone, which `stop` stops. */
  readonly scheduler: Scheduler;
  readonly memory: MemoryBudget;
  readonly random: Random;
  readonly store: KvStore;
  readonly consensus: Consensus;
  readonly log: CommittedLog;
  readonly membership: Membership;
  readonly alarms: Alarms;
  readonly lessor: Lessor;
  readonly authStore: AuthStore;
  readonly authorizer: Authorizer;
  readonly tokens: TokenProvider;
  readonly passwords: Passwords;
  readonly bcryptCost: number;
  readonly metrics: Metrics;
  readonly backend: SizedBackend & BackendReader;
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly maxTxnOps: number;
  readonly maxTxnRepeatedKeys: number;
  readonly maxRequestBytes: number;
  readonly electionTimeoutMs: number;
  readonly quota: Quota;
  readonly logger: Logger;
  /** --watch-progress-notify-interval. */
  readonly watchProgressIntervalMs: number;
  /** True while an accepted compaction is not finished. */
  readonly isCompacting: () => boolean;
  /** Defragments the database file; calls `done` at the end. */
  readonly defragment: (done: () => void) => void;
  /** Opens the present state of the database; null when that is not possible at this moment. */
  readonly openRoot: () => BackendRoot | null;
  /** Commits and opens a database snapshot. Null means: retry later. */
  readonly openSnapshot: () => DatabaseSnapshot | null;
  readonly newSha256: () => Digest;
  /** Forwards lease requests to the leader while this member is not the primary lessor. */
  readonly leaseKeeper: LeaseKeeper;
  readonly federation?: FederationSeam;
  readonly control: ClusterControl;
  readonly pollPeers: MemberStatusesOptions["pollPeers"];
  readonly pollMembers: SettingsServiceOptions["pollMembers"];
  /** The storage version of the database; empty when it has none. */
  readonly storageVersion: () => string;
  /** The gate PriorityRequest: LeaseRevoke is accepted at twice the usual apply backlog. */
  readonly prioritizesRevoke?: boolean;
  /** The gate FastLeaseKeepAlive is off: a renewal waits until committed entries are applied. */
  readonly renewsAfterApply?: boolean;
  readonly extend?: ((context: Context) => ServiceExtension) | undefined;
}

/** What an extension is built on. */
export type ServiceContext = Context;

/** What etcd's metrics say about the keys that a member holds. */
export interface KeyFigures {
  readonly backend: SizedBackend;
  keyCount(): number;
  count(name: keyof OperationCounts): number;
}

/** Gets the time of a finished request. `type` is etcd's name for it, as in "ReadonlyTxn". */
export type RequestObserver = (type: string, isSuccess: boolean, durationMs: number) => void;

/** Replaces the parts that need local keys, in the control group of a sharded cluster. */
export interface ServiceExtension extends ApplyExtension {
  readonly newHub: NonNullable<WatchServiceOptions["newHub"]>;
  readonly lockStore: LockStore;
  readonly leaseChecks: RenewalCheck;
  /** The database with the member's keys, for the sizes in its status. */
  readonly backend: SizedBackend;
  /** `problem` tells why the health check of the shards fails, or is null. */
  readonly monitor: {
    registerMetrics(metrics: Metrics): KeyFigures;
    problem(): string | null;
    refusals(): readonly Refusal[];
  };
  /** For the KV requests that the extension answers. */
  requestObserver: RequestObserver;
  /** Returns the handlers to use instead of `handlers`; both are indexed by method id. */
  bind(handlers: readonly (Handler | null)[], replies: LargeReplies): readonly (Handler | null)[];
  /** Why a forwarded ShardEntry must not enter the log, or null. @throws ProtoError */
  problemOf(record: Uint8Array): string | null;
  stop(): void;
}

/** What most parts of the service need. Each part declares the subset that it uses. */
interface Context extends ServiceOptions {
  readonly sink: ReplySink;
  readonly access: AccessControl;
  readonly gate: WriteGate;
  readonly header: HeaderWriter;
  readonly reads: PendingReads;
  /** For keys and leases. In a federation these also wait for the primary cluster. */
  readonly data: { readonly consensus: Consensus; readonly reads: PendingReads };
  readonly rangeTimes: ReadTimes;
  readonly txnTimes: ReadTimes;
  readonly buffers: ReplyBuffers;
  readonly inProcess: InProcessFrontEnd;
  readonly compactions: CompactionWaits;
  readonly proposer: Proposer;
  readonly noSpace: NoSpaceAlarm;
}

/**
 * etcd's API for one replica. Calls arrive from the dispatcher once the service is attached to it,
 * and the applier reports the outcome of writes through `results`.
 */
export class Service implements RpcService {
  readonly handlers: readonly (Handler | null)[];
  readonly results: ApplyResults;
  readonly proposer: Proposer;
  readonly reads: PendingReads;
  readonly noSpace: NoSpaceAlarm;
  /** Latencies of Range and of read-only transactions. */
  readonly rangeTimes: ReadTimes;
  readonly txnTimes: ReadTimes;
  readonly watch: WatchService;
  readonly leases: LeaseCalls;
  readonly locks: LockCalls;
  readonly cluster: ClusterCalls;
  readonly hashes: KvHashes;
  readonly backendHashes: BackendHashes;
  readonly extension: ServiceExtension | null;
  /** For `federation`, which is built later, and for the checks of what peers propose. */
  readonly context: Pick<
    Context,
    | "consensus"
    | "reads"
    | "data"
    | "leaseKeeper"
    | "access"
    | "header"
    | "authorizer"
    | "federation"
  >;
  readonly #context: Context;
  readonly #parts: HandlerParts;
  readonly #unread: UnreadReplies;
  readonly #leaderAbsence: LeaderAbsence;
  #isStopping = false;

  /** Builds the parts in dependency order. */
  constructor(options: ServiceOptions) {
    const context = newContext(options, this);
    const { clock, store, consensus, compactions, noSpace, memory } = context;
    this.context = this.#context = context;
    this.extension = options.extend?.(context) ?? null;
    this.proposer = context.proposer;
    this.reads = context.reads;
    this.noSpace = noSpace;
    this.rangeTimes = context.rangeTimes;
    this.txnTimes = context.txnTimes;
    this.#leaderAbsence = new LeaderAbsence(options.electionTimeoutMs, clock.monotonicMs());

    // Transactions, deletions and lease lists share one account for their large replies.
    const replyMemory = memory.account("replies");
    this.#unread = new UnreadReplies(replyMemory);
    const data = { ...context, ...context.data };
    const replying = { ...data, memory: replyMemory, unread: this.#unread };

    // KV: reads are answered from the store, writes from the results of apply.
    const replies = new LargeReplies(replying);
    const ranges = new RangeService(data, memory);
    const readTxns = new ReadTxns({ ...replying, leases: options.lessor, replies });
    const onPhysicalCompaction = compactions.expect.bind(compactions);
    const kv = new KvService({ ...data, ranges, readTxns, onPhysicalCompaction });
    const afterNoSpace = noSpace.afterRaise.bind(noSpace);
    const onAuth: ApplyResults["auth"] = (...entry) => this.#parts.auth.applied(...entry);
    this.results = new KvResults({ ...context, replies, afterNoSpace, onAuth });

    // Locks and elections are built on keys, leases and watches.
    this.watch = this.#newWatch();
    this.leases = new LeaseCalls({
      ...replying,
      renewalCheck: this.extension?.leaseChecks,
      memoryLimitBytes: memory.limitBytes,
      keepAliveMemory: memory.account("keepAlives"),
      keeper: federatedKeeper(options.leaseKeeper, options.federation),
    });
    this.locks = this.#newLocks();

    // Administration is not on a hot path, so it uses the generated encoders and header objects.
    const header = (revision = store.currentRevision) => context.header.toObject(revision);
    const admin = { ...context, header };
    this.cluster = new ClusterCalls({ ...admin, ownStatus: () => this.#parts.maintenance.own() });
    this.hashes = new KvHashes(admin);
    this.backendHashes = new BackendHashes(admin);

    this.#parts = {
      kv,
      ranges,
      compactions,
      maintenance: this.#newMaintenance(header),
      reads: { cancel: (id) => [this.reads, data.reads].forEach((reads) => reads.cancel(id)) },
      federation: federationHandler(admin),
      unsharded: unshardedHandler(admin),
      watch: this.watch,
      leases: this.leases,
      locks: this.locks,
      cluster: this.cluster,
      settings: new SettingsService({ ...admin, ...context.data }),
      insight: new InsightService({ ...admin, watch: this.watch }),
      changes: new ChangeStreams(admin),
      backendHashes: this.backendHashes,
      defragmentation: new DefragmentCalls(admin),
      snapshots: new SnapshotStreams({ ...admin, writes: () => consensus.status() }),
      auth: new AuthService(admin),
      health: new HealthService(context),
    };
    const handlers = bindHandlers(this.#parts);
    this.handlers = this.extension?.bind(handlers, replies) ?? handlers;
  }

  /** The checks that every call passes before its handler runs, in etcd's order. */
  admit(call: Call, bytes: Uint8Array, start: number, end: number): WireError | Wait | null {
    const { id, method } = call;
    const { data, sink, gate, federation } = this.#context;
    const unseeded = federation?.active?.admit(call) ?? null;
    if (unseeded !== null) return unseeded;
    if (this.cluster.isRestricted) {
      const { learnerReads } = this.#context.control;
      if (!isServedByLearner(call, learnerReads, { bytes, start, end })) {
        return WIRE_ERRORS.learnerUnsupported;
      }
    }
    if (!data.consensus.hasLeader() && needsLeader(sink, id)) return WIRE_ERRORS.noLeader;
    if (this.#isStopping && method.isLongLived) return WIRE_ERRORS.stopped;
    return gate.admit(call, bytes, start, end);
  }

  get isAuthEnabled(): boolean {
    return this.#context.access.isEnabled;
  }

  userOf(token: string | undefined, tlsIdentity: string | null): string | null {
    return this.#context.access.authenticator.userOf(token, tlsIdentity);
  }

  /**
   * Handlers call into Raft and storage. Those report broken invariants and damage with error
   * classes of their own, all of which must reach the code that stops or repairs the member.
   */
  isFatal(error: unknown): boolean {
    return error instanceof Error && !BUILT_IN_ERRORS.some((kind) => error.constructor === kind);
  }

  refusals(): readonly Refusal[] {
    return [
      ...(this.#context.federation?.active?.refusals() ?? NO_REFUSALS),
      ...(this.extension?.monitor.refusals() ?? NO_REFUSALS),
      ...this.noSpace.refusals(),
    ];
  }

  /** The applied state has everything that this cluster committed before a ReadIndex round. */
  readable(round: number): void {
    const { data, federation } = this.#context;
    this.reads.readable(round);
    if (federation?.active) federation.active.confirm(round);
    else data.reads.readable(round);
  }

  beforeFlush(): void {
    this.#parts.kv.answerGets();
  }

  /** Call once per Raft tick. Ends calls that have timed out, and closes idle read views. */
  tick(): void {
    const { clock, store, electionTimeoutMs, data, sink } = this.#context;
    const nowMs = clock.monotonicMs();
    if (this.#leaderAbsence.check(data.consensus.hasLeader(), nowMs)) {
      // These streams would wait here for events that only other members have.
      this.#abortStreams(WIRE_ERRORS.noLeader, (callId) => needsLeader(sink, callId));
    }
    this.proposer.expire();
    this.reads.expire(nowMs - proposalTimeoutMs(electionTimeoutMs));
    data.reads.expire(nowMs - proposalTimeoutMs(electionTimeoutMs));
    store.expireViews(nowMs);
    this.#parts.snapshots.expire(nowMs);
    this.#parts.changes.tick(nowMs);
    this.#parts.health.tick(nowMs);
    this.#unread.expire(nowMs);
    this.#parts.ranges.tick(nowMs);
    this.#parts.kv.tick();
    this.leases.tick();
    this.locks.tick();
  }

  /** Call when all compaction work is done. */
  compactionFinished(): void {
    this.#context.compactions.finished();
  }

  /** Begins a graceful shutdown: ends long-lived calls and refuses new ones. */
  endStreams(): void {
    this.#isStopping = true;
    this.#abortStreams(WIRE_ERRORS.stopped, () => true);
    this.#parts.health.stop();
    this.locks.stop();
  }

  /** Stops all work, and answers waiting writes with `server stopped`. The store may close next. */
  stop(): void {
    this.endStreams();
    this.extension?.stop();
    this.#parts.kv.stop();
    this.leases.stop();
    this.proposer.stop();
    this.#parts.snapshots.stop();
    this.#parts.settings.stop();
    this.#parts.insight.stop();
    this.backendHashes.stop();
    this.hashes.stop();
    this.watch.stop();
    this.#context.scheduler.stop();
  }

  #newWatch(): WatchService {
    const context = this.#context;
    return new WatchService({
      ...context,
      memory: context.memory.account("watchers"),
      calls: context.dispatcher.calls,
      progressIntervalMs: context.watchProgressIntervalMs,
      newHub: this.extension?.newHub,
    });
  }

  #newLocks(): LockCalls {
    const context = this.#context;
    return new LockCalls({
      ...{ ...context, ...context.data },
      memory: context.memory.account("locks"),
      hub: this.watch.hub,
      lockStore: this.extension?.lockStore ?? new LocalLockStore(context.store, context.clock),
    });
  }

  #newMaintenance(header: (revision: number) => ResponseHeader): MaintenanceService {
    const { quota } = this.#context;
    return new MaintenanceService({
      ...this.#context,
      header,
      backend: this.extension?.backend ?? this.#context.backend,
      hashes: this.hashes,
      isLearner: () => this.cluster.isLearner,
      quotaBytes: quota.configuredBytes,
    });
  }

  /** Ends the matching Watch, LeaseKeepAlive and Observe streams that this service handles. */
  #abortStreams(error: WireError, matches: (callId: CallId) => boolean): void {
    const { calls } = this.#context.dispatcher;
    const streams = calls.select(
      ({ method, handler }) =>
        method.isLongLived &&
        method.kind !== "unary" &&
        handler === this.handlers[method.id] &&
        handler !== this.#parts.health,
    );
    for (const callId of streams) if (matches(callId)) calls.abort(callId, error);
  }
}

function newContext(options: ServiceOptions, service: RpcService): Context {
  const { clock, consensus, dispatcher, clusterId, memberId } = options;
  const { sink } = dispatcher;
  const reads = new PendingReads(consensus, clock, dispatcher.calls.fault);
  const federated = federatedConsensus(consensus, options.federation);
  const data = {
    consensus: federated,
    reads: new PendingReads(federated, clock, dispatcher.calls.fault),
  };
  const access = new AccessControl({ ...options, reads });
  const inProcess = new InProcessFrontEnd(dispatcher, service);
  const compactions = new CompactionWaits(options.isCompacting);
  const proposer = new Proposer({
    waitingBytesMax: options.memory.capBytes("proposals"),
    ...options,
    consensus: federated,
    access,
    sink,
    proposeChange: (change) => options.control.proposeChange(change),
    timeoutReason: (startedMs, ledMs) => timeoutReason(options, startedMs, ledMs),
    onGivenUp: (callId) => compactions.cancel(callId),
    lateHandlerOf: (callId) => inProcess.beginLate(callId),
  });
  return {
    ...options,
    access,
    gate: new WriteGate({ ...options, ...data, access }),
    sink,
    reads,
    data,
    inProcess,
    compactions,
    proposer,
    header: new HeaderWriter({ clusterId, memberId, term: () => consensus.appliedTerm() }),
    buffers: new ReplyBuffers(options.scheduler, options.memory),
    rangeTimes: new ReadTimes(clock, data.reads),
    txnTimes: new ReadTimes(clock, data.reads),
    noSpace: new NoSpaceAlarm({ ...options, proposer }),
  };
}
