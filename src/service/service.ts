import { type MethodPath, METHODS } from "../rpc/methods.ts";
import type { AuthRequest } from "../state/apply/auth-entries.ts";
import { pollPeers } from "./cluster/peer-poll.ts";
import type { SomeHandlers } from "./key-space.ts";
import type { ResponseHeader } from "../proto/gen/etcdserverpb.ts";
import type { Call, Handler, RpcService, Wait } from "../rpc/call.ts";
import { GRANTING_ENTRIES, REVOKING_ENTRIES } from "./auth/access-control.ts";
import { AuthService } from "./auth/auth-service.ts";
import { ChangeStreams } from "./changes/change-streams.ts";
import { ClusterCalls } from "./cluster/cluster-calls.ts";
import { isServedByLearner } from "./cluster/learner-calls.ts";
import { WIRE_ERRORS, type WireError } from "../rpc/errors.ts";
import { mayBeResumed } from "../rpc/redirect-status.ts";
import type { Refusal } from "../rpc/refusal.ts";
import { HealthService } from "./health/health-service.ts";
import { InsightService } from "./insight/insight-service.ts";
import { KvService } from "./kv/kv-service.ts";
import { ReadTxns } from "./kv/read-txns.ts";
import { LeaderAbsence } from "./leader-absence.ts";
import { LeaseCalls } from "./lease/lease-calls.ts";
import { LockCalls } from "./lock/lock-calls.ts";
import { BackendHashes } from "./maintenance/backend-hashes.ts";
import { DefragmentCalls } from "./maintenance/defragment-calls.ts";
import { SnapshotStreams } from "./maintenance/snapshot-streams.ts";
import { KvHashes } from "./maintenance/kv-hashes.ts";
import { MaintenanceService } from "./maintenance/maintenance-service.ts";
import { proposalTimeoutMs, type Proposer } from "./propose/proposer.ts";
import { RangeService } from "./range/range-service.ts";
import type { PendingReads } from "./reads.ts";
import { Redirects } from "./redirects.ts";
import type { Obstacle } from "../consensus/group/availability.ts";
import { type CallId, needsLeader } from "../rpc/rpc.ts";
import { hasEncryptionKey } from "../storage/encryption/key-setting.ts";
import { pollMembers } from "./settings/member-reports.ts";
import type { ServiceOptions, SharedParts } from "./shared-parts.ts";
import { bindHandlers, type HandlerParts, type ServiceHandlers } from "./handlers.ts";
import { WatchService } from "./watch/watch-service.ts";
import { SettingsService } from "./settings/settings-service.ts";
import { readRestoreSource } from "../storage/restore/restore-source.ts";
import { isPageDamage } from "../storage/bolt/pages/error.ts";

const BUILT_IN_ERRORS = [Error, TypeError, RangeError, SyntaxError, ReferenceError, URIError];

/**
 * etcd's API for one replica: the handlers of all methods, built on `SharedParts` and the key
 * space. Calls arrive from the dispatcher once the service is attached to it.
 */
export class Service implements RpcService {
  handlers: readonly (Handler | null)[] = [];
  readonly shared: SharedParts;
  readonly proposer: Proposer;
  readonly clusterReads: PendingReads<"cluster">;
  readonly watch: WatchService;
  readonly leases: LeaseCalls;
  readonly locks: LockCalls;
  readonly cluster: ClusterCalls;
  readonly hashes: KvHashes;
  readonly backendHashes: BackendHashes;
  readonly #options: ServiceOptions;
  readonly #parts: HandlerParts;
  readonly #usualHandlers: ServiceHandlers;
  readonly #leaderAbsence: LeaderAbsence;
  readonly #redirects: Redirects;
  #isStopping = false;

  /** Builds the parts in dependency order. */
  constructor(options: ServiceOptions, shared: SharedParts) {
    const { platform, config, database } = options;
    const { clock } = platform;
    const { store } = options.stores;
    const { scheduler, sink, header, access, rangeTimes, clusterReads, keyReads } = shared;
    this.#options = options;
    this.shared = shared;
    this.proposer = shared.proposer;
    this.clusterReads = clusterReads;
    const electionTicks = Math.ceil(config.electionTimeoutMs / config.heartbeatIntervalMs);
    this.#leaderAbsence = new LeaderAbsence(clock, electionTicks, () =>
      shared.keyConsensus.hasLeader(),
    );

    // Locks and elections are built on keys, watches and leases.
    const ranges = new RangeService(
      { clock, store, header, scheduler, sink, access, rangeTimes },
      platform.memory,
    );
    const kv = this.#newKv(ranges);
    this.watch = this.#newWatch();
    this.leases = this.#newLeases();
    this.locks = this.#newLocks();

    this.cluster = this.#newCluster();
    this.hashes = new KvHashes({ clock, store, scheduler });
    const openRoot = () => database.openRoot();
    this.backendHashes = new BackendHashes({
      openRoot,
      reads: store.reads,
      scheduler,
      sink,
      header: this.#header,
    });
    this.#parts = {
      kv,
      ranges,
      compactions: shared.compactions,
      reads: { cancel: (id) => [clusterReads, keyReads].forEach((reads) => reads.cancel(id)) },
      watch: this.watch,
      leases: this.leases,
      locks: this.locks,
      cluster: this.cluster,
      maintenance: this.#newMaintenance(),
      backendHashes: this.backendHashes,
      defragmentation: new DefragmentCalls({
        sink,
        defragment: (done) => database.defragment(done),
      }),
      snapshots: this.#newSnapshots(),
      settings: this.#newSettings(),
      insight: this.#newInsight(),
      changes: this.#newChanges(),
      auth: this.#newAuth(),
      health: new HealthService({ sink, logger: platform.logger, dispatcher: options.dispatcher }),
    };
    this.#redirects = new Redirects({
      platform,
      calls: options.dispatcher.calls,
      proposer: shared.proposer,
      watch: this.watch,
      readers: () => [...clusterReads.callIds(), ...keyReads.callIds(), ...kv.waitingRanges()],
      hasEtcdPeer: options.hasEtcdPeer,
    });
    this.#usualHandlers = bindHandlers(this.#parts);
    this.bindKeySpace();
  }

  /** Gives new calls to the handlers of the current key space. */
  bindKeySpace(): void {
    const own = this.#options.keySpace().handlers(this.#usualHandlers);
    const usual: SomeHandlers = this.#usualHandlers;
    this.handlers = METHODS.map(
      ({ path }) => own[path as MethodPath] ?? usual[path as MethodPath] ?? null,
    );
  }

  /** See `ApplyResults.auth`. */
  authApplied(requestId: number, request: AuthRequest, index: number): void {
    if (request.case === "authDisable") this.shared.access.waiveAll();
    // This runs before the next entry is applied, so a revoked reader gets no later event.
    const mayRevoke = REVOKING_ENTRIES.has(request.case);
    if (mayRevoke || GRANTING_ENTRIES.has(request.case)) {
      this.watch.permissionsChanged(request.case === "authUserDelete" ? request.value.name : null);
    }
    if (mayRevoke) this.locks.elections.endDeniedObservers();
    this.#parts.auth.applied(requestId, request, index);
  }

  /** The checks that every call passes before its handler runs, in etcd's order. */
  admit(call: Call, bytes: Uint8Array, start: number, end: number): WireError | Wait | null {
    const { id, method } = call;
    const { sink, gate } = this.shared;
    const refusal = this.#options.keySpace().admit(method);
    if (refusal !== null) return refusal;
    if (this.cluster.isRestricted) {
      const { learnerReads } = this.#options.control;
      if (!isServedByLearner(call, learnerReads, { bytes, start, end })) {
        return WIRE_ERRORS.learnerUnsupported;
      }
    }
    this.#redirects.arrived(call, bytes, start, end);
    if (this.#leaderAbsence.affectsCalls && needsLeader(sink, id)) {
      return this.#leaderAbsence.verdict(mayBeResumed(sink, call));
    }
    if (this.#isStopping && method.isLongLived) return WIRE_ERRORS.stopped;
    return gate.admit(call, bytes, start, end);
  }

  get isAuthEnabled(): boolean {
    return this.shared.access.isEnabled;
  }

  userOf(token: string | undefined, tlsIdentity: string | null): string | null {
    return this.shared.access.authenticator.userOf(token, tlsIdentity);
  }

  /**
   * The client's error for a damaged page of the member's database, so that only this call fails.
   * Returns null for any other error. Damage in a shard's file therefore stops the member.
   */
  failureOf(error: unknown): WireError | null {
    const { database, stores } = this.#options;
    if (!isPageDamage(error) || error.file !== database.backend.damage?.file) return null;
    return stores.membership.list().length > 1 ? WIRE_ERRORS.damagedHere : WIRE_ERRORS.damaged;
  }

  /**
   * True if a handler's `error` must reach the code that stops or repairs the member. That holds
   * for all classes but the built-in ones, because Raft and storage report broken invariants and
   * disk faults with their own classes.
   */
  isFatal(error: unknown): boolean {
    return error instanceof Error && !BUILT_IN_ERRORS.some((kind) => error.constructor === kind);
  }

  refusals(): readonly Refusal[] {
    return [...this.#options.keySpace().refusals(), ...this.shared.noSpace.refusals()];
  }

  /** The applied state has everything that this cluster committed before a ReadIndex round. */
  readable(round: number): void {
    this.clusterReads.readable(round);
    this.#options.keySpace().readable(round);
  }

  beforeFlush(): void {
    this.#parts.kv.answerGets();
  }

  /**
   * Call once per Raft tick. Ends calls that have timed out, and closes idle read views. With an
   * `obstacle`, it sends clients to other members. See `Availability` for both parameters.
   */
  tick(obstacle: Obstacle | null, silentTicks = 0): void {
    const { platform, config, stores, dispatcher } = this.#options;
    const { keyReads, sink, unread } = this.shared;
    const nowMs = platform.clock.monotonicMs();
    if (this.#leaderAbsence.tick(silentTicks)) {
      // These streams would wait here for events that only other members have.
      this.#abortStreams(WIRE_ERRORS.noLeader, (callId) => needsLeader(sink, callId));
    }
    if (dispatcher.service === this) this.#redirects.tick(obstacle);
    this.proposer.expire();
    this.clusterReads.expire(nowMs - proposalTimeoutMs(config.electionTimeoutMs));
    keyReads.expire(nowMs - proposalTimeoutMs(config.electionTimeoutMs));
    this.shared.prefixQuota?.tick(nowMs - proposalTimeoutMs(config.electionTimeoutMs));
    stores.store.expireViews(nowMs);
    // A client that reads slowly must not make the writes of all others fail.
    if (this.#options.database.quota.isSpaceShort && stores.store.cancelBlockingViews() > 0) {
      platform.logger.log("warn", "ended large replies that kept a compaction from freeing space", {
        remedy: "Let slow clients read in pages, or raise --memory-limit or --quota-backend-bytes.",
      });
    }
    this.#parts.snapshots.expire(nowMs);
    this.#parts.changes.tick(nowMs);
    this.#parts.health.tick(nowMs);
    unread.expire(nowMs);
    this.#parts.ranges.tick(nowMs);
    this.#parts.kv.tick();
    this.leases.tick();
    this.locks.tick();
  }

  /** Answers the calls that wait for a compaction, or fails them if `damage` has stopped it. */
  compactionFinished(damage?: Error): void {
    const { compactions } = this.shared;
    if (damage === undefined) return compactions.finished();
    for (const callId of compactions.giveUp()) {
      this.#options.dispatcher.calls.abort(callId, WIRE_ERRORS.damaged);
    }
  }

  /** Begins a graceful shutdown: ends long-lived calls and refuses new ones. */
  endStreams(): void {
    this.#isStopping = true;
    this.#abortStreams(WIRE_ERRORS.stopped, () => true);
    this.#parts.health.stop();
    this.locks.endCalls();
  }

  /** Stops all work, and answers waiting writes with `server stopped`. The store may close next. */
  stop(): void {
    this.locks.stop();
    this.endStreams();
    this.#options.keySpace().endCalls();
    this.#parts.kv.stop();
    this.leases.stop();
    this.proposer.stop();
    this.#parts.snapshots.stop();
    this.#parts.settings.stop();
    this.#parts.insight.stop();
    this.backendHashes.stop();
    this.hashes.stop();
    this.watch.stop();
    this.shared.scheduler.stop();
  }

  /** Ends the matching Watch, LeaseKeepAlive and Observe streams that this service handles. */
  #abortStreams(error: WireError, matches: (callId: CallId) => boolean): void {
    const { calls } = this.#options.dispatcher;
    const streams = calls.select(
      ({ method, handler }) =>
        method.isLongLived &&
        method.kind !== "unary" &&
        handler === this.handlers[method.id] &&
        handler !== this.#parts.health,
    );
    for (const callId of streams) if (matches(callId)) calls.abort(callId, error);
  }

  /** For the handlers that are not on a hot path, and so use the generated encoders. */
  readonly #header = (revision = this.#options.stores.store.currentRevision): ResponseHeader =>
    this.shared.header.toObject(revision);

  #newKv(ranges: RangeService): KvService {
    const { platform, config, database } = this.#options;
    const { clock, memory } = platform;
    const { store, lessor, alarms } = this.#options.stores;
    const { shared } = this;
    const { header, scheduler, sink, access, txnTimes } = shared;
    const readTxns = new ReadTxns({
      clock,
      store,
      leases: lessor,
      header,
      scheduler,
      sink,
      access,
      replies: shared.replies,
      memory: shared.replyMemory,
      replyBytesMax: this.#options.platform.memory.replyBytesMax,
      txnTimes,
    });
    return new KvService({
      clock,
      memory,
      store,
      alarms,
      header,
      scheduler,
      sink,
      access,
      gate: shared.gate,
      consensus: shared.keyConsensus,
      reads: shared.keyReads,
      proposer: shared.proposer,
      ranges,
      readTxns,
      isLive: (callId) => this.#options.dispatcher.calls.find(callId) !== null,
      rangeTimes: shared.rangeTimes,
      txnTimes,
      maxTxnOps: config.maxTxnOps,
      maxTxnRepeatedKeys: config.maxTxnRepeatedKeys,
      maxRequestBytes: config.maxRequestBytes,
      quota: database.quota,
      noSpace: shared.noSpace,
      prefixQuota: shared.prefixQuota,
      onPhysicalCompaction: (callId) => shared.compactions.expect(callId),
    });
  }

  #newWatch(): WatchService {
    const { platform, config, stores, dispatcher, keySpace } = this.#options;
    const { buffers, header, scheduler, sink, access } = this.shared;
    return new WatchService({
      clock: platform.clock,
      random: platform.random,
      memory: platform.memory.account("watchers"),
      store: stores.store,
      buffers,
      header,
      scheduler,
      sink,
      access,
      calls: dispatcher.calls,
      maxRequestBytes: config.maxRequestBytes,
      progressIntervalMs: config.watchProgressNotifyIntervalMs,
      newHub: keySpace().storage.newHub,
      sharesUsers: keySpace().sharesUsers,
    });
  }

  #newLeases(): LeaseCalls {
    const { platform, config, stores, database, keySpace } = this.#options;
    const { shared } = this;
    return new LeaseCalls({
      clock: platform.clock,
      store: stores.store,
      lessor: stores.lessor,
      alarms: stores.alarms,
      header: shared.header,
      scheduler: shared.scheduler,
      sink: shared.sink,
      access: shared.access,
      consensus: shared.keyConsensus,
      reads: shared.keyReads,
      proposer: shared.proposer,
      quota: database.quota,
      noSpace: shared.noSpace,
      memory: shared.replyMemory,
      unread: shared.unread,
      keepAliveMemory: platform.memory.account("keepAlives"),
      memoryLimitBytes: platform.memory.limitBytes,
      electionTimeoutMs: config.electionTimeoutMs,
      renewsAfterApply: !config.featureGates.FastLeaseKeepAlive,
      renewalCheck: keySpace().storage.renewalCheck,
      keeper: {
        renew: (id, done, owner) => keySpace().leaseKeeper.renew(id, done, owner),
        secondsLeft: (id, done, owner) => keySpace().leaseKeeper.secondsLeft(id, done, owner),
      },
    });
  }

  #newLocks(): LockCalls {
    const { platform, config, stores, keySpace } = this.#options;
    const { inProcess, buffers, header, scheduler, sink, access } = this.shared;
    return new LockCalls({
      clock: platform.clock,
      memory: platform.memory.account("locks"),
      store: stores.store,
      alarms: stores.alarms,
      inProcess,
      buffers,
      header,
      scheduler,
      sink,
      access,
      consensus: this.shared.keyConsensus,
      reads: this.shared.keyReads,
      maxRequestBytes: config.maxRequestBytes,
      hasEtcdPeer: this.#options.hasEtcdPeer,
      hub: this.watch.hub,
      lockStore: keySpace().storage.lockStore,
    });
  }

  #newCluster(): ClusterCalls {
    const { platform, config, stores, memberId, control } = this.#options;
    const { clusterConsensus, clusterReads, proposer, access, sink } = this.shared;
    return new ClusterCalls({
      skeinVersion: platform.skeinVersion ?? "",
      clock: platform.clock,
      memberId,
      membership: stores.membership,
      consensus: clusterConsensus,
      reads: clusterReads,
      proposer,
      control,
      alarms: stores.alarms,
      dispatcher: this.#options.dispatcher,
      access,
      sink,
      header: this.#header,
      electionTimeoutMs: config.electionTimeoutMs,
      platform,
      pollPeers: (poll) => pollPeers(platform, poll),
      ownStatus: () => this.#parts.maintenance.own(),
    });
  }

  #newMaintenance(): MaintenanceService {
    const { stores, database, dispatcher, keySpace } = this.#options;
    const { clusterConsensus, clusterReads, proposer, sink } = this.shared;
    return new MaintenanceService({
      store: stores.store,
      alarms: stores.alarms,
      membership: stores.membership,
      consensus: clusterConsensus,
      reads: clusterReads,
      proposer,
      dispatcher,
      sink,
      header: this.#header,
      hashes: this.hashes,
      backend: keySpace().storage.backend,
      quotaBytes: database.quota.configuredBytes,
      storageVersion: () => database.versionText,
      isLearner: () => this.cluster.isLearner,
      missingShare: () => this.#options.keySpace().storage.missingShare(),
    });
  }

  #newSnapshots(): SnapshotStreams {
    const { platform, stores, database } = this.#options;
    const { scheduler, sink, clusterConsensus } = this.shared;
    return new SnapshotStreams({
      reads: stores.store.reads,
      clock: platform.clock,
      logger: platform.logger,
      membership: stores.membership,
      scheduler,
      sink,
      writes: () => ({ ...clusterConsensus.status(), reads: stores.store.counts.ranges }),
      openSnapshot: () => database.openSnapshot(),
      storageVersion: () => database.versionText,
      newSha256: () => platform.crypto.newSha256(),
    });
  }

  #newSettings(): SettingsService {
    const { platform, database, memberId } = this.#options;
    const { membership } = this.#options.stores;
    const { keyConsensus, keyReads, proposer, access, sink } = this.shared;
    return new SettingsService({
      backend: database.backend,
      membership,
      consensus: keyConsensus,
      reads: keyReads,
      proposer,
      access,
      sink,
      header: this.#header,
      isMemberEncrypted: hasEncryptionKey(this.#options.config),
      restoredFrom: readRestoreSource(platform.disk, this.#options.config.dataDir)?.clusterId ?? "",
      pollMembers: (done) =>
        pollMembers(platform, memberId, membership, done, this.#options.keepsEtcdOut()),
    });
  }

  #newInsight(): InsightService {
    const { platform, stores, dispatcher } = this.#options;
    const { scheduler, sink } = this.shared;
    return new InsightService({
      skeinVersion: platform.skeinVersion ?? "",
      clock: platform.clock,
      random: platform.random,
      store: stores.store,
      watch: this.watch,
      scheduler,
      dispatcher,
      sink,
      header: this.#header,
    });
  }

  #newChanges(): ChangeStreams {
    const { platform, dispatcher, log, clusterId, keySpace } = this.#options;
    const { scheduler, sink, access, clusterReads, keyReads } = this.shared;
    return new ChangeStreams({
      clock: platform.clock,
      clusterId,
      log,
      newSource: keySpace().storage.newChangeSource,
      clusterReads,
      keyReads,
      scheduler,
      dispatcher,
      sink,
      access,
      header: this.#header,
    });
  }

  #newAuth(): AuthService {
    const { platform, config, stores, dispatcher, tokens } = this.#options;
    const { memory, random, logger, metrics } = platform;
    const { clusterConsensus, clusterReads, proposer, gate, scheduler, sink } = this.shared;
    return new AuthService({
      memory,
      random,
      logger,
      metrics,
      passwords: platform.crypto.passwords,
      bcryptCost: config.bcryptCost,
      authStore: stores.authStore,
      tokens,
      passwordClaimOf: (name) => this.shared.access.authenticator.passwordClaimOf(name),
      consensus: clusterConsensus,
      reads: clusterReads,
      proposer,
      gate,
      scheduler,
      dispatcher,
      sink,
      header: this.#header,
    });
  }
}
