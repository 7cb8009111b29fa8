import type { Bytes } from "../types.ts";
import type { ClientView } from "../view.ts";
import type { WatchBatch, WatchOptions } from "../watch.ts";
import { ATTEMPT_MS } from "./retry.ts";

/** A watch from a revision on, until `signal` fires. */
export interface ResumingWatchOptions extends WatchOptions {
  readonly startRevision: number;
  readonly signal: AbortSignal;
}

/**
 * A watch that survives a hung member. A hung member looks the same as an idle key, so the watch
 * resumes on the next member after `ATTEMPT_MS` without a response. Throws like `Client.watch`.
 */
export async function* resumingWatch(
  client: ClientView,
  key: Bytes,
  options: ResumingWatchOptions,
): AsyncGenerator<WatchBatch, void, undefined> {
  const { platform } = client;
  const { signal } = options;
  let { startRevision } = options;
  for (;;) {
    const attempt = new AbortController();
    const stop = (): void => attempt.abort();
    signal.addEventListener("abort", stop, { once: true });
    if (signal.aborted) stop();
    const batches = client.watch(key, { ...options, startRevision, signal: attempt.signal });
    try {
      for (;;) {
        const timer = platform.startTimer(ATTEMPT_MS, stop);
        const { value } = await batches.next().finally(() => platform.cancelTimer(timer));
        if (value === undefined) return;
        startRevision = Math.max(startRevision, value.revision + 1);
        yield value;
      }
    } catch (error) {
      if (signal.aborted || !attempt.signal.aborted) throw error;
    } finally {
      signal.removeEventListener("abort", stop);
      await batches.return();
    }
  }
}
