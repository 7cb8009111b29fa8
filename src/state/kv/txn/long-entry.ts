import { assert } from "../../../base/assert.ts";
import type { Sliced } from "../../../base/sliced.ts";
import {
  createInternalRaftRequest,
  decodeInternalRaftRequest,
  encodeTxnRequestToBytes,
  type InternalRaftRequest,
  mergeInternalRaftRequest,
} from "../../../proto/gen/etcdserverpb.ts";
import { Cursor, ProtoError, readLength, readTag, skipField } from "../../../proto/wire.ts";
import { isLongTxn, LongTxn, SHORT_TXN_BYTES } from "./long-txn.ts";
import { prescanTxn } from "./prescan.ts";

/** InternalRaftRequest.txn, field 6. */
export const TAG_TXN = 0x32;

/** A log entry with a transaction so long that it has to be applied in steps. */
export interface LongTxnEntry {
  /** The entry without the transaction. */
  readonly rest: InternalRaftRequest;
  /** Where the transaction is in the entry's data. */
  readonly start: number;
  readonly end: number;
}

/** Reads an entry that has a long transaction; null for all others. @throws ProtoError. */
export function readLongTxnEntry(data: Uint8Array): LongTxnEntry | null {
  if (data.length <= SHORT_TXN_BYTES) return null;
  const c = new Cursor(data, 0, data.length);
  let fieldStart = 0;
  let start = 0;
  let end = 0;
  while (c.pos < c.end) {
    const at = c.pos;
    const tag = readTag(c);
    if (tag !== TAG_TXN) {
      skipField(c, tag);
      continue;
    }
    // No member splits this field. Leave that case to the general decoder.
    if (end > 0) return null;
    const length = readLength(c);
    fieldStart = at;
    start = c.pos;
    c.pos = end = start + length;
  }
  if (!isLongTxn(data, start, end)) return null;
  const rest = createInternalRaftRequest();
  for (const part of [new Cursor(data, 0, fieldStart), new Cursor(data, end, data.length)]) {
    part.isInLog = true;
    mergeInternalRaftRequest(rest, part);
  }
  return rest.request === undefined ? { rest, start, end } : null;
}

/**
 * Checks the transaction in `data[start, end)` of an entry, and returns it with its cost for the
 * quota. @throws ProtoError if no version of etcd can read it.
 */
export function* scanningLongTxn(
  data: Uint8Array,
  start: number,
  end: number,
): Sliced<{ txn: LongTxn; cost: number }> {
  try {
    return { cost: yield* prescanTxn(data, start, end), txn: new LongTxn(data, start, end) };
  } catch (error) {
    if (!(error instanceof ProtoError)) throw error;
  }
  // The steps read as strictly as from a client. This drops the odd fields of an older etcd.
  const { request } = decodeInternalRaftRequest(data, 0, data.length);
  assert(request?.case === "txn", "a long entry has a transaction");
  const plain = encodeTxnRequestToBytes(request.value);
  const cost = yield* prescanTxn(plain, 0, plain.length);
  return { cost, txn: new LongTxn(plain, 0, plain.length) };
}
