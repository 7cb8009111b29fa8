import { Applier } from "../state/apply/applier.ts";
import type { ApplyEvents } from "../state/apply/results.ts";
import { AuthStore } from "../state/auth/auth-store.ts";
import type { Sliced } from "../base/sliced.ts";
import { Alarms } from "../state/membership/alarms.ts";
import { Membership } from "../state/membership/membership.ts";
import { CommittedLog } from "../consensus/group/committed-log.ts";
import { Group } from "../consensus/group/group.ts";
import type { TermHistory } from "../consensus/group/term-history.ts";
import type { ReceivedSnapshot } from "../consensus/transport/snapshot-receiver.ts";
import type { Transport } from "../consensus/transport/transport.ts";
import type { Lessor } from "../state/lease/lessor.ts";
import type { KvStore } from "../state/mvcc/store/store.ts";
import type { Platform } from "../platform/platform.ts";
import {
  type ProcessPlatform,
  releaseResources,
  scopeResources,
} from "../platform/sched/resources.ts";
import type { Dispatcher } from "../rpc/dispatcher.ts";
import type { AutoCompactor } from "./compactor/auto-compactor.ts";
import { proposalTimeoutMs } from "../service/propose/proposer.ts";
import { Service, type ServiceContext, type ServiceExtension } from "../service/service.ts";
import { newAutoCompactor } from "./compactor/auto-compaction.ts";
import { consensusOf } from "./peers/consensus.ts";
import { LateHeartbeats } from "./peers/late-heartbeats.ts";
import { Peers } from "./peers/peers.ts";
import { raftLogger } from "./peers/raft-logger.ts";
import { SnapshotTransfer } from "./snapshot/snapshot-transfer.ts";
import type { MemberConfig } from "./config.ts";
import { leaseEvents } from "./lease-events.ts";
import { commitMetrics } from "./metrics/disk-metrics.ts";
import { requestMetrics } from "./metrics/request-metrics.ts";
import { openHistory } from "./storage/history-file.ts";
import { ReplicaStorage } from "./storage/replica-storage.ts";
import type { StartState } from "./storage/open-log.ts";
import {
  namingDatabase,
  type OpenedStorage,
  openingLessor,
  openingStorage,
  walOptions,
} from "./storage/open-storage.ts";
import { Authorizer } from "../state/kv/authorizer.ts";
import type { TokenProvider } from "../service/auth/authenticator.ts";
import { pollPeers } from "../service/cluster/peer-poll.ts";
import { pollMembers } from "../service/settings/member-reports.ts";
import { restoreDowngrade } from "./storage/version-mark.ts";
import { lastSettingsIndex } from "../state/apply/settings-entries.ts";
import { readSettings } from "../storage/schema/settings.ts";
import { SelfCheck } from "./repair/self-check.ts";
import { membershipLog } from "./membership-log.ts";
import { FederationSlot, mayBeRemembered, type ReplicaFederation } from "./federation-slot.ts";
import type { ReplicaEvents } from "./replica-events.ts";

/** Settings for tests only: operators cannot change them. */
export interface ReplicaTuning {
  readonly walSegmentBytes?: number;
}

/** What the process hands to a replica. */
export interface ReplicaOptions extends ReplicaTuning {
  readonly platform: ProcessPlatform;
  readonly dispatcher: Dispatcher;
  readonly config: MemberConfig;
  /** Loads `federation`, and builds its part of a replica. */
  readonly newFederation: (replica: Replica, options: ReplicaOptions) => ReplicaFederation;
  readonly transport: Transport;
  readonly tokens: TokenProvider;
  readonly events: ReplicaEvents;
  /** Makes this replica the control group of a sharded cluster. Called while it is constructed. */
  readonly extend?: ((context: ServiceContext, replica: Replica) => ServiceExtension) | undefined;
}

/**
 * Opens the WAL and the database in steps, and builds a replica on them. The caller must run all
 * steps, or the files stay locked.
 * @throws StartError, BoltError, WalError, DiskError.
 */
export function* openingReplica(options: ReplicaOptions): Sliced<Replica> {
  const { config, events, walSegmentBytes } = options;
  const platform = scopeResources(options.platform);
  let replica: Replica | null = null;
  const wal = {
    ...walOptions(platform, config),
    ...(walSegmentBytes === undefined ? {} : { segmentBytes: walSegmentBytes }),
    // Syncs that complete before the replica exists are noticed by `run`.
    onDurable: () => replica?.durable(),
    onFailure: (error: Error) => {
      replica?.failed();
      events.onFatal(error);
    },
  };
  const onCommit = commitMetrics(platform.metrics);
  let opened: OpenedStorage | null = null;
  try {
    opened = yield* openingStorage({ platform, config, wal, onCommit });
    const lessor = yield* openingLessor(platform, config, opened);
    replica = new Replica(
      {
        dispatcher: options.dispatcher,
        config,
        newFederation: options.newFederation,
        transport: options.transport,
        tokens: options.tokens,
        events,
        extend: options.extend,
        walSegmentBytes,
        platform,
      },
      opened,
      lessor,
    );
    return replica;
  } catch (error) {
    // Release the file locks, or the next start in this process would fail.
    opened?.start.wal.close(() => {});
    opened?.backend.close();
    releaseResources(platform);
    throw namingDatabase(error, config);
  }
}

/**
 * One replica of one Raft group. It wires storage, state machine, consensus and service together,
 * and defines the order in which they start, tick and stop.
 */
export class Replica {
  /** The ids and entries that were read from the WAL. */
  readonly start: StartState;
  readonly membership = new Membership();
  readonly alarms = new Alarms();
  readonly lessor: Lessor;
  readonly storage: ReplicaStorage;
  readonly authStore: AuthStore;
  readonly store: KvStore;
  readonly service: Service;
  readonly group: Group;
  readonly history: TermHistory;
  readonly forks: Peers["forks"];
  readonly lateHeartbeats: LateHeartbeats;
  readonly federation: FederationSlot;
  /** Null if self-repair is off. */
  readonly selfCheck: SelfCheck | null;
  readonly #platform: ProcessPlatform;
  readonly #config: MemberConfig;
  readonly #events: ReplicaEvents;
  readonly #transfer: SnapshotTransfer;
  readonly #peers: Peers;
  readonly #authorizer: Authorizer;
  /** Null until the log is applied, or if auto-compaction is off. */
  #autoCompactor: AutoCompactor | null = null;
  #isClosed = false;
  /** `due`: `run` was called and waits for a WAL sync. */
  #phase: "opened" | "due" | "running" = "opened";
  /** The pending callbacks of `close`; null once the replica is closed. */
  #closers: ((error: Error | null) => void)[] | null = [];

  /** Use `openingReplica`. Each part reaches parts created after it through callbacks. */
  constructor(options: ReplicaOptions, opened: OpenedStorage, lessor: Lessor) {
    const { platform, config, events, transport } = options;
    this.#platform = platform;
    this.#config = config;
    this.#events = events;
    this.start = opened.start;
    this.lessor = lessor;
    this.lateHeartbeats = new LateHeartbeats(config.heartbeatIntervalMs);
    this.#restoreCluster(opened);
    this.storage = new ReplicaStorage({
      platform,
      config,
      opened,
      membership: this.membership,
      onLeaseChange: (change) => lessor.leaseChanged(change),
      onPublish: () => this.service.watch.published(),
      onCompacted: () => this.service.compactionFinished(),
    });
    this.store = this.storage.store;
    this.history = openHistory(platform.disk, config.dataDir, this);
    this.authStore = new AuthStore(this.storage.backend);
    this.#authorizer = new Authorizer(this.authStore, lessor, this.store);
    this.federation = new FederationSlot(() => options.newFederation(this, options));
    this.#transfer = this.#newTransfer();
    this.#peers = this.#newPeers(transport);
    this.forks = this.#peers.forks;
    this.service = this.#newService(options);
    this.group = this.#newGroup();
    const parts = { ...options, replica: this, onFatal: this.#stopFor };
    this.selfCheck = config.selfRepair === "off" ? null : new SelfCheck(parts);
    const isWanted =
      config.federation.standbyOf.length > 0 ||
      (options.extend === undefined && mayBeRemembered(config, opened));
    this.federation.update(this.membership.features, isWanted);
  }

  /**
   * Starts the Raft group once the WAL records written during opening are durable. Otherwise the
   * database could get ahead of the WAL.
   */
  run(): void {
    const { wal } = this.storage;
    this.#phase = "due";
    if (this.#isClosed || wal.durableTicket() < wal.lastTicket()) return;
    this.#phase = "running";
    this.#peers.start();
    this.group.start();
    this.federation.start();
    this.storage.resume();
    this.selfCheck?.start();
  }

  /** Call after each WAL sync. */
  durable(): void {
    if (this.#phase === "due") this.run();
    if (this.#phase === "running") this.group.durable();
  }

  /** True once there is a leader. A single member must also have applied its log. */
  get isReady(): boolean {
    const isAlone = this.membership.list().length === 1;
    return isAlone ? this.group.readNow() : this.group.leader !== 0n;
  }

  get clock(): Platform["clock"] {
    return this.#platform.clock;
  }

  /** True once a Raft snapshot is being installed. This replica never runs again. */
  get isInstallingSnapshot(): boolean {
    return this.#transfer.isInstalling;
  }

  /** See `SnapshotTransfer.verify`. */
  verifySnapshot(snapshot: ReceivedSnapshot, done: (problem: string | null) => void): void {
    this.#transfer.verify(snapshot, done);
  }

  /** Installs a Raft snapshot from the leader, unless the Raft group no longer needs it. */
  installSnapshot(snapshot: ReceivedSnapshot): void {
    if (!this.#isClosed) this.#transfer.install(snapshot);
  }

  /** Stops this replica, so that the next one adopts a standby's seed as its database. */
  replaceDatabase(): void {
    if (!this.#isClosed) this.#transfer.replace();
  }

  #tick(): void {
    const { group, storage } = this;
    const nowMs = this.#platform.clock.monotonicMs();
    // A leader sends heartbeats on each tick, except while its WAL buffer is full.
    if (group.isLeader && !storage.wal.isFull()) {
      this.lateHeartbeats.sent(nowMs, Math.max(0, this.membership.list().length - 1));
    }
    this.storage.measureFreeSpace();
    this.#peers.tick();
    this.service.tick();
    this.#startAutoCompaction();
    this.storage.tick();
  }

  /** To be called after a fatal fault: nothing more is committed, sent or applied. */
  failed(): void {
    this.storage.seal();
    this.federation.stop();
    this.selfCheck?.stop();
    this.#peers.stop();
    this.group.stop();
  }

  /**
   * Transfers leadership, stops the Raft group, fails waiting calls, syncs and closes the files.
   * Idempotent: every `done` is called once the files are closed.
   */
  close(done: (error: Error | null) => void): void {
    if (this.#closers === null) done(null);
    else this.#closers.push(done);
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.storage.stopCleaning();
    this.selfCheck?.stop();
    // A group that is stopped cannot transfer its leadership.
    if (this.storage.committer.isSealed || this.isInstallingSnapshot) this.#stop();
    else this.service.cluster.leader.handOver(() => this.#stop());
  }

  #stop(): void {
    this.#transfer.stop();
    this.federation.stop();
    this.#peers.stop();
    this.group.stop();
    this.#autoCompactor?.stop();
    this.storage.stop();
    this.service.stop();
    this.storage.close((error) => {
      releaseResources(this.#platform);
      const closers = this.#closers!;
      this.#closers = null;
      for (const done of closers) done(error);
    });
  }

  /** Stops after an error that this member cannot survive, and reports it. */
  readonly #stopFor = (error: Error): void => {
    this.failed();
    this.#events.onFatal(error);
  };

  /** Takes members, features and alarms from the database; later entries change them. */
  #restoreCluster({ schema, backend, start }: OpenedStorage): void {
    if (schema === null) return;
    this.membership.restore(schema);
    restoreDowngrade(this.membership, schema);
    this.membership.features = readSettings(backend).features;
    this.membership.settingsIndex = lastSettingsIndex(start.entries, schema.consistentIndex);
    for (const { memberId, type } of schema.alarms) this.alarms.activate(memberId, type);
  }

  #newTransfer(): SnapshotTransfer {
    return new SnapshotTransfer({
      platform: this.#platform,
      dataDir: this.#config.dataDir,
      storage: this.storage,
      membership: this.membership,
      group: () => this.group,
      isReached: (id) => this.#peers.transport.activeSinceMs(id) !== null,
      onBegin: () => {
        this.federation.stop();
        this.selfCheck?.stop();
        this.group.stop();
        this.#peers.stop();
        this.storage.toBeReplaced();
        this.#events.onSnapshotInstalling();
        this.service.context.data.reads.expire(Infinity);
      },
      onReplaced: () => this.#events.onSnapshotInstalled(),
      onFatal: this.#stopFor,
    });
  }

  #newPeers(transport: Transport): Peers {
    return new Peers({
      transport,
      platform: this.#platform,
      config: this.#config,
      start: this.start,
      membership: this.membership,
      alarms: this.alarms,
      history: this.history,
      lessor: this.lessor,
      group: () => this.group,
      service: () => this.service,
      openSnapshot: () => this.#transfer.openSnapshot(),
      onMismatch: () => this.selfCheck?.differed(),
      onPeerService: (isOn) => this.#events.onPeerService(isOn),
      onFatal: this.#stopFor,
    });
  }

  #newService({ dispatcher, tokens, extend }: ReplicaOptions): Service {
    const { storage, membership, alarms, lessor } = this;
    const { store, backend, quota } = storage;
    const platform = this.#platform;
    const { clock, random, logger } = platform;
    const { memberId, clusterId } = this.start;
    const { maxTxnOps, maxRequestBytes, electionTimeoutMs } = this.#config;
    const keptEntries = this.#config.snapshotCatchupEntries;
    return new Service({
      dispatcher,
      scheduler: platform.scheduler.scope(),
      memory: platform.memory,
      clock,
      random,
      logger,
      newSha256: () => platform.crypto.newSha256(),
      memberId,
      clusterId,
      membership,
      alarms,
      lessor,
      store,
      backend,
      quota,
      maxTxnOps,
      maxRequestBytes,
      electionTimeoutMs,
      maxTxnRepeatedKeys: this.#config.maxTxnRepeatedKeys,
      authStore: this.authStore,
      authorizer: this.#authorizer,
      tokens,
      passwords: platform.crypto.passwords,
      prioritizesRevoke: this.#config.featureGates.PriorityRequest,
      renewsAfterApply: !this.#config.featureGates.FastLeaseKeepAlive,
      bcryptCost: this.#config.bcryptCost,
      metrics: platform.metrics,
      watchProgressIntervalMs: this.#config.watchProgressNotifyIntervalMs,
      consensus: consensusOf(() => this.group),
      log: new CommittedLog({
        group: () => this.group,
        wal: storage.wal,
        keptEntries,
        applying: storage.committer,
      }),
      leaseKeeper: this.#peers.leases,
      federation: this.federation,
      control: this.#peers.control,
      pollPeers: (poll) => pollPeers(platform, poll),
      pollMembers: (done) => pollMembers(platform, memberId, membership, done),
      isCompacting: () => storage.isCompacting,
      defragment: (done) => storage.defragment(done),
      openRoot: () => storage.openRoot(),
      openSnapshot: () => storage.openSnapshot(),
      storageVersion: () => storage.versionText,
      extend: extend && ((context) => extend(context, this)),
    });
  }

  #newGroup(): Group {
    const { clock, random, logger } = this.#platform;
    const { heartbeatIntervalMs, electionTimeoutMs, preVote } = this.#config;
    return new Group({
      scheduler: this.#platform.scheduler,
      memory: this.#platform.memory,
      clock,
      random,
      logger: raftLogger(logger),
      preVote,
      id: this.start.memberId,
      start: this.storage.logStart(),
      log: this.storage.wal,
      history: this.history,
      stateMachine: this.#newApplier(),
      tickMs: heartbeatIntervalMs,
      electionTicks: Math.floor(electionTimeoutMs / heartbeatIntervalMs),
      keptEntriesMax: this.#config.snapshotCatchupEntries,
      proposalTimeoutMs: proposalTimeoutMs(electionTimeoutMs),
      send: (messages) => this.#peers.transport.send(messages),
      canReach: (id) => this.#peers.transport.canReach(id),
      queuedBytes: (id) => this.#peers.transport.queuedBytes(id),
      onRole: (isLeader) => {
        if (!isLeader) this.#ceasedToLead();
      },
      onReadable: (round) => this.service.readable(round),
      onTick: () => this.#tick(),
      onFatal: this.#stopFor,
    });
  }

  #newApplier(): Applier {
    const { membership, alarms, lessor, service } = this;
    const { store, backend, committer, quota } = this.storage;
    return new Applier({
      store,
      backend,
      committer,
      quota,
      membership,
      alarms,
      lessor,
      memberId: this.start.memberId,
      clock: this.#platform.clock,
      authStore: this.authStore,
      authorizer: this.#authorizer,
      results: service.results,
      extension: service.extension,
      events: this.#applyEvents(),
      federation: this.federation,
      times: requestMetrics(this.#platform, service, this.#config.warningApplyDurationMs),
      learnersMax: this.#config.maxLearners,
      applyConfChange: (change) => this.group.applyConfChange(change),
    });
  }

  /** The side effects of applied entries. */
  #applyEvents(): ApplyEvents {
    const { storage, membership, service } = this;
    const { metrics, logger } = this.#platform;
    const logChanges = membershipLog(logger, membership, this.start);
    return {
      ...leaseEvents({ metrics, config: this.#config, membership, service }),
      onCompaction: () => storage.compact(),
      // Not during WAL replay: space may have been freed since.
      onOverQuota: () => {
        if (storage.isReplayed) service.noSpace.raise();
      },
      onClusterChange: () => {
        logChanges();
        this.#peers.changed();
        storage.clusterChanged();
        this.#events.onClusterChange();
      },
      onTermBegun: (term) => this.#termBegun(term),
      onSettingsChange: () => this.federation.update(membership.features),
    };
  }

  /**
   * Called when the first entry of a term is applied, and with it all earlier terms. Fails the
   * proposals that were lost with the old leader. A new leader promotes its lessor only now, when
   * it knows every granted lease.
   */
  #termBegun(term: number): void {
    const { clock } = this.#platform;
    clock.defer(() => this.service.proposer.expire());
    if (this.federation.active !== null) return this.federation.active.termBegun();
    // A refused conf change is also an empty entry, so the lessor may be primary already.
    if (this.lessor.isPrimary || !this.group.isLeader || term !== this.group.term) return;
    this.lessor.promote(this.#config.electionTimeoutMs, clock.monotonicMs());
  }

  #ceasedToLead(): void {
    this.lessor.demote();
    this.#peers.transport.stopSnapshots();
    this.lateHeartbeats.ceasedToLead();
  }

  /** Waits until the log is applied, because the newest revision is unknown before. */
  #startAutoCompaction(): void {
    const { autoCompaction } = this.#config;
    if (autoCompaction.mode === "off" || this.#autoCompactor !== null) return;
    if (this.#isClosed || !this.isReady) return;
    this.#autoCompactor = newAutoCompactor(this.#platform, autoCompaction, {
      store: this.store,
      proposer: this.service.proposer,
      isLeader: () => this.group.isLeader && this.federation.active?.isStandby !== true,
    });
    this.#autoCompactor.start();
  }
}
