import type { Clock } from "../clock.ts";
import { POLL_MS } from "./retry.ts";

/** The part of the time that a transfer gets at least, while the member has other work. */
const SHARE = 0.3;
/** The fraction of the time that stays idle for bursts when a transfer takes more than SHARE. */
const IDLE_RESERVE = 0.15;
/** The idle time is measured over this many ms, which span many slices and requests. */
const IDLE_WINDOW_MS = 50;
/**
 * A slice is delayed by up to this multiple of the age of the oldest pending write. A transfer thus
 * runs alongside fast writes, and pauses while they queue behind a slow sync or garbage collection.
 */
const WRITE_AGE_FACTOR = 10;
/**
 * The longest delay of a slice for pending writes. Those writes may be waiting for the member that
 * receives the transfer.
 */
const LATE_MS_MAX = 250;
/** The longest pause after a slow slice, as on a stuck disk. Receivers time out after 30 s. */
const REST_MS_MAX = 250;
/** Overdue slices that may run in one event-loop iteration: two milliseconds in all. */
const SLICES_IN_A_ROW_MAX = 4;
/** If the event loop comes back later than this, it had other work. */
const ALONE_MS = 0.05;
/** A member counts as busy for this long after a request, so also in the gaps between them. */
const BUSY_MS = 20;

/** A member's progress. The entries after `appliedIndex`, up to `lastIndex`, are pending writes. */
export interface Writes {
  readonly appliedIndex: number;
  readonly lastIndex: number;
  /**
   * The number of reads that the member has had so far. If it is absent, the throttle treats all
   * other work in the event loop as reads, even the sending of the transfer's own bytes.
   */
  readonly reads?: number;
}

export interface TransferThrottleOptions {
  readonly clock: Clock;
  /** The writes that take precedence over the transfer. */
  readonly writes: () => Writes;
}

/**
 * Decides when the time slices of a long transfer run; used by `Scheduler.throttled`. On an idle
 * member they run back to back. Otherwise they get SHARE of the time and most of what would be
 * idle, and yield to writes that have waited long. They make up for that delay afterwards
 * (docs/design/threads.md#throttled-transfers).
 */
export class TransferThrottle {
  readonly #clock: Clock;
  readonly #writes: WriteAge;
  readonly #progress: () => Writes;
  /** The count of reads, and when it was last seen to change. */
  #reads: number | undefined;
  #readMs = 0;
  /** The fraction of the event loop's time that the transfer may use now, from SHARE to 1. */
  #share = SHARE;
  /** When the current window of `#adjustShare` began, and the clock's idle time then. */
  #window: { readonly atMs: number; readonly idleMs: number } | null = null;
  /** When the next slice should begin. */
  #dueMs = 0;
  /** When the last slice ended without requesting another; null while one is requested. */
  #pausedMs: number | null = 0;
  #isRunning = false;
  /** The requested slice, until it begins. */
  #slice: (() => void) | null = null;

  constructor({ clock, writes }: TransferThrottleOptions) {
    this.#clock = clock;
    this.#progress = writes;
    this.#writes = new WriteAge(writes);
  }

  /**
   * Calls `slice` when it is due, never inside this call. Only one slice can be pending. A running
   * slice may request the next.
   */
  next(slice: () => void): void {
    const isRequested = this.#slice !== null;
    this.#slice = slice;
    if (!isRequested && !this.#isRunning) this.#schedule();
  }

  #schedule(): void {
    const clock = this.#clock;
    const requestedMs = clock.monotonicMs();
    // Time spent waiting for a slow reader is not made up for.
    if (this.#pausedMs !== null) {
      const lateMs = Math.max(this.#pausedMs - this.#dueMs, 0);
      this.#dueMs = Math.max(this.#dueMs, requestedMs - lateMs);
    }
    this.#pausedMs = null;
    clock.defer(() => {
      const nowMs = clock.monotonicMs();
      const isReading = nowMs - requestedMs >= ALONE_MS && this.#mayBeReading(nowMs);
      const isAlone = !isReading && !this.#writes.isWriting(nowMs);
      if (isAlone) this.#dueMs = nowMs;
      this.#try(isAlone);
    });
  }

  #mayBeReading(nowMs: number): boolean {
    const { reads } = this.#progress();
    if (reads === undefined || reads !== this.#reads) this.#readMs = nowMs;
    this.#reads = reads;
    return nowMs - this.#readMs <= BUSY_MS;
  }

  /**
   * Runs the due slices, or waits until one is due. `hasYielded`: other threads on this core, such
   * as the WAL writer, have had a chance to run. Linux can otherwise delay them by 4 ms.
   */
  #try(hasYielded: boolean): void {
    const clock = this.#clock;
    const nowMs = clock.monotonicMs();
    const untilMs = nowMs - Math.min(this.#writes.ageMs(nowMs) * WRITE_AGE_FACTOR, LATE_MS_MAX);
    if (this.#dueMs > untilMs) {
      clock.startTimer(Math.max(this.#dueMs - nowMs, POLL_MS.disk), () => this.#try(true));
    } else if (hasYielded || clock.stepAside === undefined) {
      this.#runSlices(untilMs);
    } else {
      clock.stepAside();
      // Handle any events from those threads first.
      clock.defer(() => this.#try(true));
    }
  }

  /**
   * Raises the transfer's share of the time if the event loop was idle for more than `IDLE_RESERVE`
   * of the last window. Lowers the share if it was idle for less.
   */
  #adjustShare(): void {
    const idleMs = this.#clock.idleMs?.();
    if (idleMs === undefined) return;
    const atMs = this.#clock.monotonicMs();
    const window = (this.#window ??= { atMs, idleMs });
    if (atMs - window.atMs < IDLE_WINDOW_MS) return;
    const spare = (idleMs - window.idleMs) / (atMs - window.atMs) - IDLE_RESERVE;
    this.#share = Math.min(Math.max(this.#share + spare, SHARE), 1);
    this.#window = { atMs, idleMs };
  }

  /** Runs the requested slices that were due at `untilMs`. */
  #runSlices(untilMs: number): void {
    const clock = this.#clock;
    // Bounds the backlog, even if the event loop is too busy to give the transfer its share.
    this.#dueMs = Math.max(this.#dueMs, clock.monotonicMs() - 2 * LATE_MS_MAX);
    this.#adjustShare();
    this.#isRunning = true;
    for (let left = SLICES_IN_A_ROW_MAX; left > 0 && this.#dueMs <= untilMs; left -= 1) {
      const slice = this.#slice;
      if (slice === null) break;
      this.#slice = null;
      const beganMs = clock.monotonicMs();
      slice();
      const tookMs = clock.monotonicMs() - beganMs;
      this.#dueMs += Math.min(tookMs / this.#share, tookMs + REST_MS_MAX);
    }
    this.#isRunning = false;
    if (this.#slice === null) this.#pausedMs = clock.monotonicMs();
    else this.#schedule();
  }
}

/** Estimates the age of pending writes by sampling, so that the write path pays nothing. */
class WriteAge {
  readonly #writes: () => Writes;
  /**
   * The last index at an earlier sample, and the time of that sample. Later entries are younger.
   */
  #markIndex = 0;
  #markMs = Number.POSITIVE_INFINITY;
  /** No write that is in flight is older than this time. */
  #sinceMs = 0;
  /** The last entry, and when it was seen first. */
  #lastIndex = 0;
  #lastMs = Number.NEGATIVE_INFINITY;

  constructor(writes: () => Writes) {
    this.#writes = writes;
  }

  /** No write that is in flight is older than this, ms; 0 when there is none. */
  ageMs(nowMs: number): number {
    this.#sample(nowMs);
    return nowMs - this.#sinceMs;
  }

  /** True when a write is in flight, or has come lately. */
  isWriting(nowMs: number): boolean {
    return this.ageMs(nowMs) > 0 || nowMs - this.#lastMs <= BUSY_MS;
  }

  #sample(nowMs: number): void {
    const { appliedIndex, lastIndex } = this.#writes();
    if (lastIndex !== this.#lastIndex) {
      this.#lastIndex = lastIndex;
      this.#lastMs = nowMs;
    }
    // A new leader may have truncated the log before the marked entry.
    if (appliedIndex < Math.min(this.#markIndex, lastIndex)) return;
    this.#sinceMs = appliedIndex >= lastIndex ? nowMs : Math.min(this.#markMs, nowMs);
    this.#markIndex = lastIndex;
    this.#markMs = nowMs;
  }
}
