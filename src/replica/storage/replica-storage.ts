import { DiskWait } from "../../platform/disk-reads.ts";
import { POLL_MS, pollUntil } from "../../platform/sched/retry.ts";
import { Committer, MAINTAIN_BYTES } from "../../state/apply/committer.ts";
import { CompactionDriver } from "../compactor/compaction-driver.ts";
import { DefragmentationDriver } from "../compactor/defragmentation-driver.ts";
import { Quota } from "../../state/apply/quota.ts";
import type { Sliced } from "../../base/sliced.ts";
import type { Membership } from "../../state/membership/membership.ts";
import type { LogStart } from "../../consensus/group/recent-log.ts";
import type { KeyIndex } from "../../state/mvcc/index/key-index.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import type { KvStore, KvStoreOptions } from "../../state/mvcc/store/store.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { BackendRoot } from "../../storage/backend/backend.ts";
import type { BoltBackend } from "../../storage/bolt/tree/bolt-backend.ts";
import type { FileSnapshot } from "../../storage/bolt/pages/file-snapshot.ts";
import { hasSettingsRecord, readSettings, writeSettings } from "../../storage/schema/settings.ts";
import type { Wal } from "../../storage/wal/wal.ts";
import type { MemberConfig } from "../config.ts";
import { maintenanceMetrics, type MaintenanceTimes } from "../metrics/maintenance-metrics.ts";
import { DiskReserve } from "../../platform/disk-reserve.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { StepOutcome } from "../../platform/sched/scheduler.ts";
import { IndexFile } from "./index-file.ts";
import { checkingOldSegments } from "./old-segments.ts";
import { impliedCommitOf, type StartState, termAt } from "./open-log.ts";
import type { OpenedStorage } from "./open-storage.ts";
import { logQuota } from "./quota-log.ts";
import { SNAPSHOT_BYTES, Snapshotter } from "./snapshotter.ts";
import { StorageVersionMark } from "./version-mark.ts";
import { loggedCompaction, loggedDefragmentation, sizeFields } from "./maintenance-log.ts";
import { DamageReport } from "./damage-report.ts";

/**
 * Steps of cleaning (backend, index, old segments) in one tick: 20 MB/s with ten ticks a second.
 */
const MAINTAIN_STEPS_PER_TICK = 8;

/**
 * The first commits after a start do not wait for writes to pause. Tests and scripts start a
 * member, write a few keys, kill it, and expect the keys in the database file, as with etcd.
 */
const EARLY_COMMITS = 20;

/**
 * How long a shutdown waits for the snapshot that admits etcd. That is enough for ten syncs of a
 * slow disk, and half of the time after which Docker kills a process.
 */
const ADMIT_ETCD_MS = 5000;

/** The time for a compaction that writes have outpaced, and for the defragmentation after it. */
const OUTPACED_MS = 60_000;

/** A database snapshot: the bytes of the file at one moment. */
export type OpenSnapshot = Pick<FileSnapshot, "totalBytes" | "prepare" | "read" | "close">;

export interface ReplicaStorageOptions {
  readonly platform: ProcessPlatform;
  readonly config: MemberConfig;
  readonly opened: OpenedStorage;
  /** The applied membership. */
  readonly membership: Membership;
  readonly onLeaseChange: NonNullable<KvStoreOptions["onLeaseChange"]>;
  /** A new revision can be read. */
  readonly onPublish: () => void;
  /** Called when all compactions are done and durable, or with the `damage` that stopped them. */
  readonly onCompacted: (damage?: Error) => void;
}

/**
 * A replica's WAL and database, with their maintenance: commits, compaction, defragmentation and
 * log snapshots.
 *
 * Invariant: no maintenance runs while an entry is half applied.
 */
export class ReplicaStorage {
  readonly wal: Wal;
  /** The database file: keys, members, alarms, leases. */
  readonly backend: BoltBackend;
  /** The keys in it, with all their revisions. */
  readonly store: KvStore;
  readonly committer: Committer;
  readonly quota: Quota;
  readonly damageReport: DamageReport;
  /** Directory of the database file and of snapshots. */
  readonly snapDir: string;
  readonly #platform: ProcessPlatform;
  readonly #dataDir: string;
  readonly #walMemory: MemoryAccount;
  readonly #batchMemory: MemoryAccount;
  readonly #times: MaintenanceTimes;
  readonly #start: StartState;
  readonly #membership: Membership;
  readonly #reserve: DiskReserve;
  readonly #version: StorageVersionMark;
  readonly #snapshotter: Snapshotter;
  readonly #compaction: CompactionDriver;
  readonly #defragmentation: DefragmentationDriver;
  /** The start defragments a database with this much free space; 0: never. */
  readonly #startDefragBytes: number;
  readonly #index: KeyIndex;
  readonly #indexFile: IndexFile;
  readonly #oldSegments: Sliced<void>;
  /** The last `Membership.etcdBarrier` for which the database no longer keeps etcd out. */
  #passedBarrier = 0;
  /** The batch that deletes the settings record, or 0. */
  #admittingBatch = 0;
  #isReplaced = false;
  #isCleaningOver = false;
  #cleaningStepsLeft = 0;

  /** Takes over what `openingStorage` has opened, and begins no work yet. */
  constructor(options: ReplicaStorageOptions) {
    const { platform, config, opened, membership } = options;
    const { start, backend, schema, restored } = opened;
    const { disk, logger, random } = platform;
    this.#platform = platform;
    this.#dataDir = config.dataDir;
    this.#walMemory = platform.memory.account("wal");
    this.#batchMemory = platform.memory.account("backendBatch");
    this.#times = maintenanceMetrics(platform);
    this.#start = start;
    this.#membership = membership;
    this.#startDefragBytes = config.bootstrapDefragThresholdBytes;
    this.wal = start.wal;
    this.snapDir = `${config.dataDir}/member/snap`;
    this.backend = backend;
    this.damageReport = new DamageReport(backend, logger);
    this.#index = restored.index;
    this.#indexFile = new IndexFile(platform, config.dataDir);
    this.#oldSegments = checkingOldSegments(platform, config.walDir, start.unread ?? []);
    this.#reserve = new DiskReserve(disk, [config.dataDir, config.walDir], () =>
      this.#logFreeSpace(),
    );
    this.quota = new Quota(backend, config.quotaBackendBytes, this.#reserve);
    logQuota(logger, config.quotaBackendBytes);
    this.#version = new StorageVersionMark(backend, membership, logger);
    const { onLeaseChange, onPublish } = options;
    const hashSeed = random.uint32();
    this.store = openStore({ backend, hashSeed, restored, onLeaseChange, onPublish });
    const index = schema?.consistentIndex ?? 0;
    // etcd before 3.5 neither stores the term nor updates a stored one, so prefer the WAL's.
    const applied = { index, term: termAt(start, index) || (schema?.term ?? 0) };
    this.committer = new Committer(backend, applied, {
      intervalMs: config.backendBatchIntervalMs,
      ops: config.backendBatchLimitOps,
      earlyCommits: EARLY_COMMITS,
      openBytesMax: this.#batchMemory.capBytes,
      waitsForPages: true,
      wal: start.wal,
    });
    const { committer } = this;
    this.#snapshotter = new Snapshotter({
      disk,
      logger,
      wal: start.wal,
      committer,
      membership,
      dir: this.snapDir,
      startIndex: start.snapshotIndex,
      entries: config.snapshotCount,
      bytes: SNAPSHOT_BYTES,
      snapshotsMax: config.maxSnapshots,
      segmentsMax: config.maxWals,
      times: this.#times.snapshots,
    });
    this.#compaction = this.#newCompaction(options);
    this.#defragmentation = this.#newDefragmentation(platform, config);
  }

  #newCompaction({ platform, config, onCompacted }: ReplicaStorageOptions): CompactionDriver {
    return new CompactionDriver({
      scheduler: platform.scheduler,
      clock: platform.clock,
      store: this.store,
      committer: this.committer,
      backend: this.backend,
      onFinished: (damage) => {
        this.damageReport.compactionEnded(damage);
        onCompacted(damage);
      },
      batchRevisions: config.compactionBatchLimitRevisions,
      sleepMs: config.compactionSleepIntervalMs,
      observer: loggedCompaction(platform, this, this.#times.compaction),
    });
  }

  #newDefragmentation(platform: ProcessPlatform, config: MemberConfig): DefragmentationDriver {
    return new DefragmentationDriver({
      scheduler: platform.scheduler,
      clock: platform.clock,
      store: this.store,
      committer: this.committer,
      backend: this.backend,
      survivesDamage: true,
      hasPrefixQuota: config.quotaPrefixPercent > 0,
      stopwatch: loggedDefragmentation(platform, this, this.#times.defragmentation),
    });
  }

  /** The initial state of the Raft core, which resumes after the database's last entry. */
  logStart(): LogStart {
    const { hardState, entries } = this.#start;
    const { applied } = this.committer;
    // The stored commit index is written after the entries, so it may lag.
    const commit = Math.max(hardState.commit, applied.index, impliedCommitOf(this.#start));
    return {
      hardState: { ...hardState, commit },
      confState: this.#membership.confState(),
      applied,
      entries,
    };
  }

  /** True once all entries that the WAL had at the start are applied. */
  get isReplayed(): boolean {
    return this.committer.consistentIndex >= this.#start.lastIndex;
  }

  /** Index of the newest snapshot of the log that is durable. */
  get snapshotIndex(): number {
    return this.#snapshotter.durableIndex;
  }

  /** Resumes an interrupted compaction, and starts the bootstrap defragmentation if configured. */
  resume(): void {
    if (this.store.finishedCompactRevision !== this.store.compactRevision) this.#compaction.wake();
    // --bootstrap-defrag-threshold-megabytes. Unlike in etcd, the start does not wait for it.
    const freeBytes = this.backend.sizeBytes - this.backend.sizeInUseBytes;
    if (this.#startDefragBytes === 0) return;
    if (freeBytes >= this.#startDefragBytes) return this.#defragmentation.start();
    this.#platform.logger.log("info", "Skipping defragmentation", {
      ...sizeFields(this.backend),
      "bootstrap-defrag-threshold-bytes": this.#startDefragBytes,
    });
  }

  /** The size of the largest Raft snapshot that this member could receive. */
  get snapshotRoomBytes(): number {
    return new DiskReserve(this.#platform.disk, [this.#dataDir]).availableBytes;
  }

  /** Call once per tick, before anything that writes. */
  expireFreeSpace(): void {
    this.#reserve.expire();
  }

  #logFreeSpace(): void {
    const { isShort, freeBytes } = this.#reserve;
    const { logger } = this.#platform;
    const fields = { "free-bytes": freeBytes };
    if (isShort) {
      const remedy =
        "Free space for --data-dir and --wal-dir. The member stops if a disk fills up, so it " +
        "refuses client writes unless the other voters are a majority with free space.";
      logger.log("warn", "disk is almost full", { ...fields, remedy });
    } else logger.log("info", "disk has free space again", fields);
  }

  /** To be called once a tick: does the work that is due, unless an entry is half applied. */
  tick(): void {
    this.damageReport.tick();
    this.#walMemory.set(this.wal.pendingBytes());
    this.#batchMemory.set(this.backend.pendingBytes);
    if (this.store.pendingChanges > 0) return;
    const { clock, memory } = this.#platform;
    memory.buffers.trim(clock.monotonicMs());
    this.#version.tick(clock.monotonicMs(), this.#snapshotter.durableIndex);
    this.#tickSnapshots();
    this.committer.tick(clock.monotonicMs());
    this.#defragmentation.tick(() => this.quota);
    this.#cleaningStepsLeft = MAINTAIN_STEPS_PER_TICK;
    if (this.#cleaning.step() === "again") this.#platform.scheduler.add(this.#cleaning);
  }

  /** True while the database keeps etcd out only because a snapshot of the log is missing. */
  get awaitsBarrier(): boolean {
    return this.#membership.etcdBarrier > this.#passedBarrier;
  }

  /** True if etcd could not take over the files as they are on the disk now. */
  get keepsEtcdOut(): boolean {
    if (this.#membership.features.length > 0 || this.awaitsBarrier) return true;
    return this.backend.durableBatch < this.#admittingBatch;
  }

  /** Takes the snapshot that is due, and admits etcd once it would replay nothing of Skein's. */
  #tickSnapshots(): void {
    const { backend, committer } = this;
    this.#snapshotter.tick();
    if (committer.lastBatch < this.#admittingBatch && committer.isFree) committer.tryCommit();
    if (!this.awaitsBarrier) return;
    const { etcdBarrier, changeIndex } = this.#membership;
    if (this.#snapshotter.durableIndex >= etcdBarrier) {
      this.#passedBarrier = etcdBarrier;
      // This deletes the record unless a feature is enabled.
      if (hasSettingsRecord(backend)) {
        writeSettings(backend, readSettings(backend));
        this.#admittingBatch = committer.lastBatch + 1;
      }
      this.clusterChanged();
    } else if (committer.isFree && committer.durable.index < Math.max(etcdBarrier, changeIndex)) {
      committer.tryCommit();
    }
  }

  /** Call before `stop`. Waits for a limited time until `awaitsBarrier` is false. */
  admitEtcd(done: () => void): void {
    const { clock, logger } = this.#platform;
    const endMs = clock.monotonicMs() + ADMIT_ETCD_MS;
    const isOver = (): boolean => {
      if (!this.awaitsBarrier || this.committer.isSealed || this.#isReplaced) return true;
      return clock.monotonicMs() >= endMs;
    };
    pollUntil(clock, POLL_MS.step, isOver, () => {
      if (this.awaitsBarrier) {
        logger.log("warn", "stopping before etcd can open the data directory", {
          remedy: "Before you start etcd on it, start Skein again and stop it with SIGTERM.",
        });
      }
      done();
    });
  }

  /** Reclaims memory of the backend and the index, and verifies old WAL segments. */
  readonly #cleaning = {
    step: (): StepOutcome => {
      if (this.#isCleaningOver) return "done";
      if (this.store.pendingChanges > 0) return "asleep";
      this.#cleaningStepsLeft -= 1;
      const isBackendClean = !this.committer.maintain();
      const isIndexClean = !this.store.maintain(MAINTAIN_BYTES);
      const checked = this.backend.reads.step(this.#oldSegments);
      if (isBackendClean && isIndexClean) {
        // After a wait for the disk, the next tick continues.
        if (checked instanceof DiskWait) return "asleep";
        if (checked.done === true) return "done";
      }
      return this.#cleaningStepsLeft <= 0 ? "asleep" : "again";
    },
  };

  /** To be called when an entry has changed the members or the cluster's version. */
  clusterChanged(): void {
    this.#version.changed(this.#platform.clock.monotonicMs(), this.#snapshotter.durableIndex);
  }

  /** The storage version of the database; empty when it has none. */
  get versionText(): string {
    return this.#version.text;
  }

  /** `versionText` as of the last tick, without reading the database. */
  get lastVersionText(): string {
    return this.#version.lastText;
  }

  /**
   * To be called when a compaction was accepted: carries it out in the background. A follower that
   * catches up applies writes faster than it compacts, so its file outgrows those of the others.
   * For a while, it then leaves the quota to the leader.
   */
  compact(group: { readonly isLeader: boolean }): void {
    if (this.#compaction.isWorking) {
      const { clock } = this.#platform;
      const endMs = clock.monotonicMs() + OUTPACED_MS;
      this.quota.isExcused = () => !group.isLeader && clock.monotonicMs() < endMs;
    }
    this.#compaction.wake();
  }

  /** See `CompactionDriver.afterAccepted`. */
  afterCompaction(done: () => void): void {
    this.#compaction.afterAccepted(done);
  }

  /**
   * Makes the database file as short as possible, and erases what was compacted before the call.
   * `done` gets the error that has stopped the work, or the damage that has stopped a compaction.
   */
  defragment(done: (error?: Error) => void): void {
    const begin = (): void =>
      this.#defragmentation.request((error) => {
        done(this.damageReport.blocksCompaction ? this.backend.damage! : error);
      });
    this.afterCompaction(begin);
  }

  /** True while the database file is being made shorter. */
  get isDefragmenting(): boolean {
    return this.#defragmentation.isWorking;
  }

  /** Opens the database as it is now; null while an entry is half applied. */
  openRoot(): BackendRoot | null {
    return this.store.pendingChanges > 0 ? null : this.backend.openRoot();
  }

  /** Commits, and opens a database snapshot. Null amid an entry, or while pages are fetched. */
  openSnapshot(): OpenSnapshot | null {
    if (this.store.pendingChanges > 0) return null;
    if (!this.committer.tryCommit()) return null;
    return timedSnapshot(this.backend.openSnapshot(), this.#times.database());
  }

  /** After a fatal fault: commits nothing more, as an entry may be half applied. */
  seal(): void {
    this.committer.seal();
    this.#defragmentation.stop();
  }

  /** Leaves cleaning to the next start, as this member is about to stop. */
  stopCleaning(): void {
    this.#isCleaningOver = true;
  }

  /** Call when a Raft snapshot install begins. Disables log snapshots and the index checkpoint. */
  toBeReplaced(): void {
    this.#isReplaced = true;
    this.#snapshotter.stop();
  }

  /** Ends all work in the background. */
  stop(): void {
    this.#oldSegments.return();
    this.#compaction.stop();
    this.#defragmentation.stop();
    this.#snapshotter.stop();
  }

  /** After `stop`: makes everything durable, and closes log and database. */
  close(done: (error: Error | null) => void): void {
    this.wal.close((error) => this.#closeDatabase(error, done));
  }

  /** The WAL has all entries, so the final commit only shortens the next replay. */
  #closeDatabase(error: Error | null, done: (error: Error | null) => void): void {
    const { backend, committer, store } = this;
    // Never commit inside an entry or after a failure.
    const isWhole = error === null && !committer.isSealed && store.pendingChanges === 0;
    if (isWhole) committer.commit();
    const isIdle = (): boolean => backend.isIdle;
    pollUntil(this.#platform.clock, POLL_MS.disk, isIdle, () => {
      this.#platform.scheduler.run(this.#checkpointIndex(isWhole), () => {
        backend.close();
        done(error);
      });
    });
  }

  /** Writes an index checkpoint, if the index matches the committed database exactly. */
  *#checkpointIndex(isWhole: boolean): Sliced<void> {
    const { backend, committer, store } = this;
    const { fingerprint } = backend;
    const isCompacted = store.finishedCompactRevision === store.compactRevision;
    if (!isWhole || !committer.isFree || !isCompacted || fingerprint === null) return;
    if (this.#isReplaced) return;
    const restored = { index: this.#index, lastMain: store.currentRevision };
    yield* this.#indexFile.write(restored, fingerprint, backend.outlines);
  }
}

/** Wraps `database` so that its first `close` calls `onClosed`. */
function timedSnapshot(database: OpenSnapshot, onClosed: () => void): OpenSnapshot {
  let isOpen = true;
  return {
    totalBytes: database.totalBytes,
    prepare: (bytes, onReady) => database.prepare(bytes, onReady),
    read: (into) => database.read(into),
    close: () => {
      if (isOpen) onClosed();
      isOpen = false;
      database.close();
    },
  };
}
