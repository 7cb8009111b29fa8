import type { Clock, TimerHandle } from "../../platform/clock.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import type { StreamWatcher } from "./stream-watcher.ts";

/** The interval between batches of compaction notices. etcd uses the same interval. */
const BATCH_INTERVAL_MS = 100;
/**
 * The most compaction notices in a row that are sent without delay. That is enough for clients that
 * do not retry in a loop.
 */
export const PROMPT_NOTICES_MAX = 32;
/** After this time without a notice, no client is looping any more. */
const QUIET_MS = 1000;

/**
 * Paces the answers that say that a watcher's revision is compacted. Some clients watch the same
 * revision again at once, often on a new stream, and rely on the server to slow their loop.
 */
export class CompactionNotices implements Task {
  readonly #clock: Clock;
  readonly #scheduler: Scheduler;
  /** The functions that send the notices of the next batch. */
  #waiting = new Map<StreamWatcher, () => void>();
  /** The batch that is being sent, or null. */
  #sending: Iterator<() => void> | null = null;
  #timer: TimerHandle | null = null;
  #lastMs = -Infinity;
  #inRow = 0;

  constructor(clock: Clock, scheduler: Scheduler) {
    this.#clock = clock;
    this.#scheduler = scheduler;
  }

  /** Calls `send` now, or with the next batch. By then the watcher may have been cancelled. */
  add(watcher: StreamWatcher, send: () => void): void {
    const nowMs = this.#clock.monotonicMs();
    this.#inRow = nowMs - this.#lastMs < QUIET_MS ? this.#inRow + 1 : 1;
    this.#lastMs = nowMs;
    if (this.#inRow <= PROMPT_NOTICES_MAX) return send();
    this.#waiting.set(watcher, send);
    this.#startTimer();
  }

  /** Frees the notice of a cancelled watcher, unless its batch is being sent. */
  forget(watcher: StreamWatcher): void {
    this.#waiting.delete(watcher);
  }

  stop(): void {
    if (this.#timer !== null) this.#clock.cancelTimer(this.#timer);
  }

  step(): StepOutcome {
    const next = this.#sending!.next();
    if (next.done !== true) {
      next.value();
      return "again";
    }
    this.#sending = null;
    this.#startTimer();
    return "done";
  }

  #startTimer(): void {
    if (this.#sending !== null || this.#waiting.size === 0) return;
    this.#timer ??= this.#clock.startTimer(BATCH_INTERVAL_MS, () => {
      this.#timer = null;
      this.#sending = this.#waiting.values();
      this.#waiting = new Map();
      this.#scheduler.add(this);
    });
  }
}
