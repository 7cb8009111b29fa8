/**
 * Finds out whether a member's state can stand in for the witness's record
 * (docs/design/standbys.md#promises).
 */
import type { Claim, VouchRequest } from "../../proto/gen/federationpb.ts";
import type { Context } from "../context.ts";
import { contains, isInEpoch } from "../history.ts";
import { callPeer, HELLO_TIMEOUT_MS } from "../links.ts";
import { CallError, Remote } from "../remote.ts";
import { isSameCluster } from "../shared.ts";
import { type CurrentWitness, hasRosterOf, type WitnessState } from "./witness.ts";

/** How often a member that is not verified tries again. A verified member sends nothing. */
const ATTEMPT_INTERVAL_MS = 500;

/**
 * One verification of an epoch and a roster. A late answer changes only the `Subject` for which it
 * was requested, never a newer one.
 */
interface Subject {
  readonly epochId: number;
  readonly rosterSequence: number;
  isVerified: boolean;
  /**
   * When the witness is read next. `askDueMs` is when another member is asked next. Each is
   * Infinity during its call.
   */
  readDueMs: number;
  askDueMs: number;
}

/**
 * A member is verified once it has seen the witness with this epoch, this roster and the primary's
 * lease, or once a verified member of its cluster has vouched for it. That is kept only in memory,
 * because a disk can be rolled back to a time before a takeover, or before a standby was added.
 *
 * Invariant: at a verified member of the primary, the witness can hold no earlier roster.
 * Invariant: at a verified member of a standby, no swap of an applied or lost intent has succeeded
 * in this epoch, or still can. Such a swap expects a record without a lease, and the primary writes
 * the record whenever it takes a lease.
 */
export class Verification {
  readonly #context: Context;
  readonly #witness: CurrentWitness;
  #subject: Subject | null = null;
  /** The connection to the members of this cluster, while this member asks them. */
  #remote: Remote | null = null;

  constructor(context: Context, witness: CurrentWitness) {
    this.#context = context;
    this.#witness = witness;
  }

  /** Null unless this member is verified. Each new verification gives another object. */
  get proof(): object | null {
    const subject = this.#current;
    return subject?.isVerified === true ? subject : null;
  }

  /** True if this member is verified, and is in the epoch of the claim. */
  covers(claim: Claim | undefined): boolean {
    if (this.proof === null || claim?.point === undefined) return false;
    return isInEpoch(this.#context.state.shared!, claim.point);
  }

  /**
   * Makes this member unverified, and ignores the answers still in flight. Call it when an intent
   * to take over is applied.
   */
  reset(): void {
    this.#subject = null;
  }

  /** Answers another member of this cluster. `done` gets true if that member is verified now. */
  vouch(
    claim: Claim | undefined,
    request: VouchRequest,
    done: (isVerified: boolean) => void,
  ): void {
    const { afterLocalRead, ownSite } = this.#context;
    const { site, rosterSequence } = request;
    // Catch up first: the other member may have applied an intent that this member still lacks.
    afterLocalRead((isCurrent) => {
      if (!isCurrent || site === undefined || !isSameCluster(site, ownSite())) return done(false);
      done(this.covers(claim) && rosterSequence === this.#subject!.rosterSequence);
    });
  }

  /** Asks the witness and the other members until this member is verified. Call it each tick. */
  tick(): void {
    const { state, now } = this.#context;
    const witness = this.#witness.get();
    if (this.#current?.isVerified !== false) this.stop();
    if (witness === null || this.proof !== null) return;
    const subject = this.#current ?? {
      epochId: state.epoch!.id,
      rosterSequence: state.shared!.rosterSequence,
      isVerified: false,
      readDueMs: 0,
      askDueMs: now() + ATTEMPT_INTERVAL_MS,
    };
    this.#subject = subject;
    if (now() >= subject.askDueMs) this.#askMember(subject);
    if (now() < subject.readDueMs) return;
    subject.readDueMs = Number.POSITIVE_INFINITY;
    witness.read((seen) => {
      subject.readDueMs = now() + ATTEMPT_INTERVAL_MS;
      // An outdated subject is not worth a check. `proof` ignores it too, through `#current`.
      if (seen instanceof CallError || subject !== this.#current) return;
      subject.isVerified ||= this.#agreesWith(seen);
    });
  }

  /** Closes the connection to the other members. */
  stop(): void {
    this.#remote?.close();
    this.#remote = null;
  }

  get #current(): Subject | null {
    const { shared, epoch } = this.#context.state;
    const subject = this.#subject;
    if (shared?.witness === undefined || subject?.epochId !== epoch!.id) return null;
    return subject.rosterSequence === shared.rosterSequence ? subject : null;
  }

  #agreesWith({ record, lease }: WitnessState): boolean {
    const { state } = this.#context;
    const shared = state.shared!;
    if (lease === 0n || record === null || !hasRosterOf(shared, record)) return false;
    // A standby may lag, so it need only be in the record's epoch. A primary must have reached the
    // record's position, or it may not know the record's roster.
    return state.isPrimary ? contains(shared, record.point) : isInEpoch(shared, record.point);
  }

  #askMember(subject: Subject): void {
    const { platform, config, now, ownSite } = this.#context;
    const site = ownSite();
    if (site.voters.length === 1) return;
    const remote = (this.#remote ??= new Remote(platform, config.federation.credentials, []));
    remote.urls = site.urls;
    const { url } = remote;
    const value = { site, rosterSequence: subject.rosterSequence };
    const target = { remote, timeoutMs: HELLO_TIMEOUT_MS };
    subject.askDueMs = Number.POSITIVE_INFINITY;
    callPeer(this.#context, target, { case: "vouch", value }, (result) => {
      subject.askDueMs = now() + ATTEMPT_INTERVAL_MS;
      if (!(result instanceof CallError) && result.isVerified) subject.isVerified = true;
      else if (remote.url === url) remote.rotate();
    });
  }
}
