/** Stops a cluster when another cluster or the witness remembers a history that this one lacks. */
import {
  type Claim,
  createFence,
  type Evidence,
  type Fence,
  type Point,
} from "../proto/gen/federationpb.ts";
import { type Context, hasLeftBehindAny } from "./context.ts";
import {
  contains,
  epochOf,
  hasForked,
  isBesideSplit,
  isInEpoch,
  lacksReleased,
  pointOf,
} from "./history.ts";
import { formerLineages, hasLeftLineage } from "./records.ts";
import { findSite, nameOf, wantedStandby } from "./shared.ts";

/** The participants whose history a member remembers. No federation has that many clusters. */
const PARTICIPANTS_MAX = 32;

const OVERRIDE =
  "To continue with this cluster's data instead, and give up the writes that it lacks, " +
  "run skeinctl federation promote --force here";

const LOST_STATE =
  "that state is lost: the cluster was wiped, restored or started on a wrong directory. Start it " +
  "on the right data directories; or run skeinctl federation promote at a standby, unless one " +
  "has taken over, and then run skeinctl federation rejoin here";

const OTHER_FEDERATION =
  "this cluster is the primary of another one. One of the two runs on data from before a wipe or " +
  "a restore; stop the one that you give up. To keep the other cluster's data, promote it, move " +
  "this cluster's data directories aside, and start it with --standby-of";

const TWO_SIDES =
  "this standby has followed a member of the primary that was started with --force-new-cluster, " +
  "but the primary's other members have continued without it. Stop the side that you give up, " +
  "and run skeinctl federation promote --force at the other side. This standby then follows; if " +
  "it does not find that side, run skeinctl federation rejoin here with its client URLs";

/** The reason and the remedy if the participant `name` knows another primary of this epoch. */
export function twoPromotions(epoch: number, name: string): string {
  return (
    `there were two promotions to epoch ${epoch}, and ${name} knows the other one. ` +
    "Run skeinctl federation promote --force at the cluster whose data you want to keep"
  );
}

/**
 * This cluster's statement of its history, which it sends with every message to another cluster.
 * Undefined until the cluster has the federation's data.
 */
export function claimOf({ state }: Pick<Context, "state">): Claim | undefined {
  const { stored, shared } = state;
  if (shared === undefined) return undefined;
  // With either of these, the operator has asked that only one side acknowledges writes.
  const isGuarded = shared.witness !== undefined || wantedStandby(shared) !== 0;
  return {
    lineage: shared.lineage,
    name: stored!.name,
    point: pointOf(shared),
    addressee: undefined,
    wasRefused: false,
    split: isGuarded ? undefined : shared.split,
    ignoredTimeline: 0,
    fencedBy: stored!.fence?.evidence,
    primary: nameOf(shared, epochOf(shared).primary),
  };
}

/**
 * Compares the claim in each request of another cluster, in each answer, and in the witness's
 * record with this cluster's history. A conflict fences the member at once, and the cluster by a
 * log entry.
 *
 * Invariant: a member that is merely behind its own cluster fences nothing.
 * Invariant: only a later epoch or an operator's command ends a fence.
 */
export class Fencing {
  /** The highest epoch of this lineage that this member has heard of. */
  highestEpoch = 0;
  /** The timeline of a forced member, without which this primary goes on; 0 if there is none. */
  ignoredTimeline = 0;
  readonly #context: Context;
  readonly #wantsPrimary: () => boolean;
  /** A conflict that this member has confirmed. */
  #found: { readonly claim: Claim; readonly fence: Fence } | null = null;
  /** By the name of each participant, its point in the present epoch that says the most. */
  readonly #points = new Map<string, Point>();
  /** What has fenced the primary, according to that primary's claim. */
  #evidence: Evidence | undefined;
  #checks = 0;
  #isProposing = false;

  /** `wantsPrimary` tells whether `--standby-of` is in effect. */
  constructor(context: Context, wantsPrimary: () => boolean) {
    this.#context = context;
    this.#wantsPrimary = wantsPrimary;
  }

  /** The reason why this member serves nothing. Undefined if the member is not fenced. */
  get fence(): Fence | undefined {
    return this.#context.state.stored?.fence ?? this.#found?.fence;
  }

  /** The claim that fences this member while its cluster has no record that could hold a fence. */
  get unrecorded(): Claim | undefined {
    return this.#context.state.stored === null ? this.#found?.claim : undefined;
  }

  /** True while the comparison of a claim with this cluster's history is unfinished. */
  get isChecking(): boolean {
    return this.#checks > 0;
  }

  /** The name of a participant that knows of acknowledged writes that this cluster lacks. */
  get ahead(): string | undefined {
    return [...this.#points].find(([, point]) => this.#lacks(point))?.[0];
  }

  /**
   * The name of a participant whose history competes with this cluster's, so that only an operator
   * may choose between them. Lag alone is no such case. Nor is a rolled-back primary that has
   * acknowledged nothing since, if this cluster has the history that it has lost.
   */
  get rival(): string | undefined {
    const { shared } = this.#context.state;
    const evidence = this.#isCurrent(this.#evidence?.point) ? this.#evidence : undefined;
    if (evidence !== undefined)
      return hasForked(shared!, evidence.point!) ? evidence.name : this.ahead;
    const isRival = (point: Point): boolean => this.#lacks(point) && hasForked(shared!, point);
    return [...this.#points].find(([, point]) => isRival(point))?.[0];
  }

  /** Call at the start with what was `unrecorded` before it. */
  recall(claim: Claim | undefined): void {
    if (claim === undefined || this.#context.state.stored !== null) return;
    const fence = this.#lostState(claim);
    if (fence !== null) this.#found = { claim, fence };
  }

  /** Takes note of an epoch of this lineage. */
  heard(epoch: number): void {
    if (epoch <= this.highestEpoch) return;
    this.highestEpoch = epoch;
    this.#context.wake();
  }

  /** Calls `done` once `fence` reflects the claim, or with false if the cluster has no quorum. */
  check(claim: Claim | undefined, done: (isChecked: boolean) => void): void {
    const { afterLocalRead, wake } = this.#context;
    if (claim?.point === undefined) return done(true);
    this.#note(claim);
    if (this.fence !== undefined || this.#conflict(claim) === null) return done(true);
    this.#checks += 1;
    afterLocalRead((isCurrent) => {
      this.#checks -= 1;
      this.#note(claim);
      const fence = isCurrent ? this.#conflict(claim) : null;
      if (fence !== null && this.ignores(claim)) this.ignoredTimeline = claim.split!.timeline;
      else if (fence !== null) this.#found ??= { claim, fence };
      wake();
      done(isCurrent);
    });
  }

  /**
   * True if this primary lacks only those requests of the claim that a forced member took after it
   * had left. None of the remaining members has voted for them, so they have lost nothing. Call it
   * after `check`, because a member that is behind on the forced side looks the same.
   */
  ignores({ point, split }: Claim): boolean {
    const { state, host } = this.#context;
    if (split === undefined || point === undefined || !state.isPrimary) return false;
    if (!isInEpoch(state.shared!, point) || !isBesideSplit(state.shared!, split)) return false;
    // A second forced member is no majority, and the first one may have been rolled back.
    if (hasLeftBehindAny(host, split.voters)) return false;
    return !split.voters.includes(host.memberId.toString(16));
  }

  /** Call after each control entry. */
  changed(): void {
    if (this.#found !== null && this.#conflict(this.#found.claim) === null) this.#found = null;
  }

  /**
   * Proposes the fence that this member has found, so that the other members stop too. In a cluster
   * that is in no federation, `Enrolment` proposes it.
   */
  update(): void {
    const { state, propose } = this.#context;
    const { stored } = state;
    if (this.#found === null || stored === null || stored.fence || this.#isProposing) return;
    this.#isProposing = true;
    propose({ case: "fence", value: this.#found.fence }, () => void (this.#isProposing = false));
  }

  #note(claim: Claim): void {
    const { shared, epoch } = this.#context.state;
    const point = claim.point!;
    if (claim.lineage !== shared?.lineage) return;
    this.heard(point.epoch);
    if (!this.#isCurrent(point)) return;
    const { name, fencedBy } = claim;
    if (this.#isCurrent(fencedBy?.point)) {
      this.#evidence = fencedBy;
      this.#remember(fencedBy!.name, fencedBy!.point!);
    } else if (name === nameOf(shared, epoch!.primary) && point.index >= shared.sourceIndex) {
      if (!hasForked(shared, point)) this.#forgetFork(name);
    }
    this.#remember(name, point);
  }

  /** The primary is back on this cluster's history, as after a start on the right directories. */
  #forgetFork(primary: string): void {
    const known = this.#points.get(primary);
    if (known && hasForked(this.#context.state.shared!, known)) this.#points.delete(primary);
    this.#evidence = undefined;
  }

  /** A member of that participant may lag behind the one that has answered before. */
  #remember(name: string, point: Point): void {
    const points = this.#points;
    for (const [other, known] of points) if (!this.#lacks(known)) points.delete(other);
    const known = points.get(name);
    const isKept = known ? point.released >= known.released : points.size < PARTICIPANTS_MAX;
    if (isKept) points.set(name, point);
  }

  /** True also for the other one of two promotions to the present epoch. */
  #isCurrent(point: Point | undefined): boolean {
    return point !== undefined && point.epoch === this.#context.state.epoch?.number;
  }

  #lacks(point: Point): boolean {
    return this.#isCurrent(point) && lacksReleased(this.#context.state.shared!, point);
  }

  #conflict(claim: Claim): Fence | null {
    const { stored, shared, epoch } = this.#context.state;
    const { name, point, wasRefused } = claim;
    if (claim.lineage !== shared?.lineage) return this.#lostState(claim);
    if (claim.ignoredTimeline === shared.split?.timeline && epoch!.primary !== stored!.id)
      return { ...createFence(), reason: TWO_SIDES };
    if (epoch!.primary !== stored!.id || point!.epoch !== epoch!.number) return null;
    const evidence = { name, point };
    if (!isInEpoch(shared, point!)) {
      return { ...createFence(), evidence, reason: twoPromotions(point!.epoch, name) };
    }
    if (contains(shared, point!) && !wasRefused) return null;
    const reason =
      `this cluster lacks changes that ${name} remembers. It was rolled back or forced, or ` +
      "one of its members has left it with --force-new-cluster, and must be stopped first. " +
      "Start this cluster on its latest data directories, or run skeinctl federation promote " +
      `at the standby with the newest data; this cluster then follows by itself. ${OVERRIDE}`;
    return { ...createFence(), evidence, reason };
  }

  /**
   * Judges a claim of another lineage. If the sender expects one of its own clusters at this
   * address, this cluster has lost its state.
   */
  #lostState(claim: Claim): Fence | null {
    const { lineage, name, addressee } = claim;
    const { state, config, host, ownSite } = this.#context;
    const servesOwnData = state.stored === null ? !this.#wantsPrimary() : state.isPrimary;
    if (addressee === undefined || !servesOwnData) return null;
    // A mistake in a URL must not stop an unrelated cluster.
    const isKnownByAddress = addressee.isAdvertised && config.federation.name === "";
    if (!isKnownByAddress && addressee.name !== ownSite().name) return null;
    if (hasLeftLineage(host.storage.backend, lineage) || this.#isReplaced(claim)) return null;
    const advice = state.shared === undefined ? LOST_STATE : OTHER_FEDERATION;
    const remembers = `${name} remembers this cluster as ${addressee.name} of its federation`;
    const reason = `${remembers}, but ${advice}. ${OVERRIDE}`;
    return { ...createFence(), reason, lineage, urls: addressee.otherUrls };
  }

  /**
   * True for a standby from before a restore, if the operator has replaced both it and its primary
   * by clusters of this federation. That standby serves no writes, and keeps its data.
   */
  #isReplaced({ lineage, name, primary }: Claim): boolean {
    const { state, host } = this.#context;
    const { shared } = state;
    if (shared === undefined || name === primary) return false;
    const areReplaced = [name, primary].every((each) => findSite(shared, each) !== undefined);
    return areReplaced && formerLineages(host.storage.backend).includes(lineage);
  }
}
