/** A busy process may be ahead of the world's clock by at most this much, in ms. */
const AHEAD_MS = 30;

/** A time for which the holder of a lease was told that it lives. */
interface Promised {
  readonly fromMs: number;
  readonly untilMs: number;
}

/** What is known about one lease. */
interface Lease {
  readonly promises: Promised[];
  /** When its end was first requested; infinity when it was not. */
  revokedMs: number;
}

/**
 * Checks what the holders of leases were told: a lease must live for its full time, counted from
 * the moment at which its holder requested it or its renewal.
 */
export class LeaseChecker {
  readonly problems: string[] = [];
  /**
   * The time until which the leader currently keeps a lease; undefined when there is no such lease
   * or no leader.
   */
  keptUntilMs: (id: bigint) => number | undefined = () => undefined;
  readonly #leases = new Map<bigint, Lease>();
  /** Answers that a lease does not exist, with their times. */
  readonly #missed: { readonly id: bigint; readonly atMs: number }[] = [];
  /** Number of leases that expired while they had keys. */
  expired = 0;

  /**
   * To be called when a grant or renewal, requested at `fromMs`, was answered with `ttl` seconds.
   */
  promised(id: bigint, fromMs: number, ttl: number): void {
    let lease = this.#leases.get(id);
    if (lease === undefined) {
      lease = { promises: [], revokedMs: Number.POSITIVE_INFINITY };
      this.#leases.set(id, lease);
    }
    const untilMs = fromMs + ttl * 1000;
    lease.promises.push({ fromMs, untilMs });
    const keptMs = this.keptUntilMs(id) ?? Number.POSITIVE_INFINITY;
    if (keptMs >= untilMs - AHEAD_MS) return;
    this.problems.push(
      `lease ${id} was promised until ${ms(untilMs)}, is kept until ${ms(keptMs)}`,
    );
  }

  /** To be called when the holder requests the end of a lease. */
  revoked(id: bigint, nowMs: number): void {
    const lease = this.#leases.get(id);
    if (lease !== undefined) lease.revokedMs = Math.min(lease.revokedMs, nowMs);
  }

  /** To be called when a client was told that a lease does not exist. */
  missed(id: bigint, atMs: number): void {
    this.#missed.push({ id, atMs });
  }

  /** To be called when the keys of a lease were deleted, after all answers are known. */
  ended(id: bigint, atMs: number): void {
    const lease = this.#leases.get(id);
    if (lease === undefined || lease.revokedMs > atMs) this.expired += 1;
    this.#judge(id, atMs);
  }

  /** Returns all problems. */
  check(): readonly string[] {
    for (const { id, atMs } of this.#missed) this.#judge(id, atMs);
    return this.problems;
  }

  #judge(id: bigint, atMs: number): void {
    const lease = this.#leases.get(id);
    if (lease === undefined || lease.revokedMs <= atMs) return;
    const broken = lease.promises.find(({ untilMs }) => atMs < untilMs - AHEAD_MS);
    if (broken === undefined) return;
    const { fromMs, untilMs } = broken;
    this.problems.push(
      `lease ${id} ended at ${ms(atMs)}, was promised at ${ms(fromMs)} until ${ms(untilMs)}`,
    );
  }
}

function ms(time: number): string {
  return `${time.toFixed(0)} ms`;
}
