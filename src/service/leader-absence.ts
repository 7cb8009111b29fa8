/** Consecutive checks without a leader after which streams are ended (as in etcd). */
const MISSES_MAX = 3;

/**
 * Distinguishes an election from a partition by checking for a leader once per election timeout. A
 * short absence does not end streams, because their clients would all have to reconnect.
 */
export class LeaderAbsence {
  readonly #electionTimeoutMs: number;
  #checkedMs: number;
  #misses = 0;

  /** `nowMs`: the time at the start, monotonic. */
  constructor(electionTimeoutMs: number, nowMs: number) {
    this.#electionTimeoutMs = electionTimeoutMs;
    this.#checkedMs = nowMs;
  }

  /** Call once per tick. Returns true at each check while the leader has been absent too long. */
  check(hasLeader: boolean, nowMs: number): boolean {
    if (nowMs - this.#checkedMs < this.#electionTimeoutMs) return false;
    this.#checkedMs = nowMs;
    this.#misses = hasLeader ? 0 : this.#misses + 1;
    return this.#misses >= MISSES_MAX;
  }
}
