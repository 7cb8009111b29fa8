import type { ByteSpan } from "../../../base/span.ts";
import type { ChangeCursor } from "../../../storage/backend/backend.ts";

/** main 8 bytes big-endian, `_`, sub 8 bytes big-endian, and `t` for a tombstone. */
const REVISION_KEY_BYTES = 17;
const SEPARATOR = 0x5f;
const TOMBSTONE_MARK = 0x74;
const TWO_32 = 4294967296;

/** A revision as etcd writes it, in keys of the `key` bucket and in the compaction marks. */
export function encodeRevision(main: number, sub: number, isTombstone: boolean): Uint8Array {
  const bytes = new Uint8Array(REVISION_KEY_BYTES + (isTombstone ? 1 : 0));
  writeRevision(bytes, main, sub);
  return bytes;
}

/** Overwrites the revision in a result of `encodeRevision`. */
export function writeRevision(bytes: Uint8Array, main: number, sub: number): void {
  writeBigEndian32(bytes, 0, Math.floor(main / TWO_32));
  writeBigEndian32(bytes, 4, main % TWO_32);
  bytes[8] = SEPARATOR;
  writeBigEndian32(bytes, 13, sub);
  if (bytes.length > REVISION_KEY_BYTES) bytes[REVISION_KEY_BYTES] = TOMBSTONE_MARK;
}

/** Without a DataView, which would make V8 move the small array out of its heap, at a high cost. */
function writeBigEndian32(bytes: Uint8Array, at: number, value: number): void {
  for (let i = 0; i < 4; i++) bytes[at + i] = value >>> (24 - 8 * i);
}

/** Decodes the main revision of a revision key; −1 if it is malformed or ≥ 2^53. */
export function decodeMain(from: ByteSpan): number {
  const { bytes, start, end } = from;
  const length = end - start;
  const isMarked = length === REVISION_KEY_BYTES + 1 && bytes[end - 1] === TOMBSTONE_MARK;
  if (length !== REVISION_KEY_BYTES && !isMarked) return -1;
  if (bytes[start + 8] !== SEPARATOR) return -1;
  let main = 0;
  for (let i = start; i < start + 8; i++) main = main * 256 + bytes[i];
  return main <= Number.MAX_SAFE_INTEGER ? main : -1;
}

/** The bucket's name, with which each hash begins. */
export const KEY_BUCKET_NAME = Uint8Array.from("key", (letter) => letter.charCodeAt(0));

/** This many bytes of a value take as long to read and hash as the rest of a change. */
export const UNIT_BYTES = 512;

/** A compaction does not read a value of this size or more, if the backend has its digest. */
export const UNREAD_BYTES_MIN = 1024;

/**
 * How much work the current change of a cursor is, counted in small changes: a value of a megabyte
 * takes a millisecond, as long as two thousand small ones.
 */
export function workOf({ value, unread }: Pick<ChangeCursor, "value" | "unread">): number {
  const bytes = unread ? UNREAD_BYTES_MIN : value.end - value.start;
  return 1 + Math.floor(bytes / UNIT_BYTES);
}
