/** How tests wait in real time. Simulations use `runUntil` of their virtual clock instead. */
import { setTimeout as sleep } from "node:timers/promises";
import { EtcdError } from "../src/client/errors.ts";

/** Only a guard against hangs, so it is far longer than any wait on a busy machine. */
const TIMEOUT_MS = 60_000;
/** Short beside the start of a process, and long enough to leave the CPU to the servers. */
const INTERVAL_MS = 20;

/** How long and how often a test polls. */
export interface Polling {
  /** What the test waits for, for the error. The default is the source text of the callback. */
  readonly what?: string;
  /** The default is one minute. */
  readonly timeoutMs?: number | undefined;
  /** The pause between two calls. The default is 20 ms. */
  readonly intervalMs?: number;
  /** Chooses the errors that mean "not yet". By default, every error ends the wait. */
  readonly retryOn?: (error: unknown) => boolean;
}

/**
 * Calls `condition` until it returns true.
 * @throws Error at the time limit. If the last call threw an error, that error is the cause.
 */
export async function until(
  condition: () => boolean | Promise<boolean>,
  polling: Polling = {},
): Promise<void> {
  const { what = String(condition), timeoutMs = TIMEOUT_MS, intervalMs = INTERVAL_MS } = polling;
  const endMs = performance.now() + timeoutMs;
  for (;;) {
    let cause: unknown;
    try {
      if (await condition()) return;
    } catch (error) {
      if (polling.retryOn?.(error) !== true) throw error;
      cause = error;
    }
    if (performance.now() > endMs) {
      const detail = cause instanceof Error ? `: ${cause.message}` : "";
      throw new Error(`waited ${timeoutMs / 1000} s for ${what}${detail}`, { cause });
    }
    await sleep(intervalMs);
  }
}

/** Repeats `attempt` until it does not throw, and returns its result. */
export async function eventually<T>(attempt: () => T | Promise<T>, polling?: Polling): Promise<T> {
  let result!: T;
  const succeeds = async (): Promise<boolean> => {
    result = await attempt();
    return true;
  };
  await until(succeeds, { what: String(attempt), retryOn: () => true, ...polling });
  return result;
}

/**
 * Repeats a question to a cluster until `look` returns neither null nor false, and returns that
 * result. An `EtcdError`, as from a member that is not ready, also means "not yet".
 */
export async function waitFor<T>(
  what: string,
  look: () => Promise<T | null | false>,
  timeoutMs?: number,
): Promise<Exclude<T, null | false>> {
  let found: unknown;
  const isFound = async (): Promise<boolean> => {
    found = await look();
    return found !== null && found !== false;
  };
  await until(isFound, { what, timeoutMs, retryOn: (error) => error instanceof EtcdError });
  return found as Exclude<T, null | false>;
}
