// Replays history to watchers that are behind, until they can join their live lane.

import type { GroupHandle, Watcher } from "../../state/mvcc/watch/watcher.ts";
import { NEAR_REVISIONS } from "../../state/mvcc/watch/catch-up.ts";
import type { Ledger } from "../protocol/ledger.ts";
import type { WatchLane } from "./watch-lane.ts";

export interface LaneCatchUpOptions {
  readonly ledger: Ledger;
  /** Its own lane, and the live lane of the same groups. */
  readonly lane: WatchLane;
  readonly live: WatchLane;
  /** Must move the watcher, which has had all events up to `position`, out of the lane. */
  readonly onReplayed: (watcher: Watcher, position: number) => void;
}

/** Work that is resumed with the time, and yields false when it waits for its lane's `wake`. */
type Replay = Generator<boolean, void, number>;

/** Serves its watchers in batches. Those that come during one replay share the next. */
export class LaneCatchUp implements GroupHandle {
  readonly lane: WatchLane;
  readonly #options: LaneCatchUpOptions;
  readonly #waiting = new Set<Watcher>();
  #replay: Replay | null = null;

  constructor(options: LaneCatchUpOptions) {
    this.#options = options;
    this.lane = options.lane;
  }

  add(watcher: Watcher): void {
    watcher.group = this;
    this.#waiting.add(watcher);
    this.lane.wake();
  }

  leave(watcher: Watcher): void {
    watcher.group = null;
    this.#waiting.delete(watcher);
  }

  /** Stops for good, and returns the watchers for the caller to move. */
  close(): Watcher[] {
    const watchers = [...this.#waiting, ...this.lane.watchers()];
    this.#replay = null;
    this.#waiting.clear();
    this.lane.close();
    return watchers;
  }

  /** As `WatchLane.step`. */
  step(nowMs: number): boolean {
    if (this.#replay === null && this.#waiting.size === 0) return this.lane.step(nowMs);
    const next = (this.#replay ??= this.#replaying()).next(nowMs);
    if (next.done === true) this.#replay = null;
    return next.value !== false;
  }

  *#replaying(): Replay {
    const { ledger, lane, live, onReplayed } = this.#options;
    const batch = [...this.#waiting];
    const start = batch.reduce((least, { from }) => Math.min(least, from - 1), ledger.revision);
    for (const watcher of batch) {
      if (!this.#waiting.delete(watcher)) continue;
      lane.join(watcher, start);
      yield true;
    }
    yield* this.#reaching(ledger.revision);
    // Under load the live lane would always be a step ahead, so it waits for the last step.
    const meeting = { revision: Math.max(lane.position, live.reached) };
    if (meeting.revision - lane.position <= NEAR_REVISIONS) {
      live.hold(meeting);
      yield* this.#reaching(meeting.revision);
    }
    for (const watcher of lane.watchers()) {
      onReplayed(watcher, lane.position);
      yield true;
    }
    live.release(meeting);
  }

  *#reaching(revision: number): Replay {
    const { lane } = this;
    const goal = { revision };
    lane.seek(goal);
    for (let isBusy = true; lane.position < revision && !lane.isUnused;) {
      isBusy = lane.step(yield isBusy);
    }
    lane.release(goal);
  }
}
