/** Counts a leader's heartbeats that come over two intervals after the last ones, as etcd does. */
export class LateHeartbeats {
  count = 0;
  readonly #intervalMs: number;
  #lateAfterMs = Number.POSITIVE_INFINITY;

  constructor(intervalMs: number) {
    this.#intervalMs = intervalMs;
  }

  /** Each of `followers` gets a heartbeat now (monotonic ms). */
  sent(nowMs: number, followers: number): void {
    if (nowMs > this.#lateAfterMs) this.count += followers;
    this.#lateAfterMs = nowMs + 2 * this.#intervalMs;
  }

  /** No heartbeat is due until this member leads again. */
  ceasedToLead(): void {
    this.#lateAfterMs = Number.POSITIVE_INFINITY;
  }
}
