import type { Scheduler } from "../../platform/sched/scheduler.ts";

/** Enough for a thousand clients that reconnect at once: half a minute of bcrypt's work. */
export const QUEUED_JOBS_MAX = 1024;

/**
 * Runs jobs that use another thread, a few at a time and in order. Those threads also resolve
 * names and compress data, so a flood of logins must not occupy all of them.
 */
export class CryptoQueue<Key> {
  readonly #scheduler: Scheduler;
  readonly #queued = new Map<Key, () => void>();
  #idleThreads: number;

  constructor(scheduler: Scheduler, threads: number) {
    this.#scheduler = scheduler;
    this.#idleThreads = threads;
  }

  /**
   * Queues a job under a key that no other queued job has; returns false if the queue is full.
   * `done` runs as a task, so it does not run after the scheduler has stopped.
   */
  add<T>(key: Key, job: (finish: (result: T) => void) => void, done: (result: T) => void): boolean {
    if (this.#queued.size >= QUEUED_JOBS_MAX) return false;
    const finish = (result: T): void => {
      const step = (): boolean => {
        this.#idleThreads += 1;
        this.#startNext();
        done(result);
        return true;
      };
      this.#scheduler.add({ step }, "request");
    };
    this.#queued.set(key, () => job(finish));
    this.#startNext();
    return true;
  }

  /** Removes a job that has not started. A running job keeps its thread until it is done. */
  cancel(key: Key): void {
    this.#queued.delete(key);
  }

  #startNext(): void {
    for (const [key, start] of this.#queued) {
      if (this.#idleThreads === 0) return;
      this.#idleThreads -= 1;
      this.#queued.delete(key);
      start();
    }
  }
}
