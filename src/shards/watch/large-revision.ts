// A lane holds all events of a revision in memory, and one deletion can have gigabytes of prev_kv.

import type { Sliced } from "../../base/sliced.ts";
import type { Subscriptions } from "../../state/mvcc/watch/subscriptions.ts";
import { type Subscription, type Watcher, WatchFlag } from "../../state/mvcc/watch/watcher.ts";
import { type GroupFeed, memoryOf } from "./group-feed.ts";

/** Events that one step matches: below a millisecond. */
const EVENTS_PER_STEP = 500;

/** The revision whose received events take more than `bytesMax`, or null if there is none. */
export function findLargeRevision(feeds: readonly GroupFeed[], bytesMax: number): number | null {
  if (feeds.reduce((sum, { bytes }) => sum + bytes, 0) <= bytesMax) return null;
  const bytesOf = new Map<number, number>();
  for (const { events, bytes } of feeds) {
    // Only the oldest revision of a feed can have more than a few pages.
    const revision = events[0]?.revision;
    if (revision === undefined) continue;
    const later = events.slice(events.findLastIndex((event) => event.revision === revision) + 1);
    const sum = (bytesOf.get(revision) ?? 0) + bytes - memoryOf(later);
    if (sum > bytesMax) return revision;
    bytesOf.set(revision, sum);
  }
  return null;
}

/**
 * Cancels the watchers that need at least half as much of `revision` as the heaviest one. The feeds
 * then fetch that revision again for the other watchers.
 */
export function* shedding(
  feeds: readonly GroupFeed[],
  subscriptions: Subscriptions,
  revision: number,
): Sliced<void> {
  const bytesOf = new Map<Subscription, number>();
  const found: Subscription[] = [];
  let mostBytes = 0;
  for (const { events } of feeds) {
    for (let at = 0; events[at]?.revision === revision; at += 1) {
      const event = events[at]!;
      subscriptions.match(event, found);
      for (const subscription of found) {
        const { flags } = subscription.spec;
        if ((flags & (event.isDelete ? WatchFlag.noDelete : WatchFlag.noPut)) !== 0) continue;
        const unwantedBytes = (flags & WatchFlag.prevKv) === 0 ? event.prevBytes : 0;
        const bytes = (bytesOf.get(subscription) ?? 0) + event.memoryBytes - unwantedBytes;
        bytesOf.set(subscription, bytes);
        mostBytes = Math.max(mostBytes, bytes);
      }
      if (at % EVENTS_PER_STEP === 0) yield;
    }
  }
  const reason =
    `skein: the events of revision ${revision} do not fit in this member's memory; ` +
    "watch from a later revision or without prev_kv, or raise --memory-limit";
  for (const [subscription, bytes] of bytesOf) {
    if (2 * bytes < mostBytes) continue;
    for (const watcher of subscription.watchers.slice() as Watcher[]) {
      if (watcher.subscription === subscription) watcher.owner.abort?.(watcher, reason);
      yield;
    }
  }
  for (const feed of feeds) feed.rewind(revision - 1);
}
