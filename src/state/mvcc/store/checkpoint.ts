/**
 * Saves the index to a file, so that startup need not rebuild it. The file holds the index's memory
 * blocks, perhaps those of the leaves' outlines, a `Table` in JSON, and the table's length and
 * CRC-32C (four bytes each). It is never synced: an incomplete file fails a checksum. See
 * docs/design/storage.md#index-checkpoint.
 */
import { crc32c, crc32cUpdate } from "../../../base/crc32c.ts";
import { MemoryDump } from "../../../base/memory-dump.ts";
import type { Sliced } from "../../../base/sliced.ts";
import type { Disk, FileId } from "../../../platform/disk.ts";
import { sectorChecksum } from "../../../storage/bolt/checksums/page-checksum.ts";
import { LeafOutlines } from "../../../storage/bolt/values/leaf-outlines.ts";
import { KeyIndex } from "../index/key-index.ts";
import type { RestoredIndex } from "./restore.ts";

/** Increment whenever the layout of the index or of the outlines changes. Tests enforce this. */
export const CHECKPOINT_VERSION = 2;
const FOOT_BYTES = 8;
/** Enough for an index of 100 GiB; a damaged length must not take all memory. */
const TABLE_BYTES_MAX = 64 * 1024 * 1024;

/** A structure that can be saved; see `MemoryDump`. */
interface Mirrored {
  mirror(dump: MemoryDump): void;
}

/** Describes one saved structure. */
interface Section {
  readonly numbers: readonly number[];
  /** A checksum for each piece. */
  readonly sums: readonly number[];
}

/** The metadata of a checkpoint. Its own section is that of the index, at the start of the file. */
export interface Table extends Section {
  readonly version: number;
  /** The `fingerprint` of the database whose index it is. */
  readonly fingerprint: string;
  readonly lastMain: number;
  readonly outlines?: Section & { readonly offset: number };
}

/** Writes an index, which must not change meanwhile, to the empty `file`. @throws DiskError. */
export function* writeCheckpoint(
  disk: Disk,
  file: FileId,
  { index, lastMain }: RestoredIndex,
  fingerprint: string,
  outlines: LeafOutlines | null = null,
): Sliced<void> {
  const { numbers, sums } = yield* appendSection(disk, file, index);
  let table: Table = { version: CHECKPOINT_VERSION, fingerprint, lastMain, numbers, sums };
  if (outlines !== null) {
    const offset = disk.sizeSync(file);
    const section = yield* appendSection(disk, file, outlines);
    table = { ...table, outlines: { ...section, offset } };
  }
  const text = Buffer.from(JSON.stringify(table));
  const foot = Uint32Array.of(text.length, crc32c(text));
  disk.writeSync(file, Buffer.concat([text, bytesOf(foot)]), disk.sizeSync(file));
}

function* appendSection(disk: Disk, file: FileId, structure: Mirrored): Sliced<Section> {
  const dump = new MemoryDump();
  structure.mirror(dump);
  const sums: number[] = [];
  let offset = disk.sizeSync(file);
  for (const piece of dump.pieces) {
    sums.push(checksumOf(piece));
    disk.writeSync(file, bytesOf(piece), offset);
    offset += piece.byteLength;
    yield;
  }
  return { numbers: dump.numbers, sums };
}

/** The table of a checkpoint; null when it is damaged, or of another version. @throws DiskError. */
export function* readTable(disk: Disk, file: FileId): Sliced<Table | null> {
  const footOffset = disk.sizeSync(file) - FOOT_BYTES;
  if (footOffset < 0) return null;
  const foot = new Uint32Array(FOOT_BYTES / 4);
  disk.readSync(file, bytesOf(foot), footOffset);
  const [length, crc] = foot;
  if (length === 0 || length > Math.min(footOffset, TABLE_BYTES_MAX)) return null;
  const text = Buffer.alloc(length);
  disk.readSync(file, text, footOffset - length);
  if (crc32c(text) !== crc) return null;
  yield;
  try {
    const table = JSON.parse(text.toString()) as Table;
    return table.version === CHECKPOINT_VERSION ? table : null;
  } catch {
    return null;
  }
}

/** The index in a checkpoint with this `table`; null when it is damaged. @throws DiskError. */
export function* readCheckpoint(
  disk: Disk,
  file: FileId,
  { lastMain, numbers, sums }: Table,
): Sliced<RestoredIndex | null> {
  const index = new KeyIndex(0);
  const isIntact = yield* readSection(disk, file, { numbers, sums, offset: 0 }, index);
  return isIntact ? { index, lastMain } : null;
}

/** The outlines in a checkpoint; null if it has none, or they are damaged. @throws DiskError. */
export function* readOutlines(disk: Disk, file: FileId, table: Table): Sliced<LeafOutlines | null> {
  if (table.outlines === undefined) return null;
  const outlines = new LeafOutlines();
  const isIntact = yield* readSection(disk, file, table.outlines, outlines);
  return isIntact ? outlines : null;
}

/** Fills the empty `structure`. Returns false if the section is damaged. */
function* readSection(
  disk: Disk,
  file: FileId,
  section: Section & { readonly offset: number },
  structure: Mirrored,
): Sliced<boolean> {
  const dump = new MemoryDump(section.numbers);
  structure.mirror(dump);
  let { offset } = section;
  for (const [at, piece] of dump.pieces.entries()) {
    offset += disk.readSync(file, bytesOf(piece), offset);
    if (checksumOf(piece) !== section.sums[at]) return false;
    yield;
  }
  return true;
}

function bytesOf({ buffer, byteOffset, byteLength }: Uint32Array): Uint8Array {
  return new Uint8Array(buffer, byteOffset, byteLength);
}

/** The fast sector checksum covers groups of four words. A CRC covers the remainder. */
function checksumOf(piece: Uint32Array): number {
  const whole = piece.length - (piece.length % 4);
  const checksum = sectorChecksum(new Int32Array(piece.buffer, piece.byteOffset, whole), 0, whole);
  return crc32cUpdate(checksum, bytesOf(piece), whole * 4, piece.byteLength);
}
