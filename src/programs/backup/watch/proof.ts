// Decides through etcd's API whether a member has the history of a backup
// (docs/design/backup.md#backing-up-etcd).

import { GrpcCode } from "../../../client/errors.ts";
import { EtcdError } from "../../../client/index.ts";
import { encodeKeyValueToBytes } from "../../../proto/gen/mvccpb.ts";
import type { HistoryMark, Point } from "../catalog.ts";
import { confirmedRead, otherHistory, type Session } from "../members.ts";
import { addToDigest, KeysDigest } from "./digests.ts";
import { eventsAfter, isCompacted, requireRevision } from "./events.ts";

/** Bounds the memory that one read takes, in the member too. */
const PAGE_BYTES = 4 * 2 ** 20;

/**
 * Ties the session to one process of one member. A gRPC proxy, which lists itself without an id,
 * would resume a watch in another history unnoticed. @throws EtcdError
 */
export async function requireOneMember(session: Session): Promise<void> {
  session.requireOneConnection();
  const { members } = await session.client.cluster.memberList({ signal: session.signal });
  if (members.some(({ id }) => id !== 0n)) return;
  const text = "the endpoint is a gRPC proxy, which would hide a rollback of the cluster";
  throw new EtcdError(GrpcCode.failedPrecondition, `${text}. List the members in --endpoints`);
}

/** Reads all keys at `revision`, one page at a time. @throws EtcdError */
export async function readKeysDigest(session: Session, revision: number): Promise<KeysDigest> {
  const { client, signal } = session;
  const digest = new KeysDigest();
  const options = { prefix: true, revision, pageBytes: PAGE_BYTES, signal };
  for await (const kv of client.kv.scan("", options)) {
    digest.set(kv.key, encodeKeyValueToBytes(kv));
    session.progressed();
  }
  return digest;
}

/**
 * The cluster's revision. The read is linearizable, so a member that lags is not mistaken for one
 * that was rolled back. @throws EtcdError, also for another cluster or a revision below `known`.
 */
export async function confirmedRevision(session: Session, clusterId: string, known: number) {
  const { header } = await confirmedRead(session);
  const found = header.clusterId.toString(16);
  if (found !== clusterId) throw otherHistory(`its cluster id is ${found}, not ${clusterId}`);
  if (header.revision < known)
    throw otherHistory(`its revision has fallen from ${known} to ${header.revision}`);
  return header.revision;
}

/**
 * Proves that the member had exactly the keys of `point`, and the same recent changes before it.
 * @throws EtcdError; see `relationAfter`.
 */
export async function proveHistory(
  session: Session,
  clusterId: string,
  { revision, proof }: Point,
): Promise<KeysDigest> {
  await requireOneMember(session);
  await confirmedRevision(session, clusterId, revision);
  try {
    if (proof === undefined) throw missedCompaction(revision);
    const keys = await readKeysDigest(session, revision);
    if (keys.value !== proof.keys) throw otherHistory(`it had other keys at revision ${revision}`);
    await compareEvents(session, proof.marks);
    return keys;
  } catch (error) {
    throw isCompacted(error) ? missedCompaction(revision) : error;
  }
}

/** The error for a backup that ends at `revision`, which the member no longer has. */
export function missedCompaction(revision: number): EtcdError {
  const text = `the cluster has compacted its history beyond revision ${revision}`;
  return new EtcdError(GrpcCode.outOfRange, `${text}, at which the backup ends`);
}

/** Two histories can lead to the same keys. Compares from the oldest mark that is not compacted. */
async function compareEvents(session: Session, marks: readonly HistoryMark[]): Promise<void> {
  const [end, expected] = marks.at(-1)!;
  for (const mark of marks.slice(0, -1)) {
    try {
      await requireRevision(session, mark[0]);
      if ((await digestUpTo(session, mark, end)) === expected) return;
      throw otherHistory(`it had other changes in the revisions ${mark[0] + 1} to ${end}`);
    } catch (error) {
      if (!isCompacted(error)) throw error;
    }
  }
}

async function digestUpTo(session: Session, mark: HistoryMark, end: number): Promise<number> {
  let digest = mark[1];
  for await (const { events, isFragment } of eventsAfter(session, mark[0])) {
    session.progressed();
    for (const { kv } of events) {
      if (kv!.modRevision > end) return digest;
      digest = addToDigest(digest, encodeKeyValueToBytes(kv!));
    }
    if (!isFragment && events.at(-1)!.kv!.modRevision === end) break;
  }
  return digest;
}
