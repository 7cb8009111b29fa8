// Merges equal watches into one watcher at a member.
//
// Every subscription begins with a feed of its own, created with its own token. So the member, not
// the proxy, decides who may watch what. Once that feed has caught up, it merges with the shared
// feed of the same range and user: the one that is further behind takes all subscriptions, and each
// of them skips the revisions that it has had.
//
// A feed leaves a slow member through a successor, which is a feed at another member. The
// subscriptions change over only when the successor delivers. If that member refuses the token, or
// has compacted the revision, they stay where they are, as on a direct connection. So a feed takes
// no redirects, and requires a leader only if its clients do.
//
// Invariant: a subscription joins a shared feed only after a member accepted its own token.
// Invariant: a feed serves one user, so a member that cancels it ends exactly the revoked watches.
// Invariant: no subscription outlives a restart of all members without a new check of its token.
// Invariant: a subscription gets each event from its start revision on exactly once, in order.
// Invariant: no subscription moves back to a feed that a slow client has held back.
// Invariant: a successor begins no later than any subscription that it may take over.
// Invariant: a slow member ends no lasting subscription, and its subscriber notices no move.

import { joinBytes } from "../../base/span.ts";
import { byteText } from "../../base/text.ts";
import type { Connection } from "../../client/transport/connection.ts";
import { encodeWatchCreation } from "../../client/transport/watch-messages.ts";
import type { Clock, TimerHandle } from "../../platform/clock.ts";
import type { Counter, Metrics } from "../../platform/metrics.ts";
import { backoffMs } from "../../platform/sched/retry.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import type { WireError } from "../../rpc/errors.ts";
import type { Metadata, Upstream, UpstreamCall, UpstreamHandler } from "./upstream.ts";
import { Code } from "../../rpc/rpc.ts";

/** The watch id of refusals, and of answers to progress requests. */
export const NO_WATCH_ID = -1n;
/** A feed of old revisions asks whether it has caught up, at intervals that double. */
const CATCH_UP_CHECK_MS = { first: 100, max: 5000 } as const;
/**
 * At this interval, idle feeds ask for their progress. They can then resume at a recent revision,
 * which a compaction has probably not reached.
 */
const REFRESH_MS = 1000;
/** Bounds the cost of one refresh to some milliseconds. Further feeds take turns. */
const REFRESHED_FEEDS_MAX = 1000;
/** A move tries about this many tokens. Each that is refused costs one round trip. */
const SUCCESSOR_TOKENS_MAX = 32;

const STALLED: WireError = { code: Code.unavailable, message: "skein: the member is too slow" };
const RECONNECTED: WireError = { code: Code.unavailable, message: "skein: the members restarted" };

/** What a watch selects. Only watches with equal specs share a feed. */
export type WatchSpec = Pick<pb.WatchCreateRequest, "key" | "rangeEnd" | "filters" | "prevKv">;

/** The events of one response, encoded once for all subscriptions. */
export interface Events {
  readonly header: pb.ResponseHeader;
  /** The `events` fields of a WatchResponse. */
  readonly body: Uint8Array;
  /** The revision of each event, and where it ends in `body`. */
  readonly index: readonly { readonly revision: number; readonly end: number }[];
}

/** Receives what happens to a subscription. Nothing follows `onCanceled` or `onLost`. */
export interface Subscriber {
  /** True if the subscription should survive the failure of its member. */
  readonly isLasting: boolean;
  /** A member has created a feed for the subscription. */
  onCreated(header: pb.ResponseHeader): void;
  /** The events from position `first` on are new to the subscription. */
  onEvents(events: Events, first: number): void;
  /** The feed has had all events up to the header's revision. */
  onProgress(header: pb.ResponseHeader, isPeriodic: boolean): void;
  /** The member refused the watch (`created` is set), revoked it, or compacted its revisions. */
  onCanceled(response: pb.WatchResponse): void;
  /** The call to the member has ended. */
  onLost(error: WireError): void;
  /** False holds back a feed that is not shared, until `FeedSubscription.release`. */
  wantsMore(): boolean;
}

/** Where a subscription begins. */
export interface Start {
  /** The first revision that the subscriber wants; 0 for the one after the current revision. */
  readonly revision: number;
  /**
   * True if the feed begins one revision earlier. A member answers no progress request of a watcher
   * whose start revision is still to come, so a resumed watcher overlaps with what it has had.
   */
  readonly overlaps: boolean;
}

/** The feeds of a proxy. */
export class ProxyWatchHub {
  readonly upstream: Upstream;
  readonly clock: Clock;
  readonly coalescedEvents: Counter;
  /** The feed that has caught up, by spec. */
  readonly shared = new Map<string, Feed>();
  /** The latest token that a member has issued to the user of `caller`, if the proxy knows one. */
  readonly newestTokenOf: (caller: Metadata) => string | undefined;
  /** The feeds of lasting subscriptions, in the order of their next refresh. */
  readonly #lasting = new Set<Feed>();
  #isRefreshDue = false;

  constructor(upstream: Upstream, metrics: Metrics, newestTokenOf: ProxyWatchHub["newestTokenOf"]) {
    this.newestTokenOf = newestTokenOf;
    this.upstream = upstream;
    this.clock = upstream.options.clock;
    this.coalescedEvents = metrics.counter({
      name: "etcd_grpc_proxy_events_coalescing_total",
      help: "Watch responses that the cluster did not have to send, because watchers share a feed.",
    });
    const name = "etcd_grpc_proxy_watchers_coalescing_total";
    const help = "Watchers that share another's watcher at a member.";
    metrics.sampled({ name, help, type: "gauge" }, () =>
      [...this.shared.values()].reduce((sum, feed) => sum + feed.subscriptions.size - 1, 0),
    );
  }

  /** Watches as `caller`. Calls nothing before it returns. */
  subscribe(
    spec: WatchSpec,
    start: Start,
    caller: Metadata,
    subscriber: Subscriber,
  ): FeedSubscription {
    const subscription = new FeedSubscription(subscriber, caller, start.revision);
    new Feed(this, spec, start, caller).add(subscription);
    return subscription;
  }

  /** Refreshes `feed` regularly, until `forget`. */
  keepFresh(feed: Feed): void {
    this.#lasting.add(feed);
    if (this.#isRefreshDue) return;
    this.#isRefreshDue = true;
    this.clock.startTimer(REFRESH_MS, () => this.#refresh());
  }

  forget(feed: Feed): void {
    this.#lasting.delete(feed);
  }

  #refresh(): void {
    this.#isRefreshDue = false;
    const connections = new Set(this.upstream.options.pool.connections());
    for (const feed of [...this.#lasting].slice(0, REFRESHED_FEEDS_MAX)) {
      for (const subscription of feed.subscriptions) subscription.endIfOutlived(connections);
      if (feed.subscriptions.size === 0) continue;
      this.forget(feed);
      this.keepFresh(feed);
      feed.refresh();
    }
  }
}

/** One watch, on its own feed or on a shared one. */
export class FeedSubscription {
  readonly subscriber: Subscriber;
  readonly caller: Metadata;
  /** Null after the end. */
  feed: Feed | null = null;
  /** Events below this revision are skipped. */
  from: number;
  /** The proxy's connections at the time when a member accepted the token; null before that. */
  acceptedAmong: readonly Connection[] | null = null;

  constructor(subscriber: Subscriber, caller: Metadata, from: number) {
    this.subscriber = subscriber;
    this.caller = caller;
    this.from = from;
  }

  /** The first revision that the subscriber has not had. Stays valid after the end. */
  get next(): number {
    return Math.max(this.from, this.feed?.next ?? 0);
  }

  /** Asks for `onProgress`. A member does not answer while the feed lags or has not begun. */
  requestProgress(): void {
    this.feed?.requestProgress();
  }

  /** Lets the feed go on after `wantsMore` returned false. */
  release(): void {
    this.feed?.call.release();
  }

  /**
   * Reports a loss if none of `connections` is as old as the check of the token. A restart of the
   * members ends a direct watch that has lost its rights, but a merge can carry this one past it.
   */
  endIfOutlived(connections: ReadonlySet<Connection>): void {
    const { acceptedAmong } = this;
    if (acceptedAmong === null || acceptedAmong.some((each) => connections.has(each))) return;
    this.cancel();
    this.subscriber.onLost(RECONNECTED);
  }

  /** Ends the subscription, without a callback. Idempotent. */
  cancel(): void {
    const { feed } = this;
    this.from = this.next;
    this.feed = null;
    feed?.subscriptions.delete(this);
    if (feed?.subscriptions.size === 0) feed.close();
  }
}

/** One attempt of a feed to leave its member. */
interface Move {
  readonly from: Feed;
  readonly start: Start;
  /** The successor acts as the first of these. The others are tried if its token is refused. */
  readonly callers: readonly Metadata[];
}

/** One watcher at a member, on a call of its own, with the subscriptions that it serves. */
class Feed implements UpstreamHandler {
  readonly subscriptions = new Set<FeedSubscription>();
  readonly call: UpstreamCall;
  /** Names what the feed watches, and for whom. Only feeds with equal keys merge. */
  readonly key: string;
  /** The first revision that the member has not reported on. */
  next: number;
  readonly #hub: ProxyWatchHub;
  readonly #spec: WatchSpec;
  readonly #startRevision: number;
  /** The member's revision when it created the watcher; null before that. */
  #createdAt: number | null = null;
  #timer: TimerHandle = 0;
  /**
   * The state of the subscribers' progress request. It is `held` while the feed is about to leave a
   * slow member, whose answers would be stale and would make the call look alive.
   */
  #progress: "idle" | "due" | "held" | "requested" = "idle";
  /** True while the request of a refresh has no answer. That answer may be too old for a client. */
  #isRefreshing = false;
  /** The value of `next` at the last refresh. */
  #refreshedNext = 0;
  #successor: Feed | null = null;
  /** Set while this feed is a successor that has not delivered yet. */
  #move: Move | null = null;
  /** How often members have refused a successor, and when the next one may start, in ms. */
  #refusals = { count: 0, untilMs: -Infinity };
  /** The member may have a backlog for this feed, and may have compacted a part of it. */
  #wasHeldBack = false;
  #wasShared = false;

  constructor(hub: ProxyWatchHub, spec: WatchSpec, start: Start, caller: Metadata) {
    const { key, rangeEnd, prevKv } = spec;
    const startRevision = start.overlaps ? start.revision - 1 : start.revision;
    // NOPUT and NODELETE. Members ignore other numbers.
    const filters = [0, 1].filter((filter) => spec.filters.includes(filter));
    const range = byteText(key) + byteText(rangeEnd);
    // The proxy knows the user only if the token comes from a login through it.
    const user = caller.caller?.user ?? null;
    const identity = JSON.stringify(user === null ? { token: caller.token } : { user });
    const form = `${caller.needsLeader} ${prevKv} ${filters.join()}`;
    this.key = `${identity} ${form} ${key.length} ${range}`;
    this.#hub = hub;
    this.#spec = { key, rangeEnd, prevKv, filters };
    this.#startRevision = this.next = startRevision;
    const options = { key, rangeEnd, prevKv, filters, startRevision, progressNotify: true };
    const bytes = encodeWatchCreation(options);
    const metadata = { ...caller, takesRedirects: false };
    this.call = hub.upstream.start("etcdserverpb.Watch/Watch", bytes, metadata, this);
  }

  /** Takes `subscription` from its feed, if it has one. */
  add(subscription: FeedSubscription): void {
    subscription.from = subscription.next;
    // A successor has begun where the earlier subscriptions stood, which may be too late for this.
    const successorStart = this.#successor === null ? 0 : this.#successor.#move!.start.revision;
    if (subscription.from < successorStart) this.#dropSuccessor();
    subscription.feed?.subscriptions.delete(subscription);
    subscription.feed = this;
    this.subscriptions.add(subscription);
    if (subscription.subscriber.isLasting) this.#hub.keepFresh(this);
  }

  /** Sends at most one request per event-loop iteration. */
  requestProgress(): void {
    if (this.#progress === "due" || this.#createdAt === null) return;
    this.#progress = "due";
    const send = (): void => {
      const isLeaving = this.call.isStalled && this.#refusals.count === 0;
      this.#progress = isLeaving ? "held" : "requested";
      if (!isLeaving) this.call.requestProgress();
      // The watchdog does not move a feed that gets events, but a held request needs that move.
      else if (this.next > this.#createdAt!) this.onStalled();
    };
    this.#hub.clock.defer(this.#hub.upstream.guarded(send, (error) => this.onEnd(error)));
  }

  /** Learns the member's revision. A member whose revision stands still may be cut off. */
  refresh(): void {
    if (this.#createdAt === null) return;
    if (this.next === this.#refreshedNext) this.call.suspectMember();
    this.#refreshedNext = this.next;
    if (this.#progress === "held") return this.requestProgress();
    this.#isRefreshing = true;
    this.call.requestProgress();
  }

  close(): void {
    this.#successor?.close();
    this.#successor = null;
    this.#hub.forget(this);
    this.call.cancel();
    this.#hub.clock.cancelTimer(this.#timer);
    if (this.#hub.shared.get(this.key) === this) this.#hub.shared.delete(this.key);
  }

  wantsMore(): boolean {
    if (this.subscriptions.size > 1) return true;
    const wantsMore = [...this.subscriptions].every(({ subscriber }) => subscriber.wantsMore());
    this.#wasHeldBack ||= !wantsMore;
    return wantsMore;
  }

  onMessage(message: Uint8Array): void {
    const response = pb.decodeWatchResponse(message, 0, message.length);
    const header = response.header ?? pb.createResponseHeader();
    if (this.#move !== null) {
      if (response.canceled) return this.#move.from.#successorRefused(this.#move, response);
      // A member reports a compaction only after it has created the watcher.
      const isProven = !response.created || header.revision < this.#startRevision;
      if (!isProven) return this.#createdAsSuccessor(header);
      this.#takeOver(this.#move);
      if (this.subscriptions.size === 0) return this.close();
    }
    if (response.canceled) return this.#end((subscriber) => subscriber.onCanceled(response));
    if (response.created) this.#created(header);
    else if (response.events.length > 0) this.#deliver(encodeEvents(header, response));
    else this.#progressed(header, response.watchId !== NO_WATCH_ID);
    const hasCaughtUp = this.next > this.#createdAt!;
    this.call.setCostly(!hasCaughtUp && this.#startRevision < this.#createdAt!);
    if (hasCaughtUp && this.subscriptions.size > 0) this.#merge();
  }

  onStalled(): void {
    if (this.#move !== null) return this.#move.from.#dropSuccessor();
    if (this.#successor !== null || this.#hub.clock.monotonicMs() < this.#refusals.untilMs) return;
    if (!this.#beginMove(0)) this.onEnd(STALLED);
  }

  onEnd(status: WireError): void {
    if (this.#move !== null) return this.#move.from.#stay();
    // The limits of the feed's first client must not end the watches of others. They resume.
    const isOthersLimit = this.#wasShared && status.code === Code.resourceExhausted;
    const error = isOthersLimit ? { ...status, code: Code.unavailable } : status;
    this.#end((subscriber) => subscriber.onLost(error));
  }

  /**
   * The callers as which a successor may act, the latest first. A member has accepted each of them
   * for this watch. But a token may have expired since.
   */
  #callersFor(subscriptions: readonly FeedSubscription[]): Metadata[] {
    const byToken = new Map<string | undefined, Metadata>();
    for (const { caller } of subscriptions.toReversed()) {
      if (byToken.size >= SUCCESSOR_TOKENS_MAX) break;
      for (const token of [this.#hub.newestTokenOf(caller) ?? caller.token, caller.token]) {
        if (!byToken.has(token)) byToken.set(token, { ...caller, token, connection: null });
      }
    }
    return [...byToken.values()];
  }

  /**
   * Moves the subscriptions that need nothing up to `compactRevision`, if one of them lasts. Older
   * etcd accepts a watch from that revision, although it has compacted the deletions of it. So a
   * successor begins one revision early, and a member refuses it in that case.
   */
  #beginMove(compactRevision: number): boolean {
    const subscriptions = [...this.subscriptions].filter(({ next }) => next > compactRevision);
    const callers = this.#callersFor(
      subscriptions.filter(({ subscriber }) => subscriber.isLasting),
    );
    if (callers.length === 0) return false;
    const revision = subscriptions.reduce((least, { next }) => Math.min(least, next), Infinity);
    const overlaps = revision > 1;
    this.#startSuccessor({ from: this, start: { revision, overlaps }, callers });
    return true;
  }

  #startSuccessor(move: Move): void {
    this.#successor = new Feed(this.#hub, this.#spec, move.start, move.callers[0]!);
    this.#successor.#move = move;
  }

  #createdAsSuccessor(header: pb.ResponseHeader): void {
    this.#created(header);
    this.call.setCostly(true);
    this.#isRefreshing = true;
    this.call.requestProgress();
  }

  #successorRefused(move: Move, { created, compactRevision }: pb.WatchResponse): void {
    const { start, callers } = move;
    this.#dropSuccessor();
    if (created && callers.length > 1) this.#startSuccessor({ ...move, callers: callers.slice(1) });
    else if (compactRevision < start.revision || !this.#beginMove(compactRevision)) this.#stay();
  }

  #dropSuccessor(): void {
    this.#successor?.close();
    this.#successor = null;
  }

  /** Gives a move up for now. The feed goes on when its member does. */
  #stay(): void {
    const { count } = this.#refusals;
    const untilMs = this.#hub.clock.monotonicMs() + backoffMs("configuration", count);
    this.#refusals = { count: count + 1, untilMs };
    this.#dropSuccessor();
  }

  #takeOver({ from: predecessor, start }: Move): void {
    this.#move = null;
    predecessor.#successor = null;
    this.#wasShared = predecessor.#wasShared;
    this.#absorb(predecessor, start.revision);
  }

  /**
   * Takes the subscriptions of `other` that need nothing below `revision`, and closes it if empty.
   */
  #absorb(other: Feed, revision = 0): void {
    for (const subscription of other.subscriptions) {
      if (subscription.next >= revision) this.add(subscription);
    }
    if (other.subscriptions.size === 0) other.close();
    if (other.#progress !== "idle") this.requestProgress();
  }

  #end(tell: (subscriber: Subscriber) => void): void {
    for (const subscription of this.subscriptions) {
      subscription.cancel();
      tell(subscription.subscriber);
    }
  }

  #created(header: pb.ResponseHeader): void {
    this.#createdAt = header.revision;
    if (this.#startRevision === 0) this.next = header.revision + 1;
    if (this.next <= header.revision) this.#checkCatchUp(CATCH_UP_CHECK_MS.first);
    for (const subscription of this.subscriptions) {
      subscription.acceptedAmong = [...this.#hub.upstream.options.pool.connections()];
      subscription.subscriber.onCreated(header);
    }
  }

  #checkCatchUp(delayMs: number): void {
    this.#timer = this.#hub.clock.startTimer(delayMs, () => {
      if (this.next > this.#createdAt!) return;
      this.requestProgress();
      this.#checkCatchUp(Math.min(2 * delayMs, CATCH_UP_CHECK_MS.max));
    });
  }

  #deliver(events: Events): void {
    this.#hub.coalescedEvents.add(this.subscriptions.size - 1);
    const next = events.index.at(-1)!.revision + 1;
    // `this.next` advances last: a subscription that ends meanwhile has not had these events.
    for (const subscription of this.subscriptions) {
      const { from } = subscription;
      if (from >= next) continue;
      subscription.from = next;
      const first = events.index.findIndex(({ revision }) => revision >= from);
      subscription.subscriber.onEvents(events, first);
    }
    this.next = next;
  }

  #progressed(header: pb.ResponseHeader, isPeriodic: boolean): void {
    this.next = Math.max(this.next, header.revision + 1);
    if (!isPeriodic && this.#isRefreshing) {
      this.#isRefreshing = false;
      // The member may have ignored the refresh, and this may be its only answer. So ask again.
      if (this.#progress !== "idle") this.requestProgress();
      return;
    }
    if (!isPeriodic && this.#progress === "requested") this.#progress = "idle";
    for (const { subscriber } of this.subscriptions) subscriber.onProgress(header, isPeriodic);
  }

  #merge(): void {
    const { shared } = this.#hub;
    const other = shared.get(this.key) ?? this;
    // In a tie, prefer a feed that has begun: only that one answers progress requests.
    const hasOtherBegun = other.next > other.#startRevision;
    const isTieWon = this.next === other.next && !hasOtherBegun && this.#startRevision === 0;
    const [kept, dropped] = this.next < other.next || isTieWon ? [this, other] : [other, this];
    const isLagging = kept.call.isStalled || (kept.#wasHeldBack && kept.next < dropped.next);
    shared.set(this.key, isLagging ? dropped : kept);
    if (kept === dropped || isLagging) return;
    kept.#absorb(dropped);
    kept.#wasShared = true;
    kept.call.release();
  }
}

function encodeEvents(header: pb.ResponseHeader, response: pb.WatchResponse): Events {
  const empty = pb.createWatchResponse();
  const { events } = response;
  const fields = events.map((each) => pb.encodeWatchResponseToBytes({ ...empty, events: [each] }));
  let end = 0;
  const index = events.map(({ kv }, at) => ({
    revision: kv!.modRevision,
    end: (end += fields[at]!.length),
  }));
  return { header, body: joinBytes(fields), index };
}
