/** A primary that cannot renew its lease asks all standbys to promise not to take over. */
import { RETRY_MS } from "../../platform/sched/retry.ts";
import type { Site } from "../../proto/gen/federationpb.ts";
import { cannotCommit, type Context, Problem } from "../context.ts";
import type { Fencing } from "../fencing.ts";
import { callPeer, explain, HELLO_TIMEOUT_MS } from "../links.ts";
import { CallError, Remote } from "../remote.ts";
import { promiseMsOf } from "../shared.ts";
import type { Verification } from "./verification.ts";
import { RENEWALS_PER_TTL, TRUSTED_FRACTION, type WitnessLease } from "./witness-lease.ts";

/**
 * A member asks the standbys for promises when its lease has less time left than this fraction of a
 * promise's duration. By then it has missed two renewals. So a healthy primary never asks, and no
 * promise delays the fail-over if it dies suddenly.
 */
const ASK_FRACTION = 0.5;

const HELD =
  "no fail-over is possible now: the primary serves without the witness, because all standbys " +
  "have promised not to take over";
const UNVERIFIED =
  "promises of the standbys cannot replace the lease, because this cluster has not had the lease " +
  "since it started or its standbys changed";

/**
 * One cluster's promise not to take over. The entry for this member's own cluster only proves that
 * the cluster has recently had a quorum.
 */
interface SitePromise {
  readonly site: Site;
  readonly remote: Remote;
  /** The time up to which this member relies on the promise. */
  validMs: number;
  /** When this member asks again; Infinity while it waits for an answer. */
  dueMs: number;
  /** Why the last request failed; else empty. */
  failure: string;
}

/**
 * Requests and renews the standbys' promises not to take over, which let the primary serve without
 * its lease (docs/design/standbys.md#promises). Each member of the primary holds its own promises.
 *
 * Invariant: while `areHeld`, no standby has swapped the witness's record, and none can. The
 * exception is a switch-over, in which the primary has first fenced itself in its own log.
 */
export class HeldPromises {
  /** Why this member lacks a promise. */
  readonly problem: Problem;
  /**
   * The warning that no fail-over is possible while the promises are held. It is separate from
   * `problem`, so that an earlier problem cannot keep it out of the log.
   */
  readonly suspension: Problem;
  readonly #context: Context;
  readonly #lease: WitnessLease;
  readonly #verification: Verification;
  readonly #fencing: Fencing;
  /**
   * The `Verification.proof` that this member had when it began to ask for promises. The promises
   * count only while that proof is still current. Null while this member does not ask.
   */
  #proof: object | null = null;
  #promises: readonly SitePromise[] = [];

  constructor(context: Context, lease: WitnessLease, verification: Verification, fencing: Fencing) {
    this.#context = context;
    this.#lease = lease;
    this.#verification = verification;
    this.#fencing = fencing;
    this.problem = new Problem(context, "cannot get the promises of the standbys");
    this.suspension = new Problem(context, "the primary has no lease at the witness");
  }

  /** True if this member has the promise of every standby that could take over. */
  get areHeld(): boolean {
    if (this.#proof === null || this.#proof !== this.#verification.proof) return false;
    const nowMs = this.#context.now();
    return this.#promises.every(({ validMs }) => nowMs < validMs);
  }

  /** Renews the promises while they are needed, and drops them afterwards. Call it each tick. */
  tick(): void {
    const { platform, config, state, now } = this.#context;
    const areNeeded = this.#areNeeded();
    const proof = areNeeded ? this.#verification.proof : null;
    if (proof !== this.#proof) this.stop();
    this.suspension.set(this.areHeld ? HELD : "");
    if (proof === null)
      return this.problem.set(areNeeded && this.#lease.problem.text !== "" ? UNVERIFIED : "");
    if (this.#proof === null) {
      this.#proof = proof;
      this.#promises = state.shared!.sites.map((site) => {
        const remote = new Remote(platform, config.federation.credentials, site.urls);
        return { site, remote, validMs: Number.NEGATIVE_INFINITY, dueMs: 0, failure: "" };
      });
    }
    for (const promise of this.#promises) if (now() >= promise.dueMs) this.#renew(promise);
    const failures = this.#promises.map(({ failure }) => failure).filter(Boolean);
    this.problem.set(failures.join("; "));
  }

  /** Gives up all promises. */
  stop(): void {
    for (const { remote } of this.#promises) remote.close();
    this.#promises = [];
    this.#proof = null;
  }

  #areNeeded(): boolean {
    const { isPrimary, shared } = this.#context.state;
    if (!isPrimary || shared!.witness === undefined) return false;
    // A fenced primary must let a standby take over. A lost record waits for the operator.
    if (this.#fencing.fence !== undefined || this.#lease.isRecordLost) return false;
    const { leftMs, problem } = this.#lease;
    // A member that has just started needs no promises, because it is about to get the lease.
    if (!Number.isFinite(leftMs) && problem.text === "" && this.#proof === null) return false;
    return leftMs < ASK_FRACTION * promiseMsOf(shared!);
  }

  #renew(promise: SitePromise): void {
    const { state, host, now, afterLocalRead, wake } = this.#context;
    const promiseMs = promiseMsOf(state.shared!);
    const isOwn = promise.site.id === state.stored!.id;
    const beganMs = now();
    const end = (isGiven: boolean): void => {
      if (isGiven) promise.validMs = beganMs + TRUSTED_FRACTION * promiseMs;
      promise.dueMs = beganMs + (isGiven ? promiseMs / RENEWALS_PER_TTL : RETRY_MS.unavailable);
      wake();
    };
    promise.dueMs = Number.POSITIVE_INFINITY;
    // A cluster that cannot write must let the promises end, or no standby could take over.
    afterLocalRead((isCurrent) => {
      const canWrite = isCurrent && !cannotCommit(host);
      if (!canWrite || isOwn) end(canWrite);
      else this.#ask(promise, end);
    });
  }

  #ask(promise: SitePromise, done: (isGiven: boolean) => void): void {
    const { mayServe } = this.#context;
    const { site, remote } = promise;
    const { url } = remote;
    const fail = (reason: string): void => {
      promise.failure = `the standby ${site.name} has not promised to wait: ${reason}`;
      if (remote.url === url) remote.rotate();
      done(false);
    };
    const request = { case: "promise", value: { site, isServing: mayServe() } } as const;
    callPeer(this.#context, { remote, timeoutMs: HELLO_TIMEOUT_MS }, request, (result) => {
      if (result instanceof CallError) return fail(explain(result));
      // Accept an unverified promise only while this member may still serve, which proves that the
      // standby has not tried to swap the record.
      if (!result.isVerified && !mayServe()) return fail("its answer came too late");
      promise.failure = "";
      done(true);
    });
  }
}
