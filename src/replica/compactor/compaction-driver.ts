import { UNIT_BYTES } from "../../state/mvcc/store/revision-key.ts";
import { DiskWait } from "../../platform/disk-reads.ts";
import { POLL_MS } from "../../platform/sched/retry.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Histogram } from "../../platform/metrics.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import type { Committer } from "../../state/apply/committer.ts";
import { isPageDamage } from "../../storage/bolt/pages/error.ts";

/** Retry interval while a read view still needs the revisions to remove, in ms. */
const WAIT_FOR_VIEWS_MS = 50;

/** Keys or revisions between two clock reads. */
const CLOCK_EVERY = 64;
/**
 * A compaction is behind unless it visits changes this many times as fast as they are written. With
 * 2, the history that accumulates during one compaction settles at the size of the live data.
 */
const WORK_PER_WRITE = 2;
/** A compaction does not read a value that is longer than a page, so it is no more work. */
const READ_VALUE_BYTES_MAX = 4096;
/** A compaction that is behind overruns its slice by up to this: as long as requests and apply. */
const OVERRUN_MS_MAX = 5;

/** Watches compactions, for metrics. All times are in ms. */
export interface CompactionObserver {
  readonly indexSlices: Histogram;
  readonly databaseSlices: Histogram;
  /** The compaction is durable. Compactions accepted while it ran are included in it. */
  finished(durationMs: number): void;
}

/** The time that a slice spent on each part; null if it did not work on that part. */
type SpentMs = Record<"index" | "database", number | null>;

/** A caller of `afterAccepted`. */
interface Waiter {
  readonly revision: number;
  /** The batch that has the end of the compaction to `revision`; null until that has ended. */
  batch: number | null;
  readonly done: () => void;
}

export interface CompactionDriverOptions {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly store: KvStore;
  readonly committer: Committer;
  readonly backend: { readonly durableBatch: number };
  /** Keys or revisions visited in one batch (etcd: --compaction-batch-limit). */
  readonly batchRevisions: number;
  /** Pause between batches (etcd: --compaction-sleep-interval). */
  readonly sleepMs: number;
  /** Called when the compaction is done and durable, or with the `damage` that has stopped it. */
  readonly onFinished: (damage?: Error) => void;
  readonly observer: CompactionObserver;
}

/** Runs accepted compactions as a background task, in batches. It pauses unless it is behind. */
export class CompactionDriver implements Task {
  readonly #options: CompactionDriverOptions;
  /** Keys or revisions that are left in this batch. */
  #left = 0;
  /** The value of `#writtenWork` that the work so far makes up for. */
  #matchedWork = 0;
  #countsAtStart = { puts: 0, deletes: 0, putBytes: 0 };
  #running = false;
  #startMs = 0;
  #stopped = false;
  readonly #waiters = new Set<Waiter>();

  constructor(options: CompactionDriverOptions) {
    this.#options = options;
  }

  /** True while there is work. */
  get isWorking(): boolean {
    return this.#running;
  }

  /** To be called when a compaction was accepted. */
  wake(): void {
    if (this.#running || this.#stopped) return;
    this.#running = true;
    this.#countsAtStart = { ...this.#options.store.counts };
    this.#matchedWork = 0;
    this.#startMs = this.#options.clock.monotonicMs();
    this.#schedule();
  }

  /**
   * Calls `done` when the compactions accepted so far are durable, or damage has stopped them. It
   * does not wait for later ones, which may keep coming faster than they end.
   */
  afterAccepted(done: () => void): void {
    if (!this.#running) return done();
    this.#waiters.add({ revision: this.#options.store.compactRevision, batch: null, done });
  }

  #releaseWaiters(): void {
    const { store, committer, backend } = this.#options;
    for (const waiter of this.#waiters) {
      const hasEnded = store.finishedCompactRevision >= waiter.revision;
      if (hasEnded) waiter.batch ??= committer.lastBatch + 1;
      if (this.#running && backend.durableBatch < (waiter.batch ?? Infinity)) continue;
      this.#waiters.delete(waiter);
      waiter.done();
    }
  }

  stop(): void {
    this.#stopped = true;
  }

  readonly #schedule = (): void => this.#options.scheduler.add(this);

  step(deadlineMs: number): StepOutcome {
    if (this.#stopped) return "done";
    const { clock, store, committer, sleepMs } = this.#options;
    this.#releaseWaiters();
    // While a long entry is being applied, nobody else may write to the store.
    if (store.pendingChanges > 0 || this.#waitsForCommit()) {
      clock.startTimer(POLL_MS.disk, this.#schedule);
      return "asleep";
    }
    const state = this.#sliceUpToDamage(deadlineMs);
    if (state === "damaged") return "done";
    if (state instanceof DiskWait) return state;
    if (state === "idle") {
      if (committer.isSealed) return "done";
      if (committer.tryCommit()) {
        this.#awaitDisk();
        return "done";
      }
      clock.startTimer(POLL_MS.disk, this.#schedule);
    } else if (state === "waiting") {
      clock.startTimer(WAIT_FOR_VIEWS_MS, this.#schedule);
    } else if (this.#left > 0 || this.#isBehind()) {
      return "again";
    } else {
      clock.startTimer(sleepMs, this.#schedule);
    }
    return "asleep";
  }

  /** Keeps the compaction from making new pages faster than the disk takes them. */
  #waitsForCommit(): boolean {
    const { committer } = this.#options;
    if (!committer.isFullOfRewrites) return false;
    if (committer.isFree && !committer.isSealed) return !committer.tryCommit();
    return committer.isBehind || !this.#isBehind();
  }

  readonly #awaitDisk = (): void => {
    if (this.#stopped) return;
    const { clock, store, committer, onFinished, observer } = this.#options;
    if (store.finishedCompactRevision !== store.compactRevision) this.#schedule();
    else if (!committer.isFree) clock.startTimer(POLL_MS.disk, this.#awaitDisk);
    else {
      this.#running = false;
      observer.finished(clock.monotonicMs() - this.#startMs);
      onFinished();
      this.#releaseWaiters();
    }
  };

  /**
   * Runs one time slice of the compaction. A damaged page stops the removal of old revisions until
   * the next compaction. Reads still treat those revisions as compacted.
   */
  #sliceUpToDamage(deadlineMs: number): "idle" | "working" | "waiting" | "damaged" | DiskWait {
    try {
      return this.#slice(deadlineMs);
    } catch (error) {
      if (!isPageDamage(error)) throw error;
      this.#running = false;
      this.#options.onFinished(error);
      this.#releaseWaiters();
      return "damaged";
    }
  }

  #slice(deadlineMs: number): "idle" | "working" | "waiting" | DiskWait {
    const { clock, store, batchRevisions } = this.#options;
    let nowMs = clock.monotonicMs();
    const spent: SpentMs = { index: null, database: null };
    let state: "idle" | "working" | "waiting" | DiskWait;
    do {
      if (this.#left === 0) this.#left = batchRevisions;
      const count = Math.min(this.#left, CLOCK_EVERY);
      this.#left -= count;
      const part = store.isRemovingChanges ? "database" : "index";
      const beforeMs = nowMs;
      state = store.reads.attempt(() => store.compactStep(count));
      nowMs = clock.monotonicMs();
      if (state !== "waiting") spent[part] = (spent[part] ?? 0) + nowMs - beforeMs;
      if (state !== "working") this.#left = 0;
      else this.#matchedWork += count / WORK_PER_WRITE;
    } while (state === "working" && this.#goesOn(nowMs - deadlineMs));
    this.#report(spent);
    return state;
  }

  #goesOn(overrunMs: number): boolean {
    return this.#isBehind() ? overrunMs < OVERRUN_MS_MAX : this.#left > 0 && overrunMs < 0;
  }

  #isBehind(): boolean {
    return this.#matchedWork < this.#writtenWork();
  }

  /** The writes since the compaction began, in the units of `compactStep`. */
  #writtenWork(): number {
    const { counts } = this.#options.store;
    const puts = counts.puts - this.#countsAtStart.puts;
    const deletes = counts.deletes - this.#countsAtStart.deletes;
    const putBytes = counts.putBytes - this.#countsAtStart.putBytes;
    return puts + deletes + Math.min(putBytes, puts * READ_VALUE_BYTES_MAX) / UNIT_BYTES;
  }

  #report({ index, database }: SpentMs): void {
    const { observer } = this.#options;
    if (index !== null) observer.indexSlices.observe(index);
    if (database !== null) observer.databaseSlices.observe(database);
  }
}
