/** Only the leader of the primary tracks when leases expire. */
import { assert } from "../base/assert.ts";
import { RETRY_MS } from "../platform/sched/retry.ts";
import type { KeeperFailure, LeaseKeeper } from "../service/lease/lease-keeper.ts";
import { promotionExtensionMs } from "../state/lease/limits.ts";
import type { Context } from "./context.ts";
import { callPeer, type Links } from "./links.ts";
import { CallError } from "./remote.ts";

/**
 * The time limit of one attempt. A renewal is safe to repeat, and a silent member must not use up
 * the lease's TTL.
 */
const ANSWER_MS = 2500;

type Done = (result: number | KeeperFailure) => void;

interface Request {
  readonly kind: "renew" | "timeToLive";
  readonly id: bigint;
  readonly endMs: number;
  readonly done: Done;
  /**
   * Where the request is now: at this cluster's leader, at the primary, or waiting until a time.
   */
  place: "local" | "remote" | number;
}

/** Passes lease requests to this cluster's leader, or to the primary. */
export class FederatedKeeper implements LeaseKeeper {
  readonly #context: Context;
  readonly #links: Links;
  readonly #local: LeaseKeeper;
  readonly #requests = new Set<Request>();

  constructor(context: Context, links: Links, local: LeaseKeeper) {
    this.#context = context;
    this.#links = links;
    this.#local = local;
  }

  renew(id: bigint, done: Done): void {
    this.#add("renew", id, done);
  }

  secondsLeft(id: bigint, done: Done): void {
    this.#add("timeToLive", id, done);
  }

  /** Call on each tick. */
  tick(): void {
    const { state, now } = this.#context;
    for (const request of this.#requests) {
      const { place, endMs } = request;
      // This cluster's leader will not answer any more, and the lease must not expire meanwhile.
      if (place === "local" && this.#isRemote) this.#finish(request, "again");
      else if (typeof place !== "number") continue;
      else if (state.isPrimary) this.#finish(request, "again");
      else if (now() >= endMs) this.#finish(request, "timeout");
      else if (now() >= place) this.#send(request);
    }
  }

  get #isRemote(): boolean {
    const { stored, isPrimary } = this.#context.state;
    return stored !== null && !isPrimary;
  }

  #add(kind: Request["kind"], id: bigint, done: Done): void {
    const { now, timeoutMs } = this.#context;
    const request: Request = { kind, id, done, endMs: now() + timeoutMs, place: "local" };
    this.#requests.add(request);
    const finish: Done = (result) => this.#finish(request, result);
    if (this.#isRemote) this.#send(request);
    else if (kind === "renew") this.#local.renew(id, finish);
    else this.#local.secondsLeft(id, finish);
  }

  #send(request: Request): void {
    const { now } = this.#context;
    const remote = this.#links.current;
    request.place = remote === undefined ? now() : "remote";
    if (remote === undefined) return;
    const message = { case: request.kind, value: request.id };
    callPeer(this.#context, { remote, timeoutMs: ANSWER_MS }, message, (result) => {
      if (!(result instanceof CallError)) {
        return this.#finish(request, result.found ? result.seconds : "not found");
      }
      this.#links.doubt();
      request.place = now() + RETRY_MS.request;
    });
  }

  #finish(request: Request, result: number | KeeperFailure): void {
    if (this.#requests.delete(request)) request.done(result);
  }
}

/**
 * Promotes the lessor exactly while this member leads a primary cluster that may serve. Each
 * promotion restarts all TTLs, so the time in which no client could renew does not count.
 */
export class LessorDuty {
  readonly #context: Context;
  /**
   * The position that must be applied before the lessor is promoted. A revocation that is still in
   * the log would otherwise undo a renewal.
   */
  #barrier: { readonly term: number; readonly index: number; sequence?: number } | null = null;

  constructor(context: Context) {
    this.#context = context;
  }

  update(): void {
    const { host, state, config, mayServe, now } = this.#context;
    const { group, lessor } = host;
    if (!group.isLeader || !mayServe()) {
      if (lessor.isPrimary) lessor.demote();
      this.#barrier = null;
      return;
    }
    if (lessor.isPrimary) return;
    if (this.#barrier?.term !== group.term)
      this.#barrier = { term: group.term, index: group.lastIndex };
    if (group.appliedTerm !== group.term || group.appliedIndex < this.#barrier.index) return;
    this.#barrier.sequence ??= state.shared?.sequence ?? 0;
    if (state.appliedSequence < this.#barrier.sequence) return;
    this.#barrier = null;
    assert(state.stored === null || state.isPrimary, "federation: a standby would expire leases");
    // Extend the leases for the previous primary too. Its deposed leader may have gone on renewing
    // them, for at most its own election timeout.
    const previousMs = 1000 * (state.shared?.epochs.at(-2)?.ttlMinSeconds ?? 0);
    lessor.promote(Math.max(promotionExtensionMs(config.electionTimeoutMs), previousMs), now());
  }
}
