import { Queue } from "../../base/queue.ts";
import { copyOf } from "../../base/span.ts";
import type { Clock } from "../../platform/clock.ts";
import {
  INTAKE_SLICE_BYTES,
  INTAKE_TURN_MS,
  THROTTLED_SLICE_BYTES,
  THROTTLED_ITERATIONS,
} from "./limits.ts";

/** A connection whose input may have to wait. */
export interface Intaking {
  /** Input that waits, in order. Only the intake changes it. */
  readonly held: Uint8Array[];
  /** Handles bytes from the socket. */
  process(bytes: Uint8Array): void;
  /** To be called when `held` has changed: while it is not empty, the socket should be paused. */
  heldChanged(): void;
}

/**
 * Limits the time for input in a turn of the event loop, and shares it among connections. A single
 * read from a socket can bring a thousand small requests, and all sockets are read before anything
 * is sent or a timer runs. When the time is over input waits for the next turn, where each
 * connection gets a slice in turn; new input waits behind it.
 */
export class Intake {
  readonly #clock: Clock;
  /** Connections with waiting input, in turn. */
  readonly #waiting = new Queue<Intaking>();
  /** When the time for input ends, monotonic ms; 0 when the clock was not read in this turn. */
  #turnEndMs = 0;
  /** Bytes handled between two looks at the clock. */
  #sliceBytes = INTAKE_SLICE_BYTES;
  /** Bytes that may be handled before the clock is read. */
  #unwatchedBytes = INTAKE_SLICE_BYTES;
  /** Number of turns in which slices stay small. */
  #throttledIterations = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The last input took far longer than its size suggests, and more of it may follow. */
  throttle(): void {
    this.#throttledIterations = THROTTLED_ITERATIONS;
  }

  /**
   * Handles bytes from the socket of `connection` as far as time allows, and copies the rest, as
   * the bytes are only valid during the call. `nextTurn` must be called at the end of this turn.
   */
  receive(connection: Intaking, chunk: Uint8Array): void {
    if (chunk.length <= this.#unwatchedBytes && this.#waiting.size === 0) {
      this.#unwatchedBytes -= chunk.length;
      connection.process(chunk);
      return;
    }
    if (connection.held.length > 0) {
      connection.held.push(new Uint8Array(chunk));
      connection.heldChanged();
      return;
    }
    let at = 0;
    if (this.#waiting.size === 0) {
      while (at < chunk.length && !this.#isTurnOver()) {
        const end = Math.min(at + this.#sliceBytes, chunk.length);
        connection.process(end - at === chunk.length ? chunk : chunk.subarray(at, end));
        at = end;
      }
    }
    if (at === chunk.length) return;
    connection.held.push(copyOf(chunk, at));
    this.#waiting.push(connection);
    connection.heldChanged();
  }

  /** Begins a new turn and goes on with input that waits. Returns true when some is left. */
  nextTurn(): boolean {
    this.#turnEndMs = 0;
    const isThrottled = this.#throttledIterations > 0;
    if (isThrottled) this.#throttledIterations -= 1;
    const sliceBytes = isThrottled ? THROTTLED_SLICE_BYTES : INTAKE_SLICE_BYTES;
    this.#sliceBytes = sliceBytes;
    this.#unwatchedBytes = sliceBytes;
    while (this.#waiting.size > 0 && !this.#isTurnOver()) {
      const connection = this.#waiting.shift()!;
      const { held } = connection;
      const first = held[0];
      // The connection was closed meanwhile.
      if (first === undefined) continue;
      const isWhole = first.length <= sliceBytes;
      if (isWhole) held.shift();
      else held[0] = first.subarray(sliceBytes);
      connection.process(isWhole ? first : first.subarray(0, sliceBytes));
      if (held.length > 0) this.#waiting.push(connection);
      connection.heldChanged();
    }
    return this.#waiting.size > 0;
  }

  #isTurnOver(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (this.#turnEndMs !== 0) return nowMs >= this.#turnEndMs;
    this.#turnEndMs = nowMs + INTAKE_TURN_MS;
    return false;
  }
}
