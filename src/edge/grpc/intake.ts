import { Queue } from "../../base/queue.ts";
import { copyOf } from "../../base/span.ts";
import type { Scheduler, Task } from "../../platform/sched/scheduler.ts";
import { INTAKE_SLICE_BYTES, THROTTLED_SLICE_BYTES, THROTTLED_ITERATIONS } from "./limits.ts";

/** A connection whose input may have to wait. */
export interface InputSource {
  /** Input that waits, in order. Only the intake changes it. */
  readonly held: Uint8Array[];
  /** Handles bytes from the socket. */
  process(bytes: Uint8Array): void;
  /** To be called when `held` has changed: while it is not empty, the socket should be paused. */
  heldChanged(): void;
}

/**
 * Handles input inline while the `input` time slice lasts, and as a task after that, round robin
 * over connections. One read can bring a thousand small requests, and Node reads all sockets before
 * anything is sent or a timer runs. New input queues behind input that already waits.
 */
export class Intake implements Task {
  readonly #scheduler: Scheduler;
  /** Connections with waiting input, in round-robin order. */
  readonly #waiting = new Queue<InputSource>();
  /** Bytes handled between two clock reads. */
  #sliceBytes = INTAKE_SLICE_BYTES;
  /** Bytes that may be handled before the clock is read. */
  #unwatchedBytes = INTAKE_SLICE_BYTES;
  /** Event-loop iterations for which slices stay small. */
  #throttledIterations = 0;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /** Shrinks the slices, after input that took far longer than its size suggests. */
  throttle(): void {
    this.#throttledIterations = THROTTLED_ITERATIONS;
  }

  /**
   * Handles bytes from the socket of `connection` as far as time allows, and copies the rest, as
   * the bytes are only valid during the call.
   */
  receive(connection: InputSource, chunk: Uint8Array): void {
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
      while (at < chunk.length && this.#scheduler.hasTime("input")) {
        const end = Math.min(at + this.#sliceBytes, chunk.length);
        connection.process(end - at === chunk.length ? chunk : chunk.subarray(at, end));
        at = end;
      }
    }
    if (at === chunk.length) return;
    connection.held.push(copyOf(chunk, at));
    this.#waiting.push(connection);
    this.#scheduler.add(this, "input");
    connection.heldChanged();
  }

  /** Call at the end of each event-loop iteration that had input. */
  endIteration(): void {
    const isThrottled = this.#throttledIterations > 0;
    if (isThrottled) this.#throttledIterations -= 1;
    const sliceBytes = isThrottled ? THROTTLED_SLICE_BYTES : INTAKE_SLICE_BYTES;
    this.#sliceBytes = sliceBytes;
    this.#unwatchedBytes = sliceBytes;
  }

  step(): boolean {
    const sliceBytes = this.#sliceBytes;
    const connection = this.#waiting.shift()!;
    const { held } = connection;
    const first = held[0];
    // The connection was closed meanwhile.
    if (first === undefined) return this.#waiting.size === 0;
    const isWhole = first.length <= sliceBytes;
    if (isWhole) held.shift();
    else held[0] = first.subarray(sliceBytes);
    connection.process(isWhole ? first : first.subarray(0, sliceBytes));
    if (held.length > 0) this.#waiting.push(connection);
    connection.heldChanged();
    return this.#waiting.size === 0;
  }
}
