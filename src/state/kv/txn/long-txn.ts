import type { Sliced } from "../../../base/sliced.ts";
import {
  type Compare,
  mergeRequestOp,
  mergeTxnRequest,
  type RequestOp,
  type TxnRequest,
} from "../../../proto/gen/etcdserverpb.ts";
import { Cursor, enter, leave, ProtoError } from "../../../proto/wire.ts";
import { readLength, readTag, skipField } from "../../../proto/wire.ts";
import { StepCounter } from "./step-counter.ts";
import { OpTag, TxnTag } from "./tags.ts";

/** Shorter transactions are always decoded at once: that takes a millisecond at most. */
export const SHORT_TXN_BYTES = 8 * 1024;

/**
 * Maximum fields (compares, operations and their requests) handled without yielding. This is three
 * times what the default `--max-txn-ops` allows without nesting. A 2 MiB request can hold a million
 * fields, which would take over a second.
 */
const FIELDS_AT_ONCE = 2000;

/** True when `bytes[start, end)` is a transaction that has to be handled in steps. */
export function isLongTxn(bytes: Uint8Array, start: number, end: number): boolean {
  if (end - start <= SHORT_TXN_BYTES) return false;
  try {
    return countTxn(new Cursor(bytes, start, end), FIELDS_AT_ONCE) < 0;
  } catch (error) {
    if (!(error instanceof ProtoError)) throw error;
    // Malformed: `prescanTxn` will report it.
    return true;
  }
}

/** Subtracts the field count from `left`. Stopping below zero also bounds the recursion. */
function countTxn(c: Cursor, left: number): number {
  let rest = left;
  while (c.pos < c.end && rest >= 0) {
    const tag = readTag(c);
    rest -= 1;
    if (tag !== TxnTag.success && tag !== TxnTag.failure) skipField(c, tag);
    else {
      const outer = enter(c, readLength(c));
      rest = countOp(c, rest);
      leave(c, outer);
    }
  }
  return rest;
}

function countOp(c: Cursor, left: number): number {
  let rest = left;
  while (c.pos < c.end && rest >= 0) {
    const tag = readTag(c);
    rest -= 1;
    if (tag !== OpTag.txn) skipField(c, tag);
    else {
      const outer = enter(c, readLength(c));
      rest = countTxn(c, rest);
      leave(c, outer);
    }
  }
  return rest;
}

/**
 * A transaction that is too long to decode at once. Its lists are empty until `open` is called, and
 * nested transactions are LongTxns too. A rejected transaction is thus never fully decoded.
 */
export class LongTxn implements TxnRequest {
  readonly compare: Compare[] = [];
  readonly success: RequestOp[] = [];
  readonly failure: RequestOp[] = [];
  /** Shared with the transactions inside it, and with the code that works on it. */
  readonly counter: StepCounter;
  readonly #bytes: Uint8Array;
  /** Pairs of start and end offsets: protobuf allows a message field to be split. */
  readonly #pieces: number[];

  /** Takes `bytes[start, end)`, which must not change and must have passed `prescanTxn`. */
  constructor(bytes: Uint8Array, start: number, end: number, counter = new StepCounter()) {
    this.#bytes = bytes;
    this.#pieces = [start, end];
    this.counter = counter;
  }

  /** Returns the length of the longest of the three lists. Does not need `open`. */
  *longestList(): Sliced<number> {
    let compares = 0;
    let successes = 0;
    let failures = 0;
    for (const c of this.#cursors()) {
      while (c.pos < c.end) {
        const tag = readTag(c);
        skipField(c, tag);
        if (tag === TxnTag.compare) compares += 1;
        else if (tag === TxnTag.success) successes += 1;
        else if (tag === TxnTag.failure) failures += 1;
        if (this.counter.isDue()) yield;
      }
    }
    return Math.max(compares, successes, failures);
  }

  /** Decodes one level into `compare`, `success` and `failure`. */
  *open(): Sliced<void> {
    for (const c of this.#cursors()) {
      while (c.pos < c.end) {
        const start = c.pos;
        const tag = readTag(c);
        if (tag === TxnTag.success) yield* this.#openOp(this.success, c);
        else if (tag === TxnTag.failure) yield* this.#openOp(this.failure, c);
        else {
          skipField(c, tag);
          if (tag === TxnTag.compare) mergeTxnRequest(this, this.#cursor(start, c.pos));
        }
        if (this.counter.isDue()) yield;
      }
    }
  }

  /** Frees the decoded lists. */
  close(): void {
    this.compare.length = this.success.length = this.failure.length = 0;
  }

  *#openOp(list: RequestOp[], c: Cursor): Sliced<void> {
    const op: RequestOp = { request: undefined };
    list.push(op);
    const outer = enter(c, readLength(c));
    while (c.pos < c.end) {
      const start = c.pos;
      const tag = readTag(c);
      if (tag === OpTag.txn) this.#addTxn(op, c);
      else {
        skipField(c, tag);
        mergeRequestOp(op, this.#cursor(start, c.pos));
      }
      if (this.counter.isDue()) yield;
    }
    leave(c, outer);
  }

  #addTxn(op: RequestOp, c: Cursor): void {
    const length = readLength(c);
    const start = c.pos;
    c.pos += length;
    const { request } = op;
    if (request?.case === "requestTxn" && request.value instanceof LongTxn) {
      request.value.#pieces.push(start, c.pos);
      return;
    }
    const value = new LongTxn(this.#bytes, start, c.pos, this.counter);
    op.request = { case: "requestTxn", value };
  }

  *#cursors(): Iterable<Cursor> {
    const pieces = this.#pieces;
    for (let at = 0; at < pieces.length; at += 2) yield this.#cursor(pieces[at]!, pieces[at + 1]!);
  }

  #cursor(start: number, end: number): Cursor {
    return new Cursor(this.#bytes, start, end);
  }
}
