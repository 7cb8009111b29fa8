import type { Lessor } from "../../state/lease/lessor.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Consensus } from "../consensus.ts";

export interface LeadershipCheckOptions {
  readonly clock: Clock;
  readonly lessor: Lessor;
  readonly consensus: Consensus;
  readonly electionTimeoutMs: number;
}

/**
 * Makes sure that this member still leads before it promises anything about the time of leases: a
 * leader that was replaced cannot keep such a promise. Counting ticks is not enough: a process that
 * stands still, or is slow and cut off, has few of them, and takes itself for the leader for long.
 * So it asks the others, with a read index, and counts from when it asked: their answer may be held
 * up by anything.
 */
export class LeadershipCheck {
  readonly #options: LeadershipCheckOptions;
  /**
   * How long after a confirmation this member may rely on it: a leader elected since then gives
   * each lease its full time, and this on top (`Lessor.promote`).
   */
  readonly #sureMs: number;

  constructor(options: LeadershipCheckOptions) {
    this.#options = options;
    this.#sureMs = options.electionTimeoutMs;
  }

  /**
   * True when a lease may be renewed here at once; otherwise only after a pending read, when it is
   * certain who leads. `nowMs` is monotonic.
   */
  isSure(nowMs: number): boolean {
    const { consensus } = this.#options;
    return nowMs - consensus.ledMs() <= this.#sureMs || consensus.readNow();
  }

  /** To be called once a tick: asks in time, so that renewals need not wait for it. */
  tick(): void {
    const { lessor, clock, consensus } = this.#options;
    if (!lessor.isPrimary || consensus.readNow()) return;
    if (clock.monotonicMs() - consensus.ledMs() >= this.#sureMs / 2) consensus.readIndex();
  }
}
