import type { Sliced } from "../../../base/sliced.ts";
import { Cursor, enter, leave, readLength, readTag, skipField } from "../../../proto/wire.ts";
import { putCost } from "../gate.ts";
import { StepCounter } from "./step-counter.ts";
import { OpTag, TxnTag } from "./tags.ts";

/** PutRequest.key and .value. */
const TAG_KEY = 0x0a;
const TAG_VALUE = 0x12;

type Kind = "txn" | "op" | "leaf";

/** One stack frame: a message that is being read. */
class Level {
  kind: Kind = "txn";
  /** End offset of the enclosing message. */
  outer = 0;
  /** For an operation: the tag of its oneof field. The last one on the wire wins. */
  member = 0;
  /** For an operation: true in the failure branch. */
  isFailure = false;
  /** For a put: the sizes that count toward the quota. */
  keyBytes = 0;
  valueBytes = 0;
  /** Branch costs of this transaction, or of the transaction nested in this operation. */
  successCost = 0;
  failureCost = 0;

  begin(kind: Kind, outer: number): void {
    this.kind = kind;
    this.outer = outer;
    this.isFailure = false;
    this.selectField(0);
  }

  /** Switches to another oneof field, discarding the previous one as a decoder would. */
  selectField(member: number): void {
    this.member = member;
    this.keyBytes = this.valueBytes = this.successCost = this.failureCost = 0;
  }

  cost(): number {
    if (this.member === OpTag.put) return putCost(this.keyBytes, this.valueBytes);
    return this.member === OpTag.txn ? Math.max(this.successCost, this.failureCost) : 0;
  }
}

/**
 * Validates `bytes[start, end)` as a TxnRequest without building it, and returns its `txnCost`.
 * `outerLevels` enclosing messages count toward the limit on nesting.
 * @throws ProtoError in the same cases as decodeTxnRequest.
 */
export function* prescanTxn(
  bytes: Uint8Array,
  start: number,
  end: number,
  outerLevels = 0,
): Sliced<number> {
  const counter = new StepCounter();
  const prescan = new Prescan(bytes, start, end, outerLevels);
  while (prescan.next()) if (counter.isDue()) yield;
  return prescan.cost();
}

/** Walks a transaction field by field. The stack is explicit because nesting can be 10,000 deep. */
class Prescan {
  readonly #c: Cursor;
  /** Reused stack frames; those up to `#depth` are active. */
  readonly #levels: Level[] = [new Level()];
  #depth = 0;

  constructor(bytes: Uint8Array, start: number, end: number, outerLevels: number) {
    this.#c = new Cursor(bytes, start, end);
    this.#c.depth += outerLevels;
  }

  cost(): number {
    const { successCost, failureCost } = this.#levels[0]!;
    return Math.max(successCost, failureCost);
  }

  /** Reads one field or leaves one message. Returns false at the end of the input. */
  next(): boolean {
    const c = this.#c;
    const level = this.#levels[this.#depth]!;
    if (c.pos >= c.end) return this.#leave(level);
    const tag = readTag(c);
    if (level.kind === "txn") this.#txnField(tag);
    else if (level.kind === "op") this.#opField(level, tag);
    else this.#leafField(tag);
    return true;
  }

  #txnField(tag: number): void {
    if (tag === TxnTag.compare) this.#enter("leaf");
    else if (tag === TxnTag.success || tag === TxnTag.failure) {
      this.#enter("op").isFailure = tag === TxnTag.failure;
    } else skipField(this.#c, tag);
  }

  #opField(op: Level, tag: number): void {
    if (tag !== OpTag.range && tag !== OpTag.put && tag !== OpTag.delete && tag !== OpTag.txn) {
      return skipField(this.#c, tag);
    }
    if (op.member !== tag) op.selectField(tag);
    this.#enter(tag === OpTag.txn ? "txn" : "leaf");
  }

  /** Compares, ranges, puts and deletes have no nested messages or strings to validate. */
  #leafField(tag: number): void {
    const c = this.#c;
    const around = this.#levels[this.#depth - 1]!;
    if (around.member !== OpTag.put || (tag !== TAG_KEY && tag !== TAG_VALUE)) {
      return skipField(c, tag);
    }
    const length = readLength(c);
    c.pos += length;
    if (tag === TAG_KEY) around.keyBytes = length;
    else around.valueBytes = length;
  }

  #enter(kind: Kind): Level {
    const outer = enter(this.#c, readLength(this.#c));
    this.#depth += 1;
    const level = (this.#levels[this.#depth] ??= new Level());
    level.begin(kind, outer);
    return level;
  }

  #leave(level: Level): boolean {
    if (this.#depth === 0) return false;
    leave(this.#c, level.outer);
    this.#depth -= 1;
    const around = this.#levels[this.#depth]!;
    if (level.kind === "op") {
      if (level.isFailure) around.failureCost += level.cost();
      else around.successCost += level.cost();
    } else if (level.kind === "txn") {
      around.successCost += level.successCost;
      around.failureCost += level.failureCost;
    }
    return true;
  }
}
