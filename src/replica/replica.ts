import { assert } from "../base/assert.ts";
import type { KeySpace } from "../service/key-space.ts";
import { type ServiceOptions, SharedParts } from "../service/shared-parts.ts";
import { Applier } from "../state/apply/applier.ts";
import type { ApplyEvents, ApplyObserver } from "../state/apply/results.ts";
import type { Stores } from "../state/apply/stores.ts";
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
import { DISK_HUNG_MS, isMissingPath } from "../platform/disk.ts";
import type { Platform } from "../platform/platform.ts";
import {
  type ProcessPlatform,
  releaseResources,
  scopeResources,
} from "../platform/sched/resources.ts";
import { POLL_MS, pollUntil } from "../platform/sched/retry.ts";
import type { Dispatcher } from "../rpc/dispatcher.ts";
import type { AutoCompactor } from "./compactor/auto-compactor.ts";
import { proposalTimeoutMs } from "../service/propose/proposer.ts";
import { Service } from "../service/service.ts";
import { newAutoCompactor } from "./compactor/auto-compaction.ts";
import type { KeySpaceHost } from "./key-space/host.ts";
import type { OpenPath } from "./key-space/provider.ts";
import { consensusOf } from "./peers/consensus.ts";
import { LateHeartbeats } from "./peers/late-heartbeats.ts";
import { Peers } from "./peers/peers.ts";
import { raftLogger } from "./peers/raft-logger.ts";
import { SlowReadLog } from "./peers/slow-reads.ts";
import { SnapshotTransfer } from "./snapshot/snapshot-transfer.ts";
import type { MemberConfig } from "./config.ts";
import { logFormerAlarms } from "./corruption/former-alarms.ts";
import { leaseEvents } from "./lease-events.ts";
import { commitMetrics } from "./metrics/disk-metrics.ts";
import { requestMetrics, type RequestObserver } from "./metrics/request-metrics.ts";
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
import { seedPathOf } from "./storage/seed.ts";
import { restoreDowngrade } from "./storage/version-mark.ts";
import { lastSettingsIndex } from "../state/apply/settings-entries.ts";
import { lastOldEntryIndex } from "../state/apply/v2-entry.ts";
import { readSuccessors } from "../storage/schema/members.ts";
import { hasSettingsRecord, readSettings } from "../storage/schema/settings.ts";
import { SelfCheck } from "./repair/self-check.ts";
import { membershipLog } from "./membership-log.ts";
import type { ReplicaEvents } from "./replica-events.ts";

/** Settings for tests only: operators cannot change them. */
export interface ReplicaTuning {
  readonly walSegmentBytes?: number | undefined;
}

/** What the process hands to a replica. */
export interface ReplicaOptions extends ReplicaTuning {
  readonly platform: ProcessPlatform;
  readonly dispatcher: Dispatcher;
  readonly config: MemberConfig;
  readonly newKeySpace: (host: KeySpaceHost) => KeySpace;
  readonly transport: Transport;
  readonly tokens: TokenProvider;
  readonly events: ReplicaEvents;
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
      // If the directory is gone, the member is frozen instead, and can still send a snapshot.
      if (!isMissingPath(error)) replica?.failed();
      events.onFatal(error);
    },
  };
  const onCommit = commitMetrics(platform.metrics);
  let opened: OpenedStorage | null = null;
  try {
    opened = yield* openingStorage({ platform, config, wal, onCommit });
    const lessor = yield* openingLessor(platform, config, opened);
    replica = new Replica(options, platform, opened, lessor);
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
export class Replica implements Stores {
  /** The ids and entries that were read from the WAL. */
  readonly start: StartState;
  readonly membership = new Membership();
  readonly alarms = new Alarms();
  readonly lessor: Lessor;
  readonly storage: ReplicaStorage;
  readonly authStore: AuthStore;
  readonly authorizer: Authorizer;
  readonly store: KvStore;
  readonly service: Service;
  readonly group: Group;
  readonly applier: Applier;
  readonly history: TermHistory;
  readonly forks: Peers["forks"];
  readonly lateHeartbeats: LateHeartbeats;
  readonly #slowReads: SlowReadLog;
  /** Null if self-repair is off. */
  readonly selfCheck: SelfCheck | null;
  readonly #platform: ProcessPlatform;
  readonly #config: MemberConfig;
  readonly #events: ReplicaEvents;
  readonly #transfer: SnapshotTransfer;
  readonly leaseHandover: Peers["leaseHandover"];
  readonly #peers: Peers;
  #keySpace: KeySpace;
  #isKeySpaceRunning = false;
  /** Null until the log is applied, or if auto-compaction is off. */
  #autoCompactor: AutoCompactor | null = null;
  #isClosed = false;
  /** `due`: `run` was called and waits for a WAL sync. */
  #phase: "opened" | "due" | "running" = "opened";
  /** The pending callbacks of `close`; null once the replica is closed. */
  #closers: ((error: Error | null) => void)[] | null = [];

  /** Use `openingReplica`. Each part reaches parts created after it through callbacks. */
  constructor(
    options: ReplicaOptions,
    platform: ProcessPlatform,
    opened: OpenedStorage,
    lessor: Lessor,
  ) {
    const { config, events, transport } = options;
    this.#platform = platform;
    this.#config = config;
    this.#events = events;
    this.start = opened.start;
    this.lessor = lessor;
    this.lateHeartbeats = new LateHeartbeats(config.heartbeatIntervalMs, platform.logger);
    this.#slowReads = new SlowReadLog(platform.logger, proposalTimeoutMs(config.electionTimeoutMs));

    // The replicated state, as the database has it.
    this.#restoreCluster(opened);
    this.storage = new ReplicaStorage({
      platform,
      config,
      opened,
      membership: this.membership,
      onLeaseChange: (change) => lessor.leaseChanged(change),
      onPublish: () => this.service.watch.published(),
      onCompacted: (damage) => this.service.compactionFinished(damage),
    });
    this.store = this.storage.store;
    this.history = openHistory(platform.disk, config.dataDir, this);
    this.authStore = new AuthStore(this.storage.backend);
    this.authorizer = new Authorizer(this.authStore, lessor, this.store);

    // The connections to the other members.
    this.#transfer = this.#newTransfer();
    this.#peers = this.#newPeers(transport);
    this.forks = this.#peers.forks;
    this.leaseHandover = this.#peers.leaseHandover;

    // The path of a write: the service's proposer, the Raft group, and the applier.
    const serviceOptions = this.#serviceOptions(options);
    const shared = new SharedParts(serviceOptions, () => this.service);
    const observers = requestMetrics(platform, shared, config.warningApplyDurationMs);
    this.applier = this.#newApplier(shared, observers.applyTimes);
    this.group = this.#newGroup(this.applier, shared);

    // The key space needs all of the above, and the handlers need the key space.
    const host = this.#keySpaceHost(options.dispatcher, shared, observers.observeRequest);
    this.#keySpace = options.newKeySpace(host);
    this.service = new Service(serviceOptions, shared);
    this.selfCheck = config.selfRepair === "off" ? null : this.#newSelfCheck();
  }

  /** The current key space. An applied entry or a call can replace it. */
  get keySpace(): KeySpace {
    return this.#keySpace;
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
    this.#isKeySpaceRunning = true;
    this.#keySpace.start();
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

  /** The age in ms of the oldest disk write, or of a read that apply waits for; 0 without any. */
  get diskWaitMs(): number {
    const { committer, backend } = this.storage;
    const awaitsPages = committer.isBehind && committer.isFree;
    const readMs = awaitsPages ? backend.reads.ageMs : this.applier.waitMs;
    return Math.max(this.#platform.disk.operationAgeMs(), readMs);
  }

  /** True if etcd could not take over the data directory after a crash at this moment. */
  get keepsEtcdOut(): boolean {
    return this.storage.keepsEtcdOut || lastSettingsIndex(this.group.unapplied(), Infinity) > 0;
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

  /** See `KeySpaceHost.replaceDatabase`. */
  replaceDatabase(): void {
    if (!this.#isClosed) this.#transfer.replace();
  }

  /** See `KeySpaceHost.replaceKeySpace`. */
  replaceKeySpace(next: KeySpace): void {
    assert(next.storage === this.#keySpace.storage, "replica: the keys must stay where they are");
    this.#keySpace.stop();
    this.#keySpace = next;
    this.service.bindKeySpace();
    if (this.#isKeySpaceRunning) next.start();
  }

  #stopKeySpace(): void {
    this.#isKeySpaceRunning = false;
    this.#keySpace.stop();
  }

  #tick(): void {
    const { group, storage } = this;
    const nowMs = this.#platform.clock.monotonicMs();
    // A leader sends heartbeats on each tick, except while its WAL buffer is full.
    if (group.isLeader && !storage.wal.isFull()) {
      const followers = this.membership.list().filter(({ id }) => id !== group.id);
      this.lateHeartbeats.sent(nowMs, followers);
    }
    this.storage.expireFreeSpace();
    this.#peers.tick();
    // The writes of federations and shards take other ways, which the group does not judge.
    const { lasting, silentTicks } = group.availability;
    this.service.tick(this.#keySpace.appliesUnsynced ? lasting : null, silentTicks);
    // The member's own reads fail too while it waits for a quorum, which it has logged once.
    this.#slowReads.tick(nowMs, group.troubles, this.service.shared.keyReads.expired);
    this.#startAutoCompaction();
    this.storage.tick();
    this.selfCheck?.tick();
  }

  /** The paths of the database and of the WAL's newest segment, while this replica runs. */
  get openPaths(): readonly OpenPath[] {
    const { snapDir, wal, committer } = this.storage;
    const isRunning = this.#phase === "running" && !this.#isClosed && !committer.isSealed;
    if (!isRunning) return [];
    return [
      { path: wal.newestPath(), isDatabase: false },
      { path: `${snapDir}/db`, isDatabase: true },
    ];
  }

  /** Stops voting and applying for good. Unlike `failed`, it leaves a snapshot possible. */
  freeze(): void {
    const { storage, group } = this;
    this.#stopKeySpace();
    this.selfCheck?.stop();
    this.#transfer.stop();
    this.#peers.stop();
    this.#autoCompactor?.stop();
    this.service.locks.stop();
    this.service.endStreams();
    storage.stopCleaning();
    storage.stop();
    // No snapshot can be taken in the middle of a long entry.
    const isBetweenEntries = (): boolean =>
      this.#isClosed || (!storage.committer.hasPartialEntry && this.store.pendingChanges === 0);
    pollUntil(this.clock, POLL_MS.step, isBetweenEntries, () => {
      group.stop();
      group.resign();
    });
  }

  /** To be called after a fatal fault: nothing more is committed, sent or applied. */
  failed(): void {
    this.storage.seal();
    this.#stopKeySpace();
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
    else this.service.cluster.leader.handOver(() => this.#stopForEtcd());
  }

  /** An operator may start etcd on this directory next. */
  #stopForEtcd(): void {
    if (this.#phase === "running") this.storage.admitEtcd(() => this.#stop());
    else this.#stop();
  }

  #stop(): void {
    this.#transfer.stop();
    this.#stopKeySpace();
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
    for (const id of readSuccessors(backend)) this.membership.successors.add(id);
    restoreDowngrade(this.membership, schema);
    this.membership.features = readSettings(backend).features;
    this.membership.unreplayableIndex = lastSettingsIndex(start.entries, schema.consistentIndex);
    if (this.membership.features.length === 0 && hasSettingsRecord(backend)) {
      this.membership.unreplayableIndex = schema.consistentIndex;
    }
    this.membership.oldEntryIndex = lastOldEntryIndex(start.entries, schema.consistentIndex);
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
      hasEtcdPeer: () => this.#peers.transport.hasEtcdPeer(),
      onBegin: () => {
        this.#stopKeySpace();
        this.selfCheck?.stop();
        this.group.stop();
        this.#peers.stop();
        this.storage.toBeReplaced();
        this.#events.onSnapshotInstalling();
        this.service.shared.keyReads.expire(Infinity);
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
      quota: this.storage.quota,
      revision: () => this.store.currentRevision,
      hasAuth: () => this.authStore.isEnabled,
      group: () => this.group,
      service: () => this.service,
      keySpace: () => this.#keySpace,
      openSnapshot: () => this.#transfer.openSnapshot(),
      onMismatch: () => this.selfCheck?.differed(),
      onPeerService: (isOn) => this.#events.onPeerService(isOn),
      onFatal: this.#stopFor,
    });
  }

  #serviceOptions({ dispatcher, tokens }: ReplicaOptions): ServiceOptions {
    const group = (): Group => this.group;
    const { wal, committer } = this.storage;
    const keptEntries = this.#config.snapshotCatchupEntries;
    return {
      platform: this.#platform,
      config: this.#config,
      clusterId: this.start.clusterId,
      memberId: this.start.memberId,
      dispatcher,
      tokens,
      stores: this,
      database: this.storage,
      log: new CommittedLog({ group, wal, keptEntries, applying: committer }),
      control: this.#peers.control,
      clusterConsensus: consensusOf(group),
      hasEtcdPeer: () => this.#peers.transport.hasEtcdPeer(),
      keepsEtcdOut: () => this.keepsEtcdOut,
      keySpace: () => this.#keySpace,
    };
  }

  #keySpaceHost(
    dispatcher: Dispatcher,
    service: SharedParts,
    observeRequest: RequestObserver,
  ): KeySpaceHost {
    const { store, lessor, authStore, authorizer, membership, alarms, start } = this;
    const { dataDir } = this.#config;
    return {
      platform: this.#platform,
      config: this.#config,
      clusterId: start.clusterId,
      memberId: start.memberId,
      store,
      lessor,
      authStore,
      authorizer,
      membership,
      alarms,
      dispatcher,
      storage: this.storage,
      group: this.group,
      service,
      leaderLeases: this.#peers.leases,
      forks: this.forks,
      reportsDir: `${dataDir}/member`,
      seedPath: seedPathOf(dataDir),
      watch: () => this.service.watch,
      peerLeases: () => this.service.leases.peers,
      memberChanges: () => this.service.cluster.changes,
      observeRequest,
      replaceKeySpace: (next) => this.replaceKeySpace(next),
      replaceDatabase: () => this.replaceDatabase(),
      onFatal: (error) => this.#events.onFatal(error),
    };
  }

  #newSelfCheck(): SelfCheck {
    const { start, membership, storage, group, history, service } = this;
    return new SelfCheck({
      platform: this.#platform,
      config: this.#config,
      alarms: this.alarms,
      transport: this.#peers.transport,
      start,
      membership,
      storage,
      group,
      history,
      service,
      onFatal: this.#stopFor,
    });
  }

  #newGroup(stateMachine: Applier, { proposer }: SharedParts): Group {
    const { clock, random, logger } = this.#platform;
    const { heartbeatIntervalMs, electionTimeoutMs, preVote } = this.#config;
    return new Group({
      scheduler: this.#platform.scheduler,
      memory: this.#platform.memory,
      clock,
      random,
      logger: raftLogger(logger.with({ logger: "raft" })),
      preVote,
      id: this.start.memberId,
      start: this.storage.logStart(),
      log: this.storage.wal,
      history: this.history,
      stateMachine,
      appliesUnsynced: () => this.#keySpace.appliesUnsynced,
      hungDiskRoom: () =>
        this.diskWaitMs >= DISK_HUNG_MS ? this.storage.committer.usedRoom : null,
      owner: proposer,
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

  #newApplier(shared: SharedParts, times: ApplyObserver): Applier {
    const { membership, alarms, lessor } = this;
    const { store, backend, committer, quota } = this.storage;
    return new Applier({
      store,
      reads: store.reads,
      backend,
      committer,
      quota,
      membership,
      alarms,
      lessor,
      memberId: this.start.memberId,
      clock: this.#platform.clock,
      authStore: this.authStore,
      authorizer: this.authorizer,
      results: shared.results,
      hook: () => this.#keySpace,
      events: this.#applyEvents(shared),
      times,
      replyBytesMax: this.#platform.memory.replyBytesMax,
      learnersMax: this.#config.maxLearners,
      applyConfChange: (change) => this.group.applyConfChange(change),
    });
  }

  /** The side effects of applied entries. */
  #applyEvents({ noSpace }: SharedParts): ApplyEvents {
    const { storage, membership } = this;
    const service = (): Service => this.service;
    const { metrics, logger } = this.#platform;
    const logChanges = membershipLog(logger, membership, this.start);
    return {
      ...leaseEvents({ metrics, config: this.#config, membership, service }),
      onCompaction: () => storage.compact(this.group),
      // Not during WAL replay: space may have been freed since.
      onOverQuota: () => {
        if (storage.isReplayed) noSpace.raise();
      },
      onClusterChange: () => {
        logChanges();
        this.#peers.changed();
        storage.clusterChanged();
        this.#events.onClusterChange();
      },
      onTermBegun: (term) => {
        this.#keySpace.termBegun(term);
        this.leaseHandover.termBegun(term);
        logFormerAlarms(logger, this.alarms, membership.list());
      },
      onSettingsChange: () => this.#keySpace.featuresChanged(membership.features),
    };
  }

  #ceasedToLead(): void {
    this.leaseHandover.ceasedToLead();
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
      isLeader: () => this.group.isLeader && this.#keySpace.mayCompact,
    });
    this.#autoCompactor.start();
  }
}
