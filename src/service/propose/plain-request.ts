/**
 * etcd re-encodes each request for the log, while Skein prefers to log the client's bytes.
 * Some encodings need `canonicalEntry`. The cluster version does not matter, because a downgrade
 * can overtake a proposal.
 * - An explicit empty `range_end`. etcd 3.6 reads it as "all following keys", but authorizes one.
 * - A known field with another wire type. etcd 3.7 skips it, and 3.6 panics.
 * - A oneof that is set twice. The replaced value is not validated, but every member decodes it.
 */
import { type Cursor, readLength, readTag, skipField } from "../../proto/wire.ts";
import { TXN_NESTING_MAX } from "../../state/kv/gate.ts";
import { OpTag, TxnTag } from "../../state/kv/txn/tags.ts";

/** The tags that a message may have, as indexes. A nested message has its own shape. */
type Shape = (Shape | "scalar" | "rangeEnd" | undefined)[];

function shapeOf(
  bytesFields: readonly number[],
  varintFields: readonly number[],
  rangeEndField?: number,
): Shape {
  const shape: Shape = [];
  for (const field of bytesFields) shape[field * 8 + 2] = "scalar";
  for (const field of varintFields) shape[field * 8] = "scalar";
  if (rangeEndField !== undefined) shape[rangeEndField * 8 + 2] = "rangeEnd";
  return shape;
}

/** The shapes of TxnRequest and RequestOp, which contain each other. */
function txnShapes(): readonly [Shape, Shape] {
  const operation: Shape = [];
  const txn: Shape = [];
  txn[TxnTag.compare] = shapeOf([3, 7], [1, 2, 4, 5, 6, 8], 64);
  txn[TxnTag.success] = txn[TxnTag.failure] = operation;
  operation[OpTag.range] = shapeOf([1], [3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13], 2);
  operation[OpTag.put] = PUT;
  operation[OpTag.delete] = DELETE_RANGE;
  operation[OpTag.txn] = txn;
  return [txn, operation];
}

const PUT = shapeOf([1, 2], [3, 4, 5, 6]);
const DELETE_RANGE = shapeOf([1], [3], 2);
const [TXN, OPERATION] = txnShapes();
const LEASE_GRANT = shapeOf([], [1, 2]);
const LEASE_REVOKE = shapeOf([], [1]);

/** The frequent requests, by their field in InternalRaftRequest. Others are always re-encoded. */
const REQUESTS: Readonly<Record<number, Shape | undefined>> = {
  4: PUT,
  5: DELETE_RANGE,
  6: TXN,
  8: LEASE_GRANT,
  9: LEASE_REVOKE,
};

/** The message depth of the deepest valid Txn. It bounds the recursion. */
const DEPTH_MAX = 2 * TXN_NESTING_MAX + 1;
/** PutRequest.key. */
const TAG_KEY = 1 * 8 + 2;

/**
 * Reads the request at the start of an entry, without allocating. True if it is a frequent request
 * with only known fields, none of the encodings above, and no put without a key. The cursor is
 * then behind the request.
 * @throws ProtoError if it is malformed.
 */
export function readPlainRequest(cursor: Cursor): boolean {
  const tag = readTag(cursor);
  const shape = (tag & 7) === 2 ? REQUESTS[tag >>> 3] : undefined;
  return shape !== undefined && readMessage(cursor, shape, 1);
}

/** Skips the value of a bytes field, and returns its length. */
function skipBytes(cursor: Cursor): number {
  const length = readLength(cursor);
  cursor.pos += length;
  return length;
}

function readMessage(cursor: Cursor, shape: Shape, depth: number): boolean {
  if (depth > DEPTH_MAX) return false;
  const outerEnd = cursor.end;
  const length = readLength(cursor);
  cursor.end = cursor.pos + length;
  let hasKey = false;
  while (cursor.pos < cursor.end) {
    const tag = readTag(cursor);
    if (shape === PUT && tag === TAG_KEY) {
      hasKey = skipBytes(cursor) > 0;
      continue;
    }
    const field = shape[tag];
    if (field === "scalar") skipField(cursor, tag);
    else if (field === "rangeEnd") {
      if (skipBytes(cursor) === 0) return false;
    } else if (field === undefined || !readMessage(cursor, field, depth + 1)) return false;
    if (shape === OPERATION && cursor.pos < cursor.end) return false;
  }
  cursor.end = outerEnd;
  return hasKey || shape !== PUT;
}
