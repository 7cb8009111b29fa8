import type { Sliced } from "../../base/sliced.ts";
import { newSpan } from "../../base/span.ts";
import { ttlMinSeconds } from "../../state/lease/limits.ts";
import { Lessor } from "../../state/lease/lessor.ts";
import { readCompactionMarks } from "../../state/mvcc/store/compaction.ts";
import {
  DamagedStoreError,
  IndexBuilder,
  reportLeases,
  type RestoredIndex,
} from "../../state/mvcc/store/restore.ts";
import { NEVER_COMPACTED } from "../../state/mvcc/types.ts";
import type { Disk } from "../../platform/disk.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { Random } from "../../platform/random.ts";
import { reservePageCache } from "../../storage/bolt/pages/page-file.ts";
import {
  type BoltBackend,
  type BoltOptions,
  openingBolt,
} from "../../storage/bolt/tree/bolt-backend.ts";
import type { CommitObserver } from "../../storage/bolt/pages/page-store.ts";
import { checksumsPathOf, doubtedCopyOf } from "../../storage/member-dirs.ts";
import { isHalfRestored } from "../../storage/restore/half-restored.ts";
import { DamagedPages } from "../../storage/salvage/damaged-pages.ts";
import { findingLostTree } from "../../storage/salvage/lost-tree.ts";
import { beginAuthRevision } from "../../storage/schema/auth.ts";
import { SchemaError } from "../../storage/schema/error.ts";
import { readLeases } from "../../storage/schema/leases.ts";
import { readForceRemovedMembers } from "../../storage/schema/members.ts";
import { readSchema, type SchemaState } from "../../storage/schema/open-schema.ts";
import { type StartChoice, walExists, type WalOptions } from "../../storage/wal/wal.ts";
import { hasSharedRevisions } from "../../state/apply/settings-entries.ts";
import type { V2Finding } from "../../state/apply/v2-store.ts";
import {
  adoptReceivedSnapshot,
  type MemberDirectories,
  removeReceivedSnapshots,
} from "../snapshot/adopt-snapshot.ts";
import {
  forcedAlone,
  forceRemovedBefore,
  forgetAbandonedBump,
  PendingForceError,
  refuseHalfForced,
} from "../bootstrap/forced-cluster.ts";
import type { MemberConfig } from "../config.ts";
import { walMetrics } from "../metrics/disk-metrics.ts";
import { forgetJoining } from "../bootstrap/joining.ts";
import { Marks } from "../../storage/marks.ts";
import { DamageError, MissingDataError, RemovedError, StartError } from "../start-error.ts";
import { DAMAGED_FILE_REMEDY, RECOVER_REMEDY } from "../../storage/damage-remedy.ts";
import { isReceivedAhead, joinedToDatabase, refuseDatabaseAhead } from "./database-ahead.ts";
import { copyingAside, reportDoubt } from "./doubt.ts";
import { IndexFile } from "./index-file.ts";
import {
  appliedEntries,
  comparingWithLog,
  findingMissingPut,
  type LoggedEntries,
  type StoredKeys,
} from "../../state/apply/lost-writes.ts";
import { type FoundLog, openingLog, type StartState, termAt } from "./open-log.ts";
import { adoptSeed } from "./seed.ts";
import {
  checkingV2Store,
  isAddedLater,
  isJustRestored,
  storeTrueMembers,
  withTrueMembers,
} from "./old-directory.ts";

/** The opened WAL and database of a replica. */
export interface OpenedStorage {
  readonly start: StartState;
  /** The caller closes it. */
  readonly backend: BoltBackend;
  /** Cluster, members and alarms as the database has them; null when there was only a log. */
  readonly schema: SchemaState | null;
  /** The index of the keys in the database. */
  readonly restored: RestoredIndex;
}

/** How storage is opened. */
export interface StorageOptions {
  readonly platform: ProcessPlatform;
  readonly config: MemberConfig;
  readonly wal: WalOptions;
  /** Called for each commit, for metrics. */
  readonly onCommit: CommitObserver;
}

/**
 * Opens or creates the WAL and the database. The caller must run all steps.
 * @throws StartError if they contradict each other; SchemaError, BoltError, DamagedStoreError,
 * WalError, DiskError.
 */
export function* openingStorage(options: StorageOptions): Sliced<OpenedStorage> {
  const { platform, config, wal } = options;
  const { disk, logger, memory } = platform;
  const path = databasePath(config);
  refuseHalfRestored(disk, config.dataDir);
  const v2 = yield* choosingDatabase({ disk, dataDir: config.dataDir, walDir: config.walDir });
  // One scan verifies the database and, unless there is a checkpoint, builds the index.
  const sink = new IndexBuilder(platform.random.uint32());
  const indexFile = new IndexFile(platform, config.dataDir);
  const known = yield* indexFile.fingerprint();
  const readOutlines = () => indexFile.readOutlines(known);
  const bolt = { ...boltOptions(options), sink, known, readOutlines, survivesDamage: true };
  // Lock the database before creating a WAL: a concurrently starting etcd would replace the WAL.
  let file = disk.existsSync(path) || !walExists(wal) ? yield* openingBolt(bolt) : null;
  let start: StartState | null = null;
  try {
    const stored = file === null ? null : readSchema(file);
    const index = stored?.consistentIndex ?? 0;
    if (!walExists(wal)) refuseWithoutLog(path, wal.dir, index);
    // An etcd that catches up writes a commit index together with the entries that it commits.
    const wasOurs = file === null || file.wasOurs;
    const log = { ...wal, commitIsDurable: wal.commitIsDurable === true && wasOurs };
    const choice = newestSnapshot(path, config, index, memory.capBytes("raftLog"));
    // Invariant: damage is refused before the log's tail is repaired, which a recovery may need.
    const restored = yield* restoringIndex(file, { sink, indexFile, known });
    const schema = stored === null ? null : withTrueMembers(stored, v2);
    start = yield* openingLog(platform, config, log, choice, function* (found) {
      if (config.stopsBeforeForce === true) throw new PendingForceError(found, schema, config);
      if (file === null || stored === null || schema === null) return;
      const about = { path, walDir: wal.dir, wasOurs, isForced: config.forceNewCluster };
      if (wasOurs || !isReceivedAhead(found, schema)) refuseDatabaseAhead(found, schema, about);
      refuseOtherMember(isJustRestored(stored, v2) ? schema : stored, found, config);
      // Checksums prove more than the log can. Another layout keeps its keys in other files.
      if (file.fingerprint !== null || config.clusterLayout !== "") return;
      const keys = { ...restored, reader: file };
      yield* checkingContents(keys, schema, found);
      if (!(yield* checkingTree(platform, config, file, restored)))
        yield* checkingPuts(platform, config, keys, schema, found);
    });
    const end = { "last-term": termAt(start, start.lastIndex), "last-index": start.lastIndex };
    logger.log("info", "read the log", end);
    if (schema !== null && !wasOurs) start = joinedToDatabase(start, schema, options);
    if (file !== null) {
      start = { ...start, forceRemoved: forceRemovedBefore(start, readForceRemovedMembers(file)) };
    }
    const marks = new Marks(disk, config.dataDir);
    if (config.forceNewCluster) {
      const sharesRevisions = hasSharedRevisions(file, config);
      start = forcedAlone(start, schema, config, { logger, marks, sharesRevisions });
    } else refuseHalfForced(start, index);
    forgetAbandonedBump(start, schema, config, marks);
    // `Replica.run` waits for this sync.
    start.wal.flush();
    const { memberId } = start;
    if (schema?.members.some(({ id }) => id === memberId)) forgetJoining(disk, config.dataDir);
    // A missing database is created only now, so that a refused start leaves none.
    file ??= yield* openingBolt(bolt);
    removeReceivedSnapshots(disk, config.dataDir);
    indexFile.remove();
    if (!wasOurs && index > 0) noteForeignWrites(disk, config);
    beginAuthRevision(file);
    if (schema !== null && v2.kind === "store") storeTrueMembers(file, schema, logger);
    reportDoubt(platform, config);
    return { start, backend: file, schema, restored };
  } catch (error) {
    start?.wal.close(() => {});
    file?.close();
    throw error;
  }
}

/**
 * etcd can apply an entry differently from other members. Call this before the first commit, after
 * which nothing shows that etcd has written the database. A received snapshot has no writes that
 * its sender lacks. @throws DiskError.
 */
function noteForeignWrites(disk: Disk, { dataDir }: MemberConfig): void {
  const marks = new Marks(disk, dataDir);
  if (!marks.has("copied") && !marks.has("own-writes")) marks.set("own-writes");
}

/** The index of the keys: from the checkpoint if that fits, and otherwise from the changes. */
function* restoringIndex(
  file: BoltBackend | null,
  { sink, indexFile, known }: { sink: IndexBuilder; indexFile: IndexFile; known: string | null },
): Sliced<RestoredIndex> {
  if (file === null) return yield* sink.finish(NEVER_COMPACTED);
  // Before any write: a commit would change the fingerprint for which the sink was left empty.
  if (known !== null && known === file.fingerprint) {
    const restored = yield* indexFile.read(known);
    if (restored !== null) return restored;
    yield* sink.addAll(file);
  }
  return yield* sink.finish(readCompactionMarks(file).scheduled);
}

/** Checks a database whose pages have no checksums. @throws DamagedStoreError, SchemaError. */
function* checkingContents(keys: StoredKeys, schema: SchemaState, log: FoundLog): Sliced<void> {
  yield* readLeases(keys.reader, () => {});
  const problem = yield* comparingWithLog(keys, schema, log);
  if (problem !== null) throw new DamagedStoreError(problem);
}

/** Copies the files aside if the database lacks a logged put. @throws NoRoomForCopyError. */
function* checkingPuts(
  { disk, logger }: ProcessPlatform,
  config: MemberConfig,
  keys: StoredKeys,
  schema: SchemaState,
  log: LoggedEntries,
): Sliced<void> {
  const evidence = yield* findingMissingPut(keys, appliedEntries(schema, log), schema);
  if (evidence === null) return;
  const fields = { path: databasePath(config), copy: doubtedCopyOf(config.dataDir) };
  logger.log("warn", `the database has probably lost changes: ${evidence}`, fields);
  yield* copyingAside(disk, config);
}

/**
 * Asks the judge of `skeinutl check` whether the database has lost its tree. If that is likely, it
 * copies the files aside, and returns true.
 * @throws DamagedStoreError if it is proven; NoRoomForCopyError.
 */
function* checkingTree(
  { disk, logger }: ProcessPlatform,
  config: MemberConfig,
  backend: BoltBackend,
  { index }: RestoredIndex,
): Sliced<boolean> {
  const path = databasePath(config);
  const file = disk.openSync(path, {});
  try {
    const lost = yield* findingLostTree(new DamagedPages({ disk, file, path }), {
      isUsedPage: (id) => backend.isUsedPage(id),
      hasKey: (key) => index.find(newSpan(key)) !== 0,
    });
    if (lost === null) return false;
    if (lost.isProven) throw new DamagedStoreError(lost.text);
    if (lost.isLikely) {
      logger.log("warn", lost.text, { path, copy: doubtedCopyOf(config.dataDir) });
      yield* copyingAside(disk, config);
      return true;
    }
    const remedy = "If keys are missing, stop this member at once, and run skeinutl recover";
    logger.log("warn", lost.text, { path, remedy });
    return false;
  } finally {
    disk.closeSync(file);
  }
}

/** Puts a received database into place, if there is one. Returns the v2 store of the result. */
function* choosingDatabase(directories: MemberDirectories): Sliced<V2Finding> {
  // A directory with v2 data is refused before any file is changed.
  const found = yield* checkingV2Store(directories);
  // A Raft snapshot is the newer one if there are both.
  adoptSeed(directories.disk, directories.dataDir);
  const isAdopted = yield* adoptReceivedSnapshot(directories);
  return isAdopted ? yield* checkingV2Store(directories) : found;
}

/** Makes the lessor from the stored leases and the keys attached to them, in steps. */
export function* openingLessor(
  platform: ProcessPlatform,
  config: MemberConfig,
  { backend, restored }: OpenedStorage,
): Sliced<Lessor> {
  const lessor = new Lessor({
    hashSeed: uint53(platform.random),
    ttlMinSeconds: ttlMinSeconds(config.electionTimeoutMs, config.heartbeatIntervalMs),
    hasCheckpoints: config.featureGates.LeaseCheckpoint,
    tickMs: config.heartbeatIntervalMs,
  });
  yield* readLeases(backend, (lease) => lessor.restore(lease));
  if (lessor.size === 0) return lessor;
  yield* reportLeases(backend, restored.index, (change) => lessor.leaseChanged(change));
  return lessor;
}

/**
 * Adds the file's path and a remedy to an error about database contents. Returns other errors
 * unchanged.
 */
export function namingDatabase(error: unknown, config: MemberConfig): unknown {
  if (!(error instanceof SchemaError || error instanceof DamagedStoreError)) return error;
  const remedy = error instanceof SchemaError ? error.remedy : DAMAGED_FILE_REMEDY;
  return new StartError(`${databasePath(config)}: ${error.message}`, remedy, error);
}

/** Options of a member's log, with its metrics. */
export function walOptions(
  platform: ProcessPlatform,
  config: MemberConfig,
): Omit<WalOptions, "onDurable" | "onFailure"> {
  const { disk, clock, logger, metrics } = platform;
  return {
    disk,
    clock,
    pendingBytesMax: platform.memory.capBytes("wal"),
    dir: config.walDir,
    unsafeNoFsync: config.unsafeNoFsync,
    commitIsDurable: !config.unsafeNoFsync,
    observer: walMetrics(metrics, logger),
  };
}

/** Also reserves the page cache. */
function boltOptions({ platform, config, wal, onCommit }: StorageOptions): BoltOptions {
  const { disk, clock, scheduler, logger, memory } = platform;
  const { onFailure } = wal;
  const path = databasePath(config);
  const checksums = { path: checksumsPathOf(path), logger };
  const frameBytesMax = reservePageCache(memory.account("pageCache"));
  const { buffers } = memory;
  return { disk, clock, scheduler, path, checksums, frameBytesMax, buffers, onCommit, onFailure };
}

function databasePath({ dataDir }: MemberConfig): string {
  return `${dataDir}/member/snap/db`;
}

function uint53(random: Random): number {
  return random.uint32() + (random.uint32() >>> 11) * 2 ** 32;
}

/** @throws StartError, which names `shownDir`. */
export function refuseHalfRestored(disk: Disk, dataDir: string, shownDir = dataDir): void {
  if (!isHalfRestored(disk, dataDir)) return;
  throw new StartError(
    `the restore of a snapshot into ${shownDir} was cut off`,
    "Remove the directory, and restore again.",
  );
}

function refuseWithoutLog(path: string, walDir: string, consistentIndex: number): void {
  if (consistentIndex === 0) return;
  throw new MissingDataError(
    `${path} has entries up to ${consistentIndex}, and ${walDir} has no log`,
    RECOVER_REMEDY,
  );
}

/** The last snapshot that the log knows of: the one that etcd 3.7 starts from, too. */
function newestSnapshot(
  path: string,
  { walDir, snapshotCatchupEntries: tailEntries, snapshotCount }: MemberConfig,
  consistentIndex: number,
  tailBytesMax: number,
): StartChoice {
  return {
    appliedIndex: consistentIndex,
    tailEntries,
    tailBytesMax,
    snapshotEntries: snapshotCount,
    choose: (newest) => {
      if (newest === undefined) {
        throw new DamageError(
          "log",
          `the log in ${walDir} does not reach back to its beginning, and names no snapshot`,
          `If you have the missing segments, put them back. ${DAMAGED_FILE_REMEDY}`,
        );
      }
      if (consistentIndex >= newest.index) return newest;
      throw new DamageError(
        "database",
        `database file (${path} index ${consistentIndex}) does not match with snapshot ` +
          `(index ${newest.index}): ` +
          "failed to find database snapshot file (snap: snapshot file doesn't exist)",
        `The database is older than its log. ${DAMAGED_FILE_REMEDY}`,
      );
    },
  };
}

function refuseOtherMember(schema: SchemaState, start: FoundLog, config: MemberConfig): void {
  const { consistentIndex, members } = schema;
  const path = databasePath(config);
  if (consistentIndex === 0) return;
  if (members.some(({ id }) => id === start.memberId)) return;
  if (schema.removed.includes(start.memberId)) throw new RemovedError();
  // A joining member may not have applied its own addition yet.
  if (start.joining !== null || isAddedLater(schema, start)) return;
  const ids = members.map(({ id }) => id.toString(16)).join(", ");
  throw new StartError(
    `${path} belongs to a cluster of the members ${ids}, ` +
      `the log to member ${start.memberId.toString(16)}`,
    `Check --data-dir and --wal-dir. If they are right, a file is damaged. ${DAMAGED_FILE_REMEDY}`,
  );
}
