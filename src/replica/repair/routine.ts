// Sequential code on callbacks. Promises would do the same, but the simulator cannot step them.

import type { Sliced } from "../../base/sliced.ts";
import type { Platform } from "../../platform/platform.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import { POLL_MS, pollUntil } from "../../platform/sched/retry.ts";
import { RequestScope } from "../bootstrap/request-scope.ts";

/** The steps of a routine. Each yields a function that starts an operation. */
export type Steps<T> = Generator<(resume: (result: unknown) => void) => void, T, unknown>;

/** Thrown inside a routine that was stopped, so that its `finally` blocks run. */
class Stopped extends Error {}

/** Runs one generator that waits for disk, network and timers with `yield*`. */
export class Routine {
  readonly #platform: ProcessPlatform;
  #interrupt: (() => void) | null = null;
  #isStopped = false;

  constructor(platform: ProcessPlatform) {
    this.#platform = platform;
  }

  /** Runs `steps`. `done` gets what they threw, or null if they ended or were stopped. */
  run(steps: Steps<void>, done: (error: Error | null) => void): void {
    const resume = (result: unknown): void => {
      let next: ReturnType<typeof steps.next>;
      try {
        next = steps.next(result);
      } catch (error) {
        return done(error instanceof Stopped ? null : (error as Error));
      }
      if (next.done === true) done(null);
      else next.value(resume);
    };
    resume(undefined);
  }

  /** Ends the routine in its current or next `request`. Other waits finish first. */
  stop(): void {
    this.#isStopped = true;
    this.#interrupt?.();
  }

  /** Ends the routine here if `stop` was called. */
  throwIfStopped(): void {
    if (this.#isStopped) throw new Stopped();
  }

  /** Waits for an operation that cannot be interrupted. It must call `done` exactly once. */
  *wait<T>(begin: (done: (result: T) => void) => void): Steps<T> {
    return (yield begin) as T;
  }

  /** Runs `work` to its end in background time slices. */
  *sliced<T>(work: Sliced<T>): Steps<T> {
    const outcome = yield* this.wait<{ result: T } | { error: unknown }>((done) => {
      const failed = (error: unknown): void => done({ error });
      this.#platform.scheduler.run(work, (result) => done({ result }), failed);
    });
    if ("error" in outcome) throw outcome.error;
    return outcome.result;
  }

  /**
   * Waits for the first call of `done`, or for `stop`. Then cancels the timers and connections that
   * `begin` has opened on the platform that it was given.
   */
  *request<T>(begin: (platform: Platform, done: (result: T) => void) => void): Steps<T> {
    this.throwIfStopped();
    const scope = new RequestScope(this.#platform);
    const result = yield* this.wait<T | undefined>((resume) => {
      let isOver = false;
      const done = (outcome?: T): void => {
        if (isOver) return;
        isOver = true;
        this.#interrupt = null;
        scope.end();
        resume(outcome);
      };
      this.#interrupt = done;
      begin(scope.platform, done);
    });
    this.throwIfStopped();
    return result as T;
  }

  /** Polls until `condition` holds. */
  *until(condition: () => boolean): Steps<void> {
    yield* this.request<void>(({ clock }, done) => pollUntil(clock, POLL_MS.step, condition, done));
  }

  *sleep(delayMs: number): Steps<void> {
    yield* this.request<void>(({ clock }, done) => clock.startTimer(delayMs, done));
  }
}
