/**
 * Work that is cut into steps of well below a millisecond, so that other work can run in between.
 */
export type Steps<T> = Generator<undefined, T, undefined>;

/** Keys or leaves that one step looks at. */
export const STEP_KEYS = 1000;

/**
 * Bytes of entries that one step reads or copies, and then the last one's: a value of a megabyte
 * takes some milliseconds.
 */
export const STEP_BYTES = 256 * 1024;

/** Does all steps at once. */
export function finish<T>(steps: Steps<T>): T {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}
