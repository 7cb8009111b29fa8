// Watchers that need the same groups, and move through the revisions together.

import { assert } from "../../base/assert.ts";
import type { Sliced } from "../../base/sliced.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type * as pb from "../../proto/gen/shardpb.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { Subscriptions } from "../../state/mvcc/watch/subscriptions.ts";
import {
  type GroupHandle,
  NO_END,
  type Subscription,
  type Watcher,
  type WatchOwner,
} from "../../state/mvcc/watch/watcher.ts";
import { EventDelivery } from "./event-delivery.ts";
import { type FeedReader, GroupFeed, type GroupFeedOptions, memoryOf } from "./group-feed.ts";
import { findLargeRevision, shedding } from "./large-revision.ts";

/** The memory of a range in its lane, and in each feed that has yet to register it. */
const RANGE_BYTES = 120;
const UNSENT_RANGE_BYTES = 30;

export interface WatchLaneOptions {
  readonly feeds: GroupFeedOptions;
  /** The control group's store, which has the compaction point. */
  readonly store: KvStore;
  readonly hashSeed: number;
  readonly rangeMemory: MemoryAccount;
  /** The most memory for the received events of one revision. */
  readonly revisionBytesMax: number;
  /** Both must make the watcher leave. */
  readonly onRefused: (watcher: Watcher) => void;
  readonly onCompacted: (watcher: Watcher) => void;
}

/** A revision that a lane must reach, even if it has no events. The ledger has it already. */
export interface Goal {
  readonly revision: number;
  /** Called between deliveries, when the lane is there or has become empty. */
  readonly reached?: () => void;
}

/**
 * Delivers a revision once all its feeds are complete up to there. Without events or goals it asks
 * for nothing, so `position` may be old.
 *
 * Invariant: a watcher has had exactly its events up to `position` or below its `from`.
 * Invariant: `position` <= `reached` <= the ledger's revision.
 */
export class WatchLane implements GroupHandle, FeedReader {
  position = 0;
  /** The end of the delivery in progress; otherwise `position`. */
  reached = 0;
  readonly wake: () => void;
  /** Each owner's watchers, and a revision beyond which none of them was when it joined. */
  readonly owners = new Map<WatchOwner, { watchers: number; joinedAt: number }>();
  readonly #options: WatchLaneOptions;
  readonly #isLive: boolean;
  readonly #feeds: readonly GroupFeed[];
  readonly #subscriptions: Subscriptions;
  readonly #delivery: EventDelivery;
  readonly #ranges = new Map<Subscription, pb.WatchedRange>();
  #lastRangeId = 0;
  /** After this revision, the feeds have the events of all ranges. */
  #coveredAfter = 0;
  /** Ascending. */
  readonly #goals = new Set<Goal>();
  readonly #holds = new Set<Goal>();
  /** The highest revision that a goal or an event has needed. */
  #needed = 0;
  #work: Sliced<void> | null = null;
  #isClosed = false;

  /** `wake` must schedule calls of `step`. */
  constructor(
    options: WatchLaneOptions,
    groups: readonly number[],
    isLive: boolean,
    wake: () => void,
  ) {
    this.#options = options;
    this.#isLive = isLive;
    this.wake = wake;
    this.#feeds = groups.map((group) => new GroupFeed(options.feeds, group, this));
    this.#subscriptions = new Subscriptions(options.hashSeed);
    this.#delivery = new EventDelivery(this.#subscriptions, isLive, options.onRefused);
  }

  /** True if it has no watchers and no work. It may then begin again at any position. */
  get isUnused(): boolean {
    return this.#ranges.size === 0 && this.#work === null;
  }

  /** True if events or goals wait. */
  get isBehind(): boolean {
    return !this.isUnused && this.position < this.#needed;
  }

  /** The number of its watchers while it waits for a group that does not answer; otherwise 0. */
  get stalledWatchers(): number {
    const { revision } = this.#options.feeds.ledger;
    const isStalled = this.#feeds.some((feed) => feed.failures > 0 && feed.complete() < revision);
    return isStalled ? this.#subscriptions.watchers : 0;
  }

  ranges(): Iterable<pb.WatchedRange> {
    return this.#ranges.values();
  }

  /** Watchers may leave during the iteration. */
  *watchers(): Generator<Watcher> {
    for (const { watchers } of this.#ranges.keys()) {
      for (const watcher of watchers.slice()) if (watcher?.group === this) yield watcher;
    }
  }

  /** Adds a watcher whose `from` is beyond `reached`. An unused lane begins at `position`. */
  join(watcher: Watcher, position: number): void {
    if (this.isUnused) this.#restart(position);
    assert(watcher.from > this.reached, "watch: the lane is past the start revision");
    const after = Math.min(watcher.from - 1, this.#options.feeds.ledger.revision);
    const owned = this.owners.get(watcher.owner) ?? { watchers: 0, joinedAt: 0 };
    this.owners.set(watcher.owner, owned);
    owned.watchers += 1;
    owned.joinedAt = Math.max(owned.joinedAt, after);
    watcher.group = this;
    this.#subscriptions.join(watcher);
    if (!this.#ranges.has(watcher.subscription!)) this.#addRange(watcher.subscription!);
    else if (after >= this.#coveredAfter) return;
    this.#coveredAfter = Math.max(this.#coveredAfter, after);
    for (const feed of this.#feeds) feed.rewind(after);
    this.wake();
  }

  /** Removes a watcher, which can continue elsewhere at its `from`. */
  leave(watcher: Watcher): void {
    const subscription = watcher.subscription!;
    watcher.from = Math.max(watcher.from, this.position + 1);
    watcher.group = null;
    this.#subscriptions.leave(watcher);
    if (--this.owners.get(watcher.owner)!.watchers === 0) this.owners.delete(watcher.owner);
    if (subscription.watchers.length > 0) return;
    for (const feed of this.#feeds) feed.remove(this.#ranges.get(subscription)!);
    this.#ranges.delete(subscription);
    this.#options.rangeMemory.release(this.#rangeBytes);
    if (this.#ranges.size === 0) this.wake();
  }

  /** Asks the quiet groups too, until the lane has reached the goal. */
  seek(goal: Goal): void {
    this.#goals.add(goal);
    this.#needed = Math.max(this.#needed, goal.revision);
    this.wake();
  }

  /** Delivers nothing beyond the goal until `release`. */
  hold(goal: Goal): void {
    this.#holds.add(goal);
  }

  /** Ends `seek` and `hold`. */
  release(goal: Goal): void {
    this.#goals.delete(goal);
    if (this.#holds.delete(goal)) this.wake();
  }

  /** Delivers nothing more. The caller moves the watchers. */
  close(): void {
    this.#isClosed = true;
    this.#work?.return();
    this.#work = null;
    for (const feed of this.#feeds) feed.reset();
  }

  /** Works for less than a millisecond. Returns false if it has to wait for `wake`. */
  step(nowMs: number): boolean {
    if (this.#work === null) {
      const [goal] = this.#goals;
      if (goal !== undefined && (goal.revision <= this.position || this.isUnused)) {
        this.#goals.delete(goal);
        goal.reached?.();
        return true;
      }
      if (this.isUnused) this.#restart(0);
      else if (!this.#isClosed) this.#work = this.#nextWork(nowMs);
    }
    if (this.#work === null) return false;
    if (this.#work.next().done === true) {
      this.#work = null;
      this.position = this.reached;
    }
    return true;
  }

  #nextWork(nowMs: number): Sliced<void> | null {
    const { revision } = this.#options.feeds.ledger;
    const { compactRevision } = this.#options.store;
    const large = findLargeRevision(this.#feeds, this.#options.revisionBytesMax);
    if (large !== null) return shedding(this.#feeds, this.#subscriptions, large);
    let last = revision;
    let lostBelow = 0;
    for (const hold of this.#holds) last = Math.min(last, hold.revision);
    for (const feed of this.#feeds) {
      last = Math.min(last, feed.complete());
      lostBelow = Math.max(lostBelow, feed.lostBelow);
      // A quiet lane must pass the compaction point before the groups compact.
      this.#needed = Math.max(this.#needed, feed.newest, compactRevision);
    }
    for (const feed of this.#feeds)
      feed.drive(Math.min(this.#needed, revision), this.#isLive, nowMs);
    if (last > this.position) return this.#delivering(last);
    return lostBelow > 0 && lostBelow <= compactRevision ? this.#skipping(lostBelow - 1) : null;
  }

  *#delivering(last: number): Sliced<void> {
    const { store, feeds } = this.#options;
    this.reached = last;
    const parts = this.#feeds.map((feed) => feed.take(last)).filter((part) => part.length > 0);
    if (parts.length === 0) return;
    // The events, and their copy for one subscription.
    const bytes = 2 * parts.reduce((sum, part) => sum + memoryOf(part), 0);
    feeds.eventMemory.take(bytes);
    try {
      // The groups compact later than the control group. History must not show the difference.
      yield* this.#delivery.deliver(parts, this.#isLive ? 0 : store.compactRevision);
    } finally {
      feeds.eventMemory.release(bytes);
    }
  }

  /** Cancels the watchers that need a revision up to `last`, which is compacted. */
  *#skipping(last: number): Sliced<void> {
    this.reached = last;
    for (const feed of this.#feeds) {
      feed.skipTo(last);
      feed.take(last);
    }
    for (const watcher of this.watchers()) {
      if (watcher.from <= last) this.#options.onCompacted(watcher);
      yield;
    }
  }

  #restart(position: number): void {
    this.position = this.reached = this.#coveredAfter = position;
    for (const feed of this.#feeds) {
      feed.reset();
      feed.skipTo(position);
    }
  }

  #addRange(subscription: Subscription): void {
    const { key, end, flags } = subscription.spec;
    const id = ++this.#lastRangeId;
    const range = { id, key, rangeEnd: end ?? NO_END, isOneKey: end === null, flags };
    this.#ranges.set(subscription, range);
    this.#options.rangeMemory.take(this.#rangeBytes);
    for (const feed of this.#feeds) feed.add(range);
  }

  get #rangeBytes(): number {
    return RANGE_BYTES + UNSENT_RANGE_BYTES * this.#feeds.length;
  }
}
