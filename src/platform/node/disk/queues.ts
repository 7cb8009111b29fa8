// Decides which disk thread runs each queue (docs/design/storage.md#disk-queues).

import { assert } from "../../../base/assert.ts";
import type { DiskQueue } from "../../disk.ts";

/**
 * The data queue gets its own thread once the syncs of one list of operations take this long on
 * average. Shorter syncs delay the WAL too little to justify the memory of another thread.
 */
const SLOW_LIST_MS = 2;
/**
 * The weight of the newest list in the moving average of sync times. With this weight, a single
 * list of 32 ms raises the average to `SLOW_LIST_MS`.
 */
const NEWEST_LIST_WEIGHT = 1 / 16;

/**
 * Starts a thread, and calls `onRunning` later if it works. Returns null if it fails at once. A
 * start can fail for lack of file descriptors, memory or process ids.
 */
export type StartThread<Thread> = (onRunning: () => void) => Thread | null;

/**
 * The threads of a disk's two queues. The queues share the first thread until the disk proves slow
 * and a second thread has proven to run.
 *
 * Invariant: the data queue changes its thread only while it has no list, so it keeps its order.
 */
export class QueueThreads<Thread> {
  /** The threads that were started. The first runs the log queue. */
  readonly threads: Thread[];
  /** Starts the second disk thread. It is tried only once, and is null afterwards. */
  #startSecond: StartThread<Thread> | null;
  #isSecondRunning = false;
  #dataThread: Thread;
  #dataLists = 0;
  #meanListMs = 0;
  #hasLog = false;

  constructor(first: Thread, startSecond: StartThread<Thread>) {
    this.#dataThread = first;
    this.threads = [first];
    this.#startSecond = startSecond;
  }

  /** Returns the thread for the next list of `queue`. Call `ended` when that list has ended. */
  begin(queue: DiskQueue): Thread {
    const { threads } = this;
    if (queue === "log") {
      this.#hasLog = true;
      return threads[0];
    }
    if (this.#isSecondRunning && this.#dataLists === 0) this.#dataThread = threads[1];
    this.#dataLists += 1;
    return this.#dataThread;
  }

  /** Records the end of a list of `queue`, whose syncs have taken `tookMs`. */
  ended(queue: DiskQueue, tookMs: number): void {
    if (queue === "log") return;
    assert(this.#dataLists > 0, "disk queues: a list has ended twice");
    this.#dataLists -= 1;
    this.#meanListMs += (tookMs - this.#meanListMs) * NEWEST_LIST_WEIGHT;
    if (this.#startSecond === null || !this.#hasLog || this.#meanListMs < SLOW_LIST_MS) return;
    const second = this.#startSecond(() => (this.#isSecondRunning = true));
    this.#startSecond = null;
    if (second !== null) this.threads.push(second);
  }
}
