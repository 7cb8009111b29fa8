// Compares the values of rows for a merge sort, without reading them for most comparisons.
//
// This is offset-value coding (Conner, 1977). Values are cut into words. The code of a row says
// where it first differs from the row before it in its sorted run, and has its word there:
//
//   value        code
//   app web 001  word 0 is "app"   (the first row of a run differs at once)
//   app web 007  word 2 is "007"
//   app www 002  word 1 is "www"
//
// Invariant: the two rows that a merge compares have codes relative to the row that it took last.
// So different codes decide the order, and only equal codes make it read the values.

import type { ByteSpan } from "../../../base/span.ts";

/** A code must fit exactly into a number. Three bytes leave room for offsets beyond 1 GiB. */
const WORD_BYTES = 3;
/** A digit of a word is a byte plus one, or 0 after the end of the value. */
const DIGITS = 257;
const WORDS = DIGITS ** WORD_BYTES;
const OFFSETS = Math.floor(Number.MAX_SAFE_INTEGER / WORDS);
/** The code of a row that has not been read yet. */
const UNREAD = -1;
/** The code of a row that equals the one before it. Lower codes come first. */
const EQUAL = 0;
/** Long values are compared natively, in blocks of this size. */
const BLOCK_BYTES = 256;

/** The order of one `SlicedSort` by value. It takes 8 bytes for each row. */
export class ValueOrder {
  readonly #codes: Float64Array;
  readonly #isDescending: boolean;
  readonly #read: (row: number) => ByteSpan;

  /** If `read` throws, the comparison can be repeated. */
  constructor(rows: number, isDescending: boolean, read: (row: number) => ByteSpan) {
    this.#codes = new Float64Array(rows).fill(UNREAD);
    this.#isDescending = isDescending;
    this.#read = read;
  }

  /** Compares the next rows of two runs. The merge must then take the first, or `left` on a tie. */
  compare(left: number, right: number): number {
    const code = this.#codeOf(left);
    const difference = code - this.#codeOf(right);
    if (difference !== 0 || code === EQUAL) return difference;
    const a = this.#read(left);
    const b = this.#read(right);
    const equalWords = OFFSETS - Math.floor(code / WORDS);
    const at = firstDifference(a, b, equalWords * WORD_BYTES);
    if (at === null) {
      this.#codes[right] = EQUAL;
      return 0;
    }
    const leftCode = this.#codeAt(a, at);
    const rightCode = this.#codeAt(b, at);
    if (leftCode < rightCode) this.#codes[right] = rightCode;
    else this.#codes[left] = leftCode;
    return leftCode - rightCode;
  }

  #codeOf(row: number): number {
    if (this.#codes[row] === UNREAD) this.#codes[row] = this.#codeAt(this.#read(row), 0);
    return this.#codes[row]!;
  }

  /** The code for the word that has byte `at` of a value. */
  #codeAt({ bytes, start, end }: ByteSpan, at: number): number {
    const offset = Math.floor(at / WORD_BYTES);
    const wordStart = start + offset * WORD_BYTES;
    let word = 0;
    for (let i = wordStart; i < wordStart + WORD_BYTES; i += 1) {
      word = word * DIGITS + (i < end ? bytes[i]! + 1 : 0);
    }
    return (OFFSETS - 1 - offset) * WORDS + (this.#isDescending ? WORDS - 1 - word : word);
  }
}

/** Where two values first differ, or null if they are equal. They are equal before `from`. */
function firstDifference(a: ByteSpan, b: ByteSpan, from: number): number | null {
  const length = Math.min(a.end - a.start, b.end - b.start);
  let at = Math.min(from, length);
  while (at + BLOCK_BYTES <= length && isBlockEqual(a, b, at)) at += BLOCK_BYTES;
  while (at < length && a.bytes[a.start + at] === b.bytes[b.start + at]) at += 1;
  return at === length && a.end - a.start === b.end - b.start ? null : at;
}

/** A block is too large for V8's heap, whose arrays must not reach the native comparison. */
function isBlockEqual(a: ByteSpan, b: ByteSpan, at: number): boolean {
  const aStart = a.start + at;
  const bStart = b.start + at;
  return (
    compare.call(a.bytes, b.bytes, bStart, bStart + BLOCK_BYTES, aStart, aStart + BLOCK_BYTES) === 0
  );
}

/** It accepts any Uint8Array (docs/design/process.md#garbage-collection). */
const { compare } = Buffer.prototype;
