import { Queue } from "../../base/queue.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Scheduler, Task } from "../../platform/sched/scheduler.ts";

/** A connection that may have bytes to send. */
export interface Flushable {
  /** True while it is queued. Only the flusher changes it. */
  flushDue: boolean;
  /** True if the last flush left output unsent. */
  readonly backlogged: boolean;
  /** The number of this connection's watch streams that take no event until output is sent. */
  readonly fullWatches: number;
  /**
   * Sends output until `untilMs` (monotonic), or up to FLUSH_SLICE_BYTES if that is 0. Returns true
   * if there is more and the socket would accept it.
   */
  flush(untilMs: number): boolean;
}

/** Connections flushed between two clock reads. */
const CLOCK_EVERY = 16;

/**
 * Sends the output of all connections at the end of an event-loop iteration, so that each needs one
 * write for all its frames. Small replies go first, and then the connections that have only watch
 * events. Each kind can use half of the time slice, so neither starves the other. Backlogged
 * connections follow round robin, at a lower priority. A connection with a full watch stream also
 * sends in the time slice of watches. The order of the frames of one connection never changes.
 */
export class Flusher {
  readonly #clock: Clock;
  readonly #scheduler: Scheduler;
  readonly #beforeFlush: () => void;
  readonly #small = new Queue<Flushable>();
  /** The connections with little output and no reply, oldest first. */
  readonly #withEvents = new Set<Flushable>();
  readonly #backlogged = new Queue<Flushable>();
  readonly #withFullWatches = new Set<Flushable>();

  /** `beforeFlush` may add output that should be part of the same writes. */
  constructor(clock: Clock, scheduler: Scheduler, beforeFlush: () => void) {
    this.#clock = clock;
    this.#scheduler = scheduler;
    this.#beforeFlush = beforeFlush;
  }

  /** Queues `connection` for a flush. Unless `isReply`, the replies of others may go before it. */
  add(connection: Flushable, isReply = true): void {
    if (connection.fullWatches > 0) {
      this.#withFullWatches.add(connection);
      this.#scheduler.add(this.#flushWatches, "watch");
    }
    if (connection.flushDue) {
      const overtakes = isReply && this.#withEvents.size > 0 && this.#withEvents.delete(connection);
      if (overtakes) this.#small.push(connection);
      return;
    }
    connection.flushDue = true;
    if (connection.backlogged) {
      this.#backlogged.push(connection);
      this.#scheduler.add(this.#flushBacklogged, "bulk");
    } else {
      if (isReply) this.#small.push(connection);
      else this.#withEvents.add(connection);
      this.#scheduler.add(this.#flushSmall, "output");
    }
  }

  readonly #flushSmall: Task = {
    step: (deadlineMs, nowMs) => {
      this.#beforeFlush();
      const repliesUntilMs = this.#withEvents.size > 0 ? (nowMs + deadlineMs) / 2 : deadlineMs;
      for (let count = 1; this.#small.size > 0; count += 1) {
        this.#flush(this.#small.shift()!, 0);
        if (count % CLOCK_EVERY === 0 && this.#clock.monotonicMs() >= repliesUntilMs) break;
      }
      if (this.#withEvents.size > 0) this.#flushEvents(deadlineMs);
      return this.#small.size + this.#withEvents.size === 0 ? "done" : "again";
    },
  };

  #flushEvents(deadlineMs: number): void {
    let count = 0;
    for (const connection of this.#withEvents) {
      this.#withEvents.delete(connection);
      this.#flush(connection, 0);
      count += 1;
      if (count % CLOCK_EVERY === 0 && this.#clock.monotonicMs() >= deadlineMs) return;
    }
  }

  readonly #flushBacklogged: Task = {
    step: (deadlineMs, nowMs) => {
      // This task was queued in the previous iteration, so it runs before the other one.
      this.#flushSmall.step(deadlineMs, nowMs);
      const connection = this.#backlogged.shift();
      if (connection !== undefined) this.#flush(connection, deadlineMs);
      return this.#backlogged.size === 0 ? "done" : "again";
    },
  };

  readonly #flushWatches: Task = {
    step: (deadlineMs) => {
      const [connection] = this.#withFullWatches;
      if (connection === undefined) return "done";
      this.#withFullWatches.delete(connection);
      if (connection.flush(deadlineMs)) this.add(connection);
      return this.#withFullWatches.size === 0 ? "done" : "again";
    },
  };

  #flush(connection: Flushable, untilMs: number): void {
    connection.flushDue = false;
    if (connection.flush(untilMs)) this.add(connection);
  }
}
