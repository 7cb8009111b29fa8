import type { KvStore } from "../store/store.ts";
import { Pass, type PassOptions } from "./watcher-group.ts";
import type { Watcher } from "./watcher.ts";

/**
 * Watchers that are at most this many revisions behind do not wait for those that read a long
 * history.
 */
const NEAR_REVISIONS = 10_000;
/**
 * Passes of each kind: one in flight, and one for watchers that need earlier revisions than it
 * still has to read.
 */
const PASSES_PER_LANE = 2;
/** Watchers that are moved in one step: 0.1 ms. */
const WATCHERS_PER_STEP = 64;

export interface CatchUpOptions extends Omit<PassOptions, "isLive"> {
  readonly live: Pass;
  /** A watcher has caught up with the live ones; it goes on at its `from`. */
  readonly onCaughtUp: (watcher: Watcher) => void;
  /** The history that a watcher needs may have been compacted away. */
  readonly onLost: (watcher: Watcher) => void;
}

/**
 * Sends history to watchers that are behind, until they have caught up with the live ones. Those
 * that are near and those that are far behind are handled separately. Within each kind all go
 * together, beginning with the watcher that is furthest behind.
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

  /** Removes a watcher that is in no pass yet. */
  forget(watcher: Watcher): void {
    this.#near.forget(watcher);
    this.#far.forget(watcher);
  }

  /** Does a piece of work; false when there is none. Both kinds get the same share. */
  step(nowMs: number): boolean {
    this.#isFarNext = !this.#isFarNext;
    const first = this.#isFarNext ? this.#far : this.#near;
    const second = this.#isFarNext ? this.#near : this.#far;
    return first.step(nowMs) || second.step(nowMs);
  }
}

/** A pass that is used again and again, as making one takes longer than most of its uses. */
interface Run {
  readonly pass: Pass;
  isActive: boolean;
  /** To join it. */
  entering: Set<Watcher>;
}

class Lane {
  readonly #options: CatchUpOptions;
  readonly #store: KvStore;
  readonly #runs: Run[] = [];
  /** Watchers that need earlier revisions than any pass in flight still has to read. */
  #waiting = new Set<Watcher>();
  #next = 0;

  constructor(options: CatchUpOptions) {
    this.#options = options;
    this.#store = options.store;
  }

  add(watcher: Watcher): void {
    for (const { isActive, pass } of this.#runs) {
      if (isActive && pass.canTake(watcher.from)) {
        pass.join(watcher);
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

  /** Begins a pass for waiting watchers; false when none is free. */
  #start(nowMs: number): boolean {
    const run = this.#runs.find(({ isActive }) => !isActive) ?? this.#newRun();
    if (run === null) return false;
    const { compactRevision } = this.#store;
    let from = Number.POSITIVE_INFINITY;
    for (const watcher of this.#waiting) {
      // Nothing protected the history while they waited.
      if (watcher.from < compactRevision) {
        this.#waiting.delete(watcher);
        this.#options.onLost(watcher);
      } else from = Math.min(from, watcher.from);
    }
    if (this.#waiting.size === 0) return true;
    run.pass.restart(from - 1);
    run.pass.pin(nowMs);
    run.isActive = true;
    run.entering = this.#waiting;
    this.#waiting = new Set();
    return true;
  }

  #newRun(): Run | null {
    if (this.#runs.length === PASSES_PER_LANE) return null;
    const pass = new Pass({ ...this.#options, isLive: false }, 0);
    const run: Run = { pass, isActive: false, entering: new Set() };
    this.#runs.push(run);
    return run;
  }

  #stepRun(run: Run, nowMs: number): boolean {
    const { pass } = run;
    if (pass.loses()) {
      this.#evict(run);
      return true;
    }
    if (run.entering.size > 0) {
      this.#enter(run);
      return true;
    }
    if (pass.isEmpty && pass.isIdle) {
      pass.close();
      run.isActive = false;
      return this.#waiting.size > 0;
    }
    const { live } = this.#options;
    if (live.isEmpty && live.isIdle) live.restart(this.#store.currentRevision);
    if (!pass.isIdle || pass.position < live.reached) {
      pass.step(live.reached, nowMs);
      return true;
    }
    // The live pass is matching changes for the watchers that it has now: nobody can join it at
    // this moment.
    if (live.isGathering) return false;
    this.#handOver(pass);
    return true;
  }

  #enter({ pass, entering }: Run): void {
    let left = WATCHERS_PER_STEP;
    for (const watcher of entering) {
      if (left === 0) return;
      left -= 1;
      entering.delete(watcher);
      pass.join(watcher);
    }
  }

  #handOver(pass: Pass): void {
    for (let left = WATCHERS_PER_STEP; left > 0; left -= 1) {
      const watcher = pass.first;
      if (watcher === null) return;
      this.#takeOut(pass, watcher);
      this.#options.onCaughtUp(watcher);
    }
  }

  /** The pass paused for too long, so its history may be compacted away. */
  #evict({ pass, entering }: Run): void {
    for (const watcher of entering) this.#options.onLost(watcher);
    entering.clear();
    for (let watcher = pass.first; watcher !== null; watcher = pass.first) {
      this.#takeOut(pass, watcher);
      this.#options.onLost(watcher);
    }
  }

  #takeOut(pass: Pass, watcher: Watcher): void {
    if (watcher.subscription !== null) watcher.from = pass.position + 1;
    pass.leave(watcher);
  }
}
