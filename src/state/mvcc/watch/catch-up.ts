import type { KvStore } from "../store/store.ts";
import { WatcherGroup, type WatcherGroupOptions } from "./watcher-group.ts";
import type { Watcher } from "./watcher.ts";

/**
 * Watchers at most this many revisions behind get their own lane, so long replays do not delay
 * them.
 */
export const NEAR_REVISIONS = 10_000;
/** Groups per lane: one running, and one for watchers that need revisions it has already passed. */
const GROUPS_PER_LANE = 2;
/** Groups that wait for the disk do not count, up to this many in all. Each can hold some MiB. */
export const GROUPS_PER_LANE_MAX = 8;
/** Watchers that are moved in one step: 0.1 ms. */
const WATCHERS_PER_STEP = 64;

export interface CatchUpOptions extends WatcherGroupOptions {
  readonly live: WatcherGroup;
  /** A watcher has caught up with the live group, and continues at its `from`. */
  readonly onCaughtUp: (watcher: Watcher) => void;
  /** The history that a watcher needs may have been compacted away. */
  readonly onLost: (watcher: Watcher) => void;
}

/**
 * Replays history to watchers that are behind (etcd: unsynced) until they reach the live group.
 * Watchers that are near and far behind use separate lanes. Watchers in a group share one scan,
 * which starts at the lowest revision that any of them needs.
 */
export class CatchUp {
  readonly #options: CatchUpOptions;
  readonly #near: Lane;
  readonly #far: Lane;
  #isFarNext = false;

  constructor(options: CatchUpOptions) {
    this.#options = options;
    this.#near = new Lane(options);
    this.#far = new Lane(options);
  }

  /** Adds a watcher whose `from` is not below the last compaction. */
  add(watcher: Watcher): void {
    const behind = this.#options.store.currentRevision - watcher.from;
    (behind <= NEAR_REVISIONS ? this.#near : this.#far).add(watcher);
  }

  /** Removes a watcher that has not joined a group yet. */
  forget(watcher: Watcher): void {
    this.#near.forget(watcher);
    this.#far.forget(watcher);
  }

  /** Like `step`, only for the watchers that were not far behind. */
  stepNear(nowMs: number): boolean {
    return this.#near.step(nowMs);
  }

  /** Runs one step, alternating between the lanes. Returns false if there is no work. */
  step(nowMs: number): boolean {
    this.#isFarNext = !this.#isFarNext;
    const first = this.#isFarNext ? this.#far : this.#near;
    const second = this.#isFarNext ? this.#near : this.#far;
    return first.step(nowMs) || second.step(nowMs);
  }
}

/** A pooled group. Creating a group takes longer than a typical catch-up. */
interface Run {
  readonly group: WatcherGroup;
  isActive: boolean;
  /** Watchers that are about to join the group. */
  entering: Set<Watcher>;
}

class Lane {
  readonly #options: CatchUpOptions;
  readonly #store: KvStore;
  readonly #runs: Run[] = [];
  /** Watchers that need revisions which every running group has already passed. */
  #waiting = new Set<Watcher>();
  #next = 0;

  constructor(options: CatchUpOptions) {
    this.#options = options;
    this.#store = options.store;
  }

  add(watcher: Watcher): void {
    for (const { isActive, group } of this.#runs) {
      if (isActive && group.wait === null && group.canTake(watcher.from)) {
        group.join(watcher);
        return;
      }
    }
    this.#waiting.add(watcher);
  }

  forget(watcher: Watcher): void {
    this.#waiting.delete(watcher);
    for (const { entering } of this.#runs) entering.delete(watcher);
  }

  step(nowMs: number): boolean {
    if (this.#waiting.size > 0 && this.#start(nowMs)) return true;
    const runs = this.#runs;
    for (let tried = 0; tried < runs.length; tried += 1) {
      this.#next = (this.#next + 1) % runs.length;
      const run = runs[this.#next]!;
      if (run.isActive && this.#stepRun(run, nowMs)) return true;
    }
    return false;
  }

  /** Starts a group for the waiting watchers. Returns false if all groups are busy. */
  #start(nowMs: number): boolean {
    const working = this.#runs.filter(({ isActive, group }) => isActive && group.wait === null);
    if (working.length >= GROUPS_PER_LANE) return false;
    const run = this.#runs.find(({ isActive }) => !isActive) ?? this.#newRun();
    if (run === null) return false;
    const { compactRevision } = this.#store;
    let from = Number.POSITIVE_INFINITY;
    for (const watcher of this.#waiting) {
      // Waiting watchers hold no view, so a compaction may have overtaken them.
      if (watcher.from < compactRevision) {
        this.#waiting.delete(watcher);
        this.#options.onLost(watcher);
      } else from = Math.min(from, watcher.from);
    }
    if (this.#waiting.size === 0) return true;
    run.group.restart(from - 1);
    run.group.pin(nowMs);
    run.isActive = true;
    run.entering = this.#waiting;
    this.#waiting = new Set();
    return true;
  }

  #newRun(): Run | null {
    if (this.#runs.length === GROUPS_PER_LANE_MAX) return null;
    const group = new WatcherGroup(
      {
        store: this.#options.store,
        hashSeed: this.#options.hashSeed,
        onScheduled: this.#options.onScheduled,
        onJoined: this.#options.onJoined,
        onRefused: this.#options.onRefused,
        onWork: this.#options.onWork,
      },
      0,
    );
    const run: Run = { group, isActive: false, entering: new Set() };
    this.#runs.push(run);
    return run;
  }

  #stepRun(run: Run, nowMs: number): boolean {
    const { group } = run;
    if (group.checkHistoryLost(nowMs)) {
      this.#evict(run);
      return true;
    }
    if (run.entering.size > 0) {
      this.#enter(run);
      return true;
    }
    if (group.isEmpty && group.isIdle) {
      group.close();
      run.isActive = false;
      return this.#waiting.size > 0;
    }
    const { live } = this.#options;
    if (live.isEmpty && live.isIdle) live.restart(this.#store.currentRevision);
    if (!group.isIdle || group.position < live.reached) {
      return group.step(live.reached, nowMs);
    }
    // Watchers cannot be handed over while the live group is matching changes.
    if (live.isGathering) return false;
    this.#handOver(group);
    return true;
  }

  #enter({ group, entering }: Run): void {
    let left = WATCHERS_PER_STEP;
    for (const watcher of entering) {
      if (left === 0) return;
      left -= 1;
      entering.delete(watcher);
      group.join(watcher);
    }
  }

  #handOver(group: WatcherGroup): void {
    for (let left = WATCHERS_PER_STEP; left > 0; left -= 1) {
      const watcher = group.first;
      if (watcher === null) return;
      this.#detach(group, watcher);
      this.#options.onCaughtUp(watcher);
    }
  }

  /** Removes all watchers from a group whose view expired and whose history was compacted. */
  #evict({ group, entering }: Run): void {
    for (const watcher of entering) this.#options.onLost(watcher);
    entering.clear();
    for (let watcher = group.first; watcher !== null; watcher = group.first) {
      this.#detach(group, watcher);
      this.#options.onLost(watcher);
    }
  }

  #detach(group: WatcherGroup, watcher: Watcher): void {
    if (watcher.subscription !== null) watcher.from = group.position + 1;
    group.leave(watcher);
  }
}
