import { RETRY_MS } from "../platform/sched/retry.ts";
import type { PendingReads } from "../service/reads.ts";
import type { Context } from "./context.ts";
import { callPeer, type Links } from "./links.ts";
import type { Refusals } from "./refusals.ts";
import { CallError } from "./remote.ts";

/** Requests to the primary that overlap, so that a read need not wait for an earlier round trip. */
const REQUESTS_MAX = 4;

/** The reads up to `round` may be answered once the state has reached this point. */
interface Answer {
  readonly round: number;
  readonly epoch: number;
  readonly sequence: number;
}

/**
 * Completes linearizable reads. Each first has a read index of its own cluster, which shows the
 * cluster's role. A primary then needs its lease, and a standby the primary's sequence number.
 *
 * Invariant: the lease is checked, or the primary is asked, after the read has begun.
 */
export class FederatedReads {
  readonly #context: Context;
  readonly #links: Links;
  readonly #refusals: Refusals;
  readonly #pending: PendingReads<"keys">;
  /** The last round that this cluster has confirmed, and the last that went to the primary. */
  #confirmed = 0;
  #asked = 0;
  #epoch = 0;
  #answers: Answer[] = [];
  #inFlight = 0;
  #retryMs = 0;

  constructor(context: Context, links: Links, pending: PendingReads<"keys">, refusals: Refusals) {
    this.#context = context;
    this.#links = links;
    this.#pending = pending;
    this.#refusals = refusals;
  }

  /** See `KeySpace.readable`. */
  confirm(round: number): void {
    this.#confirmed = round;
    this.update();
  }

  update(): void {
    const { state, mayServe, now } = this.#context;
    if (this.#pending.size === 0) {
      this.#asked = this.#confirmed;
      this.#answers = [];
      return;
    }
    if (mayServe()) return this.#pending.readable(this.#confirmed);
    const epoch = state.epoch?.number ?? 0;
    if (epoch !== this.#epoch) {
      this.#epoch = epoch;
      this.#asked = 0;
    }
    this.#answers = this.#answers.filter((answer) => answer.epoch === epoch);
    const isReached = ({ sequence }: Answer): boolean => sequence <= state.appliedSequence;
    const reached = this.#answers.filter(isReached);
    this.#answers = this.#answers.filter((answer) => !isReached(answer));
    for (const { round } of reached) this.#pending.readable(round);
    const isDue = this.#asked < this.#confirmed && now() >= this.#retryMs;
    if (isDue && !state.isPrimary && this.#inFlight < REQUESTS_MAX) this.#ask(epoch);
  }

  #ask(epoch: number): void {
    const { timeoutMs, now, wake } = this.#context;
    const remote = this.#links.current;
    if (remote === undefined) return;
    // A standby that gets no entries could still answer for as long as the primary applies none.
    // Its reads wait instead, as its health signals say.
    if (this.#refusals.reported?.refusesReads === true) return;
    const round = (this.#asked = this.#confirmed);
    this.#inFlight += 1;
    callPeer(this.#context, { remote, timeoutMs }, { case: "read", value: true }, (result) => {
      this.#inFlight -= 1;
      if (result instanceof CallError) {
        this.#links.doubt();
        this.#asked = 0;
        this.#retryMs = now() + RETRY_MS.request;
      } else this.#answers.push({ round, epoch, sequence: result.sequence });
      wake();
    });
  }
}
