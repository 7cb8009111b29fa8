// Gets the data out of a directory on which no server starts. See README.md for the steps.

import { dirname } from "node:path";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { newestMeta } from "../../storage/bolt/pages/newest-meta.ts";
import { EncryptedDisk } from "../../storage/encryption/encrypted-disk.ts";
import { scanSnapshot } from "../../storage/restore/snapshot-file.ts";
import type { OpenFile } from "../../storage/salvage/damaged-pages.ts";
import { toolErrorOf } from "../failure.ts";
import { newProgress, type World } from "../world.ts";
import type { Workplace } from "./attempt.ts";
import { describeDamage, describeMembers } from "./describe.ts";
import { Evidence } from "./evidence.ts";
import {
  checkPaths,
  givenBase,
  openDatabase,
  openSegments,
  receivedBases,
  refuseOtherLog,
} from "./inputs.ts";
import { DamagedLog } from "./log.ts";
import type { RecoveryReport } from "./report.ts";
import { SETTLED_BYTES } from "./run.ts";
import { BaseSearch, type Result } from "./search.ts";

/** What to recover, and where to. */
export interface Recovery {
  readonly dataDir: string;
  /** Default: `member/wal` in the data directory. */
  readonly walDir?: string;
  /** An older snapshot of the same cluster, which the log may continue. */
  readonly base?: string;
  /** The snapshot to create. Temporary files lie beside it. */
  readonly output: string;
  /** Also writes a result that is not consistent. */
  readonly allowsPartial?: boolean;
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
  const { disk } = world;
  const { dataDir, output, allowsPartial = false } = recovery;
  const { fromEntry = 0, settledBytes = SETTLED_BYTES } = recovery;
  const walDir = recovery.walDir || `${dataDir}/member/wal`;
  using files = new DisposableStack();
  const progress = files.adopt(newProgress(world), (bar) => bar.end());
  try {
    checkPaths(world, { dataDir, walDir }, output);
    const database = await openDatabase(world, dataDir, files);
    const segments = openSegments(world, walDir, files);
    if (recovery.walDir && segments.length === 0)
      throw new ToolError(
        Exit.error,
        `${walDir} has no WAL. Check --wal-dir, or leave it out if the WAL is lost.`,
      );
    const scratch = makeScratch(world, output, files);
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
    search.tryDirectory(receivedBases(place, dataDir, files));
    const result = (allowsPartial ? search.further : null) ?? search.consistent ?? search.partial();
    if (fromEntry > 0)
      result.findings.doubt(
        `the log before entry ${fromEntry} was ignored, so its writes may be missing`,
      );
    const report = reportOf(place, search, result);
    if (report.verdict === "partial" && report.keys === 0) {
      const cause = [...report.damage, "the WAL does not have the whole history"].join("; ");
      throw new ToolError(
        Exit.error,
        `no key can be recovered from ${dataDir}: ${cause}. If you have an older snapshot, ` +
          "give it with --base. If the WAL is elsewhere, give --wal-dir.",
      );
    }
    if (report.verdict === "partial" && !allowsPartial) return report;
    publish(place, result.path, output);
    return { ...report, output };
  } catch (error) {
    throw toolErrorOf(error);
  }
}

function makeScratch(
  { disk, removeAfterExit }: World,
  output: string,
  files: DisposableStack,
): string {
  const dir = `${output}.recovering`;
  if (disk.existsSync(dir))
    throw new ToolError(
      Exit.error,
      `${dir} is left from another recovery. If that has ended, delete it.`,
    );
  files.use(removeAfterExit?.(dir));
  disk.mkdirSync(dir);
  files.defer(() => disk.removeTreeSync(dir));
  return dir;
}

/** Stands in for a missing database. */
function emptyFile({ disk }: World, dir: string, files: DisposableStack): OpenFile {
  const path = `${dir}/empty`;
  const file = disk.openSync(path, { write: true, create: true });
  files.defer(() => disk.closeSync(file));
  return { disk, file, path };
}

/** Adds the digest of a snapshot to a database, and gives it its name once it is durable. */
function publish(
  { world: { disk, newDigest }, progress }: Workplace,
  path: string,
  output: string,
): void {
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
  disk.renameExclusiveSync(path, output);
  disk.syncDirSync(dirname(output));
}

function reportOf(
  { world, evidence }: Workplace,
  search: BaseSearch,
  result: Result,
): RecoveryReport {
  const { base, contents, findings } = result;
  const { index } = contents;
  const { member, otherMembers } = describeMembers(evidence, base.list);
  const committed = Math.max(
    evidence.log.commitIndex,
    evidence.lists.at(-1)?.index ?? 0,
    base.index,
  );
  const isOfLaterStart = evidence.log.runs.some(
    (run) => run.termAt(run.lastWrite) > contents.term && (run === base.run || run.first <= index),
  );
  // The entries of a start that took no writes are no loss.
  const isAtEnd = base.run.last >= evidence.newestIndex && base.run.lastWrite <= index;
  return {
    verdict: findings.doubts.size === 0 ? "consistent" : "partial",
    output: null,
    isEncrypted: world.disk instanceof EncryptedDisk,
    hasWal: evidence.log.runs.length > 0,
    ...contents,
    source:
      index > base.index
        ? `${base.source}, and the entries ${base.index + 1} to ${index} of the WAL`
        : base.source,
    damage: [
      ...describeDamage(evidence),
      ...findings.damage,
      ...(isOfLaterStart ? [`the WAL and the database disagree after term ${contents.term}`] : []),
    ],
    checked: findings.checked,
    hasUncheckedPages: base.trust === "intact" && base.run.length === 0,
    uncheckedKeys: findings.uncheckedKeys,
    doubts: [
      ...new Set([...findings.doubts, ...(base.trust === "salvaged" ? search.firstDoubts : [])]),
    ],
    unusedEntries: isAtEnd ? 0 : Math.max(0, evidence.newestIndex - index),
    uncommittedEntries: Math.max(0, index - committed),
    newestRevision: Math.max(evidence.newestRevision, contents.revision),
    partialRevision:
      result === search.consistent ? (search.further?.contents.revision ?? null) : null,
    otherHistory: isOfLaterStart
      ? `a server started on the damaged files after term ${contents.term}, ` +
        "and took writes that are not in the result"
      : null,
    otherHistoryEntry: isOfLaterStart ? evidence.firstAnchorAfter(contents.term) : null,
    lostRevisions: findings.lostRevisions,
    keysInDoubt: [...findings.keysInDoubt].sort(),
    member,
    otherMembers,
  };
}
