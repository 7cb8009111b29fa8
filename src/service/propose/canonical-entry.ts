/** Re-encodes the requests that etcd could misread; `readPlainRequest` finds them. */
import { inOneGo } from "../../base/sliced.ts";
import { varintSize, writeVarint } from "../../base/varint.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { readLongTxnEntry, TAG_TXN } from "../../state/kv/txn/long-entry.ts";
import { LongTxn } from "../../state/kv/txn/long-txn.ts";
import { OpTag, TxnTag } from "../../state/kv/txn/tags.ts";

/** Encodes a validated entry again, without default values, duplicates and unknown fields. */
export function canonicalEntry(data: Uint8Array): Uint8Array {
  const long = readLongTxnEntry(data);
  if (long === null) {
    return pb.encodeInternalRaftRequestToBytes(pb.decodeInternalRaftRequest(data, 0, data.length));
  }
  const txn = field(TAG_TXN, encodeLongTxn(new LongTxn(data, long.start, long.end)));
  return new Uint8Array(Buffer.concat([txn, pb.encodeInternalRaftRequestToBytes(long.rest)]));
}

/** Decodes one level at a time, because all operations together can take hundreds of megabytes. */
function encodeLongTxn(txn: LongTxn): Uint8Array {
  inOneGo(txn.open());
  const fields = [
    ...txn.compare.map((compare) => field(TxnTag.compare, pb.encodeCompareToBytes(compare))),
    ...txn.success.map((op) => field(TxnTag.success, encodeOp(op))),
    ...txn.failure.map((op) => field(TxnTag.failure, encodeOp(op))),
  ];
  txn.close();
  return Buffer.concat(fields);
}

function encodeOp(op: pb.RequestOp): Uint8Array {
  const inner = op.request?.value;
  if (inner instanceof LongTxn) return field(OpTag.txn, encodeLongTxn(inner));
  return pb.encodeRequestOpToBytes(op);
}

function field(tag: number, message: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(1 + varintSize(message.length) + message.length);
  bytes[0] = tag;
  bytes.set(message, writeVarint(message.length, bytes, 1));
  return bytes;
}
