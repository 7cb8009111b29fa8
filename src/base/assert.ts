/** A broken invariant: a bug of ours, never a consequence of input. */
export class AssertionError extends Error {
  override readonly name = "AssertionError";
}

/**
 * Checks an invariant, in production too: programmer errors crash the process.
 * @throws AssertionError when `condition` is false.
 */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new AssertionError(message);
}

/**
 * Fails an assertion. Use it on hot paths where `assert` would format its message on every call.
 * @throws AssertionError always.
 */
export function panic(message: string): never {
  throw new AssertionError(message);
}

/**
 * Marks an unreachable branch, for exhaustiveness checks.
 * @throws AssertionError always.
 */
export function unreachable(value: never): never {
  throw new AssertionError(`unreachable: ${String(value)}`);
}
