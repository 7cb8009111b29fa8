/** Watches of key ranges. */
import type { ByteString, KeyRange } from "../lib/bytes.ts";
import { ApiError, Code, type Header, hasCode, stream } from "./gateway.ts";
import { type WireKv, wireRange } from "./kv.ts";

const RETRY_MS = 1000;
const TRANSIENT = [Code.network, Code.unavailable, Code.range];

export interface WatchEvent {
  readonly type?: "DELETE";
  readonly kv: WireKv;
}

interface WatchResponse {
  readonly header: Header;
  readonly watch_id?: string;
  readonly created?: boolean;
  readonly canceled?: boolean;
  readonly cancel_reason?: string;
  readonly compact_revision?: string;
  readonly events?: readonly WatchEvent[];
}

/**
 * Watches all `ranges` on one stream, and so on one connection. It keeps the next revision of each
 * range in `next`, by the range's start, so that a later call resumes without a gap.
 * @throws ApiError, with `Code.range` if events were lost to a compaction.
 */
export function watch(
  ranges: readonly KeyRange[],
  next: Map<ByteString, number>,
  signal: AbortSignal,
  onEvents: (events: readonly WatchEvent[]) => void,
  filters: readonly "NOPUT"[] = [],
): Promise<void> {
  const requests = ranges.map((keys, at) => ({
    create_request: {
      ...wireRange(keys),
      watch_id: at + 1,
      start_revision: next.get(keys.start),
      filters,
    },
  }));
  return stream<WatchResponse>("watch", requests, signal, (response) => {
    const { header, events = [], cancel_reason: reason = "" } = response;
    const start = ranges[Number(response.watch_id) - 1]?.start ?? "";
    if (response.compact_revision !== undefined) {
      next.set(start, Number(response.compact_revision));
      throw new ApiError(Code.range, "compacted");
    }
    if (response.canceled) {
      throw new ApiError(/permission denied/.test(reason) ? Code.denied : 0, reason);
    }
    if (response.created && !next.has(start)) next.set(start, Number(header.revision) + 1);
    if (events.length > 0) next.set(start, Number(events.at(-1)!.kv.mod_revision) + 1);
    onEvents(events);
  });
}

/** Repeats `attempt` until `signal`, or until an error that would only come again. */
export async function keepWatching(
  signal: AbortSignal,
  attempt: () => Promise<void>,
  onError: (error: Error) => void,
): Promise<void> {
  while (!signal.aborted) {
    try {
      await attempt();
    } catch (error) {
      if (signal.aborted) return;
      onError(error as Error);
      if (!TRANSIENT.some((code) => hasCode(error, code))) return;
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}
