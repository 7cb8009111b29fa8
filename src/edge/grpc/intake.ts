import { Queue } from "../../base/queue.ts";
import { copyOf } from "../../base/span.ts";
import type { Scheduler, Task } from "../../platform/sched/scheduler.ts";
import { INTAKE_SLICE_BYTES, THROTTLED_SLICE_BYTES, THROTTLED_ITERATIONS } from "./limits.ts";

/** Input up to this size is short: a health check with its headers, or some 20 renewals. */
const SHORT_INPUT_BYTES = 512;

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
 * anything is sent or a timer runs.
 *
 * The method of a request is unknown before it is parsed, but renewals and health checks are short.
 * So short inputs have a queue of their own, which gets one slice for each slice of the others.
 */
export class Intake implements Task {
  readonly #scheduler: Scheduler;
  /** Connections with waiting input, in round-robin order. */
  readonly #waiting = new Queue<InputSource>();
  /** Connections that had no waiting input before a short one arrived. */
  readonly #short = new Queue<InputSource>();
  /** Bytes handled from `#short` since the last slice from `#waiting`. */
  #shortBytes = 0;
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
    if (chunk.length <= this.#unwatchedBytes && this.#isIdle) {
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
    if (this.#isIdle) {
      while (at < chunk.length && this.#scheduler.hasTime("input")) {
        const end = Math.min(at + this.#sliceBytes, chunk.length);
        connection.process(end - at === chunk.length ? chunk : chunk.subarray(at, end));
        at = end;
      }
    }
    if (at === chunk.length) return;
    connection.held.push(copyOf(chunk, at));
    (chunk.length <= SHORT_INPUT_BYTES ? this.#short : this.#waiting).push(connection);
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

  get #isIdle(): boolean {
    return this.#waiting.size === 0 && this.#short.size === 0;
  }

  step(): boolean {
    const sliceBytes = this.#sliceBytes;
    const isShort =
      this.#short.size > 0 && (this.#shortBytes < sliceBytes || this.#waiting.size === 0);
    const connection = (isShort ? this.#short : this.#waiting).shift()!;
    const { held } = connection;
    const first = held[0];
    // The connection was closed meanwhile.
    if (first === undefined) return this.#isIdle;
    this.#shortBytes = isShort ? this.#shortBytes + first.length : 0;
    const isWhole = first.length <= sliceBytes;
    if (isWhole) held.shift();
    else held[0] = first.subarray(sliceBytes);
    connection.process(isWhole ? first : first.subarray(0, sliceBytes));
    if (held.length > 0) this.#waiting.push(connection);
    connection.heldChanged();
    return this.#isIdle;
  }
}
