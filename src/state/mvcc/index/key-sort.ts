import { newSpan } from "../../../base/span.ts";
import type { Slab } from "../../../base/slab.ts";
import { inSteps, type Sliced } from "../../../base/sliced.ts";
import { HeadSort } from "./head-sort.ts";
import {
  compareToStored,
  HEAD_BYTES,
  headAt,
  sharedWithStored,
  spanOfStored,
} from "./key-bytes.ts";
import type { Records } from "./records.ts";

/** Use insertion sort up to this size. Above it, sorting by heads is faster. */
const INSERTED_MAX = 3;
/** Up to this many are sorted at once: less than a millisecond, and 256 KiB of scratch space. */
const SORTED_MAX = 16 * 1024;
/** Larger sets are first divided by this many bytes of their keys. */
const DIGIT_BYTES = 2;
const DIGITS = 1 << (8 * DIGIT_BYTES);
/** Keys that are handled between two pauses. */
const PAUSE_KEYS = 4096;

/**
 * Returns all records in key order; none may have been removed. This is an MSD radix sort: large
 * ranges are partitioned by two bytes, and small ones are sorted by four.
 */
export function* recordsInOrder(records: Records, keys: Slab): Sliced<Uint32Array> {
  const order = new Uint32Array(records.top - 1);
  yield* new KeySort(records, keys, order).run();
  return order;
}

/** Invariant: the keys of a range on the stack are equal in their first `prefix` bytes. */
class KeySort {
  readonly #records: Records;
  readonly #keys: Slab;
  readonly #order: Uint32Array;
  /** Key locations by record, copied out of the records for cache locality. */
  readonly #locations: Uint32Array;
  /** Scratch space for partitioning large ranges, and each key's two-byte digit. */
  readonly #spare: Uint32Array;
  readonly #digits: Uint16Array;
  /** The four bytes after those two, so that most keys need not be read again. */
  readonly #heads: Uint32Array;
  readonly #spareHeads: Uint32Array;
  readonly #starts = new Uint32Array(DIGITS + 1);
  readonly #small: HeadSort;
  /** Begin, end and prefix of each range that is not in order yet. */
  readonly #stack: number[] = [];
  readonly #key = newSpan();
  #untilPause = PAUSE_KEYS;

  constructor(records: Records, keys: Slab, order: Uint32Array) {
    this.#keys = keys;
    this.#order = order;
    this.#records = records;
    this.#locations = new Uint32Array(records.top);
    const partitionedKeys = order.length > SORTED_MAX ? order.length : 0;
    this.#spare = new Uint32Array(partitionedKeys);
    this.#digits = new Uint16Array(partitionedKeys);
    this.#heads = new Uint32Array(partitionedKeys);
    this.#spareHeads = new Uint32Array(partitionedKeys);
    this.#small = new HeadSort(Math.min(order.length, SORTED_MAX));
  }

  *run(): Sliced<void> {
    yield* inSteps(1, this.#records.top, PAUSE_KEYS, (from, to) => this.#list(from, to));
    const stack = this.#stack;
    stack.push(0, this.#order.length, 0);
    while (stack.length > 0) {
      const prefix = stack.pop()!;
      const end = stack.pop()!;
      const start = stack.pop()!;
      if (end - start > SORTED_MAX) yield* this.#partition(start, end, prefix);
      else this.#sort(start, end, prefix);
      this.#untilPause -= end - start;
      if (this.#isPauseDue()) yield;
    }
  }

  #list(from: number, to: number): void {
    for (let record = from; record < to; record++) {
      this.#order[record - 1] = record;
      this.#locations[record] = this.#records.keyLocation(record);
    }
  }

  #isPauseDue(): boolean {
    if (this.#untilPause > 0) return false;
    this.#untilPause = PAUSE_KEYS;
    return true;
  }

  #location(at: number): number {
    return this.#locations[this.#order[at]!]!;
  }

  #sort(start: number, end: number, prefix: number): void {
    if (end - start <= INSERTED_MAX) {
      this.#insert(start, end, prefix);
      return;
    }
    const count = end - start;
    const shared = this.#shared(start, end, prefix, start + 1, Infinity);
    const { heads } = this.#small;
    for (let i = 0; i < count; i++)
      heads[i] = headAt(this.#keys, this.#location(start + i), shared);
    this.#sortByHeads(start, count, shared);
  }

  /** Sorts a range by the heads that were filled in: four bytes from `shared` on. */
  #sortByHeads(start: number, count: number, shared: number): void {
    const { heads, records } = this.#small;
    const order = this.#order;
    for (let i = 0; i < count; i++) records[i] = order[start + i]!;
    this.#small.sort(count);
    for (let i = 0; i < count; i++) order[start + i] = records[i]!;
    for (let from = 0, to = 1; from < count; from = to++) {
      while (to < count && heads[to] === heads[from]) to += 1;
      if (to - from < 2) continue;
      const isPadded = (heads[from]! & 0xff) === 0;
      this.#breakTies(start + from, start + to, { from: shared, bytes: HEAD_BYTES, isPadded });
    }
  }

  /** Puts the keys of a large range in order by their next two bytes. */
  *#partition(start: number, end: number, prefix: number): Sliced<void> {
    let shared = Infinity;
    yield* inSteps(start + 1, end, PAUSE_KEYS, (from, to) => {
      shared = this.#shared(start, to, prefix, from, shared);
    });
    const starts = this.#starts.fill(0);
    yield* inSteps(start, end, PAUSE_KEYS, (from, to) => this.#countDigits(from, to, shared));
    for (let digit = 0; digit < DIGITS; digit++) starts[digit + 1]! += starts[digit]!;
    yield* inSteps(start, end, PAUSE_KEYS, (from, to) => this.#scatter(start, from, to));
    this.#order.set(this.#spare.subarray(start, end), start);
    yield;
    // After the scatter, `starts[digit]` is the end of that digit's partition.
    let from = 0;
    for (let digit = 0; digit < DIGITS; digit++) {
      const to = starts[digit]!;
      if (to - from > 1) this.#sortPartition(start + from, start + to, digit, shared);
      this.#untilPause -= to - from;
      from = to;
      if (this.#isPauseDue()) yield;
    }
  }

  /** Notes the digit at `shared` and the head after it for the keys in [from, to). */
  #countDigits(from: number, to: number, shared: number): void {
    for (let i = from; i < to; i++) {
      const location = this.#location(i);
      const digit = headAt(this.#keys, location, shared) >>> 16;
      this.#digits[i] = digit;
      this.#heads[i] = headAt(this.#keys, location, shared + DIGIT_BYTES);
      this.#starts[digit + 1]! += 1;
    }
  }

  /** Moves the keys in [from, to) of the range from `start` on to where their digits belong. */
  #scatter(start: number, from: number, to: number): void {
    for (let i = from; i < to; i++) {
      const at = start + this.#starts[this.#digits[i]!]!++;
      this.#spare[at] = this.#order[i]!;
      this.#spareHeads[at] = this.#heads[i]!;
    }
  }

  /** Sorts one partition: keys with the same digit at `shared`, whose heads are cached. */
  #sortPartition(start: number, end: number, digit: number, shared: number): void {
    const count = end - start;
    const isPadded = (digit & 0xff) === 0;
    if (count > SORTED_MAX || isPadded) {
      this.#breakTies(start, end, { from: shared, bytes: DIGIT_BYTES, isPadded });
      return;
    }
    const { heads } = this.#small;
    for (let i = 0; i < count; i++) heads[i] = this.#spareHeads[start + i]!;
    this.#sortByHeads(start, count, shared + DIGIT_BYTES);
  }

  /**
   * Handles keys that tie on `bytes` bytes at offset `from`, with short keys padded by zeros. Keys
   * that end within those bytes come first. The rest are pushed on the stack.
   */
  #breakTies(
    start: number,
    end: number,
    where: { readonly from: number; readonly bytes: number; readonly isPadded: boolean },
  ): void {
    if (end - start <= INSERTED_MAX) {
      this.#insert(start, end, where.from);
      return;
    }
    const prefix = where.from + where.bytes;
    const begin = where.isPadded ? this.#shortFirst(start, end, prefix) : start;
    this.#stack.push(begin, end, prefix);
  }

  /** Sorts the keys shorter than `prefix` to the front. Returns the index after them. */
  #shortFirst(start: number, end: number, prefix: number): number {
    const order = this.#order;
    let begin = start;
    for (let i = start; i < end; i++) {
      if (this.#keys.length(this.#location(i)) >= prefix) continue;
      const short = order[i]!;
      order[i] = order[begin]!;
      order[begin] = short;
      begin += 1;
    }
    this.#insert(start, begin, 0);
    return begin;
  }

  /** Length of the prefix, up to `limit`, that the keys in [from, end) share with key `start`. */
  #shared(start: number, end: number, prefix: number, from: number, limit: number): number {
    spanOfStored(this.#keys, this.#location(start), this.#key);
    let shared = limit;
    for (let i = from; i < end && shared > prefix; i++) {
      shared = sharedWithStored(this.#key, this.#keys, this.#location(i), shared, prefix);
    }
    return shared;
  }

  #insert(start: number, end: number, prefix: number): void {
    const order = this.#order;
    for (let i = start + 1; i < end; i++) {
      const record = order[i]!;
      spanOfStored(this.#keys, this.#locations[record]!, this.#key);
      let at = i;
      for (; at > start; at--) {
        if (compareToStored(this.#key, this.#keys, this.#location(at - 1), prefix) > 0) break;
        order[at] = order[at - 1]!;
      }
      order[at] = record;
    }
  }
}
