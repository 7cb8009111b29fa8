import { assert } from "../../../base/assert.ts";
import { Queue } from "../../../base/queue.ts";
import type { Clock } from "../../../platform/clock.ts";
import type { DiskWait } from "../../../platform/disk-reads.ts";
import type { KvStore } from "../store/store.ts";
import { CatchUp } from "./catch-up.ts";
import { WatcherGroup } from "./watcher-group.ts";
import { setState, type Watcher, type WatcherState, type WatchOwner } from "./watcher.ts";

/** Watchers that are added or removed in one step: 0.1 ms. */
const WATCHERS_PER_STEP = 64;
/** Kinds of work that `stepOthers` runs round-robin. */
const OTHER_WORK = 4;
/** All live watchers share a wait for a prev_kv for this long. A healthy disk needs far less. */
export const SHARED_WAIT_MS = 100;

export interface WatchHubOptions {
  readonly store: KvStore;
  /** A seed that clients cannot predict. */
  readonly hashSeed: number;
  /** Called whenever there is work for `stepLive` or `stepOthers`. */
  readonly onWork: () => void;
  /**
   * The clock that limits to `SHARED_WAIT_MS` how long one disk read delays all live watchers.
   * Without it, they all wait until the read ends.
   */
  readonly clock?: Pick<Clock, "startTimer">;
}

/** What streams need of a hub. A sharded cluster has another one, which reads other members. */
export type WatcherHub = Omit<WatchHub, "position">;

/** Gets the revision at which the live watchers stand; null if a sharded hub has given up. */
export type OnDelivered = (revision: number | null) => void;

/**
 * All watchers of a store (etcd: watchableStore). Live watchers receive new changes. Watchers that
 * are behind first receive the stored history, and then become live.
 *
 * Invariant: a watcher receives its events in revision order, without gaps or duplicates.
 * Invariant: a watcher is in at most one group.
 * Invariant: a parked watcher is in no group, so no group's view is held for it.
 */
export class WatchHub {
  readonly #store: KvStore;
  readonly #onWork: () => void;
  readonly #live: WatcherGroup;
  readonly #catchUp: CatchUp;
  /** Watchers not yet assigned to the live group or to catch-up. */
  readonly #arrivals = new Set<Watcher>();
  /** Watchers of closed streams, removed in steps. */
  readonly #leaving = new Queue<Iterator<Watcher>>();
  /** Parked watchers whose owner has capacity again, resumed in steps. */
  readonly #resuming = new Queue<Iterator<Watcher | null>>();
  readonly #removeOne = (watcher: Watcher): void => this.remove(watcher);
  readonly #resumeOne = (watcher: Watcher | null): void => {
    if (watcher?.state === "parked") this.#arrive(watcher);
  };
  /** The calls of `whenDelivered` that wait, oldest first. */
  readonly #due = new Queue<{ readonly revision: number; readonly done: OnDelivered }>();
  readonly #clock: WatchHubOptions["clock"];
  /** The wait of the live group for which a timer runs. */
  #timedWait: DiskWait | null = null;
  #nextWork = 0;
  #watchers = 0;
  #slow = 0;

  constructor({ store, hashSeed, onWork, clock }: WatchHubOptions) {
    this.#clock = clock;
    this.#store = store;
    this.#onWork = onWork;
    const groupOptions = {
      store,
      hashSeed,
      onScheduled: (watcher: Watcher) => this.#setState(watcher, "scheduled"),
      onRefused: (watcher: Watcher) => this.#setState(watcher, "parked"),
    };
    const onJoined = (watcher: Watcher): void => this.#setState(watcher, "live");
    this.#live = new WatcherGroup(
      {
        store: groupOptions.store,
        hashSeed: groupOptions.hashSeed,
        onScheduled: groupOptions.onScheduled,
        onRefused: groupOptions.onRefused,
        onWork,
        onJoined,
      },
      store.currentRevision,
    );
    this.#catchUp = new CatchUp({
      store: groupOptions.store,
      hashSeed: groupOptions.hashSeed,
      onScheduled: groupOptions.onScheduled,
      onRefused: groupOptions.onRefused,
      onWork,
      live: this.#live,
      onJoined: (watcher) => this.#setState(watcher, "behind"),
      onCaughtUp: (watcher) => this.#live.join(watcher),
      onLost: (watcher) => this.#arrive(watcher),
    });
  }

  /** Watchers that were added and not removed. */
  get watchers(): number {
    return this.#watchers;
  }

  /** Number of watchers that are behind, waiting or parked. */
  get slowWatchers(): number {
    return this.#slow;
  }

  /** Live watchers have had all events up to this revision. */
  get position(): number {
    return this.#live.isEmpty ? this.#store.currentRevision : this.#live.position;
  }

  /** Revisions whose events wait to go out to live watchers. */
  get pendingRevisions(): number {
    return this.#store.currentRevision - this.position;
  }

  /** This live watcher has had all events up to the returned revision. */
  positionOf(_watcher: Watcher): number {
    return this.position;
  }

  /** Calls `done` when the owner's live watchers have had all events up to the present revision. */
  whenDelivered(_owner: WatchOwner, done: OnDelivered): void {
    const revision = this.#store.currentRevision;
    if (this.position >= revision) done(this.position);
    else this.#due.push({ revision, done });
  }

  /** The store has a new revision. */
  published(nowMs: number): void {
    if (this.#live.isEmpty) return;
    this.#live.pin(nowMs);
    this.#onWork();
  }

  /** Adds a watcher, which will get all events from revision `from` > 0 on. */
  add(watcher: Watcher, from: number): void {
    watcher.from = from;
    this.#watchers += 1;
    if (from > this.#store.currentRevision) this.#joinLive(watcher);
    else this.#arrive(watcher);
  }

  /**
   * Call after `bumpRevision`, with the revision before it. A watcher that starts beyond the next
   * revision has seen events that this store lacks, so it gets the compaction error.
   */
  bumped(revision: number): void {
    for (const watcher of this.#live.scheduled()) {
      if (watcher.from <= revision + 1 || watcher.from >= this.#store.compactRevision) continue;
      this.#live.leave(watcher);
      this.#arrive(watcher);
    }
  }

  /** Removes a watcher; it gets nothing more. */
  remove(watcher: Watcher): void {
    if (watcher.state === "gone") return;
    this.#detach(watcher);
    this.#setState(watcher, "gone");
    this.#watchers -= 1;
    // Let `stepLive` release the view that the live group no longer needs.
    if (this.#live.isEmpty) this.#onWork();
  }

  /**
   * Removes many watchers, in steps. Until then their owner has to accept events and ignore them.
   */
  removeAll(watchers: Iterator<Watcher>): void {
    this.#leaving.push(watchers);
    this.#onWork();
  }

  /**
   * Resumes parked watchers, in steps, after their owner has regained capacity. Null resumes
   * nothing, and counts as work that the iterator has done.
   */
  resumeAll(watchers: Iterator<Watcher | null>): void {
    this.#resuming.push(watchers);
    this.#onWork();
  }

  /** Records that a parked watcher's owner has itself sent all events up to `revision`. */
  advanceParked(watcher: Watcher, revision: number): void {
    assert(watcher.state === "parked", "watch: only a parked watcher may be advanced by its owner");
    watcher.from = revision + 1;
  }

  /** Sends events to live watchers for well below a millisecond; false when there are no more. */
  stepLive(nowMs: number): boolean {
    const live = this.#live;
    if (live.checkHistoryLost(nowMs)) this.#evictLive();
    let isBusy = false;
    if (live.isEmpty && live.isIdle) live.close();
    else isBusy = live.step(this.#store.currentRevision, nowMs);
    if (live.wait !== null && live.wait !== this.#timedWait) this.#limitWait(live.wait);
    const due = this.#due;
    // A watcher that has just got newer events must not be told of an older revision.
    while (due.size > 0 && !live.isFlushing && due.peek()!.revision <= this.position) {
      due.shift()!.done(this.position);
    }
    // A watcher that was full for a moment keeps its share. With less it would never catch up.
    return isBusy || this.#stepResuming() || this.#catchUp.stepNear(nowMs);
  }

  /**
   * Resumes some parked watchers, and then assigns some arrivals to the live group or to catch-up.
   * Returns false if nothing was queued for resumption.
   */
  #stepResuming(): boolean {
    if (!this.#stepQueue(this.#resuming, this.#resumeOne)) return false;
    this.#assignArrivals();
    return true;
  }

  /** If the disk stalls, the watchers that need it go on waiting in catch-up. */
  #limitWait(wait: DiskWait): void {
    this.#timedWait = wait;
    this.#clock?.startTimer(SHARED_WAIT_MS, () => {
      if (this.#live.wait !== wait) return;
      this.#timedWait = null;
      this.#onWork();
      for (const watcher of this.#live.dropWaiting()) this.#arrive(watcher);
    });
  }

  /** Runs one step of assignment, catch-up, resumption or removal. Returns false if idle. */
  stepOthers(nowMs: number): boolean {
    for (let tried = 0; tried < OTHER_WORK; tried += 1) {
      this.#nextWork = (this.#nextWork + 1) % OTHER_WORK;
      if (this.#stepOther(this.#nextWork, nowMs)) return true;
    }
    return false;
  }

  #stepOther(work: number, nowMs: number): boolean {
    switch (work) {
      case 0:
        return this.#assignArrivals();
      case 1:
        return this.#catchUp.step(nowMs);
      case 2:
        return this.#stepQueue(this.#resuming, this.#resumeOne);
      default:
        return this.#stepQueue(this.#leaving, this.#removeOne);
    }
  }

  /** Assigns a batch of arrivals. Returns false if there were none. */
  #assignArrivals(): boolean {
    let left = WATCHERS_PER_STEP;
    for (const watcher of this.#arrivals) {
      if (left === 0) break;
      left -= 1;
      this.#arrivals.delete(watcher);
      const { compactRevision, currentRevision } = this.#store;
      if (watcher.from < compactRevision) {
        this.#setState(watcher, "compacted");
        watcher.owner.compacted(watcher, compactRevision);
      } else if (watcher.from > currentRevision) this.#joinLive(watcher);
      else this.#catchUp.add(watcher);
    }
    return left < WATCHERS_PER_STEP;
  }

  /** Calls `act` for a batch of queued watchers. Returns false if the queue is empty. */
  #stepQueue<T>(iterators: Queue<Iterator<T>>, act: (watcher: T) => void): boolean {
    const iterator = iterators.peek();
    if (iterator === undefined) return false;
    for (let left = WATCHERS_PER_STEP; left > 0; left -= 1) {
      const { value, done } = iterator.next();
      if (done === true) {
        iterators.shift();
        return true;
      }
      act(value);
    }
    return true;
  }

  /** Reassigns the live watchers after their view expired and their history was compacted. */
  #evictLive(): void {
    for (let watcher = this.#live.first; watcher !== null; watcher = this.#live.first) {
      if (watcher.subscription !== null) watcher.from = this.#live.position + 1;
      // Watchers that wait for a future revision are not behind.
      else if (watcher.from > this.#store.currentRevision) break;
      this.#live.leave(watcher);
      this.#arrive(watcher);
    }
  }

  #joinLive(watcher: Watcher): void {
    const live = this.#live;
    if (live.isEmpty && live.isIdle) live.restart(this.#store.currentRevision);
    live.join(watcher);
  }

  #arrive(watcher: Watcher): void {
    this.#setState(watcher, "waiting");
    this.#arrivals.add(watcher);
    this.#onWork();
  }

  #detach(watcher: Watcher): void {
    if (watcher.group !== null) watcher.group.leave(watcher);
    else if (watcher.state === "waiting") {
      this.#arrivals.delete(watcher);
      this.#catchUp.forget(watcher);
    }
  }

  #setState(watcher: Watcher, state: WatcherState): void {
    this.#slow += setState(watcher, state);
  }
}
