import type { Clock } from "../../platform/clock.ts";

/**
 * Bytes that all snapshots together send in a millisecond while the member writes: 100 MB/s. With
 * checksums, SHA-256 and the socket that is a quarter of a core.
 */
const BYTES_PER_MS = 100_000;
/** A member counts as writing for this long after it has applied an entry. */
const WRITING_MS = 5;
/** Timers come late. Up to this much of that is made up for. */
const LATE_MS_MAX = 2;

/**
 * Limits the rate of snapshots while the member writes. A write passes between threads several
 * times, and each time it waits for a core if a snapshot leaves none idle.
 */
export class SnapshotPace {
  readonly #clock: Clock;
  readonly #appliedIndex: () => number;
  /** The applied index when it was looked at last, and since when it is known to be that. */
  #seenIndex = 0;
  #seenMs = Number.NEGATIVE_INFINITY;
  /** When the bytes that were sent are paid for. */
  #dueMs = 0;

  constructor(clock: Clock, appliedIndex: () => number) {
    this.#clock = clock;
    this.#appliedIndex = appliedIndex;
  }

  /** To be called for all that is sent. */
  sent(bytes: number): void {
    const earliestMs = this.#clock.monotonicMs() - LATE_MS_MAX;
    this.#dueMs = Math.max(this.#dueMs, earliestMs) + bytes / BYTES_PER_MS;
  }

  /** How long to wait before more is sent; 0: not at all. */
  restMs(): number {
    const nowMs = this.#clock.monotonicMs();
    const index = this.#appliedIndex();
    if (index !== this.#seenIndex) [this.#seenIndex, this.#seenMs] = [index, nowMs];
    if (nowMs - this.#seenMs > WRITING_MS) this.#dueMs = nowMs;
    return Math.max(this.#dueMs - nowMs, 0);
  }
}
