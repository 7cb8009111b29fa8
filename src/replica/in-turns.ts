import type { Sliced } from "../base/sliced.ts";
import type { Clock } from "../platform/clock.ts";

/** How long the work may hold the event loop at a time. */
const TURN_MS = 10;

/**
 * Does sliced work in turns, the first one at once: sockets and signals are served in between. What
 * it throws goes to `failed`, or on to the caller of that turn.
 */
export function runInTurns<T>(
  clock: Clock,
  work: Sliced<T>,
  done: (result: T) => void,
  failed?: (error: unknown) => void,
): void {
  const untilMs = clock.monotonicMs() + TURN_MS;
  let step: IteratorResult<undefined, T>;
  try {
    do step = work.next();
    while (step.done !== true && clock.monotonicMs() < untilMs);
  } catch (error) {
    if (failed === undefined) throw error;
    return failed(error);
  }
  if (step.done === true) done(step.value);
  else clock.defer(() => runInTurns(clock, work, done, failed));
}

/** `runInTurns` as a promise. */
export function inTurns<T>(clock: Clock, work: Sliced<T>): Promise<T> {
  return new Promise((resolve, reject) => runInTurns(clock, work, resolve, reject));
}
