import type { Lessor } from "../../state/lease/lessor.ts";
import { confirmationValidMs } from "../../state/lease/limits.ts";
import type { Clock } from "../../platform/clock.ts";
import type { KeyConsensus } from "../consensus.ts";

const MS_PER_S = 1000;

export interface LeadershipCheckOptions {
  readonly clock: Clock;
  readonly lessor: Lessor;
  readonly consensus: KeyConsensus;
  readonly electionTimeoutMs: number;
}

/**
 * Confirms that this member still leads before it renews a lease, because a deposed leader cannot
 * honor a renewal.
 *
 * Counting ticks is not enough: a paused process, or a slow and partitioned one, sees few ticks and
 * steps down late. So the check requests a read index. The confirmation counts from the time of the
 * request, because the responses can be delayed arbitrarily.
 */
export class LeadershipCheck {
  readonly #options: LeadershipCheckOptions;
  /**
   * How long a confirmation is valid. A newer leader extends every lease by at least this time
   * beyond its full TTL (`Lessor.promote`).
   */
  readonly #sureMs: number;
  /** Since when each tick has kept the confirmation fresh; Infinity while no lease needs it. */
  #refreshingSinceMs = Infinity;

  constructor(options: LeadershipCheckOptions) {
    this.#options = options;
    this.#sureMs = confirmationValidMs(options.electionTimeoutMs);
  }

  /**
   * True when a lease may be renewed here at once; otherwise only after a pending read, when it is
   * certain which member leads. `requestedMs` is the monotonic time at which the renewal arrived,
   * from which its TTL is promised. Under overload, or between distant members, every confirmation
   * is too old for the present.
   *
   * How long the renewal has waited since then does not matter. A quorum still followed this member
   * after `ledMs`, so any newer leader is promoted later, and keeps the lease until at least
   * `ledMs + #sureMs + TTL`. That is no earlier than `requestedMs + TTL`, and the holder has sent
   * its request before `requestedMs`. This member itself counts the TTL from its answer.
   */
  isSure(requestedMs: number): boolean {
    const { consensus } = this.#options;
    return requestedMs - consensus.ledMs() <= this.#sureMs || consensus.readNow();
  }

  /**
   * The whole seconds that an answer must take off the TTL if it does not wait until `isSure`;
   * Infinity without a confirmation. Any newer leader keeps the lease until at least
   * `ledMs + #sureMs + TTL`, so the rest of the TTL is as certain as a confirmed renewal.
   *
   * It is also Infinity until the quorum has had time to answer. The confirmation of a cluster that
   * had no leases is old although its quorum is fast, and its clients must get their whole TTL.
   */
  unsureSeconds(requestedMs: number): number {
    if (this.isSure(requestedMs)) return 0;
    if (requestedMs - this.#refreshingSinceMs <= this.#sureMs) return Infinity;
    return Math.ceil((requestedMs - this.#options.consensus.ledMs() - this.#sureMs) / MS_PER_S);
  }

  /** Call once per tick. Refreshes the confirmation early, so that renewals need not wait. */
  tick(): void {
    const { lessor, clock, consensus } = this.#options;
    if (!lessor.isPrimary || lessor.size === 0 || consensus.readNow()) {
      this.#refreshingSinceMs = Infinity;
      return;
    }
    const nowMs = clock.monotonicMs();
    this.#refreshingSinceMs = Math.min(this.#refreshingSinceMs, nowMs);
    if (nowMs - consensus.ledMs() >= this.#sureMs / 2) consensus.readIndex();
  }
}
