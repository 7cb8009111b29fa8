/**
 * Decides whether one cluster's history is a prefix of another's.
 *
 * Indexes and ids prove nothing, because a primary that was rolled back or forced uses them again.
 * But such a primary has restarted, so it continues in a new Raft term. The first entry of each
 * term therefore begins a timeline, as a recovery does in PostgreSQL. Its id is a checksum of that
 * entry, which contains a random request id. Within a timeline, Raft gives each index only one
 * entry.
 *
 *     standby    A 5..9   B 11..40                 point (B, 40)
 *     primary    A 5..9   B 11..20   C 22..90      index 40 is in C, so the histories have forked
 *
 * The indexes between two timelines, such as 21, are entries that concern only the primary's own
 * cluster. They belong to no timeline, so the primary above lacks the point (B, 21) too.
 */
import { crc32cUpdate } from "../base/crc32c.ts";
import { termDigest } from "../consensus/term-digest.ts";
import type { Epoch, Point, Shared, Split, Timeline } from "../proto/gen/federationpb.ts";
import type { Entry } from "../raft/types.ts";
import { FIRST_REVISION } from "../state/mvcc/types.ts";

/** Each timeline takes some 30 bytes of a record that every commit of the database writes. */
const TIMELINES_MAX = 128;
/** A timeline's id has 53 bits: the `TermDigest`, and the low bits of the index. */
const INDEX_RANGE = 2 ** 21;

/** The last state that two histories have in common. */
export type Fork = Pick<Timeline, "revision" | "sequence">;

/** The latest epoch. */
export function epochOf({ epochs }: Shared): Epoch {
  return epochs.at(-1)!;
}

/** Two promotions can take the same number, even at one cluster if it was rolled back. */
export function isSameEpoch(a: Epoch, b: Epoch): boolean {
  return a.id === b.id && a.number === b.number && a.primary === b.primary;
}

/** Begins the first timeline of the epoch that has just been added. */
export function beginHistory(shared: Shared): void {
  const { id, number: epoch, start, sequence, revision } = epochOf(shared);
  shared.digest = 0;
  shared.split = undefined;
  if (id === 0) return;
  const { term, index } = start!;
  addTimeline(shared, { id, epoch, term, index, sequence, revision, previousIndex: 0 });
}

/** Call before an entry of the primary's log takes effect. `revision` is that of the store. */
export function noteEntry(shared: Shared, entry: Omit<Entry, "type">, revision: number): void {
  const { term, index, data } = entry;
  const last = shared.timelines.at(-1);
  // An epoch that an older version began has no timelines.
  if (last === undefined || last.term === term) return;
  const id = termDigest(index, data) * INDEX_RANGE + (index % INDEX_RANGE);
  const { sequence, sourceIndex: previousIndex } = shared;
  addTimeline(shared, { id, epoch: last.epoch, term, index, sequence, revision, previousIndex });
}

/** Call for each entry that has raised the sequence number. */
export function extendDigest(shared: Shared, data: Uint8Array): void {
  if (epochOf(shared).id !== 0) shared.digest = crc32cUpdate(shared.digest, data, 0, data.length);
}

function addTimeline(shared: Shared, timeline: Timeline): void {
  shared.timelines = [...shared.timelines, timeline].slice(-TIMELINES_MAX);
}

/** The end of a cluster's history. */
export function pointOf(shared: Shared): Point {
  const { number: epoch, id: epochId } = epochOf(shared);
  const { sourceIndex: index, sequence, released, timelines } = shared;
  const timeline = timelines.at(-1)?.id ?? 0;
  const releasedTimeline = timelines.findLast((each) => each.sequence < released)?.id ?? 0;
  return { epoch, epochId, timeline, index, sequence, released, releasedTimeline };
}

/** True if `point` is of the latest epoch of `shared`. */
export function isInEpoch(shared: Shared, point: Point): boolean {
  const { number, id } = epochOf(shared);
  return point.epoch === number && point.epochId === id;
}

/**
 * True if the latest epoch of `shared` has passed through `point`. A point before all remembered
 * timelines passes too: the change stream then checks the entry, or a seed reports all keys.
 */
export function contains(shared: Shared, point: Point): boolean {
  if (!isInEpoch(shared, point) || point.index > shared.sourceIndex) return false;
  const { timelines } = shared;
  const at = timelines.findLastIndex(
    ({ epoch, index }) => epoch === point.epoch && index <= point.index,
  );
  if (at < 0) return true;
  const lastIndex = timelines[at + 1]?.previousIndex || shared.sourceIndex;
  return timelines[at]!.id === point.timeline && point.index <= lastIndex;
}

/**
 * True if `point` is provably neither an earlier nor a later state of the latest epoch of `shared`.
 * A later point in an unknown timeline may have forked too, but nothing shows that.
 */
export function hasForked(shared: Shared, point: Point): boolean {
  if (contains(shared, point)) return false;
  if (!isInEpoch(shared, point) || point.index <= shared.sourceIndex) return true;
  const hasEnded = shared.timelines.slice(0, -1).some(({ id }) => id === point.timeline);
  return hasEnded || point.sequence < shared.sequence;
}

/**
 * True if `shared` lacks a request that was released at `point`, and so may have been acknowledged.
 * Another request with the same sequence number does not count.
 */
export function lacksReleased({ timelines, sequence }: Shared, point: Point): boolean {
  const { released, releasedTimeline } = point;
  if (releasedTimeline === 0) return released > sequence;
  const at = timelines.findIndex(({ id }) => id === releasedTimeline);
  // A request from before all remembered timelines passes, as in `contains`.
  if (at < 0) return released > (timelines[0]?.sequence ?? sequence);
  return released > (timelines[at + 1]?.sequence ?? sequence);
}

/** Records that the latest timeline began after a forced start, and has only these voters. */
export function noteSplit(shared: Shared, voters: string[]): void {
  const previous = shared.timelines.at(-2);
  if (previous === undefined) return;
  const { id: timeline, sequence } = shared.timelines.at(-1)!;
  shared.split = { previousTimeline: previous.id, sequence, timeline, voters };
}

/** True if `shared` has every request from before the forced start, and none from after it. */
export function isBesideSplit({ timelines, sequence }: Shared, split: Split): boolean {
  const at = timelines.findIndex(({ id }) => id === split.previousTimeline);
  const next = timelines[at + 1];
  return at >= 0 && next?.id !== split.timeline && (next?.sequence ?? sequence) >= split.sequence;
}

/** True if `next` begins with exactly the requests that `shared` has now. */
export function continuesWith(shared: Shared, next: Epoch): boolean {
  const { id, number, primary } = epochOf(shared);
  const isNext =
    next.previousId === id && next.previousNumber === number && next.previousPrimary === primary;
  return isNext && next.sequence === shared.sequence && next.digest === shared.digest;
}

/**
 * The last state of the history `own` that is provably in the history `other` too. The result may
 * lie beyond the end of `own`.
 */
export function forkOf(own: Shared | undefined, other: Shared): Fork {
  const timelines = own?.timelines ?? [];
  for (let at = timelines.length - 1; at >= 0; at -= 1) {
    const theirs = other.timelines.findIndex(({ id }) => id === timelines[at]!.id);
    if (theirs < 0) continue;
    const ends = [timelines[at + 1], other.timelines[theirs + 1]];
    const first = (field: keyof Fork): number =>
      Math.min(...ends.map((next) => next?.[field] ?? Number.POSITIVE_INFINITY));
    return { revision: first("revision"), sequence: first("sequence") };
  }
  return { revision: FIRST_REVISION, sequence: 0 };
}

/**
 * True if a standby with the history `own` may install a seed from the site `sourceId`. It never
 * installs an older state: the witness may rely on what it has acknowledged.
 */
export function mayInstall(own: Shared | undefined, sourceId: number, theirs: Shared): boolean {
  const epoch = epochOf(theirs);
  if (epoch.primary !== sourceId) return false;
  if (own === undefined) return true;
  if (theirs.lineage !== own.lineage) return false;
  if (epoch.number > epochOf(own).number) return true;
  return contains(theirs, pointOf(own));
}
