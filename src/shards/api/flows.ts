// Requests that wait several times, written as generators. Promises would escape the simulator.

import type { Sliced } from "../../base/sliced.ts";
import type { Clock, TimerHandle } from "../../platform/clock.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import type { RequestError } from "../../state/kv/errors.ts";

/** Work that waits. It is resumed in a later event-loop iteration, never inside a callback. */
export type Flow<T> = Generator<(resume: (value: unknown) => void) => void, T, unknown>;

/** Ends a flow with an error for its client. */
export class Failure extends Error {
  override readonly name = "Failure";
  readonly code: RequestError;

  constructor(code: RequestError) {
    // A stack trace would take a tenth of the time in a flood of refused calls.
    const { stackTraceLimit } = Error;
    Error.stackTraceLimit = 0;
    super(code);
    Error.stackTraceLimit = stackTraceLimit;
    this.code = code;
  }
}

/** @throws Failure unless `error` is null. */
export function failOn(error: RequestError | null): void {
  if (error !== null) throw new Failure(error);
}

interface Begun<T> {
  /** Empty until the flow has ended. */
  readonly outcomes: (T | Failure)[];
  wake: (value: null) => void;
}

/** Runs flows. After `stop`, every wait fails with "stopped". */
export class Flows {
  readonly #clock: Clock;
  readonly #scheduler: Scheduler;
  /** Ends each wait that is in progress. */
  readonly #waits = new Set<(value: null) => void>();
  #isStopped = false;

  constructor(clock: Clock, scheduler = new Scheduler(clock)) {
    this.#scheduler = scheduler;
    this.#clock = clock;
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  get nowMs(): number {
    return this.#clock.monotonicMs();
  }

  /** Runs `flow` up to its first wait at once. `done` gets its result or its Failure. */
  run<T>(flow: Flow<T>, done: (outcome: T | Failure) => void): void {
    const resume = (value: unknown): void => {
      let next: ReturnType<Flow<T>["next"]>;
      try {
        next = flow.next(value);
      } catch (error) {
        if (!(error instanceof Failure)) throw error;
        return done(error);
      }
      if (next.done === true) done(next.value);
      else next.value(resume);
    };
    resume(undefined);
  }

  /** Waits for the first call of the callback that `start` gets. Returns null at `untilMs`. */
  *wait<T>(untilMs: number, start: (done: (value: T | null) => void) => void): Flow<T | null> {
    const clock = this.#clock;
    this.#failIfStopped();
    const result = yield (resume) => {
      let timer: TimerHandle = 0;
      const end = (value: T | null): void => {
        if (!this.#waits.delete(end)) return;
        clock.cancelTimer(timer);
        if (this.#isStopped) resume(null);
        else clock.defer(() => resume(value));
      };
      this.#waits.add(end);
      // Rounded up: a caller that loops until its deadline must not spin on a tiny remainder.
      const delayMs = Math.max(0, Math.ceil(untilMs - this.nowMs));
      if (untilMs < Infinity) timer = clock.startTimer(delayMs, () => end(null));
      start(end);
    };
    this.#failIfStopped();
    return result as T | null;
  }

  *sleep(ms: number): Flow<void> {
    yield* this.wait(this.nowMs + ms, () => {});
  }

  /** Runs `flow`, and calls `onLate` if it has not ended after `ms`. */
  *timed<T>(flow: Flow<T>, ms: number, onLate: () => void): Flow<T> {
    const timer = this.#clock.startTimer(ms, onLate);
    try {
      return yield* flow;
    } finally {
      this.#clock.cancelTimer(timer);
    }
  }

  /** Runs `work` up to its first pause at once, and the rest in the background. */
  *sliced<T>(work: Sliced<T>): Flow<T> {
    const first = work.next();
    if (first.done === true) return first.value;
    const outcome = yield* this.wait<readonly [T] | Failure>(Infinity, (done) => {
      const failed = (error: unknown): void => {
        if (!(error instanceof Failure)) throw error;
        done(error);
      };
      this.#scheduler.run(work, (result) => done([result]), failed);
    });
    if (outcome instanceof Failure) throw outcome;
    return outcome![0];
  }

  /** Starts `flow` now. The returned flow waits for its outcome, and need not be run. */
  begin<T>(flow: Flow<T>): Flow<T> {
    const begun: Begun<T> = { outcomes: [], wake: () => {} };
    this.run(flow, (outcome) => {
      begun.outcomes.push(outcome);
      begun.wake(null);
    });
    return this.#outcomeOf(begun);
  }

  *#outcomeOf<T>(begun: Begun<T>): Flow<T> {
    if (begun.outcomes.length === 0) yield* this.wait(Infinity, (done) => (begun.wake = done));
    const [outcome] = begun.outcomes as [T | Failure];
    if (outcome instanceof Failure) throw outcome;
    return outcome;
  }

  /** Runs flows side by side, and returns their results in order. Fails as soon as one does. */
  *all<T>(flows: readonly Flow<T>[]): Flow<T[]> {
    if (flows.length === 0) return [];
    if (flows.length === 1) return [yield* flows[0]!];
    const results: T[] = [];
    let left = flows.length;
    const outcome = yield* this.wait<T[] | Failure>(Infinity, (done) => {
      for (const [at, flow] of flows.entries()) {
        this.run(flow, (result) => {
          if (result instanceof Failure) return done(result);
          results[at] = result;
          left -= 1;
          if (left === 0) done(results);
        });
      }
    });
    if (outcome instanceof Failure) throw outcome;
    return outcome!;
  }

  stop(): void {
    this.#isStopped = true;
    for (const end of this.#waits) end(null);
  }

  #failIfStopped(): void {
    if (this.#isStopped) throw new Failure("stopped");
  }
}
