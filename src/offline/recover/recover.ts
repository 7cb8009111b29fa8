// Gets the data out of a directory on which no server starts. See README.md for the steps.

import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { encodeKeyValueToBytes, type KeyValue } from "../../proto/gen/mvccpb.ts";
import { encodeRevision } from "../../state/mvcc/store/revision-key.ts";
import { PLAIN_BUCKETS } from "../../storage/backend/backend.ts";
import { newestMeta } from "../../storage/bolt/pages/newest-meta.ts";
import { EncryptedDisk } from "../../storage/encryption/encrypted-disk.ts";
import { scanSnapshot } from "../../storage/restore/snapshot-file.ts";
import type { OpenFile } from "../../storage/salvage/damaged-pages.ts";
import { DatabaseWriter } from "../../storage/salvage/database-writer.ts";
import { PlainBuckets } from "../../storage/salvage/plain-buckets.ts";
import { restoredRevision } from "../../storage/restore/restored-revisions.ts";
import { snapshotObstacle } from "../../state/apply/v2-store.ts";
import { SnapDirectory } from "../../storage/snap/snap-directory.ts";
import { Creations, newOutput } from "../creations.ts";
import { toolErrorOf } from "../failure.ts";
import { newProgress, type World } from "../world.ts";
import { markCompacted, PAGE_BYTES, type Workplace } from "./attempt.ts";
import { Evidence } from "./evidence.ts";
import {
  adviceForBase,
  checkDirectory,
  givenBase,
  isBareDatabase,
  openDatabase,
  openSegments,
  receivedBases,
  refuseOtherLog,
} from "./inputs.ts";
import { DamagedLog } from "./log.ts";
import { verdictOf } from "./properties.ts";
import type { Choice, RecoveryReport } from "./report.ts";
import { offer } from "./result/choice.ts";
import {
  describeDamage,
  describeFiles,
  describeMembers,
  hiddenDamage,
  otherHistoryOf,
} from "./result/describe.ts";
import type { Finished } from "./result/finish.ts";
import { SETTLED_BYTES } from "./run.ts";
import { BaseSearch } from "./search.ts";

const SECOND_HISTORY =
  "a server started on the damaged files, and took writes that are not in the result";
const FOREIGN_LOG =
  "the WAL may be of another history than the database, so none of its writes has filled a hole";

/** What to recover, and where to. */
export interface Recovery {
  /** A data directory, or a database file. */
  readonly dataDir: string;
  /** Default: `member/wal` in the data directory. */
  readonly walDir?: string;
  /** An older snapshot of the same cluster, which the log may continue. */
  readonly base?: string;
  /** The snapshot to create. Temporary files lie beside it. */
  readonly output: string;
  /** Also writes a result that is not consistent, and takes the later one of two results. */
  readonly allowsPartial?: boolean;
  /** Takes the older one of two results. */
  readonly allowsRollback?: boolean;
  /** Ignores the log before this index, to recover a second history. The result is partial. */
  readonly fromEntry?: number;
  /** The intact log that must follow an anchor. Default: `SETTLED_BYTES`. Tests have less. */
  readonly settledBytes?: number;
}

/**
 * Writes a snapshot of the latest state that the directory proves. It only reads the directory.
 * @throws ToolError if it refuses the directory, or finds no data in it.
 */
export async function recover(world: World, recovery: Recovery): Promise<RecoveryReport> {
  const report = await recoverFromEntry(world, recovery);
  const { verdict, otherHistoryEntry: fromEntry } = report;
  // The user has asked for the later history. If that has a restart of its own, the last one is
  // meant. Each round leaves out more entries, so this ends.
  const wantsLater = (recovery.fromEntry ?? 0) > 0 && recovery.allowsPartial === true;
  if (!wantsLater || verdict !== "undecided" || fromEntry === null) return report;
  return recover(world, { ...recovery, fromEntry });
}

async function recoverFromEntry(world: World, recovery: Recovery): Promise<RecoveryReport> {
  const { disk } = world;
  const { dataDir, output, allowsPartial = false, allowsRollback = false } = recovery;
  const { fromEntry = 0, settledBytes = SETTLED_BYTES } = recovery;
  const walDir = recovery.walDir || `${dataDir}/member/wal`;
  using files = new DisposableStack();
  const progress = files.adopt(newProgress(world), (bar) => bar.end());
  try {
    const isBare = isBareDatabase(world, dataDir);
    if (!isBare) checkDirectory(world, { dataDir, walDir });
    const damagedValues = `${output}.damaged-values`;
    const outputPath = newOutput(world, output, [dataDir, walDir]);
    const valuesPath = newOutput(world, damagedValues, []);
    const database = await openDatabase(world, dataDir, files);
    const segments = isBare && !recovery.walDir ? [] : openSegments(world, walDir, files);
    if (recovery.walDir && segments.length === 0)
      throw new ToolError(
        Exit.error,
        `${walDir} has no WAL. Check --wal-dir, or leave it out if the WAL is lost.`,
      );
    const scratch = files.use(new Creations(world)).scratch(`${outputPath}.recovering-`);
    const log = new DamagedLog(disk, segments, fromEntry, (done, total) =>
      progress.show("reading the WAL", done, total),
    );
    if (fromEntry > 0 && log.runs.length === 0)
      throw new ToolError(
        Exit.error,
        `the WAL ends before entry ${fromEntry}. Check --from-entry.`,
      );
    const evidence = new Evidence(log, database ?? emptyFile(world, scratch, files), progress);
    refuseOtherLog(evidence, walDir);
    const place = { world, evidence, progress, settledBytes };
    const search = new BaseSearch(place, scratch);
    if (recovery.base) search.tryGiven(await givenBase(place, recovery.base, files));
    search.tryDirectory(isBare ? [] : receivedBases(place, dataDir, files));
    const { older, later, choice } = offer(place, search);
    const takesLater = later !== null && allowsPartial && !allowsRollback;
    const isOpen = choice?.isOpen === true && !takesLater && !allowsRollback;
    const result = takesLater ? later : older;
    const hidden = database === null ? [] : hiddenDamage(place, database);
    const lacksV2Keys = hasV2Keys(place, dataDir);
    if (lacksV2Keys)
      result.findings.doubt("tree", "a snapshot has no place for keys of the v2 API");
    const report = {
      ...reportOf(place, search, result, { choice: choice && { ...choice, isOpen }, hidden }),
      lacksV2Keys,
      hasDirectory: !isBare,
    };
    if (report.verdict === "partial" && report.keys === 0 && !lacksV2Keys) {
      const cause = [...report.damage, "the WAL does not have the whole history"].join("; ");
      throw new ToolError(
        Exit.error,
        `no key can be recovered from ${dataDir}: ${cause}. ` +
          `${adviceForBase(report, recovery.base)} If the WAL is elsewhere, give --wal-dir.`,
      );
    }
    if (isOpen || (report.verdict === "partial" && !allowsPartial)) return report;
    const hasDamagedValues = result.removed.length > 0;
    using made = new Creations(world);
    if (hasDamagedValues)
      made.publish(withDigest(place, writeValues(world, scratch, result.removed)), valuesPath);
    made.publish(withDigest(place, result.path), outputPath);
    made.keep();
    return { ...report, output, damagedValues: hasDamagedValues ? damagedValues : null };
  } catch (error) {
    throw toolErrorOf(error);
  }
}

/** etcd keeps those keys in its newest `.snap` file and in the entries after it. */
function hasV2Keys({ world, evidence }: Workplace, dataDir: string): boolean {
  if (evidence.lastV2Write > evidence.log.snapshotIndex) return true;
  const dir = `${dataDir}/member/snap`;
  if (isBareDatabase(world, dataDir) || !world.disk.existsSync(dir)) return false;
  const newest = new SnapDirectory(world.disk, dir).peekNewest(() => true);
  return newest !== null && snapshotObstacle(newest.data) !== null;
}

/** Stands in for a missing database. */
function emptyFile({ disk }: World, dir: string, files: DisposableStack): OpenFile {
  const path = `${dir}/empty`;
  const file = disk.openSync(path, { write: true, create: true });
  files.defer(() => disk.closeSync(file));
  return { disk, file, path };
}

/** Writes a database with only these values, so that they are as private as the result. */
function writeValues({ disk }: World, dir: string, values: readonly KeyValue[]): string {
  const path = `${dir}/damaged-values`;
  const file = disk.openSync(path, { write: true, create: true, exclusive: true });
  try {
    const writer = new DatabaseWriter(disk, file, PAGE_BYTES);
    const sorted = values.toSorted((a, b) => a.modRevision - b.modRevision);
    for (const [sub, kv] of sorted.entries()) {
      const key = encodeRevision(kv.modRevision, sub, false);
      writer.addChange({
        key,
        value: encodeKeyValueToBytes({ ...kv, lease: 0n }),
        isBucket: false,
      });
    }
    const buckets = new PlainBuckets();
    markCompacted(buckets, sorted.at(-1)!.modRevision);
    writer.finish(PLAIN_BUCKETS.map((name) => [name, buckets.pairs(name)]));
  } finally {
    disk.closeSync(file);
  }
  return path;
}

/** Adds the digest of a snapshot to a database, makes it durable, and returns its path. */
function withDigest({ world: { disk, newDigest }, progress }: Workplace, path: string): string {
  const file = disk.openSync(path, { write: true });
  try {
    const { endPage, pageBytes } = newestMeta(disk, file, path).meta;
    const bytes = endPage * pageBytes;
    disk.truncateSync(file, bytes);
    const onProgress = (done: number, total: number): void =>
      progress.show("computing the digest", done, total);
    disk.writeSync(
      file,
      scanSnapshot({ disk, file, path, newDigest, onProgress }, bytes, null),
      bytes,
    );
    disk.syncSync(file);
  } finally {
    disk.closeSync(file);
  }
  return path;
}

function timeText(timeMs: number | null): string | null {
  return timeMs === null ? null : new Date(timeMs).toISOString();
}

function timesOf(result: Finished): Pick<RecoveryReport, "time" | "lastWriteTime"> {
  const timeMs = result.time.ofLeaseMs ?? result.time.ofAnyMs;
  const lastWriteMs = timeMs && Math.max(timeMs, result.laterTime.ofAnyMs ?? 0);
  return {
    time: timeText(timeMs),
    lastWriteTime: result.endsUndated ? null : timeText(lastWriteMs),
  };
}

function reportOf(
  { world, evidence }: Workplace,
  search: BaseSearch,
  result: Finished,
  { choice, hidden }: { readonly choice: Choice | null; readonly hidden: readonly string[] },
): Omit<RecoveryReport, "hasDirectory" | "lacksV2Keys"> {
  const { base, contents, findings, storedRevision, newestRevision } = result;
  const { index } = contents;
  const { properties } = findings;
  const { member, otherMembers } = describeMembers(evidence, base.list);
  const committed = Math.max(evidence.committedIndex, base.index);
  const other = otherHistoryOf(evidence, search, result);
  // The entries of a start that took no writes are no loss.
  const isAtEnd = evidence.endsWithoutWrites(base.run, index);
  const damagedValues =
    result.removed.length + result.intactCopies.size + findings.repairedValues.size;
  const knownRevision = Math.max(newestRevision, contents.revision);
  return {
    verdict: choice?.isOpen === true ? "undecided" : verdictOf(properties),
    properties,
    doubts: [
      ...new Set([...findings.doubts, ...(base.trust === "salvaged" ? search.firstDoubts : [])]),
    ],
    choice,
    output: null,
    damagedValues: null,
    ...timesOf(result),
    affected: result.affected,
    isAffectedComplete: result.isAffectedComplete && other === null,
    dangling: result.dangling,
    hasLostUsers: result.hasLostUsers,
    encryptedValues: result.encryptedValues,
    isEncrypted: world.disk instanceof EncryptedDisk,
    hasWal: evidence.log.runs.length > 0,
    wasRestored: evidence.wasRestored,
    ...contents,
    source:
      index > base.index
        ? `${base.source}, and the entries ${base.index + 1} to ${index} of the WAL`
        : base.source,
    files: describeFiles(evidence, hidden.length + damagedValues > 0, other !== null),
    damage: [
      ...hidden,
      ...describeDamage(evidence),
      ...findings.damage,
      ...(other === null ? [] : [`the WAL and the database disagree after term ${other.term}`]),
    ],
    unusedRevisions: Math.max(0, newestRevision - storedRevision),
    unusedEntries: isAtEnd ? 0 : Math.max(0, evidence.newestIndex - index),
    uncommittedEntries: Math.max(0, index - committed),
    newestRevision: knownRevision,
    // An entry makes at most one revision. The revisions of a fill are not the old store's.
    committedRevision: Math.max(
      findings.committedRevision,
      evidence.newestRevision,
      newestRevision - Math.max(0, evidence.newestIndex - committed),
    ),
    committedIndex: committed,
    hasOwnRevisions: findings.isConsistent || (newestRevision > 1 && !result.hasForeignLog),
    advisedBump: restoredRevision(knownRevision, world.clock.wallMs()) - contents.revision,
    otherHistory: other !== null ? SECOND_HISTORY : result.hasForeignLog ? FOREIGN_LOG : null,
    otherHistoryEntry: other?.entry ?? null,
    lostRevisions: findings.lostRevisions,
    member,
    otherMembers,
  };
}
