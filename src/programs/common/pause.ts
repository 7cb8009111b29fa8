import { setTimeout as sleep } from "node:timers/promises";

/** Resolves with true after `delayMs`, or with false as soon as `signal` is aborted. */
export function pause(delayMs: number, signal: AbortSignal): Promise<boolean> {
  return sleep(delayMs, true, { signal }).catch(() => false);
}
