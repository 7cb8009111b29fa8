import { FairQueue } from "../../platform/sched/fair-queue.ts";
import type { Scheduler, StepOutcome } from "../../platform/sched/scheduler.ts";

/** Enough for a thousand clients that reconnect at once: half a minute of bcrypt's work. */
export const QUEUED_JOBS_MAX = 1024;

/** Work for another thread. Either `done` or `refused` follows, unless the job is cancelled. */
export interface CryptoJob<T> {
  run(finish: (result: T) => void): void;
  /** Runs as a task, so it does not run after the scheduler has stopped. */
  done(result: T): void;
  /** The queue is full, and the job's client has added the most. */
  refused(): void;
}

/**
 * Runs jobs that use another thread, a few at a time and light clients first. Those threads also
 * resolve names and compress data, so a flood of logins must not occupy all of them.
 */
export class CryptoQueue<Key> {
  readonly #scheduler: Scheduler;
  readonly #queued = new FairQueue<Key, CryptoJob<unknown>>();
  #idleThreads: number;

  constructor(scheduler: Scheduler, threads: number) {
    this.#scheduler = scheduler;
    this.#idleThreads = threads;
  }

  /** Queues a job under a key that no other queued job has. See `FairQueue` for `names`. */
  add<T>(key: Key, names: readonly string[], job: CryptoJob<T>): void {
    this.#queued.add(key, names, job);
    if (this.#queued.size > QUEUED_JOBS_MAX) this.#queued.takeHeaviest()!.refused();
    this.#startNext();
  }

  /** Removes a job that has not started. A running job keeps its thread until it is done. */
  cancel(key: Key): void {
    this.#queued.delete(key);
  }

  #startNext(): void {
    const job = this.#idleThreads === 0 ? undefined : this.#queued.takeLightest();
    if (job === undefined) return;
    this.#idleThreads -= 1;
    job.run((result) => {
      const step = (): StepOutcome => {
        this.#idleThreads += 1;
        this.#startNext();
        job.done(result);
        return "done";
      };
      this.#scheduler.add({ step }, "request");
    });
  }
}
