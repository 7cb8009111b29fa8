// Where the keys come from. All keys and values are byte strings.

/** Keys as they were at one revision. */
export interface Reading {
  readonly values: ReadonlyMap<string, string>;
  /**
   * Resolves when the keys may have changed since they were read, also if that was before this
   * call. @throws BackendError; anything once `signal` is aborted.
   */
  changed(signal: AbortSignal): Promise<void>;
}

/** A store of keys that are paths. */
export interface Backend {
  /**
   * Reads `paths` and everything below them, all at one revision. The paths are absolute and clean,
   * and there is at least one.
   * @throws BackendError; anything once `signal` is aborted.
   */
  read(paths: readonly string[], signal: AbortSignal): Promise<Reading>;
}

/** The store cannot be reached, or refuses a request. */
export class BackendError extends Error {
  override readonly name = "BackendError";
  /** True if the store works, but the user lacks a permission. */
  readonly isDenied: boolean;

  constructor(message: string, isDenied = false) {
    super(message);
    this.isDenied = isDenied;
  }
}

/** True if `key` is `path` or below it. So `/apple` is not within `/app`. */
export function isWithin(key: string, path: string): boolean {
  return key === path || key.startsWith(path === "/" ? path : `${path}/`);
}

/** Runs `waits` until the first has ended, and aborts the others. */
export async function firstOf(
  signal: AbortSignal,
  waits: readonly ((signal: AbortSignal) => Promise<unknown>)[],
): Promise<void> {
  signal.throwIfAborted();
  const controllers = waits.map(() => new AbortController());
  const abort = (): void => controllers.forEach((each) => each.abort());
  signal.addEventListener("abort", abort);
  try {
    await Promise.race(waits.map((wait, index) => wait(controllers[index]!.signal)));
  } finally {
    signal.removeEventListener("abort", abort);
    abort();
  }
}
