import type { BufferPool } from "../../base/buffer-pool.ts";
import { Queue } from "../../base/queue.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import { INTAKE_SLICE_BYTES, THROTTLED_SLICE_BYTES, THROTTLED_ITERATIONS } from "./limits.ts";

/** Input up to this size is short: a health check with its headers, or some 20 renewals. */
const SHORT_INPUT_BYTES = 512;

/** A connection whose input may have to wait. */
export interface InputSource {
  /** Its user, or else its host. */
  readonly client?: string;
  /** Input that waits, in order. Only the intake changes it. */
  readonly held: Uint8Array[];
  /** Handles bytes from the socket. */
  process(bytes: Uint8Array): void;
  /** To be called when `held` has changed: while it is not empty, the socket should be paused. */
  heldChanged(): void;
}

/** Connections in round-robin order over their clients, and then within each client. */
class ClientQueues {
  size = 0;
  /** The first client is served next. No queue is empty. */
  readonly #queues = new Map<string | undefined, Queue<InputSource>>();

  push(connection: InputSource): void {
    const { client } = connection;
    const queue = this.#queues.get(client) ?? new Queue<InputSource>();
    this.#queues.set(client, queue);
    queue.push(connection);
    this.size += 1;
  }

  shift(): InputSource {
    const [client, queue] = this.#queues.entries().next().value!;
    this.#queues.delete(client);
    if (queue.size > 1) this.#queues.set(client, queue);
    this.size -= 1;
    return queue.shift()!;
  }

  /** True if the client has fewer waiting connections than the average, even with one more. */
  isLight({ client }: InputSource): boolean {
    return (this.#queues.get(client)?.size ?? 0) + 1 < this.size / this.#queues.size;
  }
}

/**
 * Handles input inline while the `input` time slice lasts, and as a task after that, round robin
 * over clients. One read can bring a thousand small requests, and Node reads all sockets before
 * anything is sent or a timer runs.
 *
 * The method of a request is unknown before it is parsed, but renewals and health checks are short.
 * So short inputs have a queue of their own, which gets one slice for each slice of the others.
 */
export class Intake implements Task {
  readonly #scheduler: Scheduler;
  readonly #buffers: BufferPool;
  /** Connections with waiting input, in round-robin order. */
  readonly #waiting = new ClientQueues();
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

  readonly #heldBytesMax: number;
  #heldBytes = 0;

  constructor(scheduler: Scheduler, buffers: BufferPool, heldBytesMax = Infinity) {
    this.#buffers = buffers;
    this.#heldBytesMax = heldBytesMax;
    this.#scheduler = scheduler;
  }

  /** False if there is no memory for `chunk` to wait. The connection must then be closed. */
  admits(connection: InputSource, chunk: Uint8Array): boolean {
    if (this.#heldBytes <= this.#heldBytesMax || chunk.length <= SHORT_INPUT_BYTES) return true;
    return this.#waiting.isLight(connection);
  }

  /** Frees the input of a closed connection. */
  discard({ held }: InputSource): void {
    for (const bytes of held.splice(0)) this.#heldBytes -= bytes.length;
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
      this.#heldBytes += chunk.length;
      connection.held.push(this.#buffers.copy(chunk));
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
    this.#heldBytes += chunk.length - at;
    connection.held.push(this.#buffers.copy(chunk, at));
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

  step(): StepOutcome {
    const sliceBytes = this.#sliceBytes;
    const isShort =
      this.#short.size > 0 && (this.#shortBytes < sliceBytes || this.#waiting.size === 0);
    const connection = (isShort ? this.#short : this.#waiting).shift()!;
    const { held } = connection;
    const first = held[0];
    // The connection was closed meanwhile.
    if (first === undefined) return this.#isIdle ? "done" : "again";
    this.#shortBytes = isShort ? this.#shortBytes + first.length : 0;
    const isWhole = first.length <= sliceBytes;
    this.#heldBytes -= Math.min(first.length, sliceBytes);
    if (isWhole) held.shift();
    else held[0] = first.subarray(sliceBytes);
    connection.process(isWhole ? first : first.subarray(0, sliceBytes));
    if (isWhole) this.#buffers.give(first);
    if (held.length > 0) this.#waiting.push(connection);
    connection.heldChanged();
    return this.#isIdle ? "done" : "again";
  }
}
