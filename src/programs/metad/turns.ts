import type { Clock } from "../../platform/clock.ts";

/** Work that blocks the event loop for longer is followed by a pause. */
const LONG_WORK_MS = 5;

/** Runs work that cannot be sliced, and measures it. */
export type Measure = <T>(work: () => T) => T;

/**
 * Runs the jobs of each caller one at a time. After a job has blocked the event loop, its caller
 * pauses for as long. Node accepts one connection per event-loop iteration, so without the pause a
 * new connection would wait for one long job per connection ahead of it.
 */
export class Turns {
  readonly #clock: Clock;
  /** Resolves when the caller's latest job and its pause have ended. */
  readonly #latest = new Map<string, Promise<void>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Settles as `job` does. The pause delays only the next job. */
  async run<T>(caller: string, job: (measure: Measure) => Promise<T>): Promise<T> {
    const clock = this.#clock;
    const before = this.#latest.get(caller);
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#latest.set(caller, promise);
    const end = (): void => {
      if (this.#latest.get(caller) === promise) this.#latest.delete(caller);
      resolve();
    };
    let blockedMs = 0;
    const measure: Measure = (work) => {
      const startMs = clock.monotonicMs();
      try {
        return work();
      } finally {
        blockedMs += clock.monotonicMs() - startMs;
      }
    };
    await before;
    try {
      return await job(measure);
    } finally {
      if (blockedMs > LONG_WORK_MS) clock.startTimer(Math.ceil(blockedMs), end);
      else end();
    }
  }
}
