/** How a consumer waits for an item. It follows the queue, so that others' jobs cost it no call. */
import type { Session } from "../concurrency/session.ts";
import type { ReadPoint } from "../concurrency/watch-after.ts";
import { pause } from "../transport/pause.ts";
import type { WatchEvent } from "../watch.ts";
import type { ItemKeys, QueueKeys } from "./queue-keys.ts";
import { changes } from "./follow.ts";

/** The names of a queue's claims, and all of its items by name, as they were read. */
export interface Listing {
  readonly queue: QueueKeys;
  readonly read: ReadPoint;
  readonly claimed: Set<string>;
  readonly items: Map<string, ItemKeys>;
}

/**
 * Keeps `listing` current, and yields the oldest item that is free `waitMs()` after a change.
 * Ends when the queue must be read again.
 */
export async function* freeItems(
  listing: Listing,
  session: Session,
  waitMs: () => number,
  signal: AbortSignal,
): AsyncGenerator<ItemKeys, void, undefined> {
  const { client } = session;
  const done = new AbortController();
  const end = AbortSignal.any([signal, done.signal]);
  const batches = changes(client, listing.queue.prefix, listing.read, end);
  const oldest = () => listing.items.values().find(({ name }) => !listing.claimed.has(name));
  let batch = batches.next();
  let waiting: Promise<void> | null = null;
  try {
    for (;;) {
      const next = await (waiting === null ? batch : Promise.race([batch, waiting]));
      if (next === undefined) {
        waiting = null;
        const keys = oldest();
        if (keys !== undefined) yield keys;
        continue;
      }
      // A claim of this session has arrived after its attempt was given up.
      if (next.done === true || next.value.some(({ kv }) => kv.lease === session.id)) return;
      for (const event of next.value) apply(listing, event);
      batch = batches.next();
      if (oldest() !== undefined) waiting ??= pause(client.platform, waitMs(), end);
    }
  } finally {
    done.abort();
    void batch.then(() => batches.return()).catch(() => {});
  }
}

function apply({ queue, claimed, items }: Listing, { type, kv }: WatchEvent): void {
  const key = kv.keyText();
  if (key.startsWith(queue.claims)) {
    const name = key.slice(queue.claims.length);
    if (type === "put") claimed.add(name);
    else claimed.delete(name);
  } else if (key.startsWith(queue.items)) {
    const name = key.slice(queue.items.length);
    if (type === "put") items.set(name, queue.of(name, kv.key));
    else items.delete(name);
  }
}
