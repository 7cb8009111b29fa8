// Reads the newest part of the history with watches.
//
// For a watch from the past, etcd decodes everything from that revision to the present into memory,
// and blocks writes meanwhile. It does so again for every 1,000 revisions that it sends. Cancelling
// the watch comes too late. So only a small database gets one long watch. In a large one, each
// watch starts a few revisions before the previous watch, whose cost is known by then.

import type { KeyRange } from "../../remote-store/store.ts";
import { throwIfBug } from "../bugs.ts";
import { bytesOf, type Change, type Source, type Version } from "./source.ts";
import { Writers, WRITERS_REVISIONS } from "./writers.ts";

/** No further watch is made once a watch has brought this much. */
export const WATCH_BYTES_MAX = 16 * 2 ** 20;
/** etcd takes a second to send this many revisions. */
const REVISIONS_MAX = 10_000;
/** With the largest requests that etcd takes by default, a step adds 48 MiB. */
const STEP_REVISIONS = 32;
/** etcd starts to serve a watch from the past within 100 ms, so these take two seconds. */
const STEPS_MAX = 20;
/** A revision can delete any number of keys, and each is an event of some hundred bytes in etcd. */
const DELETIONS_MAX = 50_000;
/** What an event costs etcd besides its key and value. A deletion costs little else. */
const EVENT_BYTES = 300;
/** The time for one watch. A member without a leader may never serve it. */
const WATCH_TIMEOUT_MS = 5000;

/** What is known about the keys before their history is read. */
export interface Extent {
  /** Ascending and disjoint. */
  readonly ranges: readonly KeyRange[];
  readonly revision: number;
  /** The oldest readable revision: that of the last compaction, or 1. */
  readonly oldestRevision: number;
  /** The number of keys in the ranges. */
  readonly keys: number;
  /** The bytes in use of the database, or Infinity if they are unknown. No watch can cost more. */
  readonly inUseBytes: number;
}

/** All changes after `afterRevision`, up to the extent's revision. */
export interface Recent {
  readonly afterRevision: number;
  readonly versions: readonly Version[];
  readonly writers: Writers;
}

/** The number of keys in `ranges` at `revision`. */
export async function countKeys(source: Source, ranges: readonly KeyRange[], revision: number) {
  let keys = 0;
  for (const range of ranges) keys += (await source.range(range, revision, 0)).count;
  return keys;
}

/** Reads backwards until a limit is reached, or until a watch fails. */
export async function readRecent(source: Source, extent: Extent): Promise<Recent> {
  const { ranges, revision } = extent;
  const step = extent.inUseBytes <= WATCH_BYTES_MAX ? REVISIONS_MAX : STEP_REVISIONS;
  // etcd decodes the changes of other keys too, so a watch of some keys does not show its cost.
  const steps = ranges[0]!.start === "" && ranges[0]!.end === "" ? STEPS_MAX : 1;
  const floor = Math.max(extent.oldestRevision, revision - Math.min(REVISIONS_MAX, step * steps));
  const recent = { afterRevision: revision, versions: [] as Version[], writers: new Writers() };
  if (floor === revision) return recent;
  const keysBefore = await countKeys(source, ranges, floor).catch((error: unknown) => {
    throwIfBug(error);
    return Infinity;
  });
  if (keysBefore - extent.keys > DELETIONS_MAX) return recent;
  for (let bytes = 0; recent.afterRevision > floor && bytes < WATCH_BYTES_MAX;) {
    const after = Math.max(floor, recent.afterRevision - step);
    const last = recent.afterRevision;
    const parts = await Promise.all(ranges.map((range) => watchSpan(source, range, after, last)));
    const changes = parts.flatMap((part) => part.changes);
    for (const change of changes) {
      const { value: _value, ...version } = change;
      if (change.modRevision > last) continue;
      recent.versions.push(version);
      if (change.modRevision > revision - WRITERS_REVISIONS) recent.writers.add(change);
    }
    if (parts.some(({ isComplete }) => !isComplete)) break;
    recent.afterRevision = after;
    bytes = Math.max(costOf(changes), costOf(recent.versions));
  }
  return recent;
}

function costOf(events: readonly Version[]): number {
  return bytesOf(events) + EVENT_BYTES * events.length;
}

/** The changes after revision `after`. If they are complete, they reach at least to `last`. */
async function watchSpan(source: Source, range: KeyRange, after: number, last: number) {
  const stop = new AbortController();
  const timer = setTimeout(() => stop.abort(), WATCH_TIMEOUT_MS);
  const span = { changes: [] as Change[], isComplete: false };
  const watching = source.watch(range, after + 1, stop.signal, (changes, reached) => {
    for (const change of changes) span.changes.push(change);
    span.isComplete ||= reached >= last;
    if (span.isComplete) stop.abort();
  });
  // The report says how many revisions were read, whatever failure has ended the watch.
  await watching.catch(throwIfBug).finally(() => clearTimeout(timer));
  return span;
}
