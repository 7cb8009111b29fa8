// The watch hub of a sharded cluster. Streams, progress and backpressure are the usual ones.

import type { Sliced } from "../../../base/sliced.ts";
import { joinBytes } from "../../../base/span.ts";
import type { WatcherHub, WatchHubOptions } from "../../../state/mvcc/watch/hub.ts";
import { type Watcher, type WatcherState, WatchFlag } from "../../../state/mvcc/watch/watcher.ts";
import { type EventFetchOptions, type Fetched, fetchEvents } from "./event-fetch.ts";
import type { ShardEvent } from "./event-fetch.ts";
import { Failure, type Flow } from "./flows.ts";

/** Watchers at most this many revisions behind have their own lane, as in an unsharded member. */
const NEAR_REVISIONS = 10_000;
/** A response with history ends at a revision after this many bytes, or etcd's 1,000 revisions. */
const BATCH_BYTES = 2 * 1024 * 1024;
const BATCH_REVISIONS = 1000;
/** Matches of a watcher with an event in one step: about 0.1 ms. */
const MATCHES_PER_STEP = 2000;
/** The pause of a lane whose last round has moved no watcher on, in ms. */
const RETRY_MS = 50;

/** Watchers that are served together, in rounds: fetch, then deliver. */
interface Lane {
  readonly watchers: Set<Watcher>;
  isFetching: boolean;
  delivering: Sliced<void> | null;
}

/**
 * Live watchers share one round for each batch of new revisions. A watcher whose shard does not
 * answer, or has too much, leaves them and catches up in another lane.
 *
 * Invariant: a watcher has had exactly its events below `from`, in order.
 * Invariant: a live watcher has had all its events up to `position`, which never decreases.
 */
export class ShardHub implements WatcherHub {
  watchers = 0;
  slowWatchers = 0;
  readonly #options: EventFetchOptions & WatchHubOptions;
  readonly #live = newLane();
  readonly #near = newLane();
  readonly #far = newLane();
  #position = 0;
  /** True if the live lane has a watcher that is not live yet. */
  #hasJoiners = false;

  constructor(options: EventFetchOptions & WatchHubOptions) {
    this.#options = options;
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
    const isCurrent = this.position >= this.#options.ledger.revision && !this.#hasJoiners;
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
    if (lane === this.#live) this.#hasJoiners = false;
    else this.#dropCompacted(lane);
    const watchers = [...lane.watchers];
    lane.isFetching = true;
    this.#options.flows.run(this.#fetch(watchers), (fetched) => {
      if (fetched instanceof Failure) return;
      lane.isFetching = false;
      lane.delivering = this.#deliverAll(lane, watchers, fetched);
      this.#options.onWork();
    });
    return true;
  }

  *#fetch(watchers: readonly Watcher[]): Flow<Fetched> {
    const fetched = yield* fetchEvents(this.#options, watchers);
    const isStuck = (watcher: Watcher): boolean =>
      watcher.state === "waiting" && fetched.completeFor(watcher) < watcher.from;
    if (watchers.length > 0 && watchers.every(isStuck)) yield* this.#options.flows.sleep(RETRY_MS);
    return fetched;
  }

  #dropCompacted(lane: Lane): void {
    const { compactRevision } = this.#options.store;
    for (const watcher of lane.watchers) {
      if (watcher.from >= compactRevision) continue;
      this.#move(watcher, null, "compacted");
      watcher.owner.compacted(watcher, compactRevision);
    }
  }

  *#deliverAll(lane: Lane, watchers: readonly Watcher[], fetched: Fetched): Sliced<void> {
    const isLive = lane === this.#live;
    let matches = 0;
    for (const watcher of watchers) {
      if (!lane.watchers.has(watcher)) continue;
      const last = fetched.completeFor(watcher);
      const events = fetched.events.filter(
        (event) => event.revision <= last && event.isFor(watcher),
      );
      const isTaken = this.#deliver(watcher, events, isLive);
      if (isTaken) watcher.from = Math.max(watcher.from, last + 1);
      // Delivering may have ended the stream.
      if (!lane.watchers.has(watcher)) continue;
      if (!isTaken) this.#move(watcher, null, "parked");
      else if (watcher.from <= fetched.target) this.#fallBehind(watcher);
      else if (!isLive) this.#move(watcher, this.#live, "behind");
      else if (watcher.state !== "live") this.#move(watcher, this.#live, "live");
      matches += 1 + fetched.events.length;
      if (matches < MATCHES_PER_STEP) continue;
      matches = 0;
      yield;
    }
    if (isLive) this.#position = Math.max(this.#position, fetched.target);
  }

  /** Returns false if the stream is full. `from` is then the first revision that it has refused. */
  #deliver(watcher: Watcher, events: readonly ShardEvent[], isLive: boolean): boolean {
    // The shards compact later than the control group. History must not show the difference.
    const prevFrom = isLive ? 0 : this.#options.store.compactRevision;
    const withPrev = (watcher.spec.flags & WatchFlag.prevKv) !== 0;
    const revisionsMax = isLive ? 1 : BATCH_REVISIONS;
    let [parts, eventBytes, revisions]: [Uint8Array[], number, number] = [[], 0, 0];
    for (const [at, event] of events.entries()) {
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
    for (const lane of [this.#live, this.#near, this.#far]) {
      if (lane === to) lane.watchers.add(watcher);
      else lane.watchers.delete(watcher);
    }
    watcher.owner.liveWatchers += Number(state === "live") - Number(watcher.state === "live");
    this.slowWatchers += Number(isSlow(state)) - Number(isSlow(watcher.state));
    watcher.state = state;
    this.#hasJoiners ||= state === "behind";
    if (to !== null && state !== "live") this.#options.onWork();
  }
}

function newLane(): Lane {
  return { watchers: new Set(), isFetching: false, delivering: null };
}

function isSlow(state: WatcherState): boolean {
  return state === "behind" || state === "waiting" || state === "parked";
}
