import { inOneGo, type Sliced } from "../../base/sliced.ts";
import { byteText } from "../../base/text.ts";
import { LongTxn } from "../../state/kv/txn/long-txn.ts";
import { StepCounter } from "../../state/kv/txn/step-counter.ts";
import type { RequestOp } from "../../proto/gen/etcdserverpb.ts";

/**
 * Up to this many operations are compared pair by pair: 28 comparisons cost less than a set of
 * keys.
 */
const FEW_OPS = 8;
/** Key text has one character per byte, so this sorts after every key. */
const ABOVE_ALL_KEYS = "\uffff";

/** Deleted keys of an operation list as disjoint intervals [from, to), sorted. */
class DeletedKeys {
  readonly #from: string[] = [];
  readonly #to: string[] = [];

  add(from: string, to: string): void {
    // A range_end of `\0` means "all keys from here" when it runs, but etcd's check takes it
    // literally, as an empty interval.
    if (from >= to) return;
    const low = this.#firstEndingAt(from);
    let high = low;
    let start = from;
    let end = to;
    while (high < this.#from.length && this.#from[high]! <= end) {
      if (this.#from[high]! < start) start = this.#from[high]!;
      if (this.#to[high]! > end) end = this.#to[high]!;
      high += 1;
    }
    this.#from.splice(low, high - low, start);
    this.#to.splice(low, high - low, end);
  }

  get size(): number {
    return this.#from.length;
  }

  /**
   * The union of this and `other`, merged in one pass, as nested transactions may delete very many
   * ranges.
   */
  *joined(other: DeletedKeys, counter: StepCounter): Sliced<DeletedKeys> {
    if (other.size === 0) return this;
    if (this.size === 0) return other;
    const all = new DeletedKeys();
    for (let own = 0, at = 0; own < this.size || at < other.size;) {
      const takesOwn =
        at === other.size || (own < this.size && this.#from[own]! <= other.#from[at]!);
      if (takesOwn) all.#append(this.#from[own]!, this.#to[own]!);
      else all.#append(other.#from[at]!, other.#to[at]!);
      if (takesOwn) own += 1;
      else at += 1;
      if (counter.isDue()) yield;
    }
    return all;
  }

  /** Adds an interval that does not begin before the last one. */
  #append(from: string, to: string): void {
    const last = this.#to.length - 1;
    if (last < 0 || this.#to[last]! < from) {
      this.#from.push(from);
      this.#to.push(to);
    } else if (this.#to[last]! < to) this.#to[last] = to;
  }

  has(key: string): boolean {
    const at = this.#firstEndingAt(key);
    if (at >= this.#from.length) return false;
    if (this.#to[at] === key) return at + 1 < this.#from.length && this.#from[at + 1]! <= key;
    return this.#from[at]! <= key;
  }

  /** Index of the first interval whose end is not below `key`. */
  #firstEndingAt(key: string): number {
    let low = 0;
    let high = this.#to.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#to[middle]! < key) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

interface Touched {
  puts: Set<string>;
  deletes: DeletedKeys;
}

/**
 * True when two operations of one branch could change the same key in a way that etcd refuses: two
 * puts of a key, or a put inside a deleted range. As in etcd, a put in one nested transaction and a
 * delete in another conflict only if the delete comes first.
 */
export function hasOverlap(ops: readonly RequestOp[]): boolean {
  return fewPutsOverlap(ops) ?? inOneGo(hasOverlapInSteps(ops, new StepCounter()));
}

/** As `hasOverlap`, in steps; long transactions are opened on the way. */
export function* hasOverlapInSteps(
  ops: readonly RequestOp[],
  counter: StepCounter,
): Sliced<boolean> {
  if ((yield* touchedKeys(ops, counter)) === null) return true;
  return (yield* lowestOpenDelete(ops, ABOVE_ALL_KEYS, counter)) === null;
}

/**
 * etcd's check misses deletes with the range end `\0`. It then panics at apply if a later put keeps
 * the value or lease of a deleted key. Returns null if `ops` can do that. Otherwise returns the key
 * from which all keys may be deleted after `ops`; `before` is that key before them.
 */
function* lowestOpenDelete(
  ops: readonly RequestOp[],
  before: string,
  counter: StepCounter,
): Sliced<string | null> {
  let lowest = before;
  for (const { request } of ops) {
    if (request?.case === "requestDeleteRange") {
      const { key, rangeEnd } = request.value;
      const from = rangeEnd.length === 1 && rangeEnd[0] === 0 ? byteText(key) : lowest;
      if (from < lowest) lowest = from;
    } else if (request?.case === "requestPut") {
      const { key, ignoreValue, ignoreLease } = request.value;
      if ((ignoreValue || ignoreLease) && byteText(key) >= lowest) return null;
    } else if (request?.case === "requestTxn") {
      const nested = request.value;
      if (nested instanceof LongTxn) yield* nested.open();
      const then = yield* lowestOpenDelete(nested.success, lowest, counter);
      const otherwise = yield* lowestOpenDelete(nested.failure, lowest, counter);
      if (nested instanceof LongTxn) nested.close();
      if (then === null || otherwise === null) return null;
      lowest = then < otherwise ? then : otherwise;
    }
    if (counter.isDue()) yield;
  }
  return lowest;
}

/** Fast path of `hasOverlap` for a few puts and reads. Returns undefined for other lists. */
function fewPutsOverlap(ops: readonly RequestOp[]): boolean | undefined {
  if (ops.length > FEW_OPS) return undefined;
  let overlaps = false;
  for (let at = 0; at < ops.length; at += 1) {
    const { request } = ops[at]!;
    if (request?.case === "requestRange") continue;
    if (request?.case !== "requestPut") return undefined;
    for (let before = 0; before < at && !overlaps; before += 1) {
      const other = ops[before]!.request;
      overlaps = other?.case === "requestPut" && sameBytes(other.value.key, request.value.key);
    }
  }
  return overlaps;
}

/** Compares from the ends: keys that share a prefix differ there. */
function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false;
  for (let at = a.length - 1; at >= 0; at -= 1) if (a[at] !== b[at]) return false;
  return true;
}

/**
 * Collects the keys that `ops` change, or returns null if they overlap. The order is deletes,
 * nested transactions, puts.
 */
function* touchedKeys(ops: readonly RequestOp[], counter: StepCounter): Sliced<Touched | null> {
  const touched: Touched = { puts: new Set(), deletes: new DeletedKeys() };
  for (const { request } of ops) {
    if (request?.case !== "requestDeleteRange") continue;
    const key = byteText(request.value.key);
    const { rangeEnd } = request.value;
    touched.deletes.add(key, rangeEnd.length === 0 ? `${key}\0` : byteText(rangeEnd));
    if (counter.isDue()) yield;
  }
  for (const { request } of ops) {
    if (request?.case !== "requestTxn") continue;
    const nested = request.value;
    const long = nested instanceof LongTxn ? nested : null;
    if (long !== null) yield* long.open();
    const then = yield* touchedKeys(nested.success, counter);
    const otherwise = then === null ? null : yield* touchedKeys(nested.failure, counter);
    long?.close();
    if (then === null || otherwise === null) return null;
    if (!(yield* mergeNested(touched, then, otherwise, counter))) return null;
    if (counter.isDue()) yield;
  }
  for (const { request } of ops) {
    if (request?.case !== "requestPut") continue;
    if (!addPut(touched, byteText(request.value.key))) return null;
    if (counter.isDue()) yield;
  }
  return touched;
}

/**
 * The two branches of a nested txn exclude each other, so they may put the same key. The smaller
 * set is merged into the larger, so that deep nesting does not copy each key at every level.
 */
function* mergeNested(
  touched: Touched,
  then: Touched,
  otherwise: Touched,
  counter: StepCounter,
): Sliced<boolean> {
  const [nested, fewer] =
    then.puts.size >= otherwise.puts.size
      ? [then.puts, otherwise.puts]
      : [otherwise.puts, then.puts];
  for (const key of fewer) {
    nested.add(key);
    if (counter.isDue()) yield;
  }
  if (touched.deletes.size > 0) {
    for (const key of nested) {
      if (touched.deletes.has(key)) return false;
      if (counter.isDue()) yield;
    }
  }
  const [large, small] =
    touched.puts.size >= nested.size ? [touched.puts, nested] : [nested, touched.puts];
  for (const key of small) {
    if (large.has(key)) return false;
    large.add(key);
    if (counter.isDue()) yield;
  }
  touched.puts = large;
  touched.deletes = yield* touched.deletes.joined(then.deletes, counter);
  touched.deletes = yield* touched.deletes.joined(otherwise.deletes, counter);
  return true;
}

function addPut(touched: Touched, key: string): boolean {
  if (touched.puts.has(key) || touched.deletes.has(key)) return false;
  touched.puts.add(key);
  return true;
}
