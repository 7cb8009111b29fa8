import { parentOf } from "../../base/parent-of.ts";
import { assert } from "../../base/assert.ts";
import { newSpan } from "../../base/span.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Digest } from "../../platform/crypto.ts";
import type { Disk, DiskError, FileId } from "../../platform/disk.ts";
import { DELETE_DENIAL } from "../../proto/features.ts";
import { encodeConfChangeToBytes } from "../../proto/gen/raftpb.ts";
import type { ConfState, Entry, EntryType } from "../../raft/types.ts";
import type { Backend } from "../backend/backend.ts";
import { type BoltBackend, openingBolt } from "../bolt/tree/bolt-backend.ts";
import { checkDatabase } from "../bolt/pages/check.ts";
import { mainAt, REVISION_BYTES, writeRevisionKey } from "../bolt/pages/revision-key.ts";
import { checksumsPathOf } from "../member-dirs.ts";
import { type AlarmRecord, readAlarms, removeAlarm } from "../schema/alarms.ts";
import { writeConsistentIndex } from "../schema/consistent-index.ts";
import { readEntry, writeEntry } from "../schema/entry.ts";
import { clearMembers, type MemberRecord, writeMember } from "../schema/members.ts";
import { SnapDirectory } from "../snap/snap-directory.ts";
import { encodeV2Tree } from "../snap/v2-tree.ts";
import { createWal, encodeMetadata, type Wal } from "../wal/wal.ts";
import { BlockingDisk } from "./blocking-disk.ts";
import { CountedPages } from "./counted-pages.ts";
import { beginRestore, endRestore } from "./half-restored.ts";
import { digestProblem, SnapshotFileError, snapshotShape, scanSnapshot } from "./snapshot-file.ts";
import { RESTORE_BITS } from "./restored-ids.ts";
import { writeRestoreSource } from "./restore-source.ts";
import { lastMain } from "./last-revision.ts";
import type { ClusterSettings } from "../../proto/gen/skeinpb.ts";
import { readSettings, writeSettings } from "../schema/settings.ts";

/** Term of the entries that a restore writes, as for any new cluster. */
const TERM = 1;
/** raftpb.EntryType of a membership change. */
const CONF_CHANGE: EntryType = 1;
/** raftpb.ConfChangeType of a voter that joins. */
const ADD_NODE = 0;
/** The entry that makes the next start carry out a compaction. */
const SCHEDULED = { bucket: "meta", key: "scheduledCompactRev" } as const;

/** The restored member and its cluster. */
export interface RestoredCluster {
  readonly clusterId: bigint;
  /** One of `members`. */
  readonly memberId: bigint;
  /** All voters, by id ascending. They have no client URLs, as they are not published yet. */
  readonly members: readonly MemberRecord[];
}

/** The amount (≥ 1) to add to a snapshot's latest revision, or a function of that revision. */
export type Bump = number | ((revision: number) => number);

/** What to restore, and where to. */
export interface Restore {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly newDigest: () => Digest;
  /** Path of the snapshot, or of a database file (with `skipDigest`). */
  readonly source: string;
  /** An open file with the content of `source`, such as an unpacked copy. The caller closes it. */
  readonly sourceFile?: FileId | undefined;
  /** The hexadecimal id of the cluster that `source` is from. Only a backup knows it. */
  readonly sourceClusterId?: string;
  /** Missing or empty; `member/snap/` is made in it. */
  readonly dataDir: string;
  /** Missing or empty; the log is made there. */
  readonly walDir: string;
  readonly cluster: RestoredCluster;
  /** Accept a file without a digest, and do not check one that is there. */
  readonly skipDigest: boolean;
  /**
   * Raise the latest revision and compact everything below it, so that clients never see a
   * revision number reused. Null keeps the revision.
   */
  readonly bumpRevision: Bump | null;
  /** Each stage ends with a call in which `done` is `total`. */
  readonly onProgress: (stage: "copying" | "checking", done: number, total: number) => void;
  /** Called with the old and the new revision, for the log. */
  readonly onBump?: (from: number, to: number) => void;
  /** Called if the snapshot has Skein features enabled, with what remains of them. */
  readonly onSettings?: (kept: ClusterSettings, disabled: readonly string[]) => void;
  /** Called if the snapshot has alarms, which the restore clears. */
  readonly onAlarms?: (cleared: readonly AlarmRecord[]) => void;
}

/**
 * Creates the data directory for a member of a new cluster from a database snapshot. Keys, leases,
 * users, delete denials and the cluster version are kept. The membership is replaced, and a new WAL
 * begins with it. Alarms are about the former members, and go with them. The snapshot is not
 * modified, and the result is durable on return. The caller cleans up after a failure. Returns
 * the cluster's id, which delete denials and alarms change.
 * @throws SnapshotFileError, BoltError, SchemaError, WalError, DiskError.
 */
export function restore(restoring: Restore): bigint {
  const disk = new BlockingDisk(restoring.disk);
  const snapDir = `${restoring.dataDir}/member/snap`;
  const path = `${snapDir}/db`;
  disk.mkdirSync(snapDir);
  beginRestore(disk, restoring.dataDir);
  const snapshotBytes = copySnapshot(disk, path, restoring);
  const backend = openBackend(disk, path, (bytes) => {
    restoring.onProgress("checking", Math.min(bytes, snapshotBytes), snapshotBytes);
  });
  const cluster = { ...restoring.cluster };
  try {
    const { features, deleteDenials } = readSettings(backend);
    const kept = { features: deleteDenials.length > 0 ? [DELETE_DENIAL] : [], deleteDenials };
    const disabled = features.filter((name) => !kept.features.includes(name));
    if (features.length > 0) restoring.onSettings?.(kept, disabled);
    if (deleteDenials.length > 0) cluster.clusterId ^= RESTORE_BITS.withDenials;
    const alarms = readAlarms(backend);
    for (const alarm of alarms) removeAlarm(backend, alarm);
    if (alarms.length > 0) {
      cluster.clusterId ^= RESTORE_BITS.withoutAlarms;
      restoring.onAlarms?.(alarms);
    }
    writeRestoreSource(disk, restoring.dataDir, backend, restoring.sourceClusterId ?? null);
    clearMembers(backend);
    writeSettings(backend, kept);
    for (const member of restoring.cluster.members) writeMember(backend, member);
    const { bumpRevision, onBump } = restoring;
    if (bumpRevision !== null) bump(backend, bumpRevision, onBump);
    beginCluster(disk, backend, { ...restoring, cluster });
  } finally {
    if (backend.isIdle) backend.close();
  }
  endRestore(disk, restoring.dataDir);
  return cluster.clusterId;
}

/** The directories of a restored member, and its identity. */
type Destination = Pick<Restore, "clock" | "dataDir" | "walDir" | "cluster">;

/**
 * Completes a data directory that has only a copy of the database that `restore` has made for
 * another member of `cluster`. The result is durable on return. @throws as `restore`.
 */
export function adoptRestored(adopting: Destination & Pick<Restore, "disk">): void {
  const disk = new BlockingDisk(adopting.disk);
  const backend = openBackend(disk, `${adopting.dataDir}/member/snap/db`, () => {});
  try {
    beginCluster(disk, backend, adopting);
  } finally {
    if (backend.isIdle) backend.close();
  }
}

/** Commits the database, and writes the log with which the cluster begins. */
function beginCluster(disk: BlockingDisk, backend: BoltBackend, destination: Destination): void {
  const { dataDir, cluster } = destination;
  const snapDir = `${dataDir}/member/snap`;
  commitWithoutPast(disk, backend, cluster.members.length);
  // Otherwise a power loss could leave a WAL without a database, which looks like a new member.
  disk.syncDirSync(snapDir);
  writeLog(disk, snapDir, destination, entriesOf(backend, cluster));
  assert(backend.isIdle, "restore: a commit is in flight");
}

/**
 * Leaves nothing of the former cluster but its last state. The free pages of etcd's snapshot have
 * older and later states, and the new cluster uses their indexes and revisions again. A recovery
 * could not tell the two apart.
 */
function commitWithoutPast(disk: BlockingDisk, backend: BoltBackend, index: number): void {
  const commit = (): void => {
    writeConsistentIndex(backend, { index, term: TERM });
    backend.commit();
    disk.settle();
  };
  commit();
  backend.zeroFreePages();
  // This replaces the other meta page, which still belongs to the snapshot.
  commit();
}

/** Copies the snapshot without its digest, and returns the length. The backend syncs it later. */
function copySnapshot(disk: Disk, path: string, restoring: Restore): number {
  const from = restoring.sourceFile ?? disk.openSync(restoring.source, {});
  const to = disk.openSync(path, { write: true, create: true, exclusive: true });
  try {
    return verifySnapshot(disk, from, restoring, to);
  } finally {
    if (from !== restoring.sourceFile) disk.closeSync(from);
    disk.closeSync(to);
  }
}

/**
 * Checks the open snapshot against its digest or its page checksums, and copies its database to
 * `to` if given. Returns the database's length. @throws SnapshotFileError, BoltError, DiskError.
 */
export function verifySnapshot(
  disk: Disk,
  from: FileId,
  restoring: Restore,
  to: FileId | null,
): number {
  const { source, skipDigest, newDigest } = restoring;
  const { snapshotBytes, digest } = snapshotShape(disk, from);
  if (digest === null && !skipDigest) {
    throw new SnapshotFileError("snapshot missing hash but --skip-hash-check=false");
  }
  // A backend would take an empty file for a new database.
  if (snapshotBytes === 0) {
    throw new SnapshotFileError(`${source} is empty: use another snapshot`);
  }
  if (digest === null) compareWithChecksums(disk, from, restoring);
  const onProgress = (done: number, total: number): void =>
    restoring.onProgress("copying", done, total);
  const pass = { disk, file: from, path: source, newDigest, onProgress };
  const found = scanSnapshot(pass, snapshotBytes, to);
  const problem = digest === null || skipDigest ? null : digestProblem(digest, found);
  if (problem !== null) throw new SnapshotFileError(problem);
  return snapshotBytes;
}

/** The database of a stopped member has no digest, but may have checksums beside it. */
function compareWithChecksums(disk: Disk, file: FileId, { source, onProgress }: Restore): void {
  if (!disk.existsSync(checksumsPathOf(source))) return;
  const pages = new CountedPages(disk, file, source, (done, total) => {
    onProgress("checking", done, total);
  });
  const [problem] = pages.hasChecksums ? checkDatabase(pages).problems : [];
  onProgress("checking", pages.endPage, pages.endPage);
  if (problem !== undefined) throw new SnapshotFileError(`the database is damaged: ${problem}`);
}

/** `onRead` gets the bytes that were read so far, and Infinity at the end. */
function openBackend(
  disk: BlockingDisk,
  path: string,
  onRead: (bytes: number) => void,
): BoltBackend {
  const onFailure = (error: DiskError): never => {
    throw error;
  };
  // There are only two commits, so the first must write the checksums of all pages.
  const checksums = {
    path: checksumsPathOf(path),
    tuning: { partPages: Number.POSITIVE_INFINITY },
  };
  const opening = openingBolt({ disk, path, checksums, onFailure });
  const before = disk.readBytes;
  for (;;) {
    const step = opening.next();
    onRead(step.done === true ? Number.POSITIVE_INFINITY : disk.readBytes - before);
    if (step.done === true) return step.value;
  }
}

/**
 * `--bump-revision`, as etcd does it: adds a change with an empty value at the new revision, and
 * schedules a compaction at it.
 */
function bump(backend: Backend, amount: Bump, onBump: Restore["onBump"]): void {
  // A promotion in a federation raises the revision with a compaction mark alone.
  const mark = readEntry(backend, SCHEDULED);
  const last = Math.max(lastMain(backend), mark?.length === REVISION_BYTES ? mainAt(mark, 0) : 0);
  const main = scheduleBump(backend, last, amount, onBump);
  backend.appendChange({ main, sub: 0, isTombstone: false }, 0, newSpan());
}

/** Schedules the compaction of a bump from `main`, and returns the new revision. */
export function scheduleBump(
  backend: Backend,
  main: number,
  by: Bump,
  onBump: Restore["onBump"],
): number {
  const amount = typeof by === "number" ? by : by(main);
  const bumped = main + amount;
  if (!Number.isSafeInteger(bumped)) {
    throw new SnapshotFileError(`revision ${main} cannot be raised by ${amount}: beyond 2^53`);
  }
  onBump?.(main, bumped);
  const mark = new Uint8Array(REVISION_BYTES);
  writeRevisionKey(mark, bumped, 0);
  writeEntry(backend, SCHEDULED, mark);
  return bumped;
}

/** The log of a new cluster: one entry for each member that joins, by id ascending. */
function entriesOf(backend: Backend, { members }: RestoredCluster): Entry[] {
  return members.map(({ id }, place) => {
    // A member is stored exactly as its log entry describes it.
    const context = readEntry(backend, { bucket: "members", key: id.toString(16) });
    assert(context !== null, "restore: a member was not stored");
    const data = encodeConfChangeToBytes({ id: 0n, type: ADD_NODE, nodeId: id, context });
    return { type: CONF_CHANGE, term: TERM, index: place + 1, data };
  });
}

/**
 * Writes the WAL and the `.snap` file. The WAL's snapshot record comes last, because it must never
 * exist without the file.
 */
function writeLog(
  disk: BlockingDisk,
  snapDir: string,
  { walDir, clock, cluster }: Destination,
  entries: readonly Entry[],
): void {
  const failures: (Error | null)[] = [];
  const fail = (error: Error | null): void => void failures.push(error);
  const { clusterId, memberId, members } = cluster;
  disk.mkdirSync(parentOf(walDir));
  const wal: Wal = createWal(
    { disk, clock, dir: walDir, onDurable: () => {}, onFailure: fail },
    encodeMetadata({ nodeId: memberId, clusterId }),
  );
  const commit = entries.length;
  wal.save({ term: TERM, vote: members[0]!.id, commit }, entries);
  wal.flush();
  disk.settle();
  const voters = members.map(({ id }) => id);
  const none = { learners: [], votersOutgoing: [], learnersNext: [] };
  const confState: ConfState = { voters, ...none, autoLeave: false };
  // As in etcdutl, the v2 tree has no name for a member that has not published itself.
  const unpublished = members.map((member) => ({ ...member, name: "" }));
  const data = encodeV2Tree({ members: unpublished, removed: [], clusterVersion: null });
  new SnapDirectory(disk, snapDir).save({ term: TERM, index: commit, confState, data }, fail);
  disk.settle();
  wal.saveSnapshot({ term: TERM, index: commit, confState });
  wal.flush();
  disk.settle();
  wal.close(fail);
  disk.settle();
  for (const failure of failures) if (failure !== null) throw failure;
  assert(failures.length === 2, "restore: the log did not close");
}
