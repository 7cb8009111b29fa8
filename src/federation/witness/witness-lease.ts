import { assert } from "../../base/assert.ts";
import { RETRY_MS } from "../../platform/sched/retry.ts";
import type { Shared } from "../../proto/gen/federationpb.ts";
import type { Witness as WitnessSettings } from "../../proto/gen/skeinpb.ts";
import { cannotCommit, type Context, Problem } from "../context.ts";
import { type Fencing, twoPromotions } from "../fencing.ts";
import { CallError } from "../remote.ts";
import { epochOf } from "../history.ts";
import {
  claimOfWitness,
  type CurrentWitness,
  hasRosterOf,
  recordOf,
  type Witness,
  type WitnessChange,
  type WitnessState,
} from "./witness.ts";

/**
 * The part of a lease or a promise on which a member relies. The member's clock may be 20 % slower
 * than the clock of the witness or the standby.
 */
export const TRUSTED_FRACTION = 0.8;
/** Renewals per TTL. Several may fail before the primary stops. */
export const RENEWALS_PER_TTL = 8;

/** One round of calls, for one epoch and one witness. */
interface Round {
  readonly witness: Witness;
  readonly settings: WitnessSettings;
  readonly epoch: number;
  /** The time before the round's first request was sent. */
  readonly beganMs: number;
  /** The value of `Shared.rosterSequence` when the round began. */
  readonly rosterSequence: number;
}

/**
 * Renews the primary's lease at the witness, and keeps the witness's record up to date. Each member
 * of the primary does this by itself, while its cluster has a quorum.
 *
 * Invariant: while `isHeld`, the lease key exists, so no standby can take the record. The exception
 * is a switch-over, in which the primary has first fenced itself in its own log.
 * Invariant: the pair of epoch and generation in the record never decreases.
 * Invariant: a roster is written only with a lease that was renewed after the roster had changed.
 * That lease outlasts the promises on which a member with the previous roster relies.
 */
export class WitnessLease {
  readonly problem: Problem;
  /** True if the witness, in its last answer, had lost the record. */
  isRecordLost = false;
  readonly #context: Context;
  readonly #witness: CurrentWitness;
  readonly #fencing: Fencing;
  #round: Round | null = null;
  #dueMs = 0;
  /** What the last rounds have found, and for which epoch and witness. */
  #known: Pick<Round, "settings" | "epoch"> | null = null;
  #lease = 0n;
  #validMs = Number.NEGATIVE_INFINITY;
  #generation = 0;
  /** `Shared.rosterSequence` when the last round began. */
  #rosterSequence = 0;

  constructor(context: Context, witness: CurrentWitness, fencing: Fencing) {
    this.#context = context;
    this.#witness = witness;
    this.#fencing = fencing;
    this.problem = new Problem(context, "cannot renew the primary's lease at the witness");
  }

  /** True if the primary has its lease now, or needs none. */
  get isHeld(): boolean {
    const { state, now } = this.#context;
    if (state.shared?.witness === undefined) return true;
    return this.#isCurrent(this.#known) && now() < this.#validMs;
  }

  /** For how many more ms this member relies on the lease; −Infinity if it knows of none. */
  get leftMs(): number {
    return this.#isCurrent(this.#known) ? this.#validMs - this.#context.now() : -Infinity;
  }

  /**
   * Why no standby may be added or removed now, or null. Promises count only while the witness has
   * the present roster, so such a change would stop a primary that cannot reach the witness.
   */
  get rosterRefusal(): string | null {
    if (this.isHeld && this.problem.text === "") return null;
    return (
      "no standby can be added or removed while the primary cannot renew its lease at the " +
      "witness; bring the witness back, or remove it from the federation"
    );
  }

  /** True if the witness has recorded the present state, or if there is no witness. */
  get isRecorded(): boolean {
    const { shared } = this.#context.state;
    if (shared?.witness === undefined) return true;
    return this.#isCurrent(this.#known) && this.#generation >= shared.generation;
  }

  update(): void {
    const { state, host, now, afterLocalRead } = this.#context;
    const witness = this.#witness.get();
    if (!this.#isCurrent(this.#round)) this.#round = null;
    // A fenced primary lets its lease expire, so that a standby can take over.
    if (witness === null || !state.isPrimary || this.#fencing.fence) return this.problem.set("");
    if (!this.#isCurrent(this.#known)) {
      this.#known = { settings: state.shared!.witness!, epoch: state.epoch!.number };
      this.#lease = 0n;
      this.#validMs = -Infinity;
      this.#generation = 0;
      this.#dueMs = 0;
    }
    const { rosterSequence } = state.shared!;
    const hasNews = !this.isRecorded || rosterSequence !== this.#rosterSequence;
    const isUrgent = hasNews && this.problem.text === "";
    if (this.#round !== null || (now() < this.#dueMs && !isUrgent)) return;
    const round = { ...this.#known!, witness, beganMs: now(), rosterSequence };
    this.#rosterSequence = rosterSequence;
    this.#round = round;
    // A cluster that cannot write must let the lease expire, or no standby could take over.
    afterLocalRead((isCurrent) => {
      if (!isCurrent) this.#end(round, "this cluster has no quorum");
      else if (cannotCommit(host)) this.#end(round, "the disks of this cluster store no writes");
      else if (this.#lease === 0n) this.#read(round, 0);
      else this.#renew(round);
    });
  }

  #isCurrent(of: Pick<Round, "settings" | "epoch"> | null): boolean {
    const { isPrimary, shared, epoch } = this.#context.state;
    return (
      of !== null && isPrimary && of.settings === shared!.witness && of.epoch === epoch!.number
    );
  }

  /** Returns a callback that ends the round after an error, and else calls `next`. */
  #then<T>(round: Round, next: (result: T, shared: Shared) => void) {
    return (result: T | CallError): void => {
      // `#isCurrent` covers the first condition: `update` abandons only a round that is outdated.
      if (round !== this.#round || !this.#isCurrent(round)) return;
      if (result instanceof CallError) this.#end(round, result.message);
      else next(result, this.#context.state.shared!);
    };
  }

  #renew(round: Round): void {
    round.witness.renew(
      this.#lease,
      this.#then(round, ({ ttl }) => this.#read(round, ttl)),
    );
  }

  /** The read comes after the renewal, and shows that the renewed lease was still the primary's. */
  #read(round: Round, renewedTtl: number): void {
    const judge = (seen: WitnessState, shared: Shared): void => {
      const { record, lease } = seen;
      const { number, primary } = epochOf(shared);
      if (lease === 0n || record === null) this.#validMs = Number.NEGATIVE_INFINITY;
      this.isRecordLost = record === null;
      // The lost record may have named another primary.
      if (record === null) return this.#end(round, "the witness has lost this federation's record");
      const isOwn = record.epoch === number && record.primary === primary;
      if (!isOwn && record.epoch >= number) {
        this.#fencing.heard(record.epoch);
        // A standby's record keeps the point of the previous epoch, so it has caused no fence.
        if (record.epoch === number) return this.#end(round, twoPromotions(number, "the witness"));
        return this.#end(round, `another cluster is the primary of epoch ${record.epoch}`);
      }
      if (lease === 0n) return this.#acquire(round, seen, isOwn);
      if (!isOwn) return this.#end(round, "an earlier primary still has the lease");
      const isRenewed = lease === this.#lease && renewedTtl > 0;
      if (isRenewed) this.#hold(round, renewedTtl);
      this.#lease = lease;
      this.#generation = record.generation;
      const isUpToDate = record.generation >= shared.generation && hasRosterOf(shared, record);
      if (isUpToDate) return this.#end(round, "", isRenewed);
      if (!isRenewed || shared.rosterSequence !== round.rosterSequence) return this.#end(round, "");
      // This member is behind the one that wrote the record.
      if (record.generation > shared.generation) return this.#end(round, "", true);
      const change = { seen, record: recordOf(shared), lease: "keep" } as const;
      this.#swap(round, change, (isSwapped) => {
        if (isSwapped) this.#generation = change.record.generation;
        this.#end(round, "", isSwapped);
      });
    };
    const check = (seen: WitnessState, shared: Shared): void => {
      const checked = (isChecked: boolean, current: Shared): void => {
        if (isChecked && this.#fencing.fence === undefined) judge(seen, current);
        else this.#end(round, "this member is behind the witness's record");
      };
      this.#fencing.check(claimOfWitness(shared, seen), this.#then(round, checked));
    };
    round.witness.read(this.#then(round, check));
  }

  #acquire(round: Round, seen: WitnessState, isOwn: boolean): void {
    const { witness, settings } = round;
    const swap = ({ id: lease, ttl }: { id: bigint; ttl: number }, shared: Shared): void => {
      if (shared.rosterSequence !== round.rosterSequence) return this.#end(round, "");
      // This member may be behind the one that wrote the record.
      const isNewer = isOwn && seen.record!.generation > shared.generation;
      const record = isNewer ? seen.record! : recordOf(shared);
      const swapped = (isSwapped: boolean): void => {
        if (isSwapped) {
          this.#lease = lease;
          this.#generation = record.generation;
          this.#hold(round, ttl);
        }
        this.#end(round, "", isSwapped);
      };
      this.#swap(round, { seen, record, lease }, swapped);
    };
    witness.grant({ id: 0n, ttl: settings.ttlSeconds }, this.#then(round, swap));
  }

  #swap(round: Round, change: WitnessChange, done: (isSwapped: boolean) => void): void {
    const { epoch, generation } = change.record;
    const old = change.seen.record!;
    const isRising = epoch === old.epoch ? generation >= old.generation : epoch > old.epoch;
    assert(isRising, "federation: the witness's epoch or generation would decrease");
    const { rosterSequence } = this.#context.state.shared!;
    assert(rosterSequence === round.rosterSequence, "federation: a roster is newer than its lease");
    round.witness.swap(change, this.#then(round, done));
  }

  #hold({ beganMs, settings }: Round, ttlSeconds: number): void {
    const ttlMs = 1000 * Math.min(ttlSeconds, settings.ttlSeconds);
    this.#validMs = beganMs + TRUSTED_FRACTION * ttlMs;
  }

  /** Ends a round. Without a failure and without `isDone`, the next round begins at once. */
  #end(round: Round, failure: string, isDone = false): void {
    if (round !== this.#round) return;
    const { now, wake } = this.#context;
    const intervalMs = (1000 * round.settings.ttlSeconds) / RENEWALS_PER_TTL;
    this.#round = null;
    if (failure !== "") this.#dueMs = now() + RETRY_MS.unavailable;
    else this.#dueMs = isDone ? round.beganMs + intervalMs : 0;
    this.problem.set(failure);
    wake();
  }
}
