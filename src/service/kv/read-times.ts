import type { Clock } from "../../platform/clock.ts";
import type { PendingReads } from "../reads.ts";

/** Receives read latencies in ms. Each sample stands for `count` reads. */
export interface ReadObserver {
  /** Time spent reading the store. */
  worked(isSuccess: boolean, durationMs: number, count: number): void;
  /** Time for the whole request, including the wait for a read index. */
  answered(isSuccess: boolean, durationMs: number, count: number): void;
}

/** Maximum number of short reads that reuse the latency of the last timed read. */
const UNTIMED_MAX = 15;
/** The start of a read that is not timed. */
const UNTIMED = -1;

/**
 * Measures read latency for metrics. Every read is counted. Batches, long reads and failures are
 * always timed. Short reads are sampled (one in sixteen, and the first after each tick), because
 * reading the clock twice would add noticeably to their cost.
 */
export class ReadTimes {
  observer: ReadObserver | null = null;
  readonly #clock: Clock;
  readonly #reads: Pick<PendingReads<"keys">, "runningSinceMs">;
  /** Short reads since the one that was timed; -1: the next one is timed. */
  #untimed = -1;
  #workMs = 0;
  #wholeMs = 0;
  #isHandedOver = false;

  constructor(clock: Clock, reads: Pick<PendingReads<"keys">, "runningSinceMs">) {
    this.#clock = clock;
    this.#reads = reads;
  }

  /** Starts a short read. Pass the result to `end`. */
  begin(): number {
    return this.#untimed < 0 ? this.#clock.monotonicMs() : UNTIMED;
  }

  /** Ends a short read, which was answered or passed to `handOver`. */
  end(startMs: number): void {
    if (this.#isHandedOver) {
      this.#isHandedOver = false;
    } else if (startMs === UNTIMED) {
      this.#untimed += 1;
      if (this.#untimed >= UNTIMED_MAX) this.flush();
    } else {
      this.flush();
      const nowMs = this.#clock.monotonicMs();
      this.#workMs = nowMs - startMs;
      this.#wholeMs = nowMs - Math.min(startMs, this.#reads.runningSinceMs);
      this.#untimed = 0;
      this.#report(true, this.#workMs, this.#wholeMs, 1);
    }
  }

  /** As `long`, for a read between `begin` and `end` that turns out to be long. */
  handOver(): (isSuccess: boolean) => void {
    this.#isHandedOver = true;
    return this.long();
  }

  /** Starts timing a read that spans time slices. Returns the function that stops the timing. */
  long(): (isSuccess: boolean) => void {
    const startMs = this.#clock.monotonicMs();
    const cameMs = Math.min(startMs, this.#reads.runningSinceMs);
    return (isSuccess) => {
      const nowMs = this.#clock.monotonicMs();
      this.#report(isSuccess, nowMs - startMs, nowMs - cameMs, 1);
    };
  }

  /** `count` reads were answered together, from `startMs` until now. */
  batch(startMs: number, count: number): void {
    const nowMs = this.#clock.monotonicMs();
    const wholeMs = nowMs - Math.min(startMs, this.#reads.runningSinceMs);
    this.#report(true, (nowMs - startMs) / count, wholeMs, count);
  }

  /** A read got no read index in time. */
  timedOut(): void {
    const waitedMs = this.#clock.monotonicMs() - this.#reads.runningSinceMs;
    this.observer?.answered(false, Math.max(0, waitedMs), 1);
  }

  /** To be called once a tick: reports the reads that were not timed. */
  flush(): void {
    if (this.#untimed > 0) this.#report(true, this.#workMs, this.#wholeMs, this.#untimed);
    this.#untimed = -1;
  }

  #report(isSuccess: boolean, workMs: number, wholeMs: number, count: number): void {
    this.observer?.worked(isSuccess, workMs, count);
    this.observer?.answered(isSuccess, wholeMs, count);
  }
}
