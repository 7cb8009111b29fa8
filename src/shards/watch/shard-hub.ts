// The watch hub of a sharded cluster. Streams, progress and backpressure are the usual ones.

import type { Sliced } from "../../base/sliced.ts";
import { joinBytes, newSpan } from "../../base/span.ts";
import type { MemoryAccount, MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { RETRY_MS } from "../../platform/sched/retry.ts";
import type { WatcherHub, WatchHubOptions } from "../../state/mvcc/watch/hub.ts";
import { Subscriptions } from "../../state/mvcc/watch/subscriptions.ts";
import { type Subscription, type Watcher, WatchFlag } from "../../state/mvcc/watch/watcher.ts";
import type { WatcherState } from "../../state/mvcc/watch/watcher.ts";
import { Coverage, type EventFetchOptions, type Fetched, fetchEvents } from "./event-fetch.ts";
import { mergeEvents, type ShardEvent } from "./event-fetch.ts";
import { Failure, type Flow } from "../api/flows.ts";

/** Watchers at most this many revisions behind have their own lane, as in an unsharded member. */
const NEAR_REVISIONS = 10_000;
/** A response with history ends at a revision after this many bytes, or etcd's 1,000 revisions. */
const BATCH_BYTES = 2 * 1024 * 1024;
const BATCH_REVISIONS = 1000;
/** Events that one step matches or delivers: less than a millisecond. */
const MATCHES_PER_STEP = 500;

export interface ShardHubOptions extends EventFetchOptions, WatchHubOptions {
  readonly memory: MemoryBudget;
}

/** Watchers that are served together, in rounds: fetch, then deliver. */
interface Lane {
  readonly watchers: Set<Watcher>;
  readonly subscriptions: Subscriptions;
  /** Holds the events of the round. */
  readonly memory: MemoryAccount;
  isFetching: boolean;
  delivering: Sliced<void> | null;
}

/**
 * Live watchers share one round for each batch of new revisions. A watcher whose group does not
 * answer, or has too much, leaves them and catches up in another lane.
 *
 * A round visits only the live watchers that have events in it, so their `from` may be old.
 *
 * Invariant: a watcher that is not live has had exactly its events below `from`, in order.
 * Invariant: a live watcher has also had all its events up to `position`, which never decreases.
 * Invariant: between rounds, `#coverage` covers all live watchers.
 */
export class ShardHub implements WatcherHub {
  watchers = 0;
  slowWatchers = 0;
  readonly #options: ShardHubOptions;
  readonly #live: Lane;
  readonly #near: Lane;
  readonly #far: Lane;
  #position = 0;
  /** The watchers of the live lane that are not live yet. */
  readonly #joiners = new Set<Watcher>();
  #coverage: Coverage;
  /** How many of the watchers in `#coverage` are no longer live. */
  #departures = 0;

  constructor(options: ShardHubOptions) {
    this.#options = options;
    [this.#live, this.#near, this.#far] = [newLane(options), newLane(options), newLane(options)];
    this.#coverage = new Coverage(options.ledger.routing);
  }

  get position(): number {
    return this.#live.watchers.size === 0 ? this.#options.ledger.revision : this.#position;
  }

  get isDelivering(): boolean {
    return this.#live.delivering !== null;
  }

  published(): void {
    if (this.#live.watchers.size > 0) this.#options.onWork();
  }

  add(watcher: Watcher, from: number): void {
    watcher.from = from;
    this.watchers += 1;
    if (from > this.#options.ledger.revision) this.#move(watcher, this.#live, "live");
    else this.#fallBehind(watcher);
  }

  remove(watcher: Watcher): void {
    if (watcher.state === "gone") return;
    this.#move(watcher, null, "gone");
    this.watchers -= 1;
  }

  removeAll(watchers: Iterator<Watcher>): void {
    for (const watcher of { [Symbol.iterator]: () => watchers }) this.remove(watcher);
  }

  resumeAll(watchers: Iterator<Watcher>): void {
    for (const watcher of { [Symbol.iterator]: () => watchers }) {
      if (watcher.state === "parked") this.#fallBehind(watcher);
    }
  }

  advanceParked(watcher: Watcher, revision: number): void {
    watcher.from = revision + 1;
  }

  /** Only a federation skips revisions, and a sharded cluster cannot be part of one. */
  bumped(): void {}

  stepLive(): boolean {
    const isCurrent = this.position >= this.#options.ledger.revision && this.#joiners.size === 0;
    return (!isCurrent || this.isDelivering) && this.#step(this.#live);
  }

  stepOthers(): boolean {
    const isNearBusy = this.#step(this.#near);
    return this.#step(this.#far) || isNearBusy;
  }

  #step(lane: Lane): boolean {
    if (lane.delivering !== null) {
      if (lane.delivering.next().done === true) lane.delivering = null;
      return true;
    }
    if (lane.isFetching || lane.watchers.size === 0) return false;
    if (lane !== this.#live) this.#dropCompacted(lane);
    const watchers = [...(lane === this.#live ? this.#joiners : lane.watchers)];
    lane.isFetching = true;
    this.#options.flows.run(this.#fetch(lane, watchers), (fetched) => {
      if (fetched instanceof Failure) return;
      lane.isFetching = false;
      lane.delivering = this.#deliverAll(lane, watchers, fetched);
      this.#options.onWork();
    });
    return true;
  }

  /** Fetches for `watchers`, and in the live lane also for all live ones. */
  *#fetch(lane: Lane, watchers: readonly Watcher[]): Flow<Fetched> {
    const fetched = yield* fetchEvents(this.#options, this.#covering(lane, watchers), lane.memory);
    const isStuck = (watcher: Watcher): boolean =>
      watcher.state === "waiting" && fetched.completeFor(watcher) < watcher.from;
    if (watchers.length > 0 && watchers.every(isStuck))
      yield* this.#options.flows.sleep(RETRY_MS.request);
    return fetched;
  }

  *#covering(lane: Lane, watchers: readonly Watcher[]): Sliced<Coverage> {
    const { routing } = this.#options.ledger;
    const coverage = new Coverage(routing);
    if (lane === this.#live) {
      const first = this.#position + 1;
      // A coverage only widens, so it is rebuilt when most of its watchers have left.
      if (this.#coverage.routing !== routing || this.#departures > lane.watchers.size) {
        this.#coverage = new Coverage(routing);
        // Events from before a new rule may be in any group, so the next round narrows it again.
        this.#departures = first < routing.table.since ? Infinity : 0;
        const live = [...lane.watchers].filter(({ state }) => state === "live");
        for (const watcher of live) this.#updateFrom(watcher);
        yield* this.#coverage.addAll(live);
      }
      coverage.include(this.#coverage, first);
    }
    yield* coverage.addAll(watchers);
    return coverage;
  }

  #dropCompacted(lane: Lane): void {
    const { compactRevision } = this.#options.store;
    for (const watcher of lane.watchers) {
      if (watcher.from >= compactRevision) continue;
      this.#move(watcher, null, "compacted");
      watcher.owner.compacted(watcher, compactRevision);
    }
  }

  *#deliverAll(lane: Lane, fetchedFor: readonly Watcher[], fetched: Fetched): Sliced<void> {
    const isLive = lane === this.#live;
    const matched = yield* matchEvents(lane.subscriptions, yield* mergeEvents(fetched.events));
    const live = isLive ? this.#affected(matched, fetched) : [];
    let matches = 0;
    for (const watcher of live.concat(fetchedFor)) {
      if (!lane.watchers.has(watcher)) continue;
      this.#updateFrom(watcher);
      const [first, last] = [watcher.from, fetched.completeFor(watcher)];
      const all = matched.get(watcher.subscription!) ?? [];
      const events = all.filter(({ revision }) => revision >= first && revision <= last);
      const isTaken = events.length === 0 || (yield* this.#deliver(watcher, events, lane));
      if (isTaken) watcher.from = Math.max(watcher.from, last + 1);
      // Delivering may have ended the stream.
      if (!lane.watchers.has(watcher)) continue;
      if (!isTaken) this.#move(watcher, null, "parked");
      else if (watcher.from <= fetched.target) this.#fallBehind(watcher);
      else if (!isLive) this.#move(watcher, this.#live, "behind");
      else if (watcher.state !== "live") this.#move(watcher, this.#live, "live");
      matches += 1 + all.length;
      if (matches < MATCHES_PER_STEP) continue;
      matches = 0;
      yield;
    }
    if (isLive) this.#position = Math.max(this.#position, fetched.target);
    lane.memory.set(0);
  }

  /** The live watchers that have events in a round, or may have missed some. */
  #affected(matched: ReadonlyMap<Subscription, unknown>, { isComplete }: Fetched): Watcher[] {
    const watchers = isComplete
      ? [...matched.keys()].flatMap((subscription) => subscription.watchers)
      : [...this.#live.watchers];
    return watchers.filter((watcher): watcher is Watcher => watcher?.state === "live");
  }

  #updateFrom(watcher: Watcher): void {
    if (watcher.state === "live") watcher.from = Math.max(watcher.from, this.#position + 1);
  }

  /** Returns false if the stream is full. `from` is then the first revision that it has refused. */
  *#deliver(watcher: Watcher, events: readonly ShardEvent[], lane: Lane): Sliced<boolean> {
    const isLive = lane === this.#live;
    // The groups compact later than the control group. History must not show the difference.
    const prevFrom = isLive ? 0 : this.#options.store.compactRevision;
    const withPrev = (watcher.spec.flags & WatchFlag.prevKv) !== 0;
    const revisionsMax = isLive ? 1 : BATCH_REVISIONS;
    let [parts, eventBytes, revisions]: [Uint8Array[], number, number] = [[], 0, 0];
    for (const [at, event] of events.entries()) {
      if (at % MATCHES_PER_STEP === MATCHES_PER_STEP - 1) yield;
      if (!lane.watchers.has(watcher)) return false;
      const { revision: last } = event;
      parts.push(event.framed(withPrev && last - 1 >= prevFrom));
      eventBytes += parts.at(-1)!.length;
      const next = events[at + 1];
      if (next?.revision === last) continue;
      revisions += 1;
      if (next !== undefined && revisions < revisionsMax && eventBytes < BATCH_BYTES) continue;
      const { revision: eventMain, sub: eventSub } = events[at + 1 - parts.length]!;
      const delivery = { first: watcher.from, last, eventMain, eventSub, eventBytes, isLive };
      const body = joinBytes(parts);
      if (
        !watcher.owner.deliver(watcher, { ...delivery, events: parts.length, body, view: null })
      ) {
        return false;
      }
      watcher.from = last + 1;
      [parts, eventBytes, revisions] = [[], 0, 0];
    }
    return true;
  }

  #fallBehind(watcher: Watcher): void {
    const isNear = this.#options.ledger.revision - watcher.from <= NEAR_REVISIONS;
    this.#move(watcher, isNear ? this.#near : this.#far, "waiting");
  }

  /** In the live lane, "behind" marks a watcher that becomes live with the next round. */
  #move(watcher: Watcher, to: Lane | null, state: WatcherState): void {
    this.#position = this.position;
    this.#updateFrom(watcher);
    const lane = [this.#live, this.#near, this.#far].find(({ watchers }) => watchers.has(watcher));
    if (lane !== to) {
      lane?.watchers.delete(watcher);
      lane?.subscriptions.leave(watcher);
      to?.watchers.add(watcher);
      to?.subscriptions.join(watcher);
    }
    if (watcher.state === "live") this.#departures += 1;
    if (state === "live") this.#coverage.add(watcher);
    watcher.owner.liveWatchers += Number(state === "live") - Number(watcher.state === "live");
    this.slowWatchers += Number(isSlow(state)) - Number(isSlow(watcher.state));
    watcher.state = state;
    if (state === "behind") this.#joiners.add(watcher);
    else this.#joiners.delete(watcher);
    if (to !== null && state !== "live") this.#options.onWork();
  }
}

function newLane({ hashSeed, memory }: ShardHubOptions): Lane {
  return {
    watchers: new Set(),
    subscriptions: new Subscriptions(hashSeed),
    memory: memory.account("replies"),
    isFetching: false,
    delivering: null,
  };
}

/** The events of each subscription that has any, in order. */
function* matchEvents(
  subscriptions: Subscriptions,
  events: readonly ShardEvent[],
): Sliced<Map<Subscription, ShardEvent[]>> {
  const matched = new Map<Subscription, ShardEvent[]>();
  const found: Subscription[] = [];
  let matches = 0;
  for (const event of events) {
    subscriptions.match(newSpan(event.key), found);
    for (const subscription of found) {
      if (!event.passes(subscription.spec.flags)) continue;
      if (matched.get(subscription)?.push(event) === undefined) matched.set(subscription, [event]);
    }
    matches += 1 + found.length;
    if (matches < MATCHES_PER_STEP) continue;
    matches = 0;
    yield;
  }
  return matched;
}

function isSlow(state: WatcherState): boolean {
  return state === "behind" || state === "waiting" || state === "parked";
}
