// Fetches a database snapshot from a cluster, and stores it in parts.

import { createHash } from "node:crypto";
import { EtcdError } from "../../client/index.ts";
import { type Backup, newBackupId, type Point, snapshotFile, type SourceHash } from "./catalog.ts";
import { confirmedRead, type Session } from "./members.ts";
import { FILE_BYTES, type Repository } from "./repository.ts";
import { BackupError } from "./target.ts";
import type { KeysDigest } from "./watch/digests.ts";
import { isCompacted } from "./watch/events.ts";
import { confirmedRevision, readKeysDigest, requireOneMember } from "./watch/proof.ts";

const DIGEST_BYTES = 32;
/** A member hashes 8 GiB in a few minutes, also while it is busy. */
const HASH_TIMEOUT_MS = 15 * 60_000;

/** The member sent a snapshot that does not match its SHA-256, or that must not be stored. */
export class BadSnapshotError extends BackupError {
  override readonly name = "BadSnapshotError";
}

/** A snapshot that a member has begun to send. */
export interface OpenSnapshot extends Pick<Backup, "clusterId" | "start" | "end"> {
  readonly isWatched: boolean;
  /** For a watch, the digest at `end`. */
  readonly keys: KeysDigest | null;
  readonly isSharded: boolean;
  readonly chunks: AsyncIterable<Uint8Array>;
}

/** The member's HashKV. Null if the member does not name the revision, as etcd 3.5 does not. */
export async function fetchHash({ client, signal }: Session): Promise<SourceHash | null> {
  const reply = await client.maintenance.hashKv({ signal, timeoutMs: HASH_TIMEOUT_MS });
  const { hash, hashRevision: revision, compactRevision } = reply;
  return revision > 0 ? { revision, compactRevision, hash } : null;
}

/** The hash of a sharded cluster's current keys. @throws EtcdError */
export async function fetchKeyHash({ client, signal }: Session): Promise<SourceHash> {
  const reply = await client.shards.keyHash({ signal, timeoutMs: HASH_TIMEOUT_MS });
  return { revision: reply.hashRevision, compactRevision: reply.compactRevision, hash: reply.hash };
}

/** Begins a snapshot with a position; null if the member runs etcd. @throws EtcdError */
export async function openSkeinSnapshot(session: Session): Promise<OpenSnapshot | null> {
  const { client, signal } = session;
  const { clusterId, start } = await confirmedState(session);
  try {
    const { header, position, timeMs, isSharded, chunks } = await client.changes.snapshot({
      signal,
    });
    const { index, term, checksum } = position;
    const exact = { ...start, index, term, checksum, revision: header.revision, timeMs };
    return { clusterId, isWatched: false, isSharded, start: exact, end: exact, keys: null, chunks };
  } catch (error) {
    if (error instanceof EtcdError && error.code === "Unimplemented") return null;
    throw error;
  }
}

/** What the log says about a backup of etcd. */
export const WATCH_LIMITS =
  "A watch carries only keys. A restore takes users and roles from the last snapshot (see " +
  "--snapshot-interval), and starts each lease that has keys again with its full TTL.";

/** Begins a snapshot through etcd's API. @throws EtcdError */
export async function openEtcdSnapshot(session: Session): Promise<OpenSnapshot> {
  await requireOneMember(session);
  const { clusterId, start: before } = await confirmedState(session);
  // A snapshot that cannot be continued is better than none.
  const keys = await readKeysDigest(session, before.revision).catch((error: unknown) => {
    if (isCompacted(error)) return null;
    throw error;
  });
  const pieces = session.client.maintenance.snapshot({ signal: session.signal });
  const first = await pieces.next();
  async function* chunks(): AsyncGenerator<Uint8Array, void, undefined> {
    if (first.done !== true) yield first.value.blob;
    for await (const { blob } of pieces) yield blob;
  }
  const revision = await confirmedRevision(session, clusterId, before.revision);
  const start = { ...before, index: revision, revision, timeMs: Date.now() };
  const marks = [[before.revision, 0] as const];
  const proof = keys === null ? undefined : { keys: keys.value, marks };
  const end = { ...start, index: before.revision, revision: before.revision, proof };
  return { clusterId, isWatched: true, isSharded: false, start, end, keys, chunks: chunks() };
}

/** Makes a linearizable read, because a member that is cut off would send an old snapshot. */
async function confirmedState(session: Session): Promise<{ clusterId: string; start: Point }> {
  const completeMs = Date.now();
  const { header } = await confirmedRead(session);
  const { revision } = header;
  const start = { index: 0, term: 0, checksum: 0, revision, timeMs: completeMs, completeMs };
  return { clusterId: header.clusterId.toString(16), start };
}

/**
 * Stores the database and its SHA-256, and counts the files in `backup`. Resolves with their size.
 * @throws EtcdError, TargetError, BadSnapshotError.
 */
export async function storeSnapshot(
  repository: Repository,
  backup: Backup,
  chunks: AsyncIterable<Uint8Array>,
  progressed: () => void,
): Promise<number> {
  const digest = createHash("sha256");
  let part: Uint8Array[] = [];
  let partBytes = 0;
  let storedBytes = 0;
  const store = async (): Promise<void> => {
    const name = snapshotFile(backup, backup.snapshotFiles + 1);
    storedBytes += await repository.write(name, Buffer.concat(part));
    backup.snapshotFiles += 1;
    part = [];
    partBytes = 0;
  };
  // Only the end of the stream shows that a chunk is the digest.
  let last: Uint8Array = new Uint8Array(0);
  for await (const chunk of chunks) {
    progressed();
    digest.update(last);
    backup.databaseBytes += last.length;
    if (partBytes >= FILE_BYTES) await store();
    part.push(chunk);
    partBytes += chunk.length;
    last = chunk;
  }
  if (last.length !== DIGEST_BYTES || !digest.digest().equals(last)) {
    throw new BadSnapshotError("the member's snapshot does not match its SHA-256");
  }
  await store();
  return storedBytes;
}

/** The entry of a backup that begins with `snapshot`, and has no files yet. */
export function newBackup(snapshot: OpenSnapshot, followsGap: boolean): Backup {
  const { clusterId, isWatched, isSharded, start, end } = snapshot;
  const id = newBackupId(start.completeMs);
  const empty = { snapshotFiles: 0, databaseBytes: 0, storedBytes: 0, runs: [], hashes: [] };
  return {
    id,
    history: id,
    clusterId,
    hasChanges: true,
    isWatched,
    isSharded,
    followsGap,
    start,
    end,
    ...empty,
  };
}
