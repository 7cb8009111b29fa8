// The watch hub of a sharded cluster (docs/design/shards.md). Streams and backpressure are the
// usual ones.
//
//     FeedServer ──▶ GroupFeed ──▶ WatchLane ──▶ streams
//     on a replica   one for each  live, near and far: for each group,
//                    group         and for all groups together

import { Queue } from "../../base/queue.ts";
import type { Sliced } from "../../base/sliced.ts";
import type { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { EMPTY_BYTES } from "../../proto/wire.ts";
import { NEAR_REVISIONS } from "../../state/mvcc/watch/catch-up.ts";
import type { OnDelivered, WatcherHub, WatchHubOptions } from "../../state/mvcc/watch/hub.ts";
import {
  NO_END,
  setState,
  type Watcher,
  type WatcherState,
  type WatchOwner,
} from "../../state/mvcc/watch/watcher.ts";
import type { Flow } from "../api/flows.ts";
import type { Ledger } from "../protocol/ledger.ts";
import type { Routing } from "../protocol/routing.ts";
import type { GroupFeedOptions } from "./group-feed.ts";
import { LaneCatchUp } from "./lane-catch-up.ts";
import { LaneProgress } from "./lane-progress.ts";
import { WatchLane, type WatchLaneOptions } from "./watch-lane.ts";

const ALL_GROUPS = -1;
/** A progress request is ignored after so many election timeouts: enough to try every replica. */
const PROGRESS_TIMEOUTS = 3;

export interface ShardHubOptions extends WatchHubOptions {
  readonly feeds: GroupFeedOptions;
  readonly memory: MemoryBudget;
}

/** The lanes of the watchers that need the same groups. */
interface Lanes {
  readonly live: WatchLane;
  readonly near: LaneCatchUp;
  readonly far: LaneCatchUp;
}

/**
 * Assigns watchers to lanes. A watcher needs either one group or all of them, and shares a lane
 * only with watchers that need the same. So a dead group delays no others.
 *
 * Invariant: a watcher outside a lane has had exactly its events below `from`.
 * Invariant: a lane delivers no revision that was written under a later routing than its own.
 */
export class ShardHub implements WatcherHub {
  watchers = 0;
  readonly #options: ShardHubOptions;
  readonly #laneOptions: WatchLaneOptions;
  readonly #ledger: Ledger;
  readonly #progress: LaneProgress;
  #routing: Routing;
  /** By group, or ALL_GROUPS. */
  readonly #lanes = new Map<number, Lanes>();
  /** With those of an earlier routing, until their watchers have moved. */
  readonly #live = new Set<WatchLane>();
  readonly #dueLive = new Set<WatchLane>();
  readonly #dueCatchUps = new Set<LaneCatchUp>();
  /** Each adds, moves or removes one watcher per step. */
  readonly #jobs = new Queue<Sliced<void>>();
  #slow = 0;
  #isTicking = false;

  constructor(options: ShardHubOptions) {
    const { feeds, store, hashSeed, memory } = options;
    this.#options = options;
    this.#ledger = feeds.ledger;
    this.#routing = feeds.ledger.routing;
    this.#progress = new LaneProgress(feeds.ledger, this.#live, memory.account("watchers"));
    this.#laneOptions = {
      feeds,
      store,
      hashSeed,
      rangeMemory: memory.account("watchers"),
      // A delivery copies the events, and they then wait in their connection.
      revisionBytesMax: Math.min(memory.replyBytesMax / 2, 2 * memory.capBytes("connections")),
      onRefused: (watcher) => this.#detach(watcher, "parked"),
      onCompacted: (watcher) => this.#cancel(watcher),
    };
  }

  get slowWatchers(): number {
    return [...this.#live].reduce((sum, lane) => sum + lane.stalledWatchers, this.#slow);
  }

  get pendingRevisions(): number {
    const behind = [...this.#live].filter((lane) => lane.isBehind);
    return Math.max(0, ...behind.map((lane) => this.#ledger.revision - lane.position));
  }

  positionOf({ group, from }: Watcher): number {
    return Math.max((group as WatchLane).position, Math.min(from - 1, this.#ledger.revision));
  }

  whenDelivered(owner: WatchOwner, done: OnDelivered): void {
    const { flows, electionTimeoutMs } = this.#options.feeds;
    this.#progress.add(owner, flows.nowMs + PROGRESS_TIMEOUTS * electionTimeoutMs, done);
  }

  published(): void {
    if (this.#routing !== this.#ledger.routing) this.#reroute();
    for (const lane of this.#live) if (!lane.isUnused) lane.wake();
  }

  add(watcher: Watcher, from: number): void {
    watcher.from = from;
    this.watchers += 1;
    if (from > this.#ledger.revision) this.#place(watcher, this.#ledger.revision);
    else {
      this.#detach(watcher, "waiting");
      this.#start(this.#admitting([watcher], "waiting"));
    }
    if (!this.#isTicking) this.#options.feeds.flows.run(this.#ticking(), () => {});
  }

  remove(watcher: Watcher): void {
    if (watcher.state === "gone") return;
    this.#detach(watcher, "gone");
    this.watchers -= 1;
  }

  removeAll(watchers: Iterator<Watcher>): void {
    this.#start(this.#removing({ [Symbol.iterator]: () => watchers }));
  }

  resumeAll(watchers: Iterator<Watcher | null>): void {
    this.#start(this.#admitting({ [Symbol.iterator]: () => watchers }, "parked"));
  }

  advanceParked(watcher: Watcher, revision: number): void {
    watcher.from = revision + 1;
  }

  /** Only a federation skips revisions, and a sharded cluster cannot be part of one. */
  bumped(): void {}

  stepLive(nowMs: number): boolean {
    return stepNext(this.#dueLive, nowMs);
  }

  stepOthers(nowMs: number): boolean {
    const job = this.#jobs.shift();
    if (job?.next().done === false) this.#jobs.push(job);
    return stepNext(this.#dueCatchUps, nowMs) || job !== undefined;
  }

  *#ticking(): Flow<void> {
    const { flows, heartbeatMs } = this.#options.feeds;
    this.#isTicking = true;
    while (this.watchers > 0) {
      yield* flows.sleep(heartbeatMs);
      this.#progress.expire(flows.nowMs);
      for (const { live, near, far } of this.#lanes.values()) {
        for (const lane of [live, near.lane, far.lane]) if (!lane.isUnused) lane.wake();
      }
    }
    this.#isTicking = false;
  }

  #start(job: Sliced<void>): void {
    this.#jobs.push(job);
    this.#options.onWork();
  }

  *#removing(watchers: Iterable<Watcher>): Sliced<void> {
    for (const watcher of watchers) {
      this.remove(watcher);
      yield;
    }
  }

  /** Lets the watchers that are still in `state` catch up. */
  *#admitting(watchers: Iterable<Watcher | null>, state: WatcherState): Sliced<void> {
    for (const watcher of watchers) {
      if (watcher?.state !== state) continue;
      if (watcher.from < this.#options.store.compactRevision) this.#cancel(watcher);
      else this.#catchUp(watcher);
      yield;
    }
  }

  /** After a split or a new rule, all watchers continue in new lanes. */
  #reroute(): void {
    this.#routing = this.#ledger.routing;
    for (const { live, near, far } of this.#lanes.values()) {
      live.close();
      this.#start(this.#moving(live, near.close().concat(far.close())));
    }
    this.#lanes.clear();
  }

  *#moving(live: WatchLane, behind: readonly Watcher[]): Sliced<void> {
    for (const watcher of live.watchers()) {
      this.#place(watcher, live.position);
      yield;
    }
    this.#live.delete(live);
    for (const watcher of behind) {
      if (watcher.state === "behind") this.#catchUp(watcher);
      yield;
    }
  }

  /** Makes a watcher live if it can. It has had its events up to `position` at least. */
  #place(watcher: Watcher, position: number): void {
    this.#detach(watcher, "live");
    const { live } = this.#lanesOf(watcher);
    const fits = live.isUnused ? this.#isNear(position) : watcher.from > live.reached;
    // Events from before a new rule may be in any group, but later ones need only their own.
    if (fits && watcher.from >= this.#routing.table.since) live.join(watcher, position);
    else this.#catchUp(watcher);
  }

  #catchUp(watcher: Watcher): void {
    this.#detach(watcher, "behind");
    const { near, far } = this.#lanesOf(watcher);
    (this.#isNear(watcher.from) ? near : far).add(watcher);
  }

  #isNear(revision: number): boolean {
    return this.#ledger.revision - revision <= NEAR_REVISIONS;
  }

  #cancel(watcher: Watcher): void {
    this.#detach(watcher, "compacted");
    watcher.owner.compacted(watcher, this.#options.store.compactRevision);
  }

  #detach(watcher: Watcher, state: WatcherState): void {
    watcher.group?.leave(watcher);
    this.#slow += setState(watcher, state);
  }

  #lanesOf({ spec: { key, end }, from }: Watcher): Lanes {
    const routing = this.#routing;
    const keys = { key, rangeEnd: end ?? EMPTY_BYTES };
    const groups = end === NO_END ? routing.all : routing.groupsOf(keys, from);
    const name = groups.length === 1 ? groups[0]! : ALL_GROUPS;
    if (!this.#lanes.has(name)) this.#lanes.set(name, this.#newLanes(groups));
    return this.#lanes.get(name)!;
  }

  #newLanes(groups: readonly number[]): Lanes {
    const live: WatchLane = new WatchLane(this.#laneOptions, groups, true, () => {
      this.#dueLive.add(live);
      this.#options.onWork();
    });
    this.#live.add(live);
    return { live, near: this.#newCatchUp(groups, live), far: this.#newCatchUp(groups, live) };
  }

  #newCatchUp(groups: readonly number[], live: WatchLane): LaneCatchUp {
    const catchUp: LaneCatchUp = new LaneCatchUp({
      ledger: this.#ledger,
      lane: new WatchLane(this.#laneOptions, groups, false, () => {
        this.#dueCatchUps.add(catchUp);
        this.#options.onWork();
      }),
      live,
      onReplayed: (watcher, position) => this.#place(watcher, position),
    });
    return catchUp;
  }
}

/** Runs one step, round robin. Returns false if nothing was due. */
function stepNext<T extends { step(nowMs: number): boolean }>(due: Set<T>, nowMs: number): boolean {
  const [next] = due;
  if (next === undefined) return false;
  due.delete(next);
  if (next.step(nowMs)) due.add(next);
  return true;
}
