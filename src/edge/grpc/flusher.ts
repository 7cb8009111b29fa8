import { Queue } from "../../base/queue.ts";
import type { Clock } from "../../platform/clock.ts";
import { FLUSH_TURN_MS, SMALL_FLUSH_TURN_MS } from "./limits.ts";

/** A connection that may have bytes to send. */
export interface Flushable {
  /** Only the flusher changes it. */
  flushDue: boolean;
  /**
   * True when the last flush could not send everything: there was more than one slice, or the
   * socket took no more.
   */
  readonly backlogged: boolean;
  /**
   * Sends a slice, as large as there is time for until `untilMs` (monotonic; 0: of the usual size).
   * Returns true when there is more and the socket would take it.
   */
  flush(untilMs: number): boolean;
}

/** Connections flushed between two looks at the clock. */
const CLOCK_EVERY = 16;

/**
 * Sends the output of all connections at the end of each turn of the event loop, so that each gets
 * one write with all its frames. Small replies go first. Connections with more than a slice share
 * a time of their own (at least one frame is sent), and go on in the next turn, after new input was
 * read.
 */
export class Flusher {
  readonly #clock: Clock;
  #small: Flushable[] = [];
  #spare: Flushable[] = [];
  /** Connections with more than a slice, in turn. */
  readonly #backlogged = new Queue<Flushable>();
  readonly #beforeFlush: () => boolean;
  #scheduled = false;

  /**
   * `beforeFlush` is called at the end of each turn; true asks for another call in the next turn.
   */
  constructor(clock: Clock, beforeFlush: () => boolean = () => false) {
    this.#clock = clock;
    this.#beforeFlush = beforeFlush;
  }

  /** Lets `connection` be flushed at the end of this turn. */
  add(connection: Flushable): void {
    if (connection.flushDue) return;
    connection.flushDue = true;
    if (connection.backlogged) this.#backlogged.push(connection);
    else this.#small.push(connection);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    this.#clock.defer(this.#flush);
  }

  readonly #flush = (): void => {
    const isMoreInput = this.#beforeFlush();
    this.#scheduled = false;
    const backloggedCount = this.#backlogged.size;
    this.#flushSmall(this.#clock.monotonicMs() + SMALL_FLUSH_TURN_MS);
    if (backloggedCount > 0)
      this.#flushBacklogged(backloggedCount, this.#clock.monotonicMs() + FLUSH_TURN_MS);
    if (this.#backlogged.size > 0 || isMoreInput) this.#schedule();
  };

  #flushBacklogged(count: number, deadlineMs: number): void {
    for (let done = 0; done < count; done++) {
      this.#one(this.#backlogged.shift() as Flushable, deadlineMs);
      if (this.#clock.monotonicMs() >= deadlineMs) break;
    }
  }

  #flushSmall(deadlineMs: number): void {
    const small = this.#small;
    this.#small = this.#spare;
    let at = 0;
    while (at < small.length) {
      this.#one(small[at++] as Flushable, 0);
      if (at % CLOCK_EVERY === 0 && this.#clock.monotonicMs() >= deadlineMs) break;
    }
    for (; at < small.length; at++) {
      const connection = small[at] as Flushable;
      connection.flushDue = false;
      this.add(connection);
    }
    small.length = 0;
    this.#spare = small;
  }

  #one(connection: Flushable, untilMs: number): void {
    connection.flushDue = false;
    if (connection.flush(untilMs)) this.add(connection);
  }
}
