// Finds a revision for a progress notification: one at which all live lanes of a stream stand.

import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { OnDelivered } from "../../state/mvcc/watch/hub.ts";
import type { WatchOwner } from "../../state/mvcc/watch/watcher.ts";
import type { Ledger } from "../protocol/ledger.ts";
import type { Goal, WatchLane } from "./watch-lane.ts";

/** The memory of a request that waits. */
const REQUEST_BYTES = 600;

interface ProgressRequest {
  readonly owner: WatchOwner;
  readonly done: OnDelivered;
  /** The ledger's revision when the request came. */
  readonly revision: number;
  readonly untilMs: number;
  /** What it waits for now. */
  goal: Goal | null;
  lanes: readonly WatchLane[];
}

/**
 * A client resumes after the reported revision, so none of its watchers may be before or beyond it.
 * Busy lanes therefore have to wait for each other. They do so only in a second attempt, after each
 * has shown that its groups answer.
 */
export class LaneProgress {
  readonly #ledger: Ledger;
  readonly #lanes: ReadonlySet<WatchLane>;
  readonly #memory: MemoryAccount;
  /** Oldest first. */
  readonly #requests = new Set<ProgressRequest>();

  /** `lanes` always has all lanes with live watchers. */
  constructor(ledger: Ledger, lanes: ReadonlySet<WatchLane>, memory: MemoryAccount) {
    this.#ledger = ledger;
    this.#lanes = lanes;
    this.#memory = memory;
  }

  /** Calls `done` with null at `untilMs`, and at once if memory is short. */
  add(owner: WatchOwner, untilMs: number, done: OnDelivered): void {
    if (!this.#memory.tryTake(REQUEST_BYTES)) return done(null);
    const request = {
      owner,
      done,
      revision: this.#ledger.revision,
      untilMs,
      goal: null,
      lanes: [],
    };
    this.#requests.add(request);
    this.#attempt(request);
  }

  /** Call at every heartbeat. */
  expire(nowMs: number): void {
    for (const request of this.#requests) {
      if (request.untilMs > nowMs) return;
      this.#end(request, null);
    }
  }

  #attempt(request: ProgressRequest): void {
    const { owner, lanes: proven } = request;
    const lanes = [...this.#lanes].filter(({ owners }) => owners.has(owner));
    const at = lanes[0]?.position ?? this.#ledger.revision;
    const isThere = ({ position, reached, owners }: WatchLane): boolean =>
      position === at && reached === at && owners.get(owner)!.joinedAt <= at;
    if (at >= request.revision && lanes.every(isThere)) return this.#end(request, at);
    for (const lane of proven) lane.release(request.goal!);
    let left = lanes.length;
    const reached = (): void => {
      if (--left === 0) this.#attempt(request);
    };
    const goal = { revision: this.#ledger.revision, reached };
    request.goal = goal;
    request.lanes = lanes;
    for (const lane of lanes) lane.seek(goal);
    if (lanes.every((lane) => proven.includes(lane))) for (const lane of lanes) lane.hold(goal);
  }

  #end(request: ProgressRequest, revision: number | null): void {
    for (const lane of request.lanes) lane.release(request.goal!);
    this.#requests.delete(request);
    this.#memory.release(REQUEST_BYTES);
    request.done(revision);
  }
}
