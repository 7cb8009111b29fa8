import type { ByteSpan } from "../../base/span.ts";
import { Cursor, readLength, readPair, readTag } from "../../proto/wire.ts";
import {
  createPutRequest,
  mergePutRequest,
  type PutRequest,
} from "../../proto/gen/etcdserverpb.ts";

const TAG_PUT = 0x22;
const TAG_KEY = 0x0a;
const TAG_HEADER = 0x322;
const TAG_HEADER_ID = 0x08;
const TWO_32 = 4294967296;
const ID_HIGH_MASK = 0xffff;

/** A log entry that holds a put, as `readPutEntry` found it; refilled by each call. */
export interface PutEntry {
  request: PutRequest;
  /** Low 48 bits of the request id if this member proposed it, else 0. */
  requestId: number;
}

/** A reusable PutEntry. */
export function newPutEntry(): PutEntry {
  return { request: createPutRequest(), requestId: 0 };
}

/**
 * Reads the common form of an entry with a put: the request, then a header with only an id.
 * Anything else is left to the general decoder. Most entries of a log are puts, and this saves the
 * objects and the exact 64-bit id that the general decoder makes.
 */
export class PutEntryReader {
  readonly #cursor = new Cursor(new Uint8Array(0), 0, 0);
  readonly #memberBits: number;

  constructor(memberId: bigint) {
    this.#memberBits = memberBitsOf(memberId);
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
    return cursor.pos === end;
  }
}

/**
 * Finds the key of a put at a glance, if it has less than 128 bytes; else false. Only a guess, as
 * the rest is not looked at: good for a prefetch. Never throws.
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

/** The low 16 bits of its id, which are the highest 16 of the request ids that it gives. */
function memberBitsOf(memberId: bigint): number {
  return Number(memberId & 0xffffn);
}

/**
 * Low 48 bits of a request id if `memberId` made it, else 0. All members count alike, so the low
 * bits alone could be those of another member's request.
 */
export function ownId(memberId: bigint, id: bigint): number {
  if (Number(id >> 48n) !== memberBitsOf(memberId)) return 0;
  return Number(id & 0xffff_ffff_ffffn);
}
