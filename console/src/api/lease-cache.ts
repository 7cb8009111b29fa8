/** The leases on the screen. The keys of each are read once, and again only when they change. */
import { prefixRange } from "../lib/bytes.ts";
import { readableParts, readableRanges } from "./auth.ts";
import { mapCalls, revision } from "./gateway.ts";
import { lease, type Lease } from "./kv.ts";
import { keepWatching, watch, type WatchEvent } from "./watch.ts";

/** Clients renew a lease after a third of its TTL, so its time is read again that often. */
const RENEWALS_PER_TTL = 3;

interface Entry {
  lease: Lease;
  readonly keys: ReadonlySet<string>;
}

export class LeaseCache {
  /** Why the watch fails, if it does. */
  error: Error | undefined;
  /** Changes show with the next `read`, so the watch causes no drawing. */
  readonly version = 0;
  /** Null while the lease is being read. */
  readonly #entries = new Map<string, Entry | null>();

  /** The leases that have not expired. It forgets all others. @throws ApiError */
  async read(ids: readonly string[]): Promise<Lease[]> {
    for (const id of this.#entries.keys()) if (!ids.includes(id)) this.#entries.delete(id);
    const leases = await mapCalls(ids, (id) => this.#current(id));
    return leases.filter(({ ttl }) => ttl >= 0);
  }

  /** Watches all keys until `signal`. */
  run(signal: AbortSignal): Promise<void> {
    const attempt = async (): Promise<void> => {
      const from = revision.peek() + 1;
      this.#entries.clear();
      const ranges = readableParts(prefixRange(""), await readableRanges());
      const next = new Map(ranges.map(({ start }) => [start, from]));
      await watch(ranges, next, signal, (events) => this.#invalidate(events));
    };
    return keepWatching(signal, attempt, (error) => (this.error = error));
  }

  async #current(id: string): Promise<Lease> {
    const entry = this.#entries.get(id);
    if (!entry) return this.#load(id);
    const { readMs, grantedTtl, keys } = entry.lease;
    if (performance.now() - readMs >= (1000 * grantedTtl) / RENEWALS_PER_TTL)
      entry.lease = { ...(await lease(id, false)), keys };
    return entry.lease;
  }

  async #load(id: string): Promise<Lease> {
    this.#entries.set(id, null);
    const read = await lease(id);
    if (this.#entries.has(id)) this.#entries.set(id, { lease: read, keys: new Set(read.keys) });
    return read;
  }

  #invalidate(events: readonly WatchEvent[]): void {
    this.error = undefined;
    for (const { kv } of events) {
      const key = atob(kv.key);
      for (const [id, entry] of this.#entries) {
        if ((entry?.keys.has(key) ?? false) !== (kv.lease === id)) this.#entries.delete(id);
      }
    }
  }
}
