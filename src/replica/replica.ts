import { Applier } from "../state/apply/applier.ts";
import type { ApplyEvents } from "../state/apply/results.ts";
import { AuthStore } from "../state/auth/auth-store.ts";
import type { Sliced } from "../base/sliced.ts";
import { Alarms } from "../state/membership/alarms.ts";
import { Membership } from "../state/membership/membership.ts";
import { Group } from "../consensus/group/group.ts";
import { type PeerMetrics, registerPeerMetrics } from "../consensus/transport/peer-metrics.ts";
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
import { Service } from "../service/service.ts";
import type { SchemaState } from "../storage/schema/open-schema.ts";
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
import { ReplicaStorage } from "./storage/replica-storage.ts";
import type { StartState } from "./storage/open-log.ts";
import {
  namingDatabase,
  type OpenedStorage,
  openingLessor,
  openingStorage,
} from "./storage/open-storage.ts";
import { walOptions } from "./storage/wal-options.ts";

/** What a replica reports to the member around it. */
export interface ReplicaEvents {
  /** Nothing can be made durable any more: stop at once. */
  onFatal(error: Error): void;
  onClusterChange(): void;
  /** A leader's state has taken the place of this member's: close it, and open it anew. */
  onSnapshotInstalled(): void;
}

/** The platform, and the dispatcher that the process shares with its replicas. */
type ReplicaPlatform = ProcessPlatform & { readonly dispatcher: Dispatcher };

/** Settings for tests only: operators cannot change them. */
export interface ReplicaTuning {
  readonly walSegmentBytes?: number;
}

/**
 * Opens log and state in steps, and makes a replica of them. Once begun, all steps have to be
 * taken. `peerMetrics` is given where they have to outlast the replica.
 * @throws StartError, BoltError, WalError, DiskError.
 */
export function* openingReplica(
  shared: ReplicaPlatform,
  config: MemberConfig,
  events: ReplicaEvents,
  tuning: ReplicaTuning = {},
  peerMetrics: PeerMetrics = registerPeerMetrics(shared.metrics),
): Sliced<Replica> {
  const platform = { ...shared, ...scopeResources(shared) };
  let replica: Replica | null = null;
  const { walSegmentBytes } = tuning;
  const wal = {
    ...walOptions(platform, config),
    ...(walSegmentBytes === undefined ? {} : { segmentBytes: walSegmentBytes }),
    // Before there is a replica, nobody waits for what the start wrote.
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
    replica = new Replica({ platform, config, events, opened, lessor, peerMetrics });
    return replica;
  } catch (error) {
    // Nobody else has them yet, and their locks would refuse the next start in this process.
    opened?.start.wal.close(() => {});
    opened?.backend.close();
    releaseResources(platform);
    throw namingDatabase(error, config);
  }
}

/** What a replica is made of. */
interface ReplicaParts {
  readonly platform: ReplicaPlatform;
  readonly config: MemberConfig;
  readonly events: ReplicaEvents;
  readonly opened: OpenedStorage;
  readonly lessor: Lessor;
  readonly peerMetrics: PeerMetrics;
}

/**
 * One replica of the cluster's state: a member without its client ports. The simulator runs members
 * so. It makes the parts, connects them, and says in which order they start, tick and stop.
 */
export class Replica {
  /** What the log said at the start: ids, last entries. */
  readonly start: StartState;
  readonly membership = new Membership();
  readonly alarms = new Alarms();
  readonly lessor: Lessor;
  readonly storage: ReplicaStorage;
  readonly authStore: AuthStore;
  readonly store: KvStore;
  readonly service: Service;
  readonly dispatcher: Dispatcher;
  readonly group: Group;
  readonly lateHeartbeats: LateHeartbeats;
  readonly #platform: ReplicaPlatform;
  readonly #config: MemberConfig;
  readonly #events: ReplicaEvents;
  readonly #transfer: SnapshotTransfer;
  readonly #peers: Peers;
  /** Null before the log is applied, and when it is off. */
  #autoCompactor: AutoCompactor | null = null;
  #isClosed = false;
  /** `due`: `run` was called, and waits for the log. */
  #phase: "opened" | "due" | "running" = "opened";
  /** Who waits until everything is closed; null once that is so. */
  #closers: ((error: Error | null) => void)[] | null = [];

  /** Takes what `openingReplica` has opened. Each part reaches later ones through callbacks. */
  constructor({ platform, config, events, opened, lessor, peerMetrics }: ReplicaParts) {
    this.#platform = platform;
    this.dispatcher = platform.dispatcher;
    this.#config = config;
    this.#events = events;
    this.start = opened.start;
    this.lessor = lessor;
    this.lateHeartbeats = new LateHeartbeats(config.heartbeatIntervalMs);
    if (opened.schema !== null) this.#restoreCluster(opened.schema);
    this.storage = new ReplicaStorage({
      ...{ platform, config, opened, membership: this.membership },
      onLeaseChange: (change) => lessor.leaseChanged(change),
      onPublish: () => this.service.watch.published(),
      onCompacted: () => this.service.compactionFinished(),
    });
    this.store = this.storage.store;
    this.authStore = new AuthStore(this.storage.backend);
    this.#transfer = this.#newTransfer();
    this.#peers = this.#newPeers(peerMetrics);
    this.service = this.#newService();
    this.group = this.#newGroup();
  }

  /**
   * Starts the Raft group, which applies the log; not before what the start has added to the log is
   * durable, or the database could come to have entries that the log has not.
   */
  run(): void {
    const { wal } = this.storage;
    this.#phase = "due";
    if (this.#isClosed || wal.durableTicket() < wal.lastTicket()) return;
    this.#phase = "running";
    this.#peers.changed();
    this.group.start();
    this.storage.resume();
  }

  /** To be called when the log reports durability. */
  durable(): void {
    if (this.#phase === "due") this.run();
    if (this.#phase === "running") this.group.durable();
  }

  /**
   * A single member has to lead and to have applied its log; in a cluster there has to be a leader.
   */
  get isReady(): boolean {
    const isAlone = this.membership.list().length === 1;
    return isAlone ? this.group.readNow() : this.group.leader !== 0n;
  }

  get clock(): Platform["clock"] {
    return this.#platform.clock;
  }

  /** True once a leader's state is being taken over, which is the end of this replica. */
  get isInstallingSnapshot(): boolean {
    return this.#transfer.isTaking;
  }

  #tick(): void {
    // Each tick of a leader sends heartbeats, but nothing leaves while its log is full.
    if (this.group.isLeader && !this.storage.wal.isFull()) {
      const followers = Math.max(0, this.membership.list().length - 1);
      this.lateHeartbeats.sent(this.#platform.clock.monotonicMs(), followers);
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
    this.#peers.stop();
    this.group.stop();
  }

  /**
   * Hands over the leadership, leaves the Raft group, answers waiting calls, makes everything
   * durable, and closes the files. May be called again: `done` always follows the end of that.
   */
  close(done: (error: Error | null) => void): void {
    if (this.#closers === null) done(null);
    else this.#closers.push(done);
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.storage.stopCleaning();
    // After a fault this member does not lead any more, whatever its Raft core says.
    if (this.storage.committer.isSealed) this.#stop();
    else this.service.cluster.leader.handOver(() => this.#stop());
  }

  #stop(): void {
    this.#transfer.stop();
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

  /** Takes members and alarms from the database; later entries change them. */
  #restoreCluster(schema: SchemaState): void {
    this.membership.restore(schema);
    for (const { memberId, type } of schema.alarms) this.alarms.activate(memberId, type);
  }

  #newTransfer(): SnapshotTransfer {
    return new SnapshotTransfer({
      platform: this.#platform,
      storage: this.storage,
      membership: this.membership,
      group: () => this.group,
      isReached: (id) => this.#peers.transport.activeSinceMs(id) !== null,
      onBegin: () => {
        this.group.stop();
        this.#peers.stop();
        this.storage.toBeReplaced();
      },
      onReplaced: () => this.#events.onSnapshotInstalled(),
      onFatal: this.#stopFor,
    });
  }

  #newPeers(peerMetrics: PeerMetrics): Peers {
    return new Peers({
      peerMetrics,
      platform: this.#platform,
      config: this.#config,
      start: this.start,
      membership: this.membership,
      lessor: this.lessor,
      group: () => this.group,
      service: () => this.service,
      openSnapshot: () => this.#transfer.openSnapshot(),
      onState: (state) => {
        if (!this.#isClosed) this.#transfer.take(state);
      },
      onFatal: this.#stopFor,
    });
  }

  #newService(): Service {
    const { storage, membership, alarms, lessor } = this;
    const { store, backend, quota } = storage;
    const platform = this.#platform;
    const { clock, random, logger } = platform;
    const { memberId, clusterId } = this.start;
    const { maxTxnOps, maxRequestBytes, electionTimeoutMs } = this.#config;
    return new Service({
      dispatcher: platform.dispatcher,
      scheduler: platform.scheduler.scope(),
      memory: platform.memory,
      ...{ clock, random, logger, newSha256: () => platform.crypto.newSha256() },
      ...{ memberId, clusterId, membership, alarms, lessor, store, backend, quota },
      ...{ maxTxnOps, maxRequestBytes, electionTimeoutMs },
      authStore: this.authStore,
      watchProgressIntervalMs: this.#config.watchProgressNotifyIntervalMs,
      consensus: consensusOf(() => this.group),
      leaseKeeper: this.#peers.leases,
      control: this.#peers.control,
      isCompacting: () => storage.isCompacting,
      defragment: (done) => storage.defragment(done),
      openRoot: () => storage.openRoot(),
      openSnapshot: () => storage.openSnapshot(),
      storageVersion: () => storage.versionText,
    });
  }

  #newGroup(): Group {
    const { clock, random, logger } = this.#platform;
    const { heartbeatIntervalMs, electionTimeoutMs, preVote } = this.#config;
    return new Group({
      scheduler: this.#platform.scheduler,
      memory: this.#platform.memory,
      ...{ clock, random, logger: raftLogger(logger), preVote },
      id: this.start.memberId,
      start: this.storage.logStart(),
      log: this.storage.wal,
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
      onReadable: (round) => this.service.reads.readable(round),
      onTick: () => this.#tick(),
      onFatal: this.#stopFor,
    });
  }

  #newApplier(): Applier {
    const { membership, alarms, lessor, service } = this;
    const { store, backend, committer, quota } = this.storage;
    return new Applier({
      ...{ store, backend, committer, quota, membership, alarms, lessor },
      memberId: this.start.memberId,
      clock: this.#platform.clock,
      authStore: this.authStore,
      results: service.results,
      events: this.#applyEvents(),
      times: requestMetrics(this.#platform, service),
      learnersMax: this.#config.maxLearners,
      applyConfChange: (change) => this.group.applyConfChange(change),
    });
  }

  /** What follows from applied entries, beside their results. */
  #applyEvents(): ApplyEvents {
    const { storage, membership, service } = this;
    const { metrics } = this.#platform;
    return {
      ...leaseEvents({ metrics, config: this.#config, membership, service }),
      onCompaction: () => storage.compact(),
      // Not for old entries in the log: there may be room by now.
      onOverQuota: () => {
        if (storage.isReplayed) service.noSpace.raise();
      },
      onClusterChange: () => {
        this.#peers.changed();
        storage.clusterChanged();
        this.#events.onClusterChange();
      },
      onTermBegun: (term) => this.#termBegun(term),
    };
  }

  /**
   * The first entry of a term is applied, so everything from earlier terms is: answers proposals
   * that were lost with a leader, and lets a new leader keep the time of leases. Earlier it may not
   * know all that were granted.
   */
  #termBegun(term: number): void {
    const { clock } = this.#platform;
    clock.defer(() => this.service.proposer.expire());
    // A refused change of membership is an empty entry, too; then this leader keeps the time
    // already.
    if (this.lessor.isPrimary || !this.group.isLeader || term !== this.group.term) return;
    this.lessor.promote(this.#config.electionTimeoutMs, clock.monotonicMs());
  }

  #ceasedToLead(): void {
    this.lessor.demote();
    this.#peers.transport.stopSnapshots();
    this.lateHeartbeats.ceasedToLead();
  }

  /** Starts when the log is applied: before, the newest revision is not known. */
  #startAutoCompaction(): void {
    const { autoCompaction } = this.#config;
    if (autoCompaction.mode === "off" || this.#autoCompactor !== null) return;
    if (this.#isClosed || !this.isReady) return;
    this.#autoCompactor = newAutoCompactor(this.#platform, autoCompaction, {
      store: this.store,
      proposer: this.service.proposer,
      isLeader: () => this.group.isLeader,
    });
    this.#autoCompactor.start();
  }
}
