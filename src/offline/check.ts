import { inOneGo } from "../base/sliced.ts";
import { Exit, ToolError } from "../base/terminal/exit.ts";
import { commandLine } from "../base/terminal/shell.ts";
import { openedPath } from "../platform/node/disk/resolve-path.ts";
import { USER_SHELL } from "../platform/node/system.ts";
import { snapshotShape } from "../storage/restore/snapshot-file.ts";
import type { FileId } from "../platform/disk.ts";
import { readOrigin } from "../shards/store/origin.ts";
import { readCompactionMarks } from "../state/mvcc/store/compaction.ts";
import type { BackendReader } from "../storage/backend/backend.ts";
import { checkDatabase } from "../storage/bolt/pages/check.ts";
import { BoltError } from "../storage/bolt/pages/error.ts";
import {
  checkSnapshot,
  type CheckStage,
  type SnapshotReport,
} from "../storage/restore/snapshot-check.ts";
import { hasStandingDoubt } from "../storage/member-dirs.ts";
import { DamagedPages, isBadSector } from "../storage/salvage/damaged-pages.ts";
import { findingLostTree, type LostTree } from "../storage/salvage/lost-tree.ts";
import { findUnexplainedPuts, UNEXPLAINED_KEYS } from "../storage/salvage/restored-keys.ts";
import { SnapDirectory } from "../storage/snap/snap-directory.ts";
import {
  appliedEntries,
  COMPARED_ENTRIES_MAX,
  comparingWithLog,
  findingMissingPut,
} from "../state/apply/lost-writes.ts";
import { IndexBuilder } from "../state/mvcc/store/restore.ts";
import { CountedPages, ScannedPages } from "../storage/restore/counted-pages.ts";
import { ReadOnlyBackend } from "../storage/restore/read-only-backend.ts";
import { readSchema } from "../storage/schema/open-schema.ts";
import {
  readWal,
  validSnapshots,
  type WalContent,
  WalError,
  type WalLocation,
  type WalStart,
} from "../storage/wal/wal.ts";
import { damagedValueIn } from "./damaged-values.ts";
import { newProgress, type World } from "./world.ts";

/** How the progress of each stage is shown. */
const STAGE_TEXTS: Readonly<Record<CheckStage, string>> = {
  digest: "computing the digest",
  pages: "checking pages",
  contents: "reading revisions",
};

/** The file of a group lacks the revisions of the other groups, so its gaps are not damage. */
function compactedOf(reader: BackendReader): number {
  return readOrigin(reader) === null ? readCompactionMarks(reader).scheduled : Infinity;
}

/** The result of all checks. */
export interface CheckReport extends SnapshotReport {
  /** Why a file without problems has probably lost keys; or null. */
  readonly doubt: string | null;
  /** What a lost tree leaves, but a crash or a snapshot too, so the file cannot tell; or null. */
  readonly warning: string | null;
}

/** As `judgeWithProgress`, for a tool that goes on despite a doubt. It prints that doubt. */
export function checkWithProgress(world: World, file: FileId, path: string): SnapshotReport {
  const { doubt, warning, ...report } = judgeWithProgress(world, file, path);
  const text = doubt ?? warning;
  if (text !== null) world.err(`Warning: ${path}: ${text}.\n`);
  return report;
}

/** Runs all checks on an open file, with a progress bar. @throws DiskError. */
export function judgeWithProgress(
  world: World,
  file: FileId,
  path: string,
  snapshotIndex = 0,
): CheckReport {
  const { disk } = world;
  const report = { ...checkContents(world, file, path, snapshotIndex), doubt: null, warning: null };
  if (report.problems.length > 0) return report;
  const lost = lostTreeOf(world, file, path);
  if (lost?.isProven === true) return { ...report, problems: [lost.text] };
  if (lost?.isLikely === true) return { ...report, doubt: lost.text };
  if (lost !== null) return { ...report, warning: lost.text };
  if (snapshotShape(disk, file).digest !== null) return report;
  const puts = findUnexplainedPuts(new DamagedPages({ disk, file, path }), null);
  return puts === "too many" || puts.size > 0 ? { ...report, warning: UNEXPLAINED_KEYS } : report;
}

function checkContents(
  world: World,
  file: FileId,
  path: string,
  snapshotIndex: number,
): SnapshotReport {
  const { disk, newDigest } = world;
  const progress = newProgress(world);
  const onProgress = (stage: CheckStage, done: number, total: number): void =>
    progress.show(STAGE_TEXTS[stage], done, total);
  try {
    return checkSnapshot({ disk, file, path, newDigest, onProgress, compactedOf, snapshotIndex });
  } finally {
    progress.end();
  }
}

/** Tells the pages of the last commit. If any of them is damaged, no page counts as one. */
function treePagesOf({ disk }: World, file: FileId, path: string): (id: number) => boolean {
  try {
    const { problems, isTreePage } = checkDatabase(new CountedPages(disk, file, path));
    if (problems.length === 0) return isTreePage;
  } catch (error) {
    if (!(error instanceof BoltError || isBadSector(error))) throw error;
  }
  return () => false;
}

function lostTreeOf(world: World, file: FileId, path: string): LostTree | null {
  const { disk } = world;
  // A server copies a snapshot while it writes to the free pages, so these tell nothing there.
  if (snapshotShape(disk, file).digest !== null) return null;
  const progress = newProgress(world);
  const onProgress = (done: number, total: number): void =>
    progress.show("searching free pages", done, total);
  // As at a start, only free pages are decoded. A file with checksums is not searched at all.
  let isTreePage: ((id: number) => boolean) | undefined;
  const isUsedPage = (id: number): boolean => (isTreePage ??= treePagesOf(world, file, path))(id);
  try {
    const pages = new DamagedPages({ disk, file, path });
    return inOneGo(findingLostTree(pages, { isUsedPage, onProgress }));
  } finally {
    progress.end();
  }
}

/** The data directory that has the database at `path`; null for any other file. */
export function dataDirOf(path: string): string | null {
  return /^(.+)\/member\/snap\/db$/u.exec(openedPath(path))?.[1] ?? null;
}

/** Reads from a WAL, or returns why it cannot. That says nothing about the database. */
function orWalError<T>(read: () => T): T | WalError {
  try {
    return read();
  } catch (error) {
    if (error instanceof WalError) return error;
    throw error;
  }
}

/**
 * The index of the newest Raft snapshot in a data directory; 0 if there is none. As at a start, a
 * file that the WAL does not record is left over. A snapshot does not count while its received
 * database is still there, because a start puts that into place.
 */
export function snapshotIndexIn({ disk }: World, dataDir: string | null): number {
  if (dataDir === null) return 0;
  const snapshots = new SnapDirectory(disk, `${dataDir}/member/snap`);
  const found = orWalError(() => validSnapshots({ disk, dir: `${dataDir}/member/wal` }));
  const recorded = found instanceof WalError ? [] : found;
  const newest = snapshots
    .list()
    .find(({ index }) => recorded.length === 0 || recorded.some((each) => each.index === index));
  return newest && !disk.existsSync(snapshots.databasePath(newest.index)) ? newest.index : 0;
}

/** What the WAL tells about a database. See `CheckReport` for the kinds. */
export interface LogFinding {
  readonly kind: "problem" | "doubt" | "doubted value" | "warning";
  readonly text: string;
}

/**
 * Compares a database in which no check has found a problem with the WAL of its data directory, as
 * a start does. Unlike a start, it also compares long values. Returns null if it finds nothing.
 * With `seeks` set to "loss", it does not search for a doubted value if that is all it could find.
 * @throws DiskError.
 */
export function findingBesideLog(
  world: World,
  file: FileId,
  dataDir: string,
  seeks: "anything" | "loss" = "anything",
): LogFinding | null {
  const { disk, hashSeed } = world;
  const pages = new ScannedPages(disk, file, `${dataDir}/member/snap/db`);
  // Checksums prove more than the log can.
  if (pages.hasChecksums) return null;
  const place = { disk, dir: `${dataDir}/member/wal` };
  const starts = orWalError(() => validSnapshots(place));
  if (starts instanceof WalError) return warningOf(starts);
  const start = starts.at(-1);
  if (start === undefined) return { kind: "warning", text: "its WAL has no valid Raft snapshot" };
  const log = orWalError(() => readWal(place, start));
  if (log instanceof WalError) return warningOf(log);
  const reader = new ReadOnlyBackend(pages);
  const builder = new IndexBuilder(hashSeed);
  inOneGo(builder.addAll(reader));
  const keys = { ...builder.finishUnordered(readCompactionMarks(reader).scheduled), reader };
  const hardState = log.hardState ?? { commit: 0 };
  const schema = readSchema(reader);
  // Like a start, it also compares the last entries before the newest Raft snapshot.
  const lastIgnored = Math.min(start.index, schema.consistentIndex - COMPARED_ENTRIES_MAX);
  const earliest = Math.max(
    0,
    starts.findLastIndex(({ index }) => index <= lastIgnored),
  );
  const all = entriesFromFirstOf(place, starts.slice(earliest, -1)) ?? log.entries;
  // A snapshot that the member has received replaces the entries of another term before it.
  const received = starts.findLast(({ index, term }) =>
    all.some((entry) => entry.index === index && entry.term !== term),
  );
  const entries = all.filter(({ index }) => index > Math.max(lastIgnored, received?.index ?? 0));
  const logged = { entries, hardState, snapshotTerm: start.term };
  const problem = inOneGo(comparingWithLog(keys, schema, logged));
  if (problem !== null) return { kind: "problem", text: problem };
  const missing = inOneGo(findingMissingPut(keys, appliedEntries(schema, logged), schema));
  if (missing === null && seeks === "loss") return null;
  const revision = damagedValueIn(reader, log.entries, schema.consistentIndex);
  if (revision !== null) {
    const text = `a part of the value of revision ${revision} differs from its put in the WAL`;
    return { kind: "doubted value", text };
  }
  if (missing !== null) return { kind: "doubt", text: missing };
  // A reader takes a block of zeros for the end of the log.
  const lastIndex = log.entries.at(-1)?.index ?? start.index;
  if (lastIndex >= schema.consistentIndex) return null;
  const text = `its WAL can be read only to entry ${lastIndex} of ${schema.consistentIndex}`;
  return { kind: "warning", text };
}

/**
 * The entries after the first of `starts` from which the WAL can be read, or null. A snapshot that
 * the member has received leaves a gap before it.
 */
function entriesFromFirstOf(
  place: WalLocation,
  starts: readonly WalStart[],
): WalContent["entries"] | null {
  for (const start of starts) {
    const log = orWalError(() => readWal(place, start));
    if (!(log instanceof WalError)) return log.entries;
  }
  return null;
}

/** A WAL that is elsewhere is no sign of damage, and a start repairs a torn end. */
function warningOf({ code, file }: WalError): LogFinding | null {
  if (code === "not-found" || code === "torn") return null;
  return { kind: "warning", text: `its values are not compared with the damaged WAL ${file}` };
}

/** The command that gets the keys out of a data directory or a database file. */
export function recoverCommandFor(source: string, keyFlags: readonly string[] = []): string {
  const words = ["skeinutl", "recover", "--data-dir", source, ...keyFlags, "recovered.db"];
  return commandLine(words, USER_SHELL);
}

/** Warns of a likely loss. A tool calls it if it reads or copies a database without a check. */
export function warnOfLoss(world: World, file: FileId, path: string): void {
  const lost = lostTreeOf(world, file, path);
  if (lost?.isLikely !== true) return;
  const command = recoverCommandFor(dataDirOf(path) ?? path);
  world.err(`Warning: ${path}: ${lost.text}. Keep this file, and run: ${command}\n`);
}

/**
 * A tool calls this before it writes to a database, as a write can destroy the free pages that have
 * the lost keys. @throws ToolError if a loss is likely.
 */
export function refuseLoss(world: World, file: FileId, path: string): void {
  const tree = lostTreeOf(world, file, path);
  const lost = tree?.isLikely === true ? tree : lossBesideLog(world, file, path);
  if (lost === null) return;
  const start = lost.isProven ? "" : " To accept the loss, start Skein once: it keeps a copy.";
  throw new ToolError(
    lost.isProven ? Exit.error : Exit.inDoubt,
    `${path}: ${lost.text}. A write could destroy them.${start} ` +
      `To get them back, run: ${recoverCommandFor(dataDirOf(path) ?? path)}`,
  );
}

function lossBesideLog(
  world: World,
  file: FileId,
  path: string,
): Pick<LostTree, "text" | "isProven"> | null {
  const dataDir = dataDirOf(path);
  // A start has already made its copy.
  if (dataDir === null || hasStandingDoubt(world.disk, dataDir)) return null;
  if (!world.disk.existsSync(`${dataDir}/member/wal`)) return null;
  // Checksums prove more than the log can. The tool reports other damage itself, if it meets it.
  if (new CountedPages(world.disk, file, path).hasChecksums) return null;
  if (checkContents(world, file, path, 0).problems.length > 0) return null;
  const found = findingBesideLog(world, file, dataDir, "loss");
  if (found?.kind === "problem") return { text: found.text, isProven: true };
  if (found?.kind !== "doubt") return null;
  return { text: `the database has probably lost keys: ${found.text}`, isProven: false };
}
