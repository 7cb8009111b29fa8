import type { Random } from "../../platform/random.ts";
import { Cursor, ProtoError, readLength, readPair, readTag, skipField } from "../../proto/wire.ts";
import { type Entry, EntryType, NO_DATA } from "../../raft/types.ts";

const TWO_32 = 4294967296;
/**
 * The protobuf tag of InternalRaftRequest.header. `TAG_ID` is the tag of the id in that header, and
 * in a ConfChange.
 */
const TAG_HEADER = 100 * 8 + 2;
const TAG_ID = 1 * 8;

/**
 * A random 47-bit start for this process's 48-bit request counter. etcd uses the wall clock, but if
 * that is set back, a new request can get the id of an unapplied entry of the previous process.
 */
export function firstRequestId(random: Random): number {
  return (random.uint32() >>> 1) * 2 ** 16 + (random.uint32() >>> 16);
}

/** Upper 32 bits of the full id: the low 16 bits of the member id, then bits 32 to 47. */
export function requestIdHigh(memberId: bigint, low48: number): number {
  const member = Number(memberId & 0xffffn);
  return ((member << 16) | Math.floor(low48 / TWO_32)) >>> 0;
}

/** Lower 32 bits of the full id. */
export function requestIdLow(low48: number): number {
  return low48 % TWO_32;
}

/** Reads the ids of one member's requests from log entries, without decoding the requests. */
export class RequestIdReader {
  readonly #cursor = new Cursor(NO_DATA, 0, 0);
  readonly #memberBits: number;

  constructor(memberId: bigint) {
    this.#memberBits = requestIdHigh(memberId, 0) >>> 16;
  }

  /** The low 48 bits of the entry's request id if this member has proposed it, else 0. */
  read({ type, data }: Pick<Entry, "type" | "data">): number {
    const cursor = this.#cursor;
    cursor.reset(data, 0, data.length);
    try {
      if (type === EntryType.normal) {
        if (!seek(cursor, TAG_HEADER)) return 0;
        const length = readLength(cursor);
        cursor.end = cursor.pos + length;
      }
      if (!seek(cursor, TAG_ID)) return 0;
      readPair(cursor);
    } catch (error) {
      // This member proposes only well-formed entries. The applier judges the others.
      if (error instanceof ProtoError) return 0;
      throw error;
    }
    if (cursor.high >>> 16 !== this.#memberBits) return 0;
    return (cursor.high & 0xffff) * TWO_32 + (cursor.low >>> 0);
  }
}

/** Moves `cursor` behind the next `wanted` tag. Returns false if there is none. */
function seek(cursor: Cursor, wanted: number): boolean {
  while (cursor.pos < cursor.end) {
    const tag = readTag(cursor);
    if (tag === wanted) return true;
    skipField(cursor, tag);
  }
  return false;
}
