// Lists the keys of a transaction in bounded time and space. A request can hold a million
// operations, and has not been validated yet.

import { decodeTxnRequest, type TxnRequest } from "../../proto/gen/etcdserverpb.ts";
import { Cursor, enter, leave, readTag, readUint, skipField } from "../../proto/wire.ts";
import { type Fields, hexId, keyFields } from "./fields.ts";

/** Protobuf fields to decode, two per operation: twelve times what --max-txn-ops=128 needs. */
const FIELDS_MAX = 8192;
/** Nested messages to decode, two per level of transactions. Clients use one or two levels. */
const DEPTH_MAX = 64;
/** JSON characters for the writes, and again for the reads, enough for 256 keys of 900 bytes. */
const CHARS_MAX = 256 * 1024;

const TAG_SUCCESS = 0x12;
const TAG_FAILURE = 0x1a;
const TAG_NESTED_TXN = 0x22;

/** The operations of a transaction, without values. */
export class TxnSummary {
  readonly #ops: Fields[] = [];
  readonly #freeChars = { read: CHARS_MAX, write: CHARS_MAX };
  #freeFields = FIELDS_MAX;
  /** True if a limit was reached, so that operations are missing. */
  isTruncated: boolean;
  /** False only if the transaction is certainly read-only. */
  isWrite: boolean;
  /** The request, or as much of its beginning as the limits allow. It has values. */
  readonly decoded: TxnRequest;

  /** @throws ProtoError */
  constructor(bytes: Uint8Array, start: number, end: number) {
    // The generated decoder reads the keys, so repeated fields mean the same as to the service.
    const cursor = new Cursor(bytes, start, end);
    let prefixEnd = start;
    while (cursor.pos < end && this.#countField(cursor, true)) prefixEnd = cursor.pos;
    this.isWrite = this.isTruncated = prefixEnd < end;
    this.decoded = decodeTxnRequest(bytes, start, prefixEnd);
    this.#addTxn(this.decoded, undefined);
  }

  get fields(): Fields {
    return { ops: this.#ops, truncated: this.isTruncated || undefined };
  }

  /** Skips one field of a TxnRequest or a RequestOp. Returns false if it exceeds a limit. */
  #countField(cursor: Cursor, isInTxn: boolean): boolean {
    if (--this.#freeFields < 0 || cursor.depth > DEPTH_MAX) return false;
    const tag = readTag(cursor);
    if (isInTxn ? tag === TAG_SUCCESS || tag === TAG_FAILURE : tag === TAG_NESTED_TXN) {
      const outer = enter(cursor, readUint(cursor));
      while (cursor.pos < cursor.end) if (!this.#countField(cursor, !isInTxn)) return false;
      leave(cursor, outer);
    } else skipField(cursor, tag);
    return true;
  }

  #addTxn(txn: TxnRequest, parent: string | undefined): void {
    for (const compare of txn.compare) this.#add("compare", parent, compare);
    for (const name of ["success", "failure"] as const) {
      const branch = parent === undefined ? name : `${parent}.${name}`;
      for (const { request } of txn[name]) {
        if (request?.case === "requestTxn") this.#addTxn(request.value, branch);
        else if (request?.case === "requestRange") this.#add("range", branch, request.value);
        else if (request?.case === "requestPut") this.#add("put", branch, request.value);
        else if (request?.case === "requestDeleteRange") this.#add("delete", branch, request.value);
      }
    }
  }

  #add(op: string, branch: string | undefined, request: { key: Uint8Array; lease?: bigint }): void {
    const kind = op === "put" || op === "delete" ? "write" : "read";
    this.isWrite ||= kind === "write";
    if (this.#freeChars[kind] < 0) return;
    const fields = { op, branch, ...keyFields(request), lease: hexId(request.lease ?? 0n) };
    this.#freeChars[kind] -= JSON.stringify(fields).length + 1;
    if (this.#freeChars[kind] >= 0) this.#ops.push(fields);
    else this.isTruncated = true;
  }
}
