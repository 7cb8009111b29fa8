import { assert } from "./assert.ts";
import { SMALL_ARRAY_BYTES } from "./span.ts";
import { VARINT_BYTES_MAX, writePair, writeVarint } from "./varint.ts";

export { varintSize } from "./varint.ts";

/** A size that most replies stay below. */
const CAPACITY_INITIAL_BYTES = 4096;
/** `reset` drops a buffer larger than this, because huge messages are rare. */
const KEPT_BYTES_MAX = 1024 * 1024;

/**
 * A growable buffer for encoding messages. `reset` normally reuses the memory, so it invalidates
 * earlier views of `bytes`.
 */
export class ByteWriter {
  /** The buffer; valid up to `length`. Replaced when it grows. */
  bytes: Uint8Array<ArrayBuffer>;
  length = 0;

  constructor(capacityBytes = CAPACITY_INITIAL_BYTES) {
    this.bytes = new Uint8Array(capacityBytes);
  }

  reset(): void {
    if (this.bytes.length > KEPT_BYTES_MAX) this.bytes = new Uint8Array(CAPACITY_INITIAL_BYTES);
    this.length = 0;
  }

  /** Ensures capacity for `count` more bytes. */
  reserve(count: number): void {
    const needed = this.length + count;
    if (needed > this.bytes.length) this.#grow(needed);
  }

  #grow(needed: number): void {
    const grown = new Uint8Array(Math.max(needed, this.bytes.length * 2));
    grown.set(this.bytes.subarray(0, this.length));
    this.bytes = grown;
  }

  byte(value: number): void {
    this.reserve(1);
    this.bytes[this.length] = value;
    this.length += 1;
  }

  /** An unsigned varint; `value` is a safe integer and not negative. */
  varint(value: number): void {
    // Most values are small, and V8 inlines only short functions.
    if (value <= 0x7f) this.byte(value);
    else this.#longVarint(value);
  }

  #longVarint(value: number): void {
    this.reserve(VARINT_BYTES_MAX);
    this.length = writeVarint(value, this.bytes, this.length);
  }

  /** An unsigned 64-bit varint given as two unsigned 32-bit halves. */
  varint64(high: number, low: number): void {
    this.reserve(VARINT_BYTES_MAX);
    this.length = writePair(low, high, this.bytes, this.length);
  }

  /** Appends all of `source`. */
  all(source: Uint8Array): void {
    this.reserve(source.length);
    this.bytes.set(source, this.length);
    this.length += source.length;
  }

  /** Copies `source[start, end)`. */
  raw(source: Uint8Array, start: number, end: number): void {
    const count = end - start;
    this.reserve(count);
    copyBytes(source, start, end, this.bytes, this.length);
    this.length += count;
  }
}

/**
 * `Buffer.prototype.copy` works on any Uint8Array. It is twice as fast as `set` with a subarray,
 * and six times as fast on shared memory, where `set` copies byte by byte.
 */
const { copy } = Buffer.prototype;

/** Copies `source[start, end)` to `target` at `at`. The bytes must fit. */
export function copyBytes(
  source: Uint8Array,
  start: number,
  end: number,
  target: Uint8Array,
  at: number,
): void {
  // Otherwise the copy would be cut off silently.
  assert(at + end - start <= target.length, "copyBytes: target too small");
  // A small array must not reach the native copy. Up to 40 bytes, the loop is also faster.
  if (end - start <= SMALL_ARRAY_BYTES) {
    for (let i = start, to = at; i < end; i += 1, to += 1) target[to] = source[i]!;
    return;
  }
  copy.call(source, target, at, start, end);
}
