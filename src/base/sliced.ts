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

/**
 * Lets sliced work recurse to any depth, by keeping the nested calls off the call stack. All levels
 * of one piece of work share an instance. An exception skips the levels in between.
 */
export class Recursion {
  readonly #calls: Sliced<unknown>[] = [];
  #result: unknown;

  /** `yield* recursion.call(work)` has the effect of `yield* work`. */
  *call<T>(work: Sliced<T>): Sliced<T> {
    const calls = this.#calls;
    // The outermost call runs all others, and resumes each caller when its callee has returned.
    if (calls.push(work) > 1) yield;
    else yield* this.#runAll();
    return this.#result as T;
  }

  *#runAll(): Sliced<void> {
    const calls = this.#calls;
    while (calls.length > 0) {
      const step = calls.at(-1)!.next();
      if (step.done !== true) yield;
      else {
        calls.pop();
        this.#result = step.value;
      }
    }
  }
}
