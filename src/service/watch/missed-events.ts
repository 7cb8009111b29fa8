import { EventScan } from "../../state/mvcc/watch/event-scan.ts";
import { HELD_EVENT_BYTES_MAX } from "../../state/mvcc/watch/slice.ts";
import type { Delivery, WatchSpec } from "../../state/mvcc/watch/watcher.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";

/**
 * From this average size on, events are remembered when there is no room for them. Few such events
 * fit into a stream's queue; if the watcher went on from history each time there is room, all would
 * be searched again to send a few.
 */
const LARGE_EVENT_BYTES = 4 * 1024;

/** Events for which there was no room, and how to find them. */
export type MissedEvents = Pick<
  Delivery,
  "eventMain" | "eventSub" | "last" | "events" | "eventBytes"
>;

/** What to remember of a delivery for which there is no room; null: nothing, as history will do. */
export function missedEvents(delivery: Delivery): MissedEvents | null {
  const { eventMain, eventSub, last, events, eventBytes } = delivery;
  if (eventBytes < events * LARGE_EVENT_BYTES) return null;
  return { eventMain, eventSub, last, events, eventBytes };
}

/** Reads remembered events again; null when they are too large, or too far from each other. */
export function readMissed(
  store: KvStore,
  spec: WatchSpec,
  { eventMain, eventSub, last, events, eventBytes }: MissedEvents,
): Uint8Array | null {
  if (eventBytes > HELD_EVENT_BYTES_MAX) return null;
  const revisions = { first: eventMain, firstSub: eventSub, last, prevFrom: eventMain - 1 };
  const scan = new EventScan(store, spec, revisions);
  const into = new Uint8Array(eventBytes);
  let at = 0;
  for (let left = events; left > 0; left -= 1) {
    if (scan.next() !== "event") return null;
    at += scan.copyPart(0, { into, at, maxBytes: eventBytes - at });
  }
  return into;
}
