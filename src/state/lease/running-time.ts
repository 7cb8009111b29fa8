/**
 * A tick that is this late shows a pause. A busy process is late by less. Clients renew after a
 * third of the TTL, so the shortest lease of 2 s outlasts a pause that is too short to be noticed.
 */
const PAUSE_MS_MIN = 500;

/**
 * Monotonic time without the pauses in which the process did not run: it was stopped, its machine
 * was suspended, or its event loop waited for a disk.
 */
export class RunningTime {
  /** The sum of all pauses that `at` has noticed. */
  pausedMs = 0;
  readonly #tickMs: number;
  #lastMs: number | null = null;

  /** While the process runs, `at` must be called at least once in `tickMs`. */
  constructor(tickMs: number) {
    this.#tickMs = tickMs;
  }

  /** The running time at the present monotonic time `nowMs`. */
  at(nowMs: number): number {
    const lastMs = this.#lastMs ?? nowMs;
    const lateMs = nowMs - lastMs - this.#tickMs;
    if (lateMs >= PAUSE_MS_MIN) this.pausedMs += lateMs;
    this.#lastMs = Math.max(lastMs, nowMs);
    return nowMs - this.pausedMs;
  }
}
