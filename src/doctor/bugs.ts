// Keeps a bug of ours from being reported as a fact about the cluster.

import { AssertionError } from "../base/assert.ts";

const BUG_CLASSES = [TypeError, RangeError, ReferenceError, AssertionError];

/**
 * Throws `error` if its class shows a bug. Use it only where the expected failures have no class of
 * their own, as with sockets. Elsewhere, catch the expected class.
 */
export function throwIfBug(error: unknown): void {
  if (!(error instanceof Error)) throw error;
  // An error with a code comes from Node. A member can cause one by advertising a bad host name.
  if ("code" in error) return;
  if (BUG_CLASSES.some((each) => error instanceof each)) throw error;
}
