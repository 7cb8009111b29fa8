import { EventScan } from "../../state/mvcc/watch/event-scan.ts";
import { HELD_EVENT_BYTES_MAX } from "../../state/mvcc/watch/slice.ts";
import type { Delivery, WatchSpec } from "../../state/mvcc/watch/watcher.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { unlessDamaged } from "../../storage/bolt/pages/error.ts";

/**
 * When a full stream refuses events of at least this average size, their position is remembered.
 * Few of them fit in the send queue, so catching up from history would rescan all of them each time
 * to send only a few.
 */
const LARGE_EVENT_BYTES = 4 * 1024;

/** The position of events that a full stream refused. */
export interface MissedEvents extends Pick<
  Delivery,
  "eventMain" | "eventSub" | "jumps" | "lastEventMain" | "last" | "events" | "eventBytes"
> {
  /** The revision of a view in which they have the same prev_kv, and so the same size. */
  readonly prevFrom: number;
}

/**
 * Returns the position of a refused delivery, or null if catching up from history is cheap.
 * `isAlone` says that the stream has no other watcher.
 */
export function missedEvents(delivery: Delivery, isAlone: boolean): MissedEvents | null {
  const { eventMain, eventSub, jumps, lastEventMain, last, events, eventBytes, view } = delivery;
  if (view === null) return null;
  // A stream's only watcher gets all the events that its catch-up reads, so none is read in vain.
  const areLarge = eventBytes >= events * LARGE_EVENT_BYTES && !(isAlone && delivery.body !== null);
  if (!areLarge && delivery.hasLargeRevision !== true) return null;
  const prevFrom = Math.max(view.revision, eventMain - 1);
  return { eventMain, eventSub, jumps, lastEventMain, last, events, eventBytes, prevFrom };
}

/** Reads remembered events again; null if they are too large or far apart, uncached or damaged. */
export function readMissed(
  store: KvStore,
  spec: WatchSpec,
  { eventMain, eventSub, jumps, last, events, eventBytes, prevFrom }: MissedEvents,
): Uint8Array | null {
  if (eventBytes > HELD_EVENT_BYTES_MAX) return null;
  const revisions = { first: eventMain, firstSub: eventSub, jumps, last, prevFrom };
  const scan = new EventScan(store, spec, revisions);
  const into = new Uint8Array(eventBytes);
  let at = 0;
  for (let left = events; left > 0; left -= 1) {
    if (unlessDamaged(() => store.reads.attempt(() => scan.next())) !== "event") return null;
    at += scan.copyPart(0, { into, at, maxBytes: eventBytes - at });
  }
  scan.release();
  return into;
}
