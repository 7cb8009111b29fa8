import { crc32cUpdate } from "../../../base/crc32c.ts";
import { readU32, readU64, writeU32, writeU64 } from "../pages/format.ts";
import type { Meta } from "../pages/meta.ts";
import { pageChecksum } from "./page-checksum.ts";
import type { PageChecksums } from "./page-checksums.ts";

/**
 * The format of the file of page checksums, docs/design/storage.md#database. All numbers are
 * little-endian.
 */

/** Header size: "skeinsum", version, page size, byte-order probe, and a CRC-32C of these. */
export const HEAD_BYTES = 24;
/** Fields before the runs: kind 4, bytes of runs 4, txid 8, mark 4. */
export const RECORD_HEAD_BYTES = 20;
/** The offset in a record of the length of its runs. */
export const LENGTH_AT = 4;
const CRC_BYTES = 4;
/** Fields of a run: first page, number of pages; then the checksum of each page. */
const RUN_HEAD_BYTES = 8;
const MAGIC = "skeinsum";
/** Version 2: the checksum of a page is made of those of its sectors. */
const VERSION = 2;

/** Kinds of records. */
export const RecordKind = {
  /** A partial set of checksums, valid only if a commit record follows. */
  part: 1,
  /** Completes a commit: the records up to here cover all its pages. */
  commit: 2,
} as const;

/** The fields of a record before its runs. */
export interface RecordHead {
  readonly kind: number;
  /** Transaction number of the commit that it belongs to. */
  readonly txid: number;
  /** The mark on the meta page of that commit; 0 in partial records. */
  readonly mark: number;
}

/** A record as it was read. */
export interface ChecksumRecord extends RecordHead {
  readonly runsStart: number;
  readonly runsEnd: number;
  /** Where the next record begins. */
  readonly end: number;
  /** The record's CRC, which seeds the CRC of the next record. */
  readonly crc: number;
}

/** Encodes the file header. It ends with a CRC that seeds the first record's CRC. */
export function encodeHead(pageBytes: number): Uint8Array {
  const head = new Uint8Array(HEAD_BYTES);
  for (let i = 0; i < MAGIC.length; i++) head[i] = MAGIC.charCodeAt(i);
  writeU32(head, 8, VERSION);
  writeU32(head, 12, pageBytes);
  // Page checksums depend on byte order. This probe detects a file from a different architecture.
  writeU32(head, 16, pageChecksum(head.slice(0, 16)));
  writeU32(head, 20, crc32cUpdate(0, head, 0, 20));
  return head;
}

/** The checksum at the end of a head or record. */
export function crcOf(bytes: Uint8Array): number {
  return readU32(bytes, bytes.length - CRC_BYTES);
}

/** Whether `bytes` begin with the head for pages of that size. */
export function isHead(bytes: Uint8Array, pageBytes: number): boolean {
  const wanted = encodeHead(pageBytes);
  return bytes.length >= HEAD_BYTES && wanted.every((byte, at) => bytes[at] === byte);
}

/** The checksums of the pages `ids`, which ascend, as runs; all of them must be known. */
export function runsOf(ids: readonly number[], checksums: PageChecksums): Uint8Array {
  const runs = new Uint8Array(ids.length * (RUN_HEAD_BYTES + 4));
  let at = 0;
  for (let i = 0; i < ids.length;) {
    const first = ids[i]!;
    const head = at;
    at += RUN_HEAD_BYTES;
    let count = 0;
    for (; ids[i] === first + count; i++, count++, at += 4)
      writeU32(runs, at, checksums.get(ids[i]!));
    writeU32(runs, head, first);
    writeU32(runs, head + 4, count);
  }
  return runs.subarray(0, at);
}

/** One run with the pages [first, end); unknown checksums are included as 0. */
export function runOf(first: number, end: number, checksums: PageChecksums): Uint8Array {
  const run = new Uint8Array(RUN_HEAD_BYTES + (end - first) * 4);
  writeU32(run, 0, first);
  writeU32(run, 4, end - first);
  for (let id = first; id < end; id++) {
    writeU32(run, RUN_HEAD_BYTES + (id - first) * 4, checksums.get(id));
  }
  return run;
}

/** A record whose checksum continues `crc`; the last four bytes are that checksum. */
export function encodeRecord(head: RecordHead, runs: Uint8Array, crc: number): Uint8Array {
  const record = new Uint8Array(RECORD_HEAD_BYTES + runs.length + CRC_BYTES);
  writeU32(record, 0, head.kind);
  writeU32(record, 4, runs.length);
  writeU64(record, 8, head.txid);
  writeU32(record, 16, head.mark);
  record.set(runs, RECORD_HEAD_BYTES);
  const crcAt = record.length - CRC_BYTES;
  writeU32(record, crcAt, crc32cUpdate(crc, record, 0, crcAt));
  return record;
}

/** A whole file with the checksums of all pages of one commit, and the mark for its meta page. */
export function encodeChecksumFile(
  { txid, endPage, pageBytes }: Pick<Meta, "txid" | "endPage" | "pageBytes">,
  checksums: PageChecksums,
): { readonly bytes: Uint8Array; readonly mark: number } {
  const head = encodeHead(pageBytes);
  const runs = runOf(0, endPage, checksums);
  const mark = crc32cUpdate(0, runs, 0, runs.length) || 1;
  const record = encodeRecord({ kind: RecordKind.commit, txid, mark }, runs, crcOf(head));
  return { bytes: Buffer.concat([head, record]), mark };
}

/** Where the record at `at` ends, according to its head. */
export function recordEnd(bytes: Uint8Array, at: number): number {
  return at + RECORD_HEAD_BYTES + readU32(bytes, at + LENGTH_AT) + CRC_BYTES;
}

/** The record at `at`, after one with checksum `crc`; null when it is cut off or damaged. */
export function readRecord(bytes: Uint8Array, at: number, crc: number): ChecksumRecord | null {
  const runsStart = at + RECORD_HEAD_BYTES;
  if (runsStart > bytes.length) return null;
  const end = recordEnd(bytes, at);
  const runsEnd = end - CRC_BYTES;
  if (end > bytes.length) return null;
  const found = crc32cUpdate(crc, bytes, at, runsEnd);
  if (found !== readU32(bytes, runsEnd)) return null;
  const kind = readU32(bytes, at);
  const txid = readU64(bytes, at + 8);
  return { kind, txid, mark: readU32(bytes, at + 16), runsStart, runsEnd, end, crc: found };
}

/** Puts the checksums of a record into `checksums`. */
export function readRuns(
  bytes: Uint8Array,
  record: ChecksumRecord,
  checksums: PageChecksums,
): void {
  for (let at = record.runsStart; at < record.runsEnd;) {
    const first = readU32(bytes, at);
    const count = readU32(bytes, at + 4);
    at += RUN_HEAD_BYTES;
    for (let id = first; id < first + count; id++, at += 4) checksums.set(id, readU32(bytes, at));
  }
}
