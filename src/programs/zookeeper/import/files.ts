// The framing of ZooKeeper's snapshots and transaction logs, as version 3.9 writes them.

import { gunzipSync } from "node:zlib";
import { hasExtension } from "../../../base/node/text-file.ts";
import { bufferText } from "../../../base/text.ts";
import { JuteReader } from "../protocol/jute.ts";
import { unsnappy } from "./snappy.ts";

/** A file starts with four letters, the format's version and an unused id. */
const FILE_HEADER_BYTES = 16;
const SNAPSHOT_MAGIC = "ZKSN\0\0\0\x02";
const LOG_MAGIC = "ZKLG\0\0\0\x02";
/** Each part of a snapshot ends with the checksum of all bytes before it, and the string "/". */
const SEAL_BYTES = 13;
/** A log record is a 64-bit checksum, a length, the transaction, and the byte `RECORD_END`. */
const RECORD_HEADER_BYTES = 12;
const RECORD_END = 0x42;
const ADLER_MODULUS = 65_521;
const ZEROS = Buffer.alloc(4096);

/** The directory cannot be imported. The message is for the operator. */
export class ZkImportError extends Error {
  override readonly name = "ZkImportError";
}

/** The Adler-32 checksum (RFC 1950 §8.2). `before` is that of the preceding bytes. */
export function adler32(bytes: Uint8Array, before = 1): number {
  let low = before & 0xffff;
  let high = before >>> 16;
  for (let at = 0; at < bytes.length; at++) {
    low = (low + bytes[at]) % ADLER_MODULUS;
    high = (high + low) % ADLER_MODULUS;
  }
  return high * 0x10000 + low;
}

/** The content of a snapshot after its header. @throws Error if it is damaged or incomplete. */
export function openSnapshot(name: string, file: Buffer): JuteReader {
  let bytes = file;
  if (hasExtension(name, ".gz")) bytes = gunzipSync(file);
  if (hasExtension(name, ".snappy")) bytes = unsnappy(file);
  checkMagic(bytes, SNAPSHOT_MAGIC);
  const seal = new JuteReader(bytes.subarray(-SEAL_BYTES));
  if (seal.long() !== adler32(bytes.subarray(0, -SEAL_BYTES)))
    throw new Error("its checksum is wrong");
  return new JuteReader(bytes.subarray(FILE_HEADER_BYTES));
}

/** `incomplete` means that the newest writes may be missing; the files alone cannot tell. */
export type Warn = (text: string, doubt?: "incomplete") => void;

/**
 * The transactions of a log. ZooKeeper extends a log with zeros ahead of its writes. So a server
 * that is killed can leave the start of one record, followed by zeros; no client was told of it.
 * @throws Error at any other damage.
 */
export function* transactionsOf(file: Buffer, warn: Warn): Generator<Buffer> {
  if (file.length === 0) return warn("is empty", "incomplete");
  checkMagic(file, LOG_MAGIC);
  const used = lengthWithoutZeros(file);
  for (let at = FILE_HEADER_BYTES; at < used; at = endOf(file, at) + 1) {
    if (isRecord(file, at)) yield file.subarray(at + RECORD_HEADER_BYTES, endOf(file, at));
    else if (isTorn(file, at, used))
      return warn("ends with an unfinished write, which is left out");
    else throw new Error(`the record at byte ${at} is damaged or cut off`);
  }
  // This is no error, because a follower cuts its own log when its leader tells it to.
  if (file.length - Math.max(used, FILE_HEADER_BYTES) < RECORD_HEADER_BYTES)
    warn("lacks the usual zeros at its end; check that it was copied completely", "incomplete");
}

function checkMagic(bytes: Buffer, magic: string): void {
  if (bufferText(bytes, 0, magic.length) !== magic) throw new Error("its header is unknown");
}

function lengthWithoutZeros(file: Buffer): number {
  let rest = file;
  while (ZEROS.equals(rest.subarray(-ZEROS.length))) rest = rest.subarray(0, -ZEROS.length);
  return rest.findLastIndex((byte) => byte !== 0) + 1;
}

/** The offset at which the record at `start` should have `RECORD_END`. */
function endOf(file: Buffer, start: number): number {
  const body = start + RECORD_HEADER_BYTES;
  return body > file.length ? body : body + file.readUInt32BE(body - 4);
}

function checksumAt(file: Buffer, start: number): number {
  return Number(file.readBigUInt64BE(start));
}

function isRecord(file: Buffer, start: number): boolean {
  const end = endOf(file, start);
  const body = file.subarray(start + RECORD_HEADER_BYTES, end);
  return file[end] === RECORD_END && adler32(body) === checksumAt(file, start);
}

function isTorn(file: Buffer, start: number, used: number): boolean {
  if (endOf(file, start) < used || endOf(file, start) >= file.length) return false;
  // A damaged length also points into the zeros, but then a complete record lies before them.
  let checksum = 1;
  for (let at = start + RECORD_HEADER_BYTES; at < used; at++) {
    if (file[at] === RECORD_END && (checksum === checksumAt(file, start) || isRecord(file, at + 1)))
      return false;
    checksum = adler32(file.subarray(at, at + 1), checksum);
  }
  return true;
}
