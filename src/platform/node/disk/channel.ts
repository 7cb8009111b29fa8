import { MessageChannel, receiveMessageOnPort } from "node:worker_threads";
import type { MessagePort, Worker } from "node:worker_threads";
import { assert } from "../../../base/assert.ts";
import { Queue } from "../../../base/queue.ts";
import type { DiskTimes } from "../../disk.ts";
import { startWorker } from "../assets.ts";
import { DiskBuffers } from "./buffers.ts";
import { QuietLoop } from "./quiet-loop.ts";
import {
  Code,
  CONTROL_WORDS,
  Control,
  RING_WORDS,
  TIMED_LISTS,
  TIMES_PER_LIST,
  timesPosition,
  timeWord,
} from "./ring.ts";
import type { BufferMessage, FailureMessage, WorkerInput } from "./ring.ts";
import {
  clearInterval,
  queueMicrotask,
  setImmediate,
  setInterval,
} from "../../../base/node/real-time.ts";
import { performance } from "node:perf_hooks";

const MASK = RING_WORDS - 1;
const HOUR_MS = 3_600_000;

/** How long an otherwise idle event loop may block on the disk: a few syncs of a fast disk. */
const BLOCK_MS_MAX = 1;

/** The thread runs little code, so a small heap is enough and saves memory. */
const HEAP_LIMITS = { maxOldGenerationSizeMb: 32, maxYoungGenerationSizeMb: 4 };

/**
 * `failure` is null when the list was done. If the thread is dead it has step 0 and the code EIO.
 */
export type ListDone = (failure: FailureMessage | null) => void;

/**
 * The main thread's end of the channel to the disk thread. Sends operations through a ring buffer
 * in shared memory and runs the callbacks in order. Operations queue here while the ring is full.
 * Pending lists keep the process alive.
 */
export class DiskChannel {
  /** The shared buffers that this thread knows. */
  readonly buffers = new DiskBuffers((message) => this.#sendBuffer(message));
  readonly #worker: Worker;
  readonly #control: Int32Array;
  readonly #ring: Float64Array;
  readonly #times: Float64Array;
  readonly #errors: MessagePort;
  /** Encoded operations that did not fit in the ring. */
  readonly #waiting = new Queue<readonly number[]>();
  readonly #lists = new Queue<ListDone>();
  /** Failures by the number of their list; see `FailureMessage.list`. */
  readonly #failures = new Map<number, FailureMessage>();
  /** Keeps the process alive while lists are pending. Using the worker costs four C++ calls. */
  readonly #keepAlive = setInterval(() => {}, HOUR_MS).unref();
  readonly #loop = new QuietLoop();
  readonly #mayBlock: boolean;
  #tail = 0;
  #done = 0;
  #failed = 0;
  #watching = false;
  #dead = false;

  /** `mayBlock` lets an event loop that seems to have no other work wait for a write. */
  constructor(mayBlock: boolean) {
    this.#mayBlock = mayBlock;
    const control = new SharedArrayBuffer(CONTROL_WORDS * 4);
    const ring = new SharedArrayBuffer(RING_WORDS * 8);
    const times = new SharedArrayBuffer(TIMED_LISTS * TIMES_PER_LIST * 8);
    const { port1, port2 } = new MessageChannel();
    this.#control = new Int32Array(control);
    this.#ring = new Float64Array(ring);
    this.#times = new Float64Array(times);
    this.#errors = port1;
    const input: WorkerInput = { control, ring, times, errors: port2 };
    this.#worker = startWorker("src/platform/node/disk/worker.ts", {
      workerData: input,
      transferList: [port2],
      // Files are opened on one thread and may be closed on the other.
      trackUnmanagedFds: false,
      resourceLimits: HEAP_LIMITS,
      name: "disk",
    });
    this.#worker.on("error", (error) => {
      // Callers see only EIO, which would blame the disk.
      process.emitWarning(`Skein's disk thread failed, so all its I/O fails: ${String(error)}`);
      this.#die();
    });
    this.#worker.on("exit", () => this.#die());
    this.#worker.unref();
  }

  /** Lists whose callback was not called yet. */
  get outstanding(): number {
    return this.#lists.size;
  }

  get dead(): boolean {
    return this.#dead;
  }

  /** See `Disk.completedTimes`. */
  completedTimes(): DiskTimes {
    const at = timesPosition(this.#done);
    return {
      totalMs: this.#times[at],
      syncMs: this.#times[at + 1],
      lastSyncMs: this.#times[at + 2],
    };
  }

  /** See `Disk.operationAgeMs`. */
  operationAgeMs(): number {
    const started = Atomics.load(this.#control, Control.started);
    return started === 0 ? 0 : (timeWord() - started) >>> 0;
  }

  /** Sends a buffer to the thread; must come before the first operation that uses its id. */
  #sendBuffer(message: BufferMessage): void {
    this.#worker.postMessage(message);
    Atomics.add(this.#control, Control.messages, 1);
  }

  /** Adds an operation to the current list: its code and arguments, see `Code`. */
  push(words: readonly number[]): void {
    assert(words.length <= RING_WORDS, "a disk operation is longer than the ring");
    if (this.#waiting.size > 0 || !this.#encode(words)) this.#waiting.push(words);
  }

  /** Ends the current list, and lets the thread begin. */
  endList(done: ListDone): void {
    if (this.#dead) {
      queueMicrotask(() => done({ list: 0, step: 0, code: "EIO" }));
      return;
    }
    this.push([Code.end]);
    this.#lists.push(done);
    this.#publish();
    const isLone = this.#lists.size === 1 && !this.#watching;
    if (isLone && this.#mayBlock && this.#loop.isQuiet(performance.nodeTiming.uvMetricsInfo)) {
      this.#watching = true;
      // Let this event-loop iteration send its output before we block.
      setImmediate(this.#block);
    } else {
      this.#watch();
    }
  }

  /** Lets the thread finish everything that was submitted, and ends it; then calls `closed`. */
  close(closed: () => void): void {
    if (this.#dead) {
      queueMicrotask(closed);
      return;
    }
    this.#worker.ref();
    this.#worker.once("exit", closed);
    this.push([Code.stop]);
    this.#publish();
  }

  #encode(words: readonly number[]): boolean {
    const used = (this.#tail - Atomics.load(this.#control, Control.head)) | 0;
    if (used + words.length > RING_WORDS) return false;
    for (let i = 0; i < words.length; i++) this.#ring[this.#tail++ & MASK] = words[i];
    this.#tail |= 0;
    return true;
  }

  #publish(): void {
    if (Atomics.load(this.#control, Control.tail) === this.#tail) return;
    Atomics.store(this.#control, Control.tail, this.#tail);
    Atomics.notify(this.#control, Control.tail);
  }

  #pump(): void {
    for (let words = this.#waiting.peek(); words !== undefined; words = this.#waiting.peek()) {
      if (!this.#encode(words)) break;
      this.#waiting.shift();
    }
    this.#publish();
  }

  /** Blocks until the disk thread is done. This is faster than a wake-up through the event loop. */
  readonly #block = (): void => {
    Atomics.wait(this.#control, Control.done, this.#done, BLOCK_MS_MAX);
    this.#wake();
  };

  /**
   * Waits, without blocking, until the number of finished lists changes; at most one wait at a
   * time.
   */
  #watch(): void {
    if (this.#watching || this.#lists.size === 0) return;
    this.#watching = true;
    this.#keepAlive.ref();
    // A list longer than the ring cannot finish until we push the rest, so poll for free space
    // every millisecond.
    const timeoutMs = this.#waiting.size > 0 ? 1 : undefined;
    const wait = Atomics.waitAsync(this.#control, Control.done, this.#done, timeoutMs);
    if (wait.async) void wait.value.then(this.#woken);
    else queueMicrotask(() => this.#wake());
  }

  readonly #woken = (): void => {
    this.#loop.wokenByDisk();
    this.#wake();
  };

  #wake(): void {
    this.#watching = false;
    if (this.#dead) return;
    this.#pump();
    try {
      this.#deliver();
    } finally {
      this.#watch();
    }
  }

  #deliver(): void {
    // Load `done` before `failed`: the disk thread counts a failure before it finishes the list.
    const done = Atomics.load(this.#control, Control.done);
    this.#takeFailures();
    while (this.#done !== done) {
      this.#done = (this.#done + 1) | 0;
      const list = this.#lists.shift();
      assert(list !== undefined, "the disk thread finished a list that nobody sent");
      if (this.#lists.size === 0) this.#keepAlive.unref();
      list(this.#takeFailure(this.#done));
    }
  }

  /**
   * Reads the failures that have arrived, also those of lists whose callback was not called yet.
   */
  #takeFailures(): void {
    const failed = Atomics.load(this.#control, Control.failed);
    for (; this.#failed !== failed; this.#failed = (this.#failed + 1) | 0) {
      const received = receiveMessageOnPort(this.#errors) as { message: FailureMessage };
      this.#failures.set(received.message.list, received.message);
    }
  }

  #takeFailure(list: number): FailureMessage | null {
    if (this.#failures.size === 0) return null;
    const failure = this.#failures.get(list) ?? null;
    this.#failures.delete(list);
    return failure;
  }

  /** Fails all unfinished lists after the disk thread died. Their effect on disk is unknown. */
  #die(): void {
    if (this.#dead) return;
    this.#dead = true;
    this.#deliver();
    clearInterval(this.#keepAlive);
    this.#errors.close();
    for (let list = this.#lists.shift(); list !== undefined; list = this.#lists.shift()) {
      list({ list: 0, step: 0, code: "EIO" });
    }
  }
}
