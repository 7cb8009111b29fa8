import type { Clock } from "../../platform/clock.ts";

/** Work that begins again after each interval, unless the last run is not over yet. */
export class Repeated {
  readonly #clock: Clock;
  readonly #intervalMs: number;
  readonly #begin: (done: () => void) => void;
  #lastMs: number;
  #isRunning = false;

  constructor(clock: Clock, intervalMs: number, begin: (done: () => void) => void) {
    this.#clock = clock;
    this.#intervalMs = intervalMs;
    this.#begin = begin;
    this.#lastMs = clock.monotonicMs();
  }

  /** To be called now and then. With `isWanted` false it is not begun this time. */
  tick(isWanted: boolean): void {
    const nowMs = this.#clock.monotonicMs();
    if (this.#isRunning || nowMs - this.#lastMs < this.#intervalMs) return;
    this.#lastMs = nowMs;
    if (!isWanted) return;
    this.#isRunning = true;
    this.#begin(() => {
      this.#isRunning = false;
    });
  }
}
