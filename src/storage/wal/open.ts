import { type Disk, type FileId, syncParentIfAllowed } from "../../platform/disk.ts";
import { inOneGo, type Sliced } from "../../base/sliced.ts";
import { DAMAGED_FILE_REMEDY } from "../damage-remedy.ts";
import { type Collected, contentFrom, newestOf, scanLog, type StartChoice } from "./content.ts";
import { encodeSnapshot } from "./codec.ts";
import { RecordType, type SegmentName, segmentName } from "./format.ts";
import { FrameWriter } from "./frame-writer.ts";
import { GROW_BYTES } from "./next-segment.ts";
import { commitInTail } from "./tail-scan.ts";
import { RecordReader } from "./record-reader.ts";
import type { Ending } from "./record-reader.ts";
import { cutTornTail, rewriteRange, zeroTail } from "./repair.ts";
import { chooseSegment, listSegments, lockSegment, requireGapless } from "./segments.ts";
import { WalError } from "./types.ts";
import type { OpenedWal, Wal, WalOptions, WalStart } from "./types.ts";
import { WalWriter } from "./writer.ts";
import type { HeldSegment } from "./writer.ts";

/** The first segment, until it is complete. */
const FIRST_TEMPORARY = "first.tmp";
/** The subdirectory in which a repair keeps the files that it has replaced. */
export const DAMAGED_DIRECTORY = "damaged";
/** The subdirectory in which `skeinutl restore apply` keeps the log that it has replaced. */
export const BEFORE_RESTORE_DIRECTORY = "before-restore";
/** Names that an unused directory may hold: from an interrupted start, or from mkfs. */
const HARMLESS_NAMES: ReadonlySet<string> = new Set([
  FIRST_TEMPORARY,
  DAMAGED_DIRECTORY,
  BEFORE_RESTORE_DIRECTORY,
  ".touch",
  ".touch-skein",
  "lost+found",
]);

/** Refuses a non-empty directory, whose files must not be deleted. */
function requireEmptyDirectory(disk: Disk, dir: string): void {
  const isLog = listSegments(disk, dir).length > 0;
  const name = disk.existsSync(dir)
    ? disk.listSync(dir).find((each) => !HARMLESS_NAMES.has(each))
    : null;
  if (!isLog && (name ?? null) === null) return;
  throw new WalError({
    code: "exists",
    message: isLog ? "wal: there is a log already" : `wal: a directory with files, as ${name}`,
    file: dir,
    offset: -1,
    remedy: isLog
      ? "Start the member on it, or name an empty directory."
      : "Name an empty directory, or one that does not exist yet.",
  });
}

/**
 * Creates a WAL with the given metadata record, blocking. An existing `dir` is used in place,
 * because it may be a mount point or a symlink. The first segment gets its name once it is durable,
 * so a crash leaves a complete WAL or none.
 * @throws WalError if `dir` is not empty or another process is creating a WAL; DiskError.
 */
export function createWal(options: WalOptions, metadata: Uint8Array): Wal {
  const { disk, dir } = options;
  requireEmptyDirectory(disk, dir);
  disk.mkdirSync(dir);
  syncParentIfAllowed(disk, dir);
  const name = segmentName(0, 0);
  const path = `${dir}/${FIRST_TEMPORARY}`;
  const file = disk.openSync(path, { write: true, create: true });
  try {
    lockSegment(disk, file, path);
    // Another process may have finished a WAL before we got the lock, even from this very file.
    requireEmptyDirectory(disk, dir);
    disk.truncateSync(file, 0);
    const sizeBytes = Math.min(GROW_BYTES, options.segmentBytes ?? GROW_BYTES);
    disk.allocateSync(file, sizeBytes);
    const frames = new FrameWriter(disk, { crc: 0, offset: 0 });
    frames.crcRecord();
    frames.record(RecordType.metadata, metadata);
    frames.record(RecordType.snapshot, encodeSnapshot({ index: 0, term: 0, confState: null }));
    for (const run of frames.takeRuns()) {
      disk.writeSync(file, run.bytes.subarray(run.start, run.end), run.offset);
    }
    disk.syncSync(file);
    disk.renameSync(path, `${dir}/${name}`);
    disk.syncDirSync(dir);
    const segments = [{ name, sequence: 0, index: 0, file }];
    const { offset, crc } = frames;
    return new WalWriter(options, {
      metadata,
      hardState: null,
      lastIndex: 0,
      highestEntry: 0,
      segments,
      offset,
      sizeBytes,
      crc,
    });
  } catch (error) {
    disk.closeSync(file);
    throw error;
  }
}

/**
 * Opens the log at a snapshot for reading and appending; blocking. Repairs a torn tail once.
 * @throws WalError for a log that must not be used or is locked by another process; DiskError.
 */
export function openWal(options: WalOptions, start: WalStart | StartChoice): OpenedWal {
  return inOneGo(openingWal(options, start));
}

/** The sliced form of `openWal`. The caller must run it to completion. */
export function* openingWal(options: WalOptions, start: WalStart | StartChoice): Sliced<OpenedWal> {
  const { disk, dir } = options;
  const names = listSegments(disk, dir);
  const segments: HeldSegment[] = names.map((name) => ({ ...name, file: null }));
  try {
    hold(options, segments.slice(firstToRead(dir, names, start)));
    const found = yield* read(options, start, segments);
    // Invariant: every refusal comes before the first change. A recovery needs the torn tail too.
    if (options.commitIsDurable === true) refuseLoss(options, segments.at(-1)!, found);
    if ("choose" in start && start.checking !== undefined) yield* start.checking(found.content);
    removeLeftovers(disk, dir);
    return yield* openLocked(options, found, segments);
  } catch (error) {
    for (const { file } of segments) if (file !== null) disk.closeSync(file);
    throw error;
  }
}

/**
 * Position of the first segment that may be needed. If the start is still to be chosen this is the
 * oldest one.
 */
function firstToRead(
  dir: string,
  names: readonly SegmentName[],
  start: WalStart | StartChoice,
): number {
  if (!("choose" in start)) return chooseSegment(dir, names, start.index);
  if (names.length === 0) return chooseSegment(dir, names, 0);
  // Do not select by the index in the name: after an overwrite, later names may have lower ones.
  requireGapless(dir, names);
  return 0;
}

/** Opens and locks `segments`. */
function hold({ disk, dir }: WalOptions, segments: readonly HeldSegment[]): void {
  for (const segment of segments) {
    const path = `${dir}/${segment.name}`;
    segment.file = disk.openSync(path, { write: true });
    lockSegment(disk, segment.file, path);
  }
}

function* openLocked(
  options: WalOptions,
  found: Reading,
  segments: HeldSegment[],
): Sliced<OpenedWal> {
  const { disk } = options;
  let { reader, content, ending } = found;
  // Keep these from the first read. A second read starts at a later segment.
  const { start, snapshotFound } = content;
  releaseBefore(disk, chooseSegment(options.dir, segments, start.index), segments);
  const last = segments.at(-1)!;
  const file = last.file!;
  const repaired = ending === "torn";
  if (repaired) {
    const path = `${options.dir}/${last.name}`;
    cutTornTail(disk, { path, file, endOffset: reader.endOffset });
    ({ reader, content, ending } = yield* read(options, start, segments));
    if (ending === "torn") throw reader.refuse("torn", "the log is torn again after its repair");
  } else zeroTail(disk, file, reader.endOffset);
  yield* makeDurable(options, file, content.syncedOffset, reader.endOffset);
  disk.prepareAppendSync?.(file, reader.endOffset);
  const wal = new WalWriter(options, {
    metadata: content.metadata,
    hardState: content.hardState,
    lastIndex: Math.max(content.lastIndex, last.index - 1, 0),
    highestEntry: content.highestEntry,
    segments,
    offset: reader.endOffset,
    sizeBytes: disk.sizeSync(file),
    crc: reader.crc,
  });
  return { ...content, snapshotFound, wal, repaired, unread: found.unread };
}

/** Unlocks the segments before the one that the start needs. */
function releaseBefore(disk: Disk, chosen: number, segments: HeldSegment[]): void {
  for (const segment of segments.slice(0, chosen)) {
    if (segment.file !== null) disk.closeSync(segment.file);
    segment.file = null;
  }
}

/**
 * Refuses a WAL if a record after the tear shows that the missing entries were committed. They had
 * been synced, so this is corruption and not an interrupted write.
 */
function refuseLoss(
  { disk, dir }: WalOptions,
  { name, file }: HeldSegment,
  { reader: { endOffset }, content: { lastIndex } }: Reading,
): void {
  const commit = commitInTail(disk, file!, endOffset);
  if (commit <= lastIndex) return;
  throw new WalError({
    code: "corrupt",
    message: `records are lost: entry ${lastIndex} is followed by a commit of entry ${commit}`,
    file: `${dir}/${name}`,
    offset: endOffset,
    remedy: DAMAGED_FILE_REMEDY,
  });
}

/** The result of reading the WAL. The reader is positioned at its end. */
interface Reading {
  readonly reader: RecordReader;
  readonly content: Collected;
  readonly ending: Ending;
  readonly unread: readonly string[];
}

function* read(
  options: WalOptions,
  wanted: WalStart | StartChoice,
  segments: readonly HeldSegment[],
): Sliced<Reading> {
  const held = segments
    .filter(({ file }) => file !== null)
    .map(({ name, index, file }) => ({ path: `${options.dir}/${name}`, name, index, file: file! }));
  if (!("choose" in wanted)) {
    const reader = new RecordReader(options.disk, held);
    const content = contentFrom(reader, yield* scanLog(reader, wanted.index), wanted);
    return { reader, content, ending: reader.ending, unread: [] };
  }
  const { appliedIndex, tailEntries = 0, snapshotEntries = Number.POSITIVE_INFINITY } = wanted;
  const needed = appliedIndex - tailEntries - snapshotEntries;
  const guess = Math.max(
    0,
    held.findLastIndex(({ index }) => index <= needed),
  );
  // If the guessed segment is later than the newest snapshot, read all segments.
  for (let first = guess; ; first = 0) {
    const reader = new RecordReader(options.disk, held.slice(first));
    const scan = yield* scanLog(reader, appliedIndex, tailEntries, wanted.tailBytesMax);
    const newest = newestOf(scan, appliedIndex);
    if (first > 0 && (newest === undefined || newest.index < held[first]!.index)) continue;
    const content = contentFrom(reader, scan, wanted.choose(newest));
    const unread = held.slice(0, first).map(({ name }) => name);
    return { reader, content, ending: reader.ending, unread };
  }
}

/**
 * Makes everything that was read durable. It may exist only in the OS page cache if the previous
 * process was killed before a file or directory sync, or stopped after a failed sync. etcd does not
 * do this.
 */
function* makeDurable(
  { disk, dir, commitIsDurable }: WalOptions,
  file: FileId,
  syncedOffset: number,
  endOffset: number,
): Sliced<void> {
  // Without `commitIsDurable` a commit index does not prove that anything was synced.
  rewriteRange(disk, file, commitIsDurable === true ? syncedOffset : 0, endOffset);
  disk.syncSync(file);
  yield;
  disk.syncDirSync(dir);
  syncParentIfAllowed(disk, dir);
  yield;
}

/** Deletes segments that were prepared and never used. */
function removeLeftovers(disk: Disk, dir: string): void {
  for (const name of disk.listSync(dir)) {
    if (/^\d+\.tmp$/.test(name)) disk.unlinkSync(`${dir}/${name}`);
  }
}
