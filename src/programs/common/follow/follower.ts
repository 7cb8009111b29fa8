// Watches prefixes, and confirms by linearizable reads that the watches are current.
//
// Invariant: each revision of a prefix is passed on once, in order, and all come from one history.

import { type Bytes, EtcdError, GrpcCode, type WatchBatch } from "../../../client/index.ts";
import type { ResponseHeader, WatchOptions } from "../../../client/index.ts";
import { COSTLY_CALL_MS } from "../../../client/transport/live-call.ts";
import type { ClientView } from "../../../client/view.ts";
import { WatchRewoundError } from "../../../client/watch.ts";
import { POLL_MS } from "../../../platform/sched/retry.ts";
import { CONNECTIONS_LOST, FollowError, HistoryError, RESTORED } from "./failure.ts";
import type { CallLimits, FollowLink } from "./link.ts";

/** A read that gets no answer for this long is tried at another member. */
export const ATTEMPT_MS = 1500;
/** A watch that makes no progress for this long is reported. */
const REPORTED_MS = 8 * ATTEMPT_MS;
/**
 * Then it is replaced, after a time that doubles while new watches bring nothing. The client moves
 * a watch away from a member that hangs. So this member most likely builds a large response, which
 * etcd would finish beside the same work for the new watch.
 */
const PATIENCE_MS = { first: COSTLY_CALL_MS, max: 16 * COSTLY_CALL_MS } as const;
const NO_PROGRESS =
  "the watch makes no progress; if --endpoints names etcd's gRPC proxy, name the members instead";

export interface PrefixFollowerOptions {
  readonly link: FollowLink;
  readonly store: Pick<ClientView, "watch">;
  /** See `Client.requestWatchProgress`. Without it, a watch needs `progressIntervalMs`. */
  readonly requestProgress?: () => void;
  /**
   * Is called after the loss of all connections, while no watch runs. It must show that the cluster
   * has the copy's history up to `revision`. Without it, that loss ends the link.
   * @throws EtcdError to be called again; any other error ends the link.
   */
  readonly proveHistory?: (revision: number, limits: CallLimits) => Promise<void>;
}

/** One prefix to watch. */
export interface PrefixFeed {
  readonly prefix: Bytes;
  /** All events up to it are applied. It rises after each batch, and its owner may raise it. */
  revision: number;
  readonly options: Omit<WatchOptions, "prefix" | "startRevision" | "signal">;
  /** Also gets batches without events. An exception ends the link. */
  apply(batch: WatchBatch): void | Promise<void>;
}

/** The watches of one link. */
export class PrefixFollower {
  readonly #options: PrefixFollowerOptions;
  readonly #link: FollowLink;
  /** Each feed, with the means to end its current watch. */
  readonly #watches = new Map<PrefixFeed, AbortController>();
  #applying = 0;
  #confirmedRevision = 0;
  #patienceMs: number = PATIENCE_MS.first;
  /** How long confirmations have waited since the watches last advanced or were replaced. */
  #stalledMs = 0;

  constructor(options: PrefixFollowerOptions) {
    this.#options = options;
    this.#link = options.link;
    options.link.canResume = options.proveHistory !== undefined;
  }

  /** Watches in the background until the link ends. If the watch fails, it ends the link. */
  watch(feed: PrefixFeed): void {
    this.#watch(feed).catch(this.#link.end);
  }

  /**
   * Makes a linearizable `read`, and waits until all feeds have reached the revision that
   * `neededOf` names, by default that of the read. Only one call may run at a time.
   * @throws EtcdError if the cluster does not answer, after which the link is still usable;
   * HistoryError.
   */
  async confirm<Result extends { readonly header: ResponseHeader }>(
    read: (limits: CallLimits) => Promise<Result>,
    neededOf = (result: Result): number => result.header.revision,
  ): Promise<Result> {
    const link = this.#link;
    link.signal.throwIfAborted();
    if (link.isSuspended) await this.#resume();
    const known = Math.max(this.#confirmedRevision, ...this.#revisions);
    const result = await read(link.limits(ATTEMPT_MS));
    // Behind a proxy, a restore closes no connection.
    if (result.header.revision < known) throw new HistoryError(RESTORED);
    // An owner that can prove the history checks it with each read.
    if (!link.canResume) await link.compareMembers(link.limits(ATTEMPT_MS));
    this.#confirmedRevision = result.header.revision;
    await this.#reach(neededOf(result));
    link.hasWorked = true;
    return result;
  }

  get #revisions(): number[] {
    return [...this.#watches.keys()].map(({ revision }) => revision);
  }

  async #watch(feed: PrefixFeed): Promise<never> {
    const link = this.#link;
    for (;;) {
      const attempt = new AbortController();
      this.#watches.set(feed, attempt);
      if (link.isSuspended) await link.until(() => !link.isSuspended);
      const contact = link.limits().signal;
      const abort = (): void => attempt.abort();
      contact.addEventListener("abort", abort);
      try {
        if (!contact.aborted) await this.#watchOnce(feed, attempt.signal);
      } catch (error) {
        if (error instanceof WatchRewoundError) throw new HistoryError(RESTORED);
        if (!attempt.signal.aborted) throw error;
      } finally {
        contact.removeEventListener("abort", abort);
      }
    }
  }

  async #watchOnce(feed: PrefixFeed, signal: AbortSignal): Promise<never> {
    const link = this.#link;
    // Progress requests keep the revision recent, so an interruption does no harm.
    const needs = { requireLeader: true, requireProgress: true };
    const startRevision = feed.revision + 1;
    const options = { ...feed.options, ...needs, prefix: true, startRevision, signal };
    for await (const batch of this.#options.store.watch(feed.prefix, options)) {
      signal.throwIfAborted();
      this.#applying++;
      try {
        await feed.apply(batch);
        feed.revision = Math.max(feed.revision, batch.revision);
      } catch (error) {
        // The caller ignores the errors of a watch that was aborted meanwhile.
        link.end(error);
      }
      this.#applying--;
      link.wake();
    }
    throw new FollowError("the client was closed");
  }

  async #resume(): Promise<void> {
    const link = this.#link;
    await link.until(() => this.#applying === 0);
    const { suspensions, signal } = link;
    const limits = { signal, timeoutMs: ATTEMPT_MS };
    await this.#options.proveHistory!(Math.max(...this.#revisions), limits);
    if (link.suspensions !== suspensions) throw lostContact();
    link.resume();
  }

  async #reach(revision: number): Promise<void> {
    const link = this.#link;
    const reached = (): number => Math.min(...this.#revisions);
    let waitedMs = 0;
    while (reached() < revision) {
      if (link.isSuspended) throw lostContact();
      const before = reached();
      // A member that lags answers a progress request with a lower revision, so it is repeated.
      this.#options.requestProgress?.();
      const waitMs = Math.min(waitedMs + POLL_MS.leader, ATTEMPT_MS / 2);
      await link.until(() => reached() >= revision || link.isSuspended, waitMs);
      if (reached() > before || this.#applying > 0) {
        waitedMs = 0;
        this.#advanced();
        continue;
      }
      waitedMs += waitMs;
      this.#stalledMs += waitMs;
      if (this.#stalledMs >= this.#patienceMs) this.#reopenBehind(revision);
      if (waitedMs >= REPORTED_MS) throw new EtcdError(GrpcCode.unavailable, NO_PROGRESS);
    }
    this.#advanced();
  }

  #advanced(): void {
    this.#stalledMs = 0;
    this.#patienceMs = PATIENCE_MS.first;
  }

  /** Moves each watch that has not reached `revision` to the next member. */
  #reopenBehind(revision: number): void {
    for (const [feed, attempt] of this.#watches) if (feed.revision < revision) attempt.abort();
    this.#patienceMs = Math.min(2 * this.#patienceMs, PATIENCE_MS.max);
    this.#stalledMs = 0;
  }
}

function lostContact(): EtcdError {
  return new EtcdError(GrpcCode.unavailable, CONNECTIONS_LOST);
}
