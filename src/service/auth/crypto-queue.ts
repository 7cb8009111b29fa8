import { FairQueue } from "../../platform/sched/fair-queue.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Scheduler, StepOutcome } from "../../platform/sched/scheduler.ts";

/** The memory of a waiting job without its texts: its closures, its entry and its counters. */
export const JOB_BYTES = 2048;
/** A full queue frees this part of its memory at once, because ranking its jobs takes a sort. */
const REFUSED_FRACTION = 1 / 32;

/** Work for another thread. Either `done` or `refused` follows, unless the job is cancelled. */
export interface CryptoJob<T> {
  /** The size of the texts that the job holds, such as a name or a token. */
  readonly textBytes: number;
  run(finish: (result: T) => void): void;
  /** Runs as a task, so it does not run after the scheduler has stopped. */
  done(result: T): void;
  /** The queue is full, and the job's client has added the most. */
  refused(): void;
}

/**
 * Runs jobs that use another thread, a few at a time and light clients first. Those threads also
 * resolve names and compress data, so a flood of logins must not occupy all of them. As many jobs
 * may wait as fit into a memory account, which the queue must have for itself.
 */
export class CryptoQueue<Key> {
  readonly #scheduler: Scheduler;
  readonly #memory: MemoryAccount;
  readonly #queued = new FairQueue<Key, CryptoJob<unknown>>();
  #idleThreads: number;

  constructor(scheduler: Scheduler, memory: MemoryAccount, threads: number) {
    this.#memory = memory;
    this.#scheduler = scheduler;
    this.#idleThreads = threads;
  }

  /** Queues a job under a key that no other queued job has. See `FairQueue` for `names`. */
  add<T>(key: Key, names: readonly string[], job: CryptoJob<T>): void {
    this.#queued.add(key, names, job);
    this.#memory.take(bytesOf(job));
    if (this.#memory.heldBytes > this.#memory.limitBytes) this.#refuseHeaviest();
    this.#startNext();
  }

  /** Removes a job that has not started. A running job keeps its thread until it is done. */
  cancel(key: Key): void {
    this.#remove(key);
  }

  #remove(key: Key): CryptoJob<unknown> | undefined {
    const job = this.#queued.delete(key);
    if (job !== undefined) this.#memory.release(bytesOf(job));
    return job;
  }

  #refuseHeaviest(): void {
    const keptBytes = this.#memory.limitBytes * (1 - REFUSED_FRACTION);
    for (const key of this.#queued.heaviestFirst()) {
      if (this.#memory.heldBytes <= keptBytes) return;
      this.#remove(key)?.refused();
    }
  }

  #startNext(): void {
    const job = this.#idleThreads === 0 ? undefined : this.#queued.takeLightest();
    if (job === undefined) return;
    this.#memory.release(bytesOf(job));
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

function bytesOf({ textBytes }: CryptoJob<unknown>): number {
  return JOB_BYTES + textBytes;
}
