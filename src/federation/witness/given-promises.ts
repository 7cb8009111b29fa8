/** A standby promises not to take over, so that the primary can serve without its lease. */
import type { Claim, PromiseRequest, Response } from "../../proto/gen/federationpb.ts";
import { type Context, Problem } from "../context.ts";
import { isSameCluster, promiseMsOf, type Roster } from "../shared.ts";
import type { Verification } from "./verification.ts";

const NO_QUORUM = "this cluster has no quorum";
const PROMISED =
  "no fail-over is possible now: the primary has not reached the witness, and this standby has " +
  "promised not to take over";

/**
 * Promises and intents are entries of the standby's log. Each member counts a promise from when it
 * applies the entry, which is after the primary has asked. See docs/design/standbys.md#promises.
 *
 * Invariant: a member sends a swap only after its intent is applied, and all promises before that
 * intent had ended when it was proposed.
 */
export class GivenPromises {
  readonly problem: Problem;
  readonly #context: Context;
  readonly #verification: Verification;
  /** When this member applied the last promise. */
  #promisedMs = Number.NEGATIVE_INFINITY;
  /** When this member applied the last promise to a primary that was serving. */
  #servedMs = Number.NEGATIVE_INFINITY;
  /** The last Raft term that this member has seen since its start, and when it first saw it. */
  #seen: { readonly term: number; readonly sinceMs: number } | null = null;

  constructor(context: Context, verification: Verification) {
    this.#context = context;
    this.#verification = verification;
    this.problem = new Problem(context, "the primary has no lease at the witness");
  }

  /** True while this standby's last promise not to take over has not expired. */
  get isPromised(): boolean {
    const { state, now } = this.#context;
    if (state.shared === undefined || state.isPrimary) return false;
    return now() < this.#promisedMs + promiseMsOf(state.shared);
  }

  /** Notes a new Raft term, and reports whether a promise blocks fail-over. Call it each tick. */
  tick(): void {
    this.#termSinceMs();
    this.problem.set(this.isPromised ? PROMISED : "");
  }

  /**
   * Records the time of a promise not to take over. Call it when the promise is applied.
   * `isServing` is true if the primary was serving when it asked.
   */
  promised(isServing: boolean): void {
    this.#promisedMs = this.#context.now();
    if (isServing) this.#servedMs = this.#promisedMs;
  }

  /** Answers the primary's request for a promise. A string as the result is a refusal's reason. */
  give(
    claim: Claim | undefined,
    { site, isServing }: PromiseRequest,
    reply: (result: Pick<Response, "isVerified"> | string) => void,
  ): void {
    const { state, ownSite, propose } = this.#context;
    if (site === undefined || !isSameCluster(site, ownSite()))
      return reply("another cluster answers at its URLs");
    if (state.isPrimary) return reply("it has taken over");
    // Refuse a promise that the primary could not use, because it would only delay a fail-over.
    if (!isServing && !this.#verification.covers(claim))
      return reply("it has restarted or tried to take over since it last saw the primary's lease");
    propose({ case: "promise", value: isServing }, (isApplied) => {
      reply(isApplied ? { isVerified: this.#verification.covers(claim) } : NO_QUORUM);
    });
  }

  /**
   * Why this standby must not plan a takeover now, or null. It ignores promises to a primary that
   * was not serving. That primary may lack another standby's promise, and keep asking for ever.
   */
  objection(roster: Roster): string | null {
    return this.#objectionSince(this.#servedMs, roster, this.#context.now());
  }

  /**
   * Commits an intent: the entry that announces a swap of the witness's record. `done` gets null if
   * the swap may be sent, or else the reason why not.
   */
  intend(roster: Roster, done: (objection: string | null) => void): void {
    // The promises must have ended before the intent is proposed. A primary that still serves when
    // the intent is committed would accept later promises too.
    const proposedMs = this.#context.now();
    this.#context.propose({ case: "intent", value: true }, (isApplied) => {
      done(isApplied ? this.#objectionSince(this.#promisedMs, roster, proposedMs) : NO_QUORUM);
    });
  }

  #objectionSince(promisedMs: number, { promiseMs }: Roster, atMs: number): string | null {
    const sinceMs = Math.max(promisedMs, this.#termSinceMs());
    const leftMs = sinceMs + promiseMs - atMs;
    if (leftMs <= 0) return null;
    const cause =
      sinceMs === promisedMs
        ? "has promised"
        : "has just started or changed its leader, and may have promised";
    const remedy = `if the primary is down, try again in ${Math.ceil(leftMs / 1000)} s`;
    return `this standby ${cause} the primary not to take over; ${remedy}`;
  }

  /**
   * When this member first saw the current Raft term since its start. The member must assume that a
   * promise was given at that time. It may not know of earlier promises: they may be in a snapshot,
   * or the members that had them may have been rolled back.
   */
  #termSinceMs(): number {
    const { host, now } = this.#context;
    const { term } = host.group;
    if (this.#seen?.term !== term) this.#seen = { term, sinceMs: now() };
    return this.#seen.sinceMs;
  }
}
