/** Work that pauses now and then, by `yield`, so that it does not hold up the event loop. */
export type Sliced<T> = Generator<undefined, T, undefined>;

/** Runs sliced work to completion without pausing, and returns its result. */
export function inOneGo<T>(work: Sliced<T>): T {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
  }
}

/**
 * Calls `work` for the consecutive parts [from, to) of [start, end), each at most `step` long, and
 * pauses after each. A loop in a function of its own is compiled sooner and better than one that
 * yields.
 */
export function* inSteps(
  start: number,
  end: number,
  step: number,
  work: (from: number, to: number) => void,
): Sliced<void> {
  for (let from = start; from < end; from += step) {
    work(from, Math.min(from + step, end));
    yield;
  }
}
