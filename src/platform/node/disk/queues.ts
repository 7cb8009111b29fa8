// Decides which disk thread runs each queue (ADR 0087).

import type { DiskQueue } from "../../disk.ts";

/**
 * The data queue gets its own thread once its lists take this long on average. Below this time, the
 * WAL loses too little to be worth the megabytes of a thread.
 */
const SLOW_LIST_MS = 2;
/** The weight of the newest list in that average. So one list of 32 ms is enough. */
const NEWEST_LIST_WEIGHT = 1 / 16;

/**
 * The threads of a disk's two queues. The queues share the first thread until the disk proves slow.
 *
 * Invariant: the data queue changes its thread only while it has no list, so it keeps its order.
 */
export class QueueThreads<Thread> {
  /** One or two threads. The first runs the log queue, and the last runs the data queue. */
  readonly threads: Thread[];
  readonly #startSecond: () => Thread;
  #dataLists = 0;
  #meanListMs = 0;
  #hasLog = false;

  constructor(first: Thread, startSecond: () => Thread) {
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
    const delaysLog = threads.length === 1 && this.#hasLog && this.#meanListMs >= SLOW_LIST_MS;
    if (delaysLog && this.#dataLists === 0) threads.push(this.#startSecond());
    this.#dataLists += 1;
    return threads[threads.length - 1];
  }

  /** Records that the disk has worked for `tookMs` on a list of `queue`. */
  ended(queue: DiskQueue, tookMs: number): void {
    if (queue === "log") return;
    this.#dataLists -= 1;
    this.#meanListMs += (tookMs - this.#meanListMs) * NEWEST_LIST_WEIGHT;
  }
}
