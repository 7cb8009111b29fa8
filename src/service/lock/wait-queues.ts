import { byteText } from "../../base/text.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import {
  type OldestKeyQuery,
  WaitQueue,
  type WaitQueueContext,
  type QueuedWaiter,
} from "./wait-queue.ts";

export interface WaitQueuesOptions extends Omit<WaitQueueContext, "onWork"> {
  readonly scheduler: Scheduler;
}

/**
 * Notifies lock and election waiters when their key becomes the oldest under its prefix. Deleting a
 * key wakes only the waiters of the next key.
 */
export class WaitQueues implements Task {
  readonly #options: WaitQueuesOptions;
  readonly #context: WaitQueueContext;
  readonly #queues = new Map<string, WaitQueue>();
  readonly #busy = new Set<WaitQueue>();
  /** The queue whose `step` is running. */
  #running: WaitQueue | null = null;
  #isStopped = false;

  constructor(options: WaitQueuesOptions) {
    this.#options = options;
    const { store, lockStore, hub } = options;
    this.#context = { store, lockStore, hub, onWork: (queue) => this.#wake(queue) };
  }

  /** Number of prefixes for which callers wait. */
  get size(): number {
    return this.#queues.size;
  }

  /**
   * Returns true if no key is older than `waiter.from`. Otherwise calls `waiter.first` once that is
   * the case, but never during apply.
   */
  enter(prefix: Uint8Array, waiter: QueuedWaiter): boolean {
    if (this.#options.lockStore.isFirst(prefix, waiter.from)) return true;
    this.#queueFor(prefix).wait(waiter);
    return false;
  }

  /** Removes `waiter` if it is queued. Returns the result of `WaitQueue.leave`. */
  leave(waiter: QueuedWaiter): number {
    const { queue } = waiter;
    if (queue === null) return 0;
    const behindRevision = queue.leave(waiter);
    if (queue.isEmpty && queue !== this.#running) this.#drop(queue);
    return behindRevision;
  }

  /** Calls `query.oldest` later. Returns the queue, for `forget`. */
  queryOldest(prefix: Uint8Array, query: OldestKeyQuery): WaitQueue {
    const queue = this.#queueFor(prefix);
    queue.queryOldest(query);
    return queue;
  }

  /** Cancels a pending query. */
  forget(queue: WaitQueue, query: OldestKeyQuery): void {
    queue.forget(query);
    if (queue.isEmpty && queue !== this.#running) this.#drop(queue);
  }

  /** Stops all notifications. */
  stop(): void {
    this.#isStopped = true;
    for (const queue of this.#queues.values()) queue.close();
    this.#queues.clear();
    this.#busy.clear();
  }

  step(): StepOutcome {
    for (const queue of this.#busy) {
      this.#busy.delete(queue);
      this.#running = queue;
      const isIdle = queue.step();
      this.#running = null;
      if (queue.isEmpty) this.#drop(queue);
      // Round robin: move it to the back.
      else if (!isIdle) this.#busy.add(queue);
      return "again";
    }
    return "done";
  }

  #queueFor(prefix: Uint8Array): WaitQueue {
    const text = byteText(prefix);
    let queue = this.#queues.get(text);
    if (queue === undefined) {
      queue = new WaitQueue(this.#context, prefix);
      this.#queues.set(text, queue);
    }
    return queue;
  }

  #drop(queue: WaitQueue): void {
    queue.close();
    this.#busy.delete(queue);
    this.#queues.delete(byteText(queue.prefix));
  }

  #wake(queue: WaitQueue): void {
    if (this.#isStopped) return;
    this.#busy.add(queue);
    this.#options.scheduler.add(this);
  }
}
