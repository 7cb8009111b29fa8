/** Makes a standby the primary: after a switch-over, by itself, or at an operator's command. */
import { RETRY_MS } from "../platform/sched/retry.ts";
import { createEpoch, type Shared } from "../proto/gen/federationpb.ts";
import { ttlMinSeconds } from "../state/lease/limits.ts";
import { SynchronousState } from "../proto/gen/skeinpb.ts";
import { type Context, newId, Problem } from "./context.ts";
import { doubtOf } from "./admin/difference.ts";
import type { Fencing } from "./fencing.ts";
import { contains, epochOf, isInEpoch, lacksReleased, pointOf } from "./history.ts";
import type { Links } from "./links.ts";
import { CallError } from "./remote.ts";
import { findSite, isSameCluster, nameOf, wantedStandby } from "./shared.ts";
import type { GivenPromises } from "./witness/given-promises.ts";
import type { CurrentWitness, Witness, WitnessRecord, WitnessState } from "./witness/witness.ts";

/** How often a standby's leader reads the witness. */
const READ_INTERVAL_MS = 500;
/**
 * How long the primary's lease must be gone before a takeover. A primary that is alive gets a new
 * lease within this time.
 */
const GRACE_MS = 1500;
/** A primary that was handing over counts as alive for this long. That outlasts its elections. */
const HANDOVER_MEMORY_MS = 10_000;
/** An asynchronous standby that was this far behind when the lease ended waits for an operator. */
export const AUTOMATIC_LAG_MAX_MS = 60_000;

/** A promotion that is about to happen. */
export interface Plan {
  /** The epoch of this cluster's data. */
  readonly from: number;
  readonly epoch: number;
  readonly lossless: boolean;
  readonly removesWitness: boolean;
  /**
   * The record to claim at the witness. Null if there is no witness, or if its record already names
   * this cluster as the primary.
   */
  readonly swap: { readonly witness: Witness; readonly seen: WitnessState } | null;
  /**
   * True if the old primary has stepped down for this cluster. The takeover then need not wait for
   * this cluster's promises to expire.
   */
  readonly isSwitchover?: boolean;
  /**
   * The name of the synchronous standby, if the operator completes a switch-over that waits for it.
   * The promotion then suspends synchronous mode, as a fail-over does.
   */
  readonly skippedStandby?: string;
}

export interface TakeoverOptions {
  readonly witness: CurrentWitness;
  readonly links: Links;
  readonly fencing: Fencing;
  readonly promises: Pick<GivenPromises, "objection" | "intend">;
}

/**
 * Invariant: with a witness, a cluster begins an epoch only after the record names it.
 * Invariant: no automatic fail-over chooses between two histories that this member knows of.
 * Invariant: a promotion counts as lossless only if the old primary has stepped down in this
 * cluster's view, or the record names this cluster as the synchronous standby of its own epoch
 * and this member has caught up with the primary since its start.
 */
export class Takeover {
  readonly problem: Problem;
  /** Why this standby's leader could not read the witness at its last attempt; else empty. */
  witnessError = "";
  readonly #context: Context;
  readonly #witness: CurrentWitness;
  readonly #links: Links;
  readonly #fencing: Fencing;
  readonly #promises: TakeoverOptions["promises"];
  /**
   * The earliest time of the next round. Before it, a round is in flight or the next one is not
   * due.
   */
  #dueMs = 0;
  #isHandedOver = false;
  /** Since when the witness has had this record and no lease. */
  #vacant: { readonly modRevision: number; readonly sinceMs: number } | null = null;
  /** When the old primary was last seen to hand its log over. */
  #handoverSeenMs = Number.NEGATIVE_INFINITY;

  constructor(context: Context, { witness, links, fencing, promises }: TakeoverOptions) {
    this.#promises = promises;
    this.#fencing = fencing;
    this.#context = context;
    this.#witness = witness;
    this.#links = links;
    this.problem = new Problem(context, "this standby cannot take over by itself");
  }

  update(): void {
    const { state, host, now, timeoutMs, afterLocalRead } = this.#context;
    const { shared, stored } = state;
    const isHandedOver = shared?.ended === true && shared.successor === stored!.id;
    if (isHandedOver && !this.#isHandedOver) this.#dueMs = 0;
    this.#isHandedOver = isHandedOver;
    const isWatching = shared?.witness !== undefined || isHandedOver;
    if (!isWatching || state.isPrimary || state.isBlocked || !host.group.isLeader) {
      this.#vacant = null;
      this.witnessError = "";
      return this.problem.set("");
    }
    if (now() < this.#dueMs) return;
    this.#dueMs = now() + 2 * timeoutMs;
    const end = (failure: string): void => {
      this.#dueMs = now() + (this.#isHandedOver ? RETRY_MS.unavailable : READ_INTERVAL_MS);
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

  /**
   * `done` gets the plan of a promotion, or the reason why there is none. The reason is empty if
   * nothing is wrong.
   */
  plan(
    { isForced, isAutomatic }: { readonly isForced: boolean; readonly isAutomatic: boolean },
    done: (plan: Plan | string) => void,
  ): void {
    const { state } = this.#context;
    const witness = this.#witness.get();
    if (state.shared === undefined) return done("this standby has no data yet");
    const { fence } = this.#fencing;
    if (fence !== undefined && !isForced) return done(isAutomatic ? "" : fence.reason);
    if (state.isPrimary && !isForced) return done(isAutomatic ? "" : "this cluster is the primary");
    // A copy has the id that the witness and a switch-over name, but not the latest writes.
    if (isAutomatic && this.#links.isDisplaced) {
      const remedy = "if that one and the primary are lost, run skeinctl federation promote here";
      return done(`another cluster is the synchronous standby of this name; ${remedy}`);
    }
    const offer = (plan: Plan | string): void => {
      const doubt = doubtOf(this.#context);
      if (typeof plan === "string") return done(plan);
      if (doubt !== "" && isAutomatic)
        return done(
          "its data is unverified; if the primary stays down, run skeinctl federation promote",
        );
      done(this.#checkQueue({ ...plan, lossless: plan.lossless && doubt === "" }, isAutomatic));
    };
    if (witness === null || isForced) {
      const plan = this.#planAlone(state.shared, isForced);
      return offer(isAutomatic && !plan.lossless ? "" : plan);
    }
    witness.read((seen) => {
      this.witnessError = seen instanceof CallError ? seen.message : "";
      if (seen instanceof CallError) this.#vacant = null;
      if (seen instanceof CallError) done(seen.message);
      else if (state.isPrimary) done(isAutomatic ? "" : "this cluster is the primary");
      else offer(this.#planWith(witness, seen, isAutomatic));
    });
  }

  /**
   * Calls `done` when the `witnessError` of a standby is up to date. If this member cannot read the
   * witness, it leaves the standby the time for an attempt of its own.
   */
  afterWitnessCheck(done: () => void): void {
    const witness = this.#witness.get();
    if (witness === null) return done();
    witness.read((seen) => {
      if (seen instanceof CallError)
        this.#context.platform.clock.startTimer(2 * READ_INTERVAL_MS, done);
      else done();
    });
  }

  /** `done` gets null once this cluster is in the new epoch, or else the reason for the failure. */
  carryOut(plan: Plan, done: (failure: string | null) => void): void {
    const { platform, state, config, propose } = this.#context;
    const { epoch: number, lossless, removesWitness, swap } = plan;
    const shared = state.shared!;
    const primary = state.stored!.id;
    const begin = (): void => {
      const ttl = ttlMinSeconds(config.electionTimeoutMs, config.heartbeatIntervalMs);
      // A switch-over keeps synchronous mode. A third cluster that was dropped stays dropped.
      const waits = shared.state !== SynchronousState.OFF || wantedStandby(shared) === primary;
      const isHandedOver = lossless && shared.successor === primary;
      const isSynchronous = waits && isHandedOver && plan.skippedStandby === undefined;
      const id = newId(platform);
      const own = {
        id,
        number,
        primary,
        lossless,
        removesWitness,
        isSynchronous,
        ttlMinSeconds: ttl,
      };
      const check = (): void =>
        done(state.epoch?.number === number && state.isPrimary ? null : "the promotion timed out");
      if (state.epoch?.number !== plan.from) return check();
      propose({ case: "begin", value: { ...createEpoch(), ...own } }, check);
    };
    if (swap === null) return begin();
    const point = pointOf(shared);
    const record = {
      epoch: number,
      primary,
      generation: 0,
      takeover: "none",
      lossless,
      point,
    } as const;
    const lease = swap.seen.lease === 0n ? "free" : "end";
    const send = (): void => {
      // A witness that was replaced meanwhile would never answer.
      if (swap.witness !== this.#witness.get()) return done("the witness has just changed");
      swap.witness.swap({ seen: swap.seen, record, lease }, (result) => {
        if (result === true) begin();
        else done(result === false ? "the witness's record has just changed" : result.message);
      });
    };
    const { roster } = swap.seen.record!;
    if (plan.isSwitchover === true || roster === undefined) return send();
    this.#promises.intend(roster, (objection) => (objection === null ? send() : done(objection)));
  }

  /**
   * A new epoch acknowledges the queued writes, so the synchronous standby must have them first.
   * Only the operator may go on without it. This check comes last, because the primary can step
   * down while this cluster reads the witness.
   */
  #checkQueue(plan: Plan, isAutomatic: boolean): Plan | string {
    const shared = this.#context.state.shared!;
    if (!this.#awaitsSynchronousStandby(shared)) return plan;
    const name = nameOf(shared, shared.waitsFor);
    if (!isAutomatic) return { ...plan, skippedStandby: name };
    const remedy = "to continue without it, run skeinctl federation promote here";
    return `the switch-over waits for the synchronous standby ${name}; ${remedy}`;
  }

  /** True if this cluster is the successor, and has queued writes that the standby may lack. */
  #awaitsSynchronousStandby(shared: Shared): boolean {
    const { stored, queue } = this.#context.state;
    const { successor, waitsFor } = shared;
    if (successor !== stored!.id || waitsFor === successor || queue.size === 0) return false;
    const standby = findSite(shared, waitsFor);
    const { sender, claim } = this.#links.viewOf(waitsFor) ?? {};
    // Another cluster may answer at the standby's URLs, such as a member that has left it by force.
    if (!standby || !sender || !isSameCluster(standby, sender)) return true;
    const point = claim?.point;
    return point === undefined || !contains(shared, point) || point.sequence < shared.sequence;
  }

  #planAlone(shared: Shared, isForced: boolean): Plan {
    const from = epochOf(shared).number;
    const { highestEpoch, fence } = this.#fencing;
    const isSuccessor = shared.successor === this.#context.state.stored!.id;
    const lossless = isSuccessor && highestEpoch <= from && !isForced;
    // A successor that was thought dead may yet take the next epoch number. A higher number fences
    // that successor.
    const mayBeTaken = shared.successor !== 0 && !lossless;
    // Another primary of this epoch may have bumped the revision. Each skipped epoch number adds
    // one bump.
    const mayBeBumped = fence !== undefined && epochOf(shared).lossless;
    const taken = from + (mayBeTaken || mayBeBumped ? 1 : 0);
    const epoch = Math.max(taken, highestEpoch) + 1;
    return { from, epoch, lossless, removesWitness: isForced, swap: null };
  }

  #planWith(witness: Witness, seen: WitnessState, isAutomatic: boolean): Plan | string {
    const { state } = this.#context;
    const shared = state.shared!;
    const { id } = state.stored!;
    const { number: from, primary } = epochOf(shared);
    const { record, lease } = seen;
    const base = { from, removesWitness: false };
    const isWon = record?.primary === id && record.generation === 0;
    // A forced promotion does not read the witness, and must not take a number that is in use.
    if (record !== null && !isWon) this.#fencing.heard(record.epoch);
    const { highestEpoch } = this.#fencing;
    const swap = record === null ? null : { witness, seen };
    // The old primary has stepped down in its own log, which fences it.
    if (shared.successor === id && Math.max(record?.epoch ?? 0, highestEpoch) <= from) {
      return { ...base, epoch: from + 1, lossless: true, swap, isSwitchover: true };
    }
    if (record === null || record.takeover === "retired") {
      return (
        "the witness does not know the primary, so it cannot fence it; if the primary is " +
        "stopped, skeinctl federation promote --force continues without the witness"
      );
    }
    const hasWinningData = contains(shared, record.point);
    if (isWon && record.epoch > from && record.epoch >= highestEpoch && hasWinningData) {
      // This cluster has won the record before, and was interrupted.
      return { ...base, epoch: record.epoch, lossless: record.lossless, swap: null };
    }
    const isSameEpoch = record.epoch === from && record.primary === primary && highestEpoch <= from;
    const isEntitled = isSameEpoch && this.#seemsComplete(record);
    // The witness does not see each write, so it cannot tell a restart from a rollback.
    const isConfirmed = Number.isFinite(this.#links.completeMs) || shared.successor !== 0;
    const lossless = isEntitled && isConfirmed;
    const epoch = Math.max(record.epoch, from, highestEpoch) + 1;
    const plan = { ...base, epoch, lossless, swap };
    if (lease !== 0n) {
      this.#vacant = null;
      const name = nameOf(shared, record.primary);
      return isAutomatic ? "" : `${name} is the primary and has its lease; switch over instead`;
    }
    const promise = record.roster && this.#promises.objection(record.roster);
    if (typeof promise === "string") {
      this.#vacant = null;
      return isAutomatic ? "" : promise;
    }
    const objection = isAutomatic ? this.#objection(seen, isSameEpoch, isEntitled) : null;
    return objection ?? this.#rosterObjection(record) ?? plan;
  }

  /**
   * Why the witness's roster forbids this cluster to take over, or null. Only the standbys in the
   * roster may take over, because the primary asks no others for promises.
   */
  #rosterObjection({ roster, epoch, primary }: WitnessRecord): string | null {
    const own = this.#context.ownSite();
    // The record's own primary may take over again: it has stepped down, so it relies on no
    // promise.
    if (primary === own.id && epoch === this.#context.state.epoch!.number) return null;
    if (roster === undefined || roster.standbys.some((site) => isSameCluster(site, own)))
      return null;
    return (
      "the witness does not know this standby: it was removed, or has other URLs or members. If " +
      "the primary is stopped, skeinctl federation promote --force continues without the witness"
    );
  }

  /**
   * True if this cluster has every acknowledged write according to the witness's record, and
   * nothing shows that the witness or this cluster was rolled back.
   */
  #seemsComplete({ takeover, generation, point }: WitnessRecord): boolean {
    const { stored } = this.#context.state;
    const shared = stored!.shared!;
    if (this.#fencing.ahead !== undefined || this.#links.isDisplaced) return false;
    if (this.#rival() !== undefined) return false;
    if (generation > 0 && !contains(shared, point)) {
      const isLater = isInEpoch(shared, point) && point.index > shared.sourceIndex;
      if (!isLater || lacksReleased(shared, point)) return false;
    }
    const isAwaited = shared.waitsFor === stored!.id && shared.state !== SynchronousState.JOINING;
    const isNamed = takeover === stored!.id && (isAwaited || generation >= shared.generation);
    return isNamed || shared.successor !== 0;
  }

  /** The name of a participant that has gone on with another history than this cluster's. */
  #rival(): string | undefined {
    const { shared, epoch } = this.#context.state;
    return this.#links.isPrimaryReplaced ? nameOf(shared!, epoch!.primary) : this.#fencing.rival;
  }

  /**
   * Why this cluster does not take over by itself now, although no primary holds the lease; or
   * null.
   */
  #objection(
    { record, modRevision }: WitnessState,
    isSame: boolean,
    isEntitled: boolean,
  ): string | null {
    const nowMs = this.#context.now();
    if (this.#vacant?.modRevision !== modRevision) this.#vacant = { modRevision, sinceMs: nowMs };
    const { sinceMs } = this.#vacant;
    const view = this.#links.viewOf(record!.primary);
    if (view?.isHandingOver === true && !view.isFenced) this.#handoverSeenMs = nowMs;
    if (nowMs - sinceMs < GRACE_MS) return "";
    if (isEntitled) return null;
    const remedy = "; if the primary stays down, run skeinctl federation promote";
    const { id, shared } = this.#context.state.stored!;
    // The lease of a primary that has stepped down ends too. That cluster then takes over again.
    if (nowMs - this.#handoverSeenMs < HANDOVER_MEMORY_MS)
      return `it lacks the last writes of a primary that has stepped down${remedy}`;
    const latest = Math.max(record!.epoch, this.#fencing.highestEpoch);
    if (latest > epochOf(shared!).number) return `it lacks epoch ${latest}${remedy}`;
    const rival = this.#rival();
    if (rival !== undefined) {
      return (
        `it may lack writes that ${rival} has, because a cluster continued with an older copy ` +
        "of the data; run skeinctl federation promote at the cluster whose data you want to keep"
      );
    }
    if (!isSame) return `the witness does not know its epoch${remedy}`;
    if (record!.takeover === id) return `it may lack writes that it has acknowledged${remedy}`;
    if (record!.takeover !== "any") return `it is not the synchronous standby${remedy}`;
    const isOutdated = record!.generation < shared!.generation && wantedStandby(shared!) !== 0;
    if (isOutdated) return `the witness does not know of synchronous mode${remedy}`;
    const ttlMs = 1000 * (this.#context.state.shared!.witness?.ttlSeconds ?? 0);
    const isRecent = sinceMs - this.#links.completeMs <= AUTOMATIC_LAG_MAX_MS + ttlMs;
    return isRecent ? null : `it may be far behind${remedy}`;
  }
}
