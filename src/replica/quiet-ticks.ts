/** A replica is quiet after this time without a new entry, in ms. */
const QUIET_AFTER_MS = 1000;
/** How often a quiet replica checks time-outs and its disk. etcd checks leases at this interval. */
const QUIET_MAINTENANCE_MS = 500;

/** While nothing is written, most ticks only drive Raft: maintenance is half of their cost. */
export class QuietTicks {
  /** When the replica last had work besides reads, and its last index then. */
  #activeMs = 0;
  #activeIndex = -1;
  #maintainedMs = 0;

  /** Call once per tick. Returns true if this tick needs no maintenance. */
  skips(nowMs: number, lastIndex: number, hasWork: boolean): boolean {
    if (hasWork || lastIndex !== this.#activeIndex) this.#activeMs = nowMs;
    this.#activeIndex = lastIndex;
    const isQuiet = nowMs - this.#activeMs >= QUIET_AFTER_MS;
    if (isQuiet && nowMs - this.#maintainedMs < QUIET_MAINTENANCE_MS) return true;
    this.#maintainedMs = nowMs;
    return false;
  }
}
