// Shares the event loop among all work that could block it. See
// docs/design/process.md#scheduler.

import type { Sliced } from "../../base/sliced.ts";
import type { Clock } from "../clock.ts";
import { RunQueue, type StepOutcome, type Task } from "./run-queue.ts";
import { TransferThrottle, type Writes } from "./transfer-throttle.ts";

export type { StepOutcome, Task } from "./run-queue.ts";

/**
 * The time budget of one event-loop iteration, in ms by priority. A higher priority has a longer
 * slice but never takes the slice of another, so none starves. The sum is below 10 ms, a tenth of
 * the default heartbeat interval.
 */
export const SLICE_MS = {
  /** Parsing and dispatching requests: some 600 of the smallest. */
  input: 3,
  /** Writing small replies: those of 50 to 100 connections. */
  output: 2,
  /** Applying committed entries. */
  apply: 1,
  /** Answering short reads and HTTP requests. */
  request: 1,
  /** Delivering recent events to watchers, and writing the output that watch streams wait for. */
  watch: 1,
  /** Queued lease renewals and HTTP health checks. They are cheap, and wait for no other task. */
  liveness: 0.5,
  /** Compressing replies and writing large ones. */
  bulk: 0.5,
  /** Everything long: large ranges, unsynced watchers, hashes, compaction, transfers. */
  background: 0.5,
} as const;

/** How much longer a priority's time slice becomes when its previous slice has left work undone. */
interface Growth {
  /** The length of a grown time slice, divided by the time for which its tasks have waited. */
  readonly shareOfWait: number;
  readonly sliceMsMax: number;
}

/**
 * The longest time slice of bulk or background work. It is their share of the time when all other
 * priorities use their whole slices.
 */
export const GROWN_SLICE_MS_MAX = 3;
/** The longest time slice for watches. It is a tenth of the default heartbeat interval. */
export const WATCH_SLICE_MS_MAX = 10;

const NO_GROWTH: Growth = { shareOfWait: 0, sliceMsMax: 0 };

/**
 * The priorities whose time slices grow under load. A fixed slice would be only a twentieth of a
 * busy event-loop iteration. Large ranges would then be very slow, and a watcher that is behind
 * would never catch up.
 */
const GROWTH: Partial<Record<Priority, Growth>> = {
  bulk: { shareOfWait: 1 / 3, sliceMsMax: GROWN_SLICE_MS_MAX },
  background: { shareOfWait: 1 / 3, sliceMsMax: GROWN_SLICE_MS_MAX },
  // Sending a change to its watchers can cost several times as much as writing it. A watcher whose
  // client does not read has no task, and so takes none of this time from the writers.
  watch: { shareOfWait: 4, sliceMsMax: WATCH_SLICE_MS_MAX },
};

/** Ends a slice in the simulator, whose time stands still meanwhile. Real time runs out first. */
const SLICE_STEPS_MAX = 4096;

/** These priorities produce little output, and never wait for the network to catch up. */
const UNPACED: readonly Priority[] = ["apply", "liveness"];
/** A slice waits this long at most for the network, so one hung I/O thread cannot stop all work. */
export const PACE_MS_MAX = 100;

/** The kind of a piece of work, which decides its share of each event-loop iteration. */
export type Priority = keyof typeof SLICE_MS;

/** Runs the tasks of one priority, for one slice in each event-loop iteration. */
class Lane {
  readonly queue = new RunQueue(() => this.#schedule());
  readonly #clock: Clock;
  readonly #sliceMs: number;
  readonly #defer: (slice: () => void) => void;
  /** The end of the current slice; 0 if none has begun. */
  #deadlineMs = 0;
  #isScheduled = false;
  readonly #growth: Growth;
  /** When the last slice ended, if it left work to do. */
  #waitsSinceMs: number | null = null;

  constructor(
    clock: Clock,
    sliceMs: number,
    growth = NO_GROWTH,
    defer = (slice: () => void) => clock.defer(slice),
  ) {
    this.#clock = clock;
    this.#sliceMs = sliceMs;
    this.#growth = growth;
    this.#defer = defer;
  }

  hasTime(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (this.#deadlineMs !== 0) return nowMs < this.#deadlineMs;
    this.#deadlineMs = nowMs + this.#sliceMs;
    this.#schedule();
    return true;
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#defer(this.#endIteration);
  }

  readonly #endIteration = (): void => {
    try {
      if (this.queue.size > 0) this.#runSlice();
    } finally {
      this.#deadlineMs = 0;
      this.#isScheduled = false;
      if (this.queue.size > 0) this.#schedule();
      else this.#waitsSinceMs = null;
    }
  };

  #runSlice(): void {
    let nowMs = this.#clock.monotonicMs();
    const { shareOfWait, sliceMsMax } = this.#growth;
    const shareMs = (nowMs - (this.#waitsSinceMs ?? nowMs)) * shareOfWait;
    this.#deadlineMs = nowMs + Math.max(this.#sliceMs, Math.min(shareMs, sliceMsMax));
    for (let left = SLICE_STEPS_MAX; left > 0 && nowMs < this.#deadlineMs; left -= 1) {
      this.queue.step(this.#deadlineMs, nowMs);
      if (this.queue.size === 0) return;
      nowMs = this.#clock.monotonicMs();
    }
    this.#waitsSinceMs = nowMs;
  }
}

/** The tasks that one scope has in one lane. */
interface ScopeQueue {
  readonly queue: RunQueue;
  readonly owners: Map<unknown, RunQueue>;
}

/**
 * The scheduler of a process, or a scope of it. Within a priority, steps go round robin over the
 * scopes, then over the owners of a scope, then over the tasks of an owner.
 */
export class Scheduler {
  readonly #clock: Clock;
  #lanes = {} as Record<Priority, Lane>;
  readonly #queues = new Map<Priority, ScopeQueue>();
  readonly #ownerQueueOf = new WeakMap<Task, RunQueue>();
  readonly #children = new Set<Scheduler>();
  #parent: Scheduler | null = null;
  #isStopped = false;

  /**
   * While `isNetworkBehind` returns true, each slice is delayed by up to `PACE_MS_MAX`, except the
   * slices of "apply" and "liveness". See `Platform.isNetworkBehind`.
   */
  constructor(clock: Clock, isNetworkBehind?: () => boolean) {
    this.#clock = clock;
    const paced = isNetworkBehind && pacedDefer(clock, isNetworkBehind);
    for (const priority of Object.keys(SLICE_MS) as Priority[]) {
      const defer = UNPACED.includes(priority) ? undefined : paced;
      this.#lanes[priority] = new Lane(clock, SLICE_MS[priority], GROWTH[priority], defer);
    }
  }

  /**
   * Runs `task` until it is done, never inside this call. Does nothing if the task is queued
   * already with this priority and owner. All tasks of one `owner`, such as a client's address,
   * together get as many steps as one task without an owner.
   */
  add(task: Task, priority: Priority = "background", owner?: unknown): void {
    if (this.#isStopped) return;
    const tasks = this.#queues.get(priority) ?? this.#newScopeQueue(priority);
    if (owner === undefined) return tasks.queue.add(task);
    const queue = tasks.owners.get(owner) ?? newOwnerQueue(tasks, owner);
    this.#ownerQueueOf.set(task, queue);
    queue.add(task);
  }

  /** Removes a task of this scope, if it is queued, so that its memory is free at once. */
  drop(task: Task): void {
    this.#ownerQueueOf.get(task)?.drop(task);
    for (const { queue } of this.#queues.values()) queue.drop(task);
  }

  /**
   * Whether work of `priority` may still be done inline in this event-loop iteration; otherwise the
   * caller adds a task. The first call of an iteration starts the slice. Reads the clock once.
   */
  hasTime(priority: Priority): boolean {
    return this.#lanes[priority].hasTime();
  }

  /**
   * Runs a generator as a background task. An error goes to `failed`, or else to the event loop.
   * Neither callback is called after `stop`.
   */
  run<T>(work: Sliced<T>, done: (result: T) => void, failed?: (error: unknown) => void): void {
    const step = (): StepOutcome => {
      let next: IteratorResult<undefined, T>;
      try {
        next = work.next();
      } catch (error) {
        if (failed === undefined) throw error;
        failed(error);
        return "done";
      }
      if (next.done !== true) return "again";
      done(next.value);
      return "done";
    };
    this.add({ step });
  }

  /** Creates a scheduler that shares this time budget, but can be stopped separately. */
  scope(): Scheduler {
    const child = new Scheduler(this.#clock);
    child.#lanes = this.#lanes;
    child.#parent = this;
    child.#isStopped = this.#isStopped;
    this.#children.add(child);
    return child;
  }

  /**
   * A scope for long transfers: its background tasks yield to `writes` (see `TransferThrottle`).
   * Stop it when it is no longer needed.
   */
  throttled(writes: () => Writes): Scheduler {
    const clock = this.#clock;
    const throttle = new TransferThrottle({ clock, writes });
    const background = new Lane(clock, SLICE_MS.background, NO_GROWTH, (slice) =>
      throttle.next(slice),
    );
    const child = this.scope();
    child.#lanes = { ...this.#lanes, background };
    return child;
  }

  /** Drops all tasks of this scope and of the scopes made from it, and ignores new ones. */
  stop(): void {
    this.#isStopped = true;
    for (const child of this.#children) child.stop();
    for (const { queue, owners } of this.#queues.values()) {
      for (const owned of owners.values()) owned.clear();
      queue.clear();
    }
    this.#queues.clear();
    if (this.#parent !== null) this.#parent.#children.delete(this);
  }

  #newScopeQueue(priority: Priority): ScopeQueue {
    const lane = this.#lanes[priority];
    const tasks = { queue: new RunQueue((queue) => lane.queue.add(queue)), owners: new Map() };
    this.#queues.set(priority, tasks);
    return tasks;
  }
}

/** Like `clock.defer`, but first waits for the network, which it asks once a millisecond. */
function pacedDefer(clock: Clock, isNetworkBehind: () => boolean): (slice: () => void) => void {
  const defer = (slice: () => void, untilMs?: number): void => {
    if (!isNetworkBehind()) return clock.defer(slice);
    const nowMs = clock.monotonicMs();
    const endMs = untilMs ?? nowMs + PACE_MS_MAX;
    if (nowMs >= endMs) clock.defer(slice);
    else clock.startTimer(1, () => defer(slice, endMs));
  };
  return defer;
}

function newOwnerQueue({ queue, owners }: ScopeQueue, owner: unknown): RunQueue {
  const owned: RunQueue = new RunQueue(
    () => queue.add(owned),
    () => {
      queue.drop(owned);
      owners.delete(owner);
    },
  );
  owners.set(owner, owned);
  return owned;
}
