// Decides whether a cluster still has the history of a backup. Ids, indexes, terms and revisions
// prove nothing: a cluster that is emptied, restored or rolled back soon has the same ones again.
// The proof is a log entry with a request, because its request id is random.

import { crc32c } from "../../base/crc32c.ts";
import type { CommittedEntry } from "../../client/admin/changes.ts";
import { GrpcCode } from "../../client/errors.ts";
import { type ChangeBatch, EtcdError } from "../../client/index.ts";
import { decodeControl } from "../../proto/gen/federationpb.ts";
import { peekV2Method } from "../../proto/v2-request.ts";
import { Cursor, readLength, readTag, skipField } from "../../proto/wire.ts";
import { isErrorNamed } from "../../wire/grpc/error-names.ts";
import type { Anchor, Backup, Point, Relation } from "./catalog.ts";
import { otherHistory, type Session } from "./members.ts";
import { proveHistory } from "./watch/proof.ts";

/** raftpb.EntryType of a request. */
const NORMAL = 0;
/** The tag of InternalRaftRequest.federation: field 2045, length-delimited. */
const FEDERATION_TAG = 2045 * 8 + 2;
/** A cluster that accepts no writes must not delay its backup for longer. */
const ANCHOR_TIMEOUT_MS = 1000;
/** A member confirms its stream every second. After a longer time, it may have fallen behind. */
const LIVE_MS = 1500;
/** The revision of a backup can be a lower bound, but no stream lags by this many revisions. */
const JUMP_REVISIONS_MIN = 1_000_000;

/** What an error of `changesAfter` says about the history; null if it says nothing. */
export function relationAfter(error: EtcdError): Relation | null {
  const { code } = error;
  if (code === "FailedPrecondition" && isErrorNamed(error, "OtherHistory")) return "other";
  return code === "OutOfRange" || code === "Unimplemented" ? "unknown" : null;
}

/** The anchor of the state that `entries` lead to from `point`. */
export function anchorAfter(point: Point, entries: readonly CommittedEntry[]): Anchor {
  const last = entries.findLast(hasRequest);
  if (last !== undefined)
    return { index: last.index, term: last.term, checksum: crc32c(last.data) };
  const { index, term, checksum } = point.anchor ?? point;
  return { index, term, checksum };
}

/** A batch, and `StoredBatch.isLive` for it. */
export type TimedBatch = ChangeBatch & { readonly isLive: boolean };

/**
 * Yields the changes after `point`, for as long as a replay of them gives the cluster's state.
 * `isFresh` says that this member has just sent `point` with a snapshot, which needs no proof.
 * @throws EtcdError at its end; see `relationAfter`.
 */
export async function* changesAfter(
  { client, signal, progressed }: Session,
  clusterId: string,
  point: Point,
  { isFresh = false, withoutEffects = false },
): AsyncGenerator<TimedBatch, never, undefined> {
  const after = { ...anchorAfter(point, []), clusterId: BigInt(`0x${clusterId}`) };
  // Until its first confirmation, a stream repeats what was committed while no stream was open.
  let confirmedMs = Number.NEGATIVE_INFINITY;
  for await (const sent of client.changes.stream(after, { signal, withoutEffects })) {
    const batch = { ...sent, isLive: sent.timeMs - confirmedMs <= LIVE_MS };
    const { position, completeMs } = batch;
    if (completeMs > 0) confirmedMs = completeMs;
    if (
      position.index === after.index &&
      !isFresh &&
      (after.checksum === 0 || position.checksum === 0)
    ) {
      const text = `nothing proves that the member has the same history up to entry ${after.index}`;
      throw new EtcdError(GrpcCode.outOfRange, text);
    }
    if (batch.entries.length + batch.effects.length > 0 || completeMs > 0) progressed();
    // Between the anchor and `point`, the backup has only entries without a request.
    const differing = batch.entries.find((each) => each.index <= point.index && hasRequest(each));
    if (differing !== undefined) throw otherHistory(`entry ${differing.index} is a different one`);
    if (position.index < point.index) {
      if (completeMs > 0) throw otherHistory(`its log ends before entry ${point.index}`);
      continue;
    }
    const entries = batch.entries.filter(({ index }) => index > point.index);
    const seedAt = entries.findIndex(isSeed);
    if (seedAt > 0) yield cutShort(batch, entries.slice(0, seedAt));
    if (seedAt >= 0) throw otherHistory("this standby was seeded again");
    yield { ...batch, entries };
  }
  throw new EtcdError(GrpcCode.unavailable, "the member has ended the change stream");
}

/** Follows the member's log from `point` at least to the entry `index`. @throws EtcdError */
export async function relationUpTo(
  session: Session,
  clusterId: string,
  point: Point,
  index: number,
): Promise<Relation> {
  try {
    const batches = changesAfter(session, clusterId, point, { withoutEffects: true });
    for await (const { position } of batches) {
      if (position.index >= index) break;
    }
    return "same";
  } catch (error) {
    return relationOrThrow(error);
  }
}

function relationOrThrow(error: unknown): Relation {
  const relation = error instanceof EtcdError ? relationAfter(error) : null;
  if (relation === null) throw error;
  return relation;
}

/** Whether the member has the history of a watch up to `point`. @throws EtcdError */
export function relationAt(session: Session, clusterId: string, point: Point): Promise<Relation> {
  return proveHistory(session, clusterId, point).then(() => "same", relationOrThrow);
}

/**
 * How the snapshot `next`, which this member has sent, relates to `previous`. The two overlap, so
 * `previous` must be as it was before the snapshot was requested. `latest` is a later point of
 * `previous`, which is less likely to be compacted. @throws EtcdError
 */
export async function relationOf(
  session: Session,
  previous: Backup | undefined,
  next: Backup,
  latest?: Point,
): Promise<Relation> {
  if (previous?.clusterId !== next.clusterId) return "other";
  if (next.start.revision < previous.end.revision) return "other";
  if (previous.isWatched) return relationAt(session, previous.clusterId, latest ?? previous.end);
  if (next.isWatched) return "unknown";
  const relation = await relationUpTo(session, previous.clusterId, previous.end, next.start.index);
  return relation === "unknown" && hasJumped(previous, next) ? "other" : relation;
}

/**
 * True if the revision has grown by more than the entries between the backups explain, as after a
 * forced start. That shows a new history even to a member whose log begins after it.
 */
function hasJumped({ end, isSharded }: Backup, { start }: Backup): boolean {
  const unexplained = start.revision - end.revision - (start.index - end.index);
  return isSharded !== true && unexplained >= JUMP_REVISIONS_MIN;
}

/**
 * Puts a request into the log, for a backup whose snapshot ends with none. Listing the alarms does
 * that, and changes no state. If it fails, the next write of any client becomes the anchor.
 */
export async function addAnchor({ client, signal }: Session): Promise<void> {
  await client.maintenance.alarmList({ signal, timeoutMs: ANCHOR_TIMEOUT_MS }).catch(() => {});
}

function hasRequest({ type, data }: CommittedEntry): boolean {
  return type === NORMAL && data.length > 0;
}

/** True for the entry after which a standby replaces its database by a copy of the primary's. */
function isSeed(entry: CommittedEntry): boolean {
  const { data } = entry;
  if (!hasRequest(entry) || peekV2Method(data, 0, data.length) !== undefined) return false;
  const cursor = new Cursor(data, 0, data.length);
  while (cursor.pos < cursor.end) {
    const tag = readTag(cursor);
    if (tag === FEDERATION_TAG) {
      const length = readLength(cursor);
      return decodeControl(data, cursor.pos, cursor.pos + length).change?.case === "seed";
    }
    skipField(cursor, tag);
  }
  return false;
}

/** `batch` with only its first `entries`. */
function cutShort(batch: TimedBatch, entries: readonly CommittedEntry[]): TimedBatch {
  const { index, term, data } = entries.at(-1)!;
  const position = { ...batch.position, index, term, checksum: crc32c(data) };
  return { ...batch, entries, position, completeMs: 0 };
}
