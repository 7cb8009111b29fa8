/** Makes damaged directories from a record. */
import type { Prng } from "../../../src/base/prng.ts";
import {
  BLOCK_BYTES,
  bytesOf,
  CHECKSUMS,
  DATABASE,
  type FileImage,
  type Files,
  segmentsOf,
  withBytes,
  ZERO_BLOCK,
} from "./files.ts";
import { readBuckets, readEntries } from "./formats.ts";
import { type Frame, isPurged, type ServerRecord } from "./record.ts";

/** The longest time for which the disk's cache keeps a write. */
const LOST_SECONDS_MAX = 20;
/** The sizes of the head of `db.sums`, and of a record without its checksums. */
const SUMS_HEAD_BYTES = 24;
const SUMS_RECORD_BYTES = 24;

/** A damaged directory. */
export interface Damage {
  readonly name: string;
  readonly files: Files;
  /** The log index that a good result reaches: the last one before the lost seconds, if any. */
  readonly floorIndex: number;
  /** True if a compaction began in the lost seconds. */
  readonly hasCompaction: boolean;
  /** The position of the frame at which the power failed. Default: the last one. */
  readonly second?: number;
  /** The file to give as `--base`. */
  readonly base?: Buffer;
}

/** A directory after a power cut. */
export interface Cut extends Damage {
  readonly second: number;
}

/** The files of a server at one moment. */
type Moment = Pick<Frame, "files">;

/**
 * A power cut of a disk that ignores flushes. Each block that has changed in the last 1 to 20
 * seconds has, with a chance of 10 to 90 %, its contents from one of those seconds.
 */
export function withLostBlocks(
  frames: readonly Moment[],
  prng: Prng,
): { files: Files; at: number; seconds: number; percent: number } {
  const seconds = prng.between(1, Math.min(LOST_SECONDS_MAX, frames.length - 1));
  const at = prng.between(seconds, frames.length - 1);
  const percent = prng.between(10, 90);
  const earlier = frames.slice(at - seconds, at);
  const files = new Map<string, FileImage>();
  for (const [name, file] of frames[at]!.files) {
    const blocks = file.blocks.map((block, position) => {
      if (!prng.chance(percent / 100)) return block;
      const old = prng.pick(earlier).files.get(name);
      return old?.inode === file.inode ? (old.blocks[position] ?? ZERO_BLOCK) : ZERO_BLOCK;
    });
    files.set(name, { ...file, blocks });
  }
  return { files, at, seconds, percent };
}

/** A power cut at some second of a record. See `withLostBlocks`. */
export function cut({ frames, history }: ServerRecord, prng: Prng): Cut {
  const { files, at, seconds, percent } = withLostBlocks(frames, prng);
  const floorIndex = frames[at - seconds]!.index;
  const { states } = history;
  return {
    name: `${percent} % of the ${seconds} s before second ${at}`,
    files,
    floorIndex,
    second: at,
    hasCompaction: states[floorIndex]!.compacted !== states[frames[at]!.index]!.compacted,
  };
}

/** One directory for each single kind of damage. Each still has all the data of the record. */
export function singleDamages(record: ServerRecord, prng: Prng): Damage[] {
  const { files, index } = record.frames.at(-1)!;
  const older = prng.pick(record.frames.slice(0, -1)).files;
  const segment = segmentsOf(files).at(-1)!;
  const log = bytesOf(files.get(segment)!);
  const { end } = prng.pick(readEntries(log).slice(-50, -1));
  const flipped = Buffer.from(log);
  flipped[end - 1]! ^= 1;
  const kinds: Record<string, Files> = {
    "the root of the keys is an old leaf": withLeafAsRoot(files, prng),
    "the last commit is torn": withTornCommit(record, prng),
    "the database is old": new Map(files).set(DATABASE, record.frames[0]!.files.get(DATABASE)!),
    "the WAL has a bad checksum": withBytes(files, segment, flipped),
    "the WAL is short": withBytes(files, segment, log, end - 1),
    "the WAL was copied first": new Map(files).set(segment, older.get(segment)!),
  };
  if (!isPurged(files)) {
    kinds["the database is missing"] = new Map([...files].filter(([name]) => name !== DATABASE));
  }
  if (files.has(CHECKSUMS)) {
    const torn = withTornCommit(record, prng);
    kinds["the last commit is torn, and its checksums are lost"] = withoutLastChecksums(torn);
  }
  return Object.entries(kinds).map(([name, damaged]) => ({
    name,
    files: damaged,
    floorIndex: index,
    hasCompaction: false,
  }));
}

/**
 * The last entry before the first damage in the WAL. A server that starts on these files appends
 * its own entries there, so later indexes no longer mean what they do in the record.
 */
export function lastIntactIndex({ frames }: ServerRecord, files: Files): number {
  const segment = segmentsOf(files).at(-1)!;
  const intact = bytesOf(frames.at(-1)!.files.get(segment)!);
  const found = bytesOf(files.get(segment)!);
  let same = 0;
  while (same < intact.length && intact[same] === (found[same] ?? 0)) same++;
  return readEntries(intact).findLast(({ end }) => end <= same)!.index;
}

/** The write of the root is lost, and its page was a leaf before. */
export function withLeafAsRoot(files: Files, prng: Prng): Files {
  const { shortLeaves } = readBuckets(bytesOf(files.get(DATABASE)!)).get("key")!;
  return withRootFrom(files, prng.pick(shortLeaves.slice(0, -1)));
}

/** The root of the keys has the contents of the page `leaf`. */
export function withRootFrom(files: Files, leaf: number): Files {
  const bytes = bytesOf(files.get(DATABASE)!);
  const root = readBuckets(bytes).get("key")!.pages[0]!;
  bytes.copy(bytes, root * BLOCK_BYTES, leaf * BLOCK_BYTES, (leaf + 1) * BLOCK_BYTES);
  bytes.writeUInt32LE(root, root * BLOCK_BYTES);
  return withBytes(files, DATABASE, bytes);
}

/** The meta page of the last commit is written, and at least one of its other pages is not. */
export function withTornCommit({ frames }: { frames: readonly Moment[] }, prng: Prng): Files {
  const { files } = frames.at(-1)!;
  const database = files.get(DATABASE)!;
  const pagesOf = (commit: "last" | "previous"): Set<number> =>
    new Set([...readBuckets(bytesOf(database), commit).values()].flatMap(({ pages }) => pages));
  const kept = pagesOf("previous");
  const written = [...pagesOf("last")].filter((page) => !kept.has(page));
  const certain = prng.pick(written);
  const blocks = [...database.blocks];
  for (const page of written.filter((each) => each === certain || prng.chance(0.3))) {
    const versions = frames.map((frame) => frame.files.get(DATABASE)!.blocks[page]);
    blocks[page] = versions.findLast((block) => block !== blocks[page]) ?? ZERO_BLOCK;
  }
  return new Map(files).set(DATABASE, { ...database, blocks });
}

function withoutLastChecksums(files: Files): Files {
  const bytes = bytesOf(files.get(CHECKSUMS)!);
  let last = SUMS_HEAD_BYTES;
  // The first word of a record is its kind, which is never 0. The second is its length.
  for (let at = last; at < bytes.length && bytes.readUInt32LE(at) > 0;) {
    last = at;
    at += SUMS_RECORD_BYTES + bytes.readUInt32LE(at + 4);
  }
  return withBytes(files, CHECKSUMS, bytes, last);
}
