import { type Disk, DiskError, type FileId } from "../../../platform/disk.ts";
import type { PageChecksums } from "./page-checksums.ts";
import {
  crcOf,
  HEAD_BYTES,
  isHead,
  readRecord,
  readRuns,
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
    return unusable(loaded);
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    return unusable(error.message);
  }
}

function unusable(reason: string): UnusableChecksums {
  return { reason, isExpected: false };
}

function loadFrom(file: FileId, source: ChecksumSource, last: CommitId): LoadedChecksums | string {
  const { disk, checksums } = source;
  const size = disk.sizeSync(file);
  if (size > CUT_BYTES_MAX + last.endPage * PAGE_BYTES_MAX) return `the file has ${size} bytes`;
  const bytes = new Uint8Array(size);
  const read = disk.readSync(file, bytes, 0);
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
    return at < size ? `the file is damaged at byte ${at}` : "they are those of another database";
  }
  for (const record of records.slice(0, found)) readRuns(bytes, record, checksums);
  const { end, crc: lastCrc } = records[found - 1]!;
  return { file, endBytes: end, crc: lastCrc };
}

function isOf(record: ChecksumRecord, { txid, mark }: CommitId): boolean {
  return record.kind === RecordKind.commit && record.txid === txid && record.mark === mark;
}
