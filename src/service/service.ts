import type { ApplyResults } from "../state/apply/results.ts";
import type { Quota, SizedBackend } from "../state/apply/quota.ts";
import type { AuthStore } from "../state/auth/auth-store.ts";
import { assert } from "../base/assert.ts";
import type { Alarms } from "../state/membership/alarms.ts";
import type { Membership } from "../state/membership/membership.ts";
import type { Lessor } from "../state/lease/lessor.ts";
import type { KvStore } from "../state/mvcc/store/store.ts";
import type { Clock } from "../platform/clock.ts";
import type { Digest } from "../platform/crypto.ts";
import type { Logger } from "../platform/logger.ts";
import type { Random } from "../platform/random.ts";
import type { MemoryBudget } from "../platform/sched/memory-budget.ts";
import type { Scheduler } from "../platform/sched/scheduler.ts";
import type { ResponseHeader } from "../proto/gen/etcdserverpb.ts";
import type { BackendRoot } from "../storage/backend/backend.ts";
import { AuthService } from "./auth/auth-service.ts";
import type { ClusterControl } from "./cluster/cluster-control.ts";
import { ClusterCalls } from "./cluster/cluster-calls.ts";
import type { Consensus } from "./consensus.ts";
import { WIRE_ERRORS } from "../rpc/errors.ts";
import { HeaderWriter } from "./header.ts";
import { HealthService } from "./health/health-service.ts";
import { JobRunner } from "./jobs.ts";
import { CompactionWaits } from "./kv/compaction-waits.ts";
import { KvResults } from "./kv/kv-results.ts";
import { KvService } from "./kv/kv-service.ts";
import { LargeReplies } from "./kv/large-replies.ts";
import { ReadTimes } from "./kv/read-times.ts";
import { ReadTxns } from "./kv/read-txns.ts";
import { LeaderAbsence } from "./leader-absence.ts";
import { LeaseCalls } from "./lease/lease-calls.ts";
import type { LeaseKeeper } from "./lease/lease-keeper.ts";
import { LockCalls } from "./lock/lock-calls.ts";
import { BackendHashes } from "./maintenance/backend-hashes.ts";
import { DefragmentCalls } from "./maintenance/defragment-calls.ts";
import { type DatabaseSnapshot, SnapshotStreams } from "./maintenance/snapshot-streams.ts";
import { KvHashes } from "./maintenance/kv-hashes.ts";
import { MaintenanceService } from "./maintenance/maintenance-service.ts";
import { NoSpaceAlarm } from "./maintenance/no-space-alarm.ts";
import { InProcessCalls } from "./in-process-calls.ts";
import { Proposer } from "./propose/proposer.ts";
import { timeoutReason } from "./propose/timeout-reason.ts";
import { RangeService } from "./range/range-service.ts";
import { ReplyMemory } from "./reply-memory.ts";
import { PendingReads } from "./reads.ts";
import { Router } from "./router.ts";
import type { ReplySink } from "../rpc/rpc.ts";
import { StreamCalls } from "./streams.ts";
import { WatchService } from "./watch/watch-service.ts";

/** The time that etcd gives a request, beside two election timeouts. */
const READ_BASE_MS = 5000;

export interface ServiceOptions {
  readonly clock: Clock;
  /** A scope for this service alone, which `stop` stops. */
  readonly scheduler: Scheduler;
  readonly memory: MemoryBudget;
  readonly random: Random;
  readonly store: KvStore;
  readonly consensus: Consensus;
  readonly membership: Membership;
  readonly alarms: Alarms;
  readonly lessor: Lessor;
  readonly authStore: AuthStore;
  readonly backend: SizedBackend;
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly maxTxnOps: number;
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
  /**
   * Commits, and opens an image of the database as it is then; null when that is not possible at
   * this moment.
   */
  readonly openSnapshot: () => DatabaseSnapshot | null;
  readonly newSha256: () => Digest;
  /** Asks the leader about leases, while this member does not keep their time. */
  readonly leaseKeeper: LeaseKeeper;
  readonly control: ClusterControl;
  /** The storage version of the database; empty when it has none. */
  readonly storageVersion: () => string;
}

/**
 * etcd's API without sockets. Doors call it through `router`, and apply answers waiting calls
 * through `results`.
 */
export class Service {
  readonly router: Router;
  readonly results: ApplyResults;
  readonly proposer: Proposer;
  readonly reads: PendingReads;
  readonly jobs: JobRunner;
  readonly watch: WatchService;
  /** Raises this member's NOSPACE alarm. */
  readonly noSpace: NoSpaceAlarm;
  readonly leases: LeaseCalls;
  readonly locks: LockCalls;
  readonly hashes: KvHashes;
  readonly backendHashes: BackendHashes;
  /** Times of Range, and of transactions that only read. */
  readonly rangeTimes: ReadTimes;
  readonly txnTimes: ReadTimes;
  readonly #health: HealthService;
  readonly #inProcessCalls = new InProcessCalls();
  readonly cluster: ClusterCalls;
  readonly #options: ServiceOptions;
  readonly #compactions: CompactionWaits;
  readonly #snapshots: SnapshotStreams;
  readonly #streams: StreamCalls;
  readonly #kv: KvService;
  readonly #ranges: RangeService;
  readonly #leaderAbsence: LeaderAbsence;
  /** What large replies hold, but for ranges'. */
  readonly #memory = new ReplyMemory();
  #sink: ReplySink | null = null;

  constructor(options: ServiceOptions) {
    this.#options = options;
    const { clock, store, consensus, clusterId, memberId, maxRequestBytes } = options;
    const sink = (): ReplySink => this.#boundSink();
    const term = (): number => consensus.appliedTerm();
    const header = new HeaderWriter({ clusterId, memberId, term });
    this.#leaderAbsence = new LeaderAbsence(options.electionTimeoutMs, clock.monotonicMs());
    this.jobs = new JobRunner(clock);
    this.#compactions = new CompactionWaits(options.isCompacting);
    this.#snapshots = new SnapshotStreams({ ...options, writes: () => consensus.status(), sink });
    this.backendHashes = new BackendHashes({
      ...{ openRoot: options.openRoot, jobs: this.jobs, sink },
      header: () => this.#header(store.currentRevision),
    });
    this.hashes = new KvHashes({ clock, store, jobs: this.jobs });
    const streams = new StreamCalls(sink);
    this.#streams = streams;
    this.watch = new WatchService({
      ...{ ...options, header, jobs: this.jobs, sink, streams },
      progressIntervalMs: options.watchProgressIntervalMs,
    });
    this.reads = new PendingReads(consensus, clock);
    this.rangeTimes = new ReadTimes(clock, this.reads);
    this.txnTimes = new ReadTimes(clock, this.reads);
    this.proposer = new Proposer({
      ...{ clock, random: options.random, consensus, memberId, maxRequestBytes, sink },
      electionTimeoutMs: options.electionTimeoutMs,
      proposeChange: (change) => options.control.proposeChange(change),
      timeoutReason: (startedMs, ledMs) => timeoutReason(options, startedMs, ledMs),
      onGivenUp: (callId) => this.#compactions.cancel(callId),
      lateHandlerOf: (callId) => this.#inProcessCalls.lateHandlerOf(callId),
    });
    this.noSpace = new NoSpaceAlarm({
      ...{ alarms: options.alarms, logger: options.logger, quota: options.quota, memberId },
      proposer: this.proposer,
    });
    const memory = this.#memory;
    const replies = new LargeReplies({ jobs: this.jobs, sink, memory });
    this.results = new KvResults({
      ...{ header, sink, replies, compactions: this.#compactions },
      proposer: () => this.proposer,
      afterNoSpace: (answer) => this.noSpace.afterRaise(answer),
    });
    const { jobs, rangeTimes, txnTimes } = this;
    const rangeContext = { clock, store, header, jobs, sink, rangeTimes, txnTimes };
    const ranges = new RangeService(rangeContext);
    this.#ranges = ranges;
    const { lessor, quota } = options;
    const readTxns = new ReadTxns({ ...rangeContext, leases: lessor, replies, memory });
    const { proposer, reads, noSpace } = this;
    const shared = { ...rangeContext, consensus, proposer, reads, quota, noSpace };
    this.#kv = new KvService({
      ...shared,
      readTxns,
      ranges,
      maxTxnOps: options.maxTxnOps,
      maxRequestBytes,
      onPhysicalCompaction: (callId) => this.#compactions.expect(callId),
    });
    const lease = { lessor, streams, keeper: options.leaseKeeper };
    this.leases = new LeaseCalls({ ...options, ...shared, ...lease, memory });
    const own = {
      kv: this.#kv,
      leases: this.leases.unary,
      calls: this.#inProcessCalls,
      maxRequestBytes,
    };
    this.locks = new LockCalls({ ...shared, ...own, hub: this.watch.hub });
    this.#health = new HealthService(sink);
    const plain = { header: (revision: number) => this.#header(revision) };
    this.cluster = new ClusterCalls({ ...options, ...shared, ...plain });
    this.router = this.#route({ kv: this.#kv, ranges, readTxns }, sink);
  }

  /**
   * To be called once a tick: ends calls that have timed out, and views that nobody reads any more.
   */
  tick(): void {
    const { clock, store, electionTimeoutMs, consensus } = this.#options;
    const nowMs = clock.monotonicMs();
    if (this.#leaderAbsence.look(consensus.hasLeader(), nowMs)) {
      this.#streams.leaderLost();
      this.locks.leaderLost();
    }
    this.proposer.expire();
    this.reads.expire(nowMs - READ_BASE_MS - 2 * electionTimeoutMs);
    store.expireViews(nowMs);
    this.#snapshots.expire(nowMs);
    this.#memory.expire(nowMs);
    this.#ranges.tick(nowMs);
    this.#kv.tick();
    this.leases.tick();
    this.locks.tick();
  }

  /** To be called when all compaction work is done. */
  compactionFinished(): void {
    this.#compactions.finished();
  }

  /** Ends calls that would go on for ever, and lets none begin, as the member is about to stop. */
  endStreams(): void {
    this.router.refuseLongLived();
    const { code, message } = WIRE_ERRORS.stopped;
    this.#streams.stop(code, message);
    this.#health.stop();
    this.locks.stop();
  }

  /** Answers all waiting calls with `server stopped`. */
  stop(): void {
    this.endStreams();
    this.#kv.stop();
    this.leases.stop();
    this.proposer.stop();
    this.#snapshots.stop();
    this.backendHashes.stop();
    this.hashes.stop();
    this.watch.stop();
    this.jobs.stop();
    this.#options.scheduler.stop();
  }

  #route(
    parts: { kv: KvService; ranges: RangeService; readTxns: ReadTxns },
    sink: () => ReplySink,
  ): Router {
    const { store, consensus, alarms, authStore, backend, quota } = this.#options;
    const header = (revision: number): ResponseHeader => this.#header(revision);
    return new Router({
      ...parts,
      auth: new AuthService({
        authStore,
        consensus,
        sink,
        reads: this.reads,
        header: () => header(store.currentRevision),
      }),
      leases: this.leases,
      locks: this.locks,
      health: this.#health,
      streams: this.#streams,
      maintenance: new MaintenanceService({
        store,
        consensus,
        proposer: this.proposer,
        alarms,
        hashes: this.hashes,
        sink,
        header,
        isLearner: () => this.cluster.isLearner,
        clusterVersion: () => this.#options.membership.clusterVersion,
        backend,
        quotaBytes: quota.configuredBytes,
      }),
      defragmentation: new DefragmentCalls({ defragment: this.#options.defragment, sink }),
      snapshots: this.#snapshots,
      hashes: this.backendHashes,
      cluster: this.cluster,
      compactions: this.#compactions,
      reads: this.reads,
      consensus,
      watch: this.watch,
      onBind: (bound) => {
        this.#sink = this.#inProcessCalls.sink(bound);
      },
    });
  }

  #header(revision: number): ResponseHeader {
    const { clusterId, memberId, consensus } = this.#options;
    return { clusterId, memberId, revision, raftTerm: consensus.appliedTerm() };
  }

  #boundSink(): ReplySink {
    assert(this.#sink !== null, "service: used before a door was bound");
    return this.#sink;
  }
}
