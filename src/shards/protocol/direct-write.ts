// A write that one group carries out among others, and the latches that order conflicting ones.
import { type ByteSpan, newSpan } from "../../base/span.ts";
import { Cursor, ProtoError } from "../../proto/cursor.ts";
import { decodeRequestOp, type RequestOpRequest } from "../../proto/gen/etcdserverpb.ts";
import { readInt64, readLength } from "../../proto/read.ts";
import { checkTxn } from "../../service/kv/check.ts";
import { OpTag } from "../../state/kv/txn/tags.ts";
import { hashKey } from "../../state/mvcc/index/key-hash.ts";
import { Footprint, txnOf } from "./footprint.ts";
import type { Keys } from "./routing.ts";

/** A request of a WriteBatch. */
export type WriteRequest = Exclude<RequestOpRequest, { case: "requestRange" } | undefined>;

/** PutRequest.key, .value and .lease. */
const PutTag = { key: 0x0a, value: 0x12, lease: 0x18 } as const;
/** Keys with the same hash share a latch. With 512 writes in flight, one compare in 64 waits so. */
const LATCHES = 2 ** 15;
const NO_LATCHES: readonly number[] = [];

/** A put with a key, a value and a lease at most. Most writes are such, and they need no plan. */
export interface PlainPut {
  readonly request: null;
  readonly key: ByteSpan;
  readonly value: ByteSpan;
  readonly lease: bigint;
  /** The latches of the keys that decide whether it takes a revision. */
  readonly reads: readonly number[];
  /** The latches of the keys that it may change. */
  readonly writes: readonly number[];
}

/** Any other write. It is valid, and `Footprint.isDirect` holds for it. */
export interface PlannedWrite extends Pick<PlainPut, "reads" | "writes"> {
  readonly request: WriteRequest;
}

/** A decoded request of a WriteBatch. It has views of the encoded one. */
export type DirectWrite = PlainPut | PlannedWrite;

/** Decodes a request that a leader has checked. */
export function readWrite(bytes: Uint8Array): DirectWrite {
  const put = readPlainPut(bytes);
  if (put !== null) return put;
  const request = decodeRequestOp(bytes, 0, bytes.length).request as WriteRequest;
  return plannedWrite(request, new Footprint(txnOf(request)));
}

/** Decodes a request of another member. Returns null unless a coordinator could have sent it. */
export function checkedWrite(bytes: Uint8Array): DirectWrite | null {
  try {
    const put = readPlainPut(bytes);
    if (put !== null) return put;
    const { request } = decodeRequestOp(bytes, 0, bytes.length);
    if (request === undefined || request.case === "requestRange") return null;
    // The coordinator's --max-txn-ops may differ from ours.
    if (checkTxn(txnOf(request), Infinity) !== null) return null;
    const footprint = new Footprint(txnOf(request));
    return footprint.isDirect ? plannedWrite(request, footprint) : null;
  } catch (error) {
    if (error instanceof ProtoError) return null;
    throw error;
  }
}

function plannedWrite(request: WriteRequest, footprint: Footprint): PlannedWrite {
  const { compares, needed, puts, deletions } = footprint;
  const latchesOf = (all: Keys[]): number[] => all.map(({ key }) => latchOf(newSpan(key)));
  return {
    request,
    reads: latchesOf([...compares, ...needed]),
    writes: latchesOf([...puts, ...deletions]),
  };
}

/**
 * Avoids the objects and views of the general decoder. Null for any other form. @throws ProtoError
 */
function readPlainPut(bytes: Uint8Array): PlainPut | null {
  const cursor = new Cursor(bytes, 0, bytes.length);
  if (!skipTag(cursor, OpTag.put) || readLength(cursor) !== cursor.end - cursor.pos) return null;
  const key = readSpan(cursor, PutTag.key);
  const value = readSpan(cursor, PutTag.value);
  const lease = skipTag(cursor, PutTag.lease) ? readInt64(cursor) : 0n;
  if (key.start === key.end || cursor.pos < cursor.end) return null;
  return { request: null, key, value, lease, reads: NO_LATCHES, writes: [latchOf(key)] };
}

function skipTag(cursor: Cursor, tag: number): boolean {
  if (cursor.pos >= cursor.end || cursor.bytes[cursor.pos] !== tag) return false;
  cursor.pos += 1;
  return true;
}

/** Empty if the next field has another tag. */
function readSpan(cursor: Cursor, tag: number): ByteSpan {
  const length = skipTag(cursor, tag) ? readLength(cursor) : 0;
  return { bytes: cursor.bytes, start: cursor.pos, end: (cursor.pos += length) };
}

/** The seed is fixed, so that replicas wait only where their leader has. */
function latchOf(key: ByteSpan): number {
  return hashKey(key, 0) & (LATCHES - 1);
}

/** A set of latches, each of which may be held several times. */
export class Latches {
  readonly #holders = new Int32Array(LATCHES);

  take(latches: readonly number[]): void {
    for (let at = 0; at < latches.length; at += 1) this.#holders[latches[at]!]! += 1;
  }

  release(latches: readonly number[]): void {
    for (let at = 0; at < latches.length; at += 1) this.#holders[latches[at]!]! -= 1;
  }

  /** True if one of `latches` is held at least so many `times`. */
  holdsAny(latches: readonly number[], times = 1): boolean {
    for (let at = 0; at < latches.length; at += 1)
      if (this.#holders[latches[at]!]! >= times) return true;
    return false;
  }
}
