import { type Disk, DiskError, type FileId } from "../../../platform/disk.ts";
import type { PageChecksums } from "./page-checksums.ts";
import {
  crcOf,
  HEAD_BYTES,
  isHead,
  LENGTH_AT,
  readRecord,
  readRuns,
  RECORD_HEAD_BYTES,
  recordEnd,
  RecordKind,
  type ChecksumRecord,
} from "./checksum-records.ts";

/**
 * A checksum file is rejected above this many bytes per database page, plus CUT_BYTES_MAX. The
 * extra allows for a database that has shrunk: the file may still cover 16 GiB at 16 bytes per
 * page.
 */
const PAGE_BYTES_MAX = 64;
const CUT_BYTES_MAX = 64 * 1024 * 1024;

const LOST = "the checksums of the last commit are lost";
/** A disk loses whole sectors. */
const SECTOR_BYTES = 512;

/** Which commit a database file holds. */
export interface CommitId {
  readonly txid: number;
  /** The mark on the meta page; 0 when a program that keeps no checksums (etcd) wrote it. */
  readonly mark: number;
  readonly endPage: number;
  readonly pageBytes: number;
}

/** Where checksums are loaded from, and what they are loaded into. */
export interface ChecksumSource {
  readonly disk: Disk;
  readonly path: string;
  /** Empty; filled when the file can be used. */
  readonly checksums: PageChecksums;
  /** True for a program that will not add to the file. */
  readonly isReadOnly?: boolean;
}

/** Why a file of checksums cannot be used. */
export interface UnusableChecksums {
  readonly reason: string;
  /** True if another program wrote the database last, which is normal after switching from etcd. */
  readonly isExpected: boolean;
  /**
   * True if a record is missing that was synced before the last commit. The disk has then lost
   * writes, and pages of that commit may be among them.
   */
  readonly isLost: boolean;
}

/** A checksum file that covers the requested commit. Bytes after `endBytes` are stale. */
export interface LoadedChecksums {
  /** Still open; for writing, unless `isReadOnly`. */
  readonly file: FileId;
  readonly endBytes: number;
  /** Checksum of the last record that is used. */
  readonly crc: number;
}

/**
 * Loads the checksums of all pages as of the commit `last`; ignores records written after it.
 * Returns why the file cannot be used, or null when there is none and none is expected. Blocks.
 */
export function loadChecksums(
  source: ChecksumSource,
  last: CommitId,
): LoadedChecksums | UnusableChecksums | null {
  const { disk, path } = source;
  try {
    if (!disk.existsSync(path)) return last.mark === 0 ? null : unusable("there are none");
    if (last.mark === 0) {
      return {
        ...unusable("the database was written by another program"),
        isExpected: true,
      };
    }
    const file = disk.openSync(path, { write: source.isReadOnly !== true });
    const loaded = loadFrom(file, source, last);
    if (typeof loaded !== "string") return loaded;
    disk.closeSync(file);
    return { ...unusable(loaded), isLost: loaded === LOST };
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    return unusable(error.message);
  }
}

function unusable(reason: string): UnusableChecksums {
  return { reason, isExpected: false, isLost: false };
}

function loadFrom(file: FileId, source: ChecksumSource, last: CommitId): LoadedChecksums | string {
  const { disk, checksums } = source;
  const size = disk.sizeSync(file);
  if (size > CUT_BYTES_MAX + last.endPage * PAGE_BYTES_MAX) return `the file has ${size} bytes`;
  const bytes = new Uint8Array(size);
  const read = disk.readSync(file, bytes, 0);
  if (read === size && (size < HEAD_BYTES || isZero(bytes, 0, HEAD_BYTES))) return LOST;
  if (read < size || !isHead(bytes, last.pageBytes)) return "the file begins with something else";
  const records: ChecksumRecord[] = [];
  let found = 0;
  let at = HEAD_BYTES;
  let crc = crcOf(bytes.subarray(0, HEAD_BYTES));
  for (;;) {
    const record = readRecord(bytes, at, crc);
    if (record === null) break;
    records.push(record);
    if (isOf(record, last)) found = records.length;
    at = record.end;
    crc = record.crc;
  }
  if (found === 0) {
    const isBehind = records.every(
      ({ kind, txid }) => kind === RecordKind.part || txid < last.txid,
    );
    if (isBehind && isUnwritten(bytes, at, crc)) return LOST;
    return at < size ? `the file is damaged at byte ${at}` : "they are those of another database";
  }
  for (const record of records.slice(0, found)) readRuns(bytes, record, checksums);
  const { end, crc: lastCrc } = records[found - 1]!;
  return { file, endBytes: end, crc: lastCrc };
}

/**
 * True if the invalid record at `at` lacks bytes: the file ends too early, or has zeros in their
 * place. False for a flipped bit, which says nothing about the database.
 */
function isUnwritten(bytes: Uint8Array, at: number, crc: number): boolean {
  if (isZero(bytes, at, at + RECORD_HEAD_BYTES)) return true;
  for (let bit = 0; bit < 32; bit++) {
    const byte = at + LENGTH_AT + (bit >> 3);
    bytes[byte]! ^= 1 << (bit & 7);
    const hasWrongLength = readRecord(bytes, at, crc) !== null;
    bytes[byte]! ^= 1 << (bit & 7);
    if (hasWrongLength) return false;
  }
  const end = recordEnd(bytes, at);
  if (end > bytes.length || isZero(bytes, end - 4, end)) return true;
  // A partial record has zeros of its own, for the pages without a checksum.
  if (bytes[at] === RecordKind.part) return false;
  for (let from = at - (at % SECTOR_BYTES); from < end; from += SECTOR_BYTES) {
    if (from + SECTOR_BYTES <= bytes.length && isZero(bytes, from, from + SECTOR_BYTES))
      return true;
  }
  return false;
}

function isZero(bytes: Uint8Array, start: number, end: number): boolean {
  return bytes.subarray(start, end).every((byte) => byte === 0);
}

function isOf(record: ChecksumRecord, { txid, mark }: CommitId): boolean {
  return record.kind === RecordKind.commit && record.txid === txid && record.mark === mark;
}
