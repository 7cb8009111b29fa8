import type { KvStore } from "../../state/mvcc/store/store.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Histogram } from "../../platform/metrics.ts";
import type { Committer } from "../../state/apply/committer.ts";

/** How long the work rests while an older view is still read. */
const WAIT_FOR_VIEWS_MS = 50;

/** Length of a slice of a step: the sockets have their turn before the next one. */
const SLICE_MS = 0.5;
/** Keys or revisions between two looks at the clock. */
const CLOCK_EVERY = 64;
/** How often it checks whether the end of the work is durable, ms. */
const DISK_POLL_MS = 1;

/** Watches compactions, for metrics. All times are in ms. */
export interface CompactionObserver {
  readonly indexSlices: Histogram;
  readonly databaseSlices: Histogram;
  /** The work is durable; compactions that were accepted meanwhile count as one with it. */
  finished(durationMs: number): void;
}

/** Time of a slice by what it worked on; null: not on this. */
type SpentMs = Record<"index" | "database", number | null>;

export interface CompactionDriverOptions {
  readonly clock: Clock;
  readonly store: KvStore;
  readonly committer: Committer;
  /** Keys or revisions visited in one step (etcd: --compaction-batch-limit). */
  readonly batchRevisions: number;
  /** Pause between steps (etcd: --compaction-sleep-interval). */
  readonly sleepMs: number;
  /** The work is done and durable. */
  readonly onFinished: () => void;
  readonly observer: CompactionObserver;
}

/** Carries out accepted compactions in the background, in steps with pauses. */
export class CompactionDriver {
  readonly #options: CompactionDriverOptions;
  /** Keys or revisions that are left in this step. */
  #left = 0;
  #running = false;
  #startMs = 0;
  #stopped = false;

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
    this.#startMs = this.#options.clock.monotonicMs();
    this.#options.clock.defer(this.#step);
  }

  stop(): void {
    this.#stopped = true;
  }

  readonly #step = (): void => {
    if (this.#stopped) return;
    const { clock, store, committer, batchRevisions, sleepMs } = this.#options;
    // While a long entry is being applied, nobody else may write to the store.
    if (store.pendingChanges > 0) {
      clock.startTimer(1, this.#step);
      return;
    }
    if (this.#left === 0) this.#left = batchRevisions;
    const state = this.#slice();
    if (state === "idle") {
      if (committer.isSealed) return;
      committer.commit();
      this.#awaitDisk();
    } else if (state === "waiting") {
      clock.startTimer(WAIT_FOR_VIEWS_MS, this.#step);
    } else if (this.#left > 0) {
      clock.defer(this.#step);
    } else {
      clock.startTimer(sleepMs, this.#step);
    }
  };

  readonly #awaitDisk = (): void => {
    if (this.#stopped) return;
    const { clock, store, committer, onFinished, observer } = this.#options;
    if (store.finishedCompactRevision !== store.compactRevision) this.#step();
    else if (!committer.isFree) clock.startTimer(DISK_POLL_MS, this.#awaitDisk);
    else {
      this.#running = false;
      observer.finished(clock.monotonicMs() - this.#startMs);
      onFinished();
    }
  };

  #slice(): "idle" | "working" | "waiting" {
    const { clock, store } = this.#options;
    let nowMs = clock.monotonicMs();
    const deadlineMs = nowMs + SLICE_MS;
    const spent: SpentMs = { index: null, database: null };
    let state: "idle" | "working" | "waiting";
    do {
      const count = Math.min(this.#left, CLOCK_EVERY);
      this.#left -= count;
      const part = store.isRemovingChanges ? "database" : "index";
      const beforeMs = nowMs;
      state = store.compactStep(count);
      nowMs = clock.monotonicMs();
      if (state !== "waiting") spent[part] = (spent[part] ?? 0) + nowMs - beforeMs;
      if (state !== "working") this.#left = 0;
    } while (this.#left > 0 && nowMs < deadlineMs);
    this.#report(spent);
    return state;
  }

  #report({ index, database }: SpentMs): void {
    const { observer } = this.#options;
    if (index !== null) observer.indexSlices.observe(index);
    if (database !== null) observer.databaseSlices.observe(database);
  }
}
