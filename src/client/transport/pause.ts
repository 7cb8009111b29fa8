import type { ClientPlatform } from "../platform.ts";

/** Resolves after `ms`, or as soon as `signal` aborts. */
export function pause(platform: ClientPlatform, ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      platform.cancelTimer(timer);
      signal?.removeEventListener("abort", done);
      resolve();
    };
    const timer = platform.startTimer(ms, done);
    signal?.addEventListener("abort", done, { once: true });
    if (signal?.aborted === true) done();
  });
}
