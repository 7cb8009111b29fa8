import type { ByteSpan } from "../../base/span.ts";
import { Cursor, readLength, readPair, readTag } from "../../proto/wire.ts";
import {
  createPutRequest,
  mergePutRequest,
  type PutRequest,
} from "../../proto/gen/etcdserverpb.ts";
import { readString, readUint } from "../../proto/read.ts";

const TAG_PUT = 0x22;
const TAG_KEY = 0x0a;
const TAG_HEADER = 0x322;
const TAG_HEADER_ID = 0x08;
const TAG_USERNAME = 0x12;
const TAG_AUTH_REVISION = 0x18;
const TWO_32 = 4294967296;
const ID_HIGH_MASK = 0xffff;

/** A decoded put entry. Each call of `PutEntryReader.read` overwrites it. */
export interface PutEntry {
  request: PutRequest;
  /** Low 48 bits of the request id if this member proposed it, else 0. */
  requestId: number;
  username: string;
  authRevision: number;
}

/** A reusable PutEntry. */
export function newPutEntry(): PutEntry {
  return { request: createPutRequest(), requestId: 0, username: "", authRevision: 0 };
}

/**
 * Fast path for the usual put entry: the request, followed by a header in field order. Most
 * entries are puts, and this avoids the objects and the bigint that the general decoder allocates.
 */
export class PutEntryReader {
  readonly #cursor = new Cursor(new Uint8Array(0), 0, 0);
  readonly #memberBits: number;

  constructor(memberId: bigint) {
    this.#memberBits = memberBitsOf(memberId);
    this.#cursor.isInLog = true;
  }

  /**
   * Fills `out`; false when the entry has another form. Views in `out` are valid as long as `data`
   * is.
   */
  read(data: Uint8Array, out: PutEntry): boolean {
    if (data.length === 0 || data[0] !== TAG_PUT) return false;
    const cursor = this.#cursor;
    cursor.reset(data, 0, data.length);
    readTag(cursor);
    const length = readLength(cursor);
    const end = cursor.end;
    cursor.end = cursor.pos + length;
    out.request = createPutRequest();
    mergePutRequest(out.request, cursor);
    cursor.end = end;
    if (cursor.pos >= end || readTag(cursor) !== TAG_HEADER) return false;
    if (readLength(cursor) !== end - cursor.pos) return false;
    if (cursor.pos >= end || readTag(cursor) !== TAG_HEADER_ID) return false;
    readPair(cursor);
    const isOwn = cursor.high >>> 16 === this.#memberBits;
    out.requestId = isOwn ? (cursor.high & ID_HIGH_MASK) * TWO_32 + (cursor.low >>> 0) : 0;
    out.username = this.#skipTag(TAG_USERNAME) ? readString(cursor) : "";
    out.authRevision = this.#skipTag(TAG_AUTH_REVISION) ? readUint(cursor) : 0;
    return cursor.pos === end;
  }

  #skipTag(tag: number): boolean {
    const cursor = this.#cursor;
    if (cursor.pos >= cursor.end || cursor.bytes[cursor.pos] !== tag) return false;
    cursor.pos += 1;
    return true;
  }
}

/**
 * Locates the key of a put entry without validating the rest, so use it only for prefetching.
 * Returns false for other entries and for keys of 128 bytes or more. Never throws.
 */
export function peekPutKey(data: Uint8Array, out: ByteSpan): boolean {
  const { length } = data;
  if (length === 0 || data[0] !== TAG_PUT) return false;
  let at = 1;
  while (at < length && data[at] >= 0x80) at += 1;
  const start = at + 3;
  if (start > length || data[at + 1] !== TAG_KEY || data[at + 2] >= 0x80) return false;
  out.bytes = data;
  out.start = start;
  out.end = start + data[at + 2];
  return out.end <= length;
}

/** The low 16 bits of a member id, which form the high 16 bits of that member's request ids. */
function memberBitsOf(memberId: bigint): number {
  return Number(memberId & 0xffffn);
}

/**
 * Returns the low 48 bits of a request id if `memberId` generated it, else 0. The low bits alone
 * are not unique across members.
 */
export function ownId(memberId: bigint, id: bigint): number {
  if (Number(id >> 48n) !== memberBitsOf(memberId)) return 0;
  return Number(id & 0xffff_ffff_ffffn);
}
