/**
 * A tick that is this late shows a pause. A busy process is late by less. Clients renew after a
 * third of the TTL, so the shortest lease of 2 s outlasts a pause that is too short to be noticed.
 */
const PAUSE_MS_MIN = 500;
/**
 * The most by which one pause raises the usual pause length, which counts as running time. The
 * value is below the shortest TTL of a lease.
 */
const USUAL_STEP_MS = 1000;
/** Earlier pauses are forgotten after this long without a pause. It is a typical session's TTL. */
const CALM_MS = 10_000;

/**
 * Monotonic time without the pauses in which the process did not run: it was stopped, its machine
 * was suspended, or its event loop waited for a disk.
 *
 * Pauses that keep coming do count, or a stuttering leader would hardly ever end a lease. Clients
 * can renew between them. Only the part of a pause that exceeds the usual length is left out.
 */
export class RunningTime {
  /** The sum of all time that `at` has left out. */
  pausedMs = 0;
  readonly #tickMs: number;
  #lastMs: number | null = null;
  /**
   * How much of a pause counts as running time. While pauses keep coming, it grows towards the
   * length of the longest one.
   */
  #usualMs = 0;
  #pauseEndedMs = Number.NEGATIVE_INFINITY;

  /** While the process runs, `at` must be called at least once in `tickMs`. */
  constructor(tickMs: number) {
    this.#tickMs = tickMs;
  }

  /** The running time at the present monotonic time `nowMs`. */
  at(nowMs: number): number {
    const lastMs = this.#lastMs ?? nowMs;
    const lateMs = nowMs - lastMs - this.#tickMs;
    if (lateMs >= PAUSE_MS_MIN) {
      if (lastMs - this.#pauseEndedMs >= CALM_MS) this.#usualMs = 0;
      const unusualMs = Math.max(0, lateMs - this.#usualMs);
      this.pausedMs += unusualMs;
      this.#usualMs += Math.min(unusualMs, USUAL_STEP_MS);
      this.#pauseEndedMs = nowMs;
    }
    this.#lastMs = Math.max(lastMs, nowMs);
    return nowMs - this.pausedMs;
  }
}
