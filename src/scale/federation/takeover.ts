/** Makes a standby the primary: after a switch-over, by itself, or at an operator's command. */
import { createEpoch, type Shared } from "../../proto/gen/federationpb.ts";
import { ttlMinSeconds } from "../../state/lease/limits.ts";
import { type Context, Problem } from "./context.ts";
import type { Links } from "./links.ts";
import { CallError } from "./remote.ts";
import { epochOf, nameOf } from "./shared.ts";
import type { CurrentWitness, Witness, WitnessState } from "./witness.ts";

/** How often a standby's leader reads the witness. */
const POLL_MS = 500;
const RETRY_MS = 100;
/** How long the lease must be gone. A primary that is alive then gets it back first. */
const GRACE_MS = 1500;
/** An asynchronous standby that was this far behind when the lease ended waits for an operator. */
export const AUTOMATIC_LAG_MAX_MS = 60_000;

/** A promotion that is about to happen. */
export interface Plan {
  /** The epoch of this cluster's data. */
  readonly from: number;
  readonly epoch: number;
  readonly lossless: boolean;
  readonly removesWitness: boolean;
  /** Null without a witness, and if it already names this cluster. */
  readonly claim: { readonly witness: Witness; readonly seen: WitnessState } | null;
}

/**
 * Invariant: with a witness, a cluster begins an epoch only after the record names it.
 * Invariant: a promotion counts as lossless only if the old primary has stepped down in this
 * cluster's view, or the record names this cluster as the synchronous standby of its own epoch.
 */
export class Takeover {
  readonly problem: Problem;
  readonly #context: Context;
  readonly #witness: CurrentWitness;
  readonly #links: Links;
  /** Until then a round is in flight, or the next is not due. */
  #dueMs = 0;
  #isHandedOver = false;
  /** Since when the witness has had this record and no lease. */
  #vacant: { readonly modRevision: number; readonly sinceMs: number } | null = null;

  constructor(context: Context, witness: CurrentWitness, links: Links) {
    this.#context = context;
    this.#witness = witness;
    this.#links = links;
    this.problem = new Problem(context, "this standby cannot take over by itself");
  }

  update(): void {
    const { state, replica, now, timeoutMs, afterLocalRead } = this.#context;
    const { shared, stored } = state;
    const isHandedOver = shared?.ended === true && shared.successor === stored!.id;
    if (isHandedOver && !this.#isHandedOver) this.#dueMs = 0;
    this.#isHandedOver = isHandedOver;
    const isWatching = shared?.witness !== undefined || isHandedOver;
    if (!isWatching || state.isPrimary || state.isBlocked || !replica.group.isLeader) {
      this.#vacant = null;
      return this.problem.set("");
    }
    if (now() < this.#dueMs) return;
    this.#dueMs = now() + 2 * timeoutMs;
    const end = (failure: string): void => {
      this.#dueMs = now() + (this.#isHandedOver ? RETRY_MS : POLL_MS);
      this.problem.set(failure);
    };
    afterLocalRead((isCurrent) => {
      if (!isCurrent) return end("");
      this.plan({ isForced: false, isAutomatic: true }, (plan) => {
        if (typeof plan === "string") end(plan);
        else this.carryOut(plan, (failure) => end(failure ?? ""));
      });
    });
  }

  /** `done` gets the plan or why there is none. That is empty if nothing is wrong. */
  plan(
    { isForced, isAutomatic }: { readonly isForced: boolean; readonly isAutomatic: boolean },
    done: (plan: Plan | string) => void,
  ): void {
    const { state } = this.#context;
    const witness = this.#witness.get();
    if (state.shared === undefined) return done("this standby has no data yet");
    if (state.isPrimary && !isForced) return done(isAutomatic ? "" : "this cluster is the primary");
    if (witness === null || isForced) {
      const plan = this.#planAlone(state.shared, isForced);
      return done(isAutomatic && !plan.lossless ? "" : plan);
    }
    witness.read((seen) => {
      if (seen instanceof CallError) this.#vacant = null;
      if (seen instanceof CallError) done(seen.message);
      else if (state.isPrimary) done(isAutomatic ? "" : "this cluster is the primary");
      else done(this.#planWith(witness, seen, isAutomatic));
    });
  }

  /** `done` gets null once this cluster is in the new epoch, or else why it is not. */
  carryOut(plan: Plan, done: (failure: string | null) => void): void {
    const { state, config, propose } = this.#context;
    const { epoch: number, lossless, removesWitness, claim } = plan;
    const primary = state.stored!.id;
    const begin = (): void => {
      const ttl = ttlMinSeconds(config.electionTimeoutMs, config.heartbeatIntervalMs);
      const own = { number, primary, lossless, removesWitness, ttlMinSeconds: ttl };
      const check = (): void =>
        done(state.epoch?.number === number && state.isPrimary ? null : "the promotion timed out");
      if (state.epoch?.number !== plan.from) return check();
      propose({ case: "begin", value: { ...createEpoch(), ...own } }, check);
    };
    if (claim === null) return begin();
    const record = { epoch: number, primary, generation: 0, takeover: "none", lossless } as const;
    const lease = claim.seen.lease === 0n ? "free" : "end";
    claim.witness.swap({ seen: claim.seen, record, lease }, (result) => {
      if (result === true) begin();
      else done(result === false ? "the witness's record has just changed" : result.message);
    });
  }

  #planAlone(shared: Shared, isForced: boolean): Plan {
    const from = epochOf(shared).number;
    const { highestEpoch } = this.#links;
    const isSuccessor = shared.successor === this.#context.state.stored!.id;
    const lossless = isSuccessor && highestEpoch <= from && !isForced;
    // A successor that was thought dead may yet take the next number. The higher one fences it.
    const taken = from + (shared.successor === 0 || lossless ? 0 : 1);
    const epoch = Math.max(taken, highestEpoch) + 1;
    return { from, epoch, lossless, removesWitness: isForced, claim: null };
  }

  #planWith(witness: Witness, seen: WitnessState, isAutomatic: boolean): Plan | string {
    const { state } = this.#context;
    const shared = state.shared!;
    const { id } = state.stored!;
    const { number: from, primary } = epochOf(shared);
    const { record, lease } = seen;
    const base = { from, removesWitness: false };
    const claim = { witness, seen };
    // The old primary's own log has fenced it.
    if (shared.successor === id && Math.max(record?.epoch ?? 0, this.#links.highestEpoch) <= from) {
      return { ...base, epoch: from + 1, lossless: true, claim };
    }
    if (record === null || record.takeover === "retired") {
      return "the witness does not know the primary, so it cannot fence it";
    }
    if (record.primary === id && record.epoch > from) {
      // This cluster has won the record before, and was interrupted.
      return { ...base, epoch: record.epoch, lossless: record.lossless, claim: null };
    }
    const isSameEpoch = record.epoch === from && record.primary === primary;
    const lossless = isSameEpoch && (shared.successor !== 0 || record.takeover === id);
    const epoch = Math.max(record.epoch, from, this.#links.highestEpoch) + 1;
    const plan = { ...base, epoch, lossless, claim };
    if (lease !== 0n) {
      this.#vacant = null;
      const name = nameOf(shared, record.primary);
      return isAutomatic ? "" : `${name} is the primary and has its lease; switch over instead`;
    }
    return isAutomatic ? (this.#objection(seen, isSameEpoch, lossless) ?? plan) : plan;
  }

  /** Why this cluster does not take a vacant record by itself now, or null. */
  #objection(
    { record, modRevision }: WitnessState,
    isSame: boolean,
    lossless: boolean,
  ): string | null {
    const nowMs = this.#context.now();
    if (this.#vacant?.modRevision !== modRevision) this.#vacant = { modRevision, sinceMs: nowMs };
    const { sinceMs } = this.#vacant;
    if (nowMs - sinceMs < GRACE_MS) return "";
    if (lossless) return null;
    const remedy = "; if the primary stays down, run skeinctl federation promote";
    if (!isSame) return `it lacks epoch ${record!.epoch}${remedy}`;
    if (record!.takeover !== "any") return `it is not the synchronous standby${remedy}`;
    const ttlMs = 1000 * (this.#context.state.shared!.witness?.ttlSeconds ?? 0);
    const isRecent = sinceMs - this.#links.completeMs <= AUTOMATIC_LAG_MAX_MS + ttlMs;
    return isRecent ? null : `it may be far behind${remedy}`;
  }
}
