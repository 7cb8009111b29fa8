// Encodes large responses in steps. Encoded protobuf messages merge when they are concatenated.

import { ByteWriter } from "../../../base/byte-writer.ts";
import type { Sliced } from "../../../base/sliced.ts";
import * as pb from "../../../proto/gen/etcdserverpb.ts";
import type { KeyValue } from "../../../proto/gen/mvccpb.ts";
import { STEP_BYTES } from "../../../state/kv/steps.ts";
import type { Chunks } from "../../../state/kv/txn/result.ts";
import { DECODED_KV_BYTES } from "../../protocol/group-reader.ts";

/** TxnResponse.responses, and the fields of ResponseOp. */
const TAG_RESPONSES = 0x1a;
const TAG_RANGE = 0x0a;
const TAG_DELETE_RANGE = 0x1a;
const TAG_TXN = 0x22;

/** The response to one operation, or to a transaction. */
export type Response = NonNullable<pb.ResponseOpResponse>;

/** About the memory that the decoded keys and values of a response hold. */
export function weightOf({ case: kind, value }: Response): number {
  if (kind === "responseTxn") {
    return value.responses.reduce((sum, { response }) => sum + weightOf(response!), 0);
  }
  if (kind === "responsePut") return value.prevKv === undefined ? 0 : weightOfKv(value.prevKv);
  const kvs = kind === "responseRange" ? value.kvs : value.prevKvs;
  return kvs.reduce((sum, kv) => sum + weightOfKv(kv), 0);
}

/** Encodes a response at once. */
export function encodeResponse({ case: kind, value }: Response): Uint8Array {
  if (kind === "responseTxn") return pb.encodeTxnResponseToBytes(value);
  if (kind === "responsePut") return pb.encodePutResponseToBytes(value);
  if (kind === "responseRange") return pb.encodeRangeResponseToBytes(value);
  return pb.encodeDeleteRangeResponseToBytes(value);
}

/** The same bytes as `encodeResponse`. */
export function* encodeInSteps(response: Response): Sliced<Chunks> {
  const { case: kind, value } = response;
  const parts: Uint8Array[] = [];
  if (kind === "responseRange") {
    const empty = pb.createRangeResponse();
    parts.push(pb.encodeRangeResponseToBytes({ ...empty, header: value.header }));
    yield* inBatches(value.kvs, (kvs) => pb.encodeRangeResponseToBytes({ ...empty, kvs }), parts);
    parts.push(pb.encodeRangeResponseToBytes({ ...value, header: undefined, kvs: [] }));
  } else if (kind === "responseDeleteRange") {
    const empty = pb.createDeleteRangeResponse();
    const encode = pb.encodeDeleteRangeResponseToBytes;
    parts.push(encode({ ...value, prevKvs: [] }));
    yield* inBatches(value.prevKvs, (prevKvs) => encode({ ...empty, prevKvs }), parts);
  } else if (kind === "responseTxn") {
    parts.push(pb.encodeTxnResponseToBytes({ ...value, responses: [] }));
    for (const op of value.responses) {
      for (const part of framed(TAG_RESPONSES, yield* encodeOperation(op)).parts) parts.push(part);
      yield;
    }
  } else parts.push(encodeResponse(response));
  return chunksOf(parts);
}

function* encodeOperation(op: pb.ResponseOp): Sliced<Chunks> {
  const response = op.response!;
  if (response.case === "responsePut") return chunksOf([pb.encodeResponseOpToBytes(op)]);
  const tags = {
    responseRange: TAG_RANGE,
    responseDeleteRange: TAG_DELETE_RANGE,
    responseTxn: TAG_TXN,
  };
  return framed(tags[response.case], yield* encodeInSteps(response));
}

function* inBatches(
  kvs: readonly KeyValue[],
  encode: (batch: KeyValue[]) => Uint8Array,
  parts: Uint8Array[],
): Sliced<void> {
  for (let at = 0; at < kvs.length;) {
    const start = at;
    for (let bytes = 0; at < kvs.length && bytes < STEP_BYTES; at += 1)
      bytes += weightOfKv(kvs[at]!);
    parts.push(encode(kvs.slice(start, at)));
    yield;
  }
}

function framed(tag: number, { parts, bytes }: Chunks): Chunks {
  const head = new ByteWriter();
  head.byte(tag);
  head.varint(bytes);
  return chunksOf([head.bytes.slice(0, head.length), ...parts]);
}

function chunksOf(all: readonly Uint8Array[]): Chunks {
  const parts = all.filter(({ length }) => length > 0);
  return { parts, bytes: parts.reduce((sum, { length }) => sum + length, 0) };
}

function weightOfKv({ key, value }: KeyValue): number {
  return DECODED_KV_BYTES + key.length + value.length;
}
