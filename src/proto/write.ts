import { assert } from "../base/assert.ts";
import { varintSize, writeVarint } from "../base/varint.ts";
import { type Cursor, malformed, tooDeep } from "./cursor.ts";

/** Up to this length, a loop copies faster than `set` (measured). */
const SHORT_COPY_BYTES = 24;

const UTF8 = new TextEncoder();

/** Writes a tag, field number × 8 + wire type, and returns the end. */
export function writeTag(field: number, wireType: number, into: Uint8Array, at: number): number {
  return writeVarint(field * 8 + wireType, into, at);
}

/**
 * Copies the next `length` bytes of the cursor to `into` at `at`, moves the cursor past them and
 * returns the end in `into`. The two do not overlap. @throws ProtoError when they are not there.
 */
export function copyBytes(from: Cursor, length: number, into: Uint8Array, at: number): number {
  if (length > from.end - from.pos) malformed();
  const { bytes, pos } = from;
  from.pos = pos + length;
  if (length <= SHORT_COPY_BYTES) {
    for (let i = 0; i < length; i++) into[at + i] = bytes[pos + i] as number;
  } else {
    into.set(bytes.subarray(pos, pos + length), at);
  }
  return at + length;
}

/** Bytes of a length prefix of `length` and what follows it. */
export function delimitedSize(length: number): number {
  return varintSize(length) + length;
}

/** Writes `bytes` with their length before them and returns the end. */
export function writeBytes(bytes: Uint8Array, into: Uint8Array, start: number): number {
  const length = bytes.length;
  const at = writeVarint(length, into, start);
  if (length <= SHORT_COPY_BYTES) {
    for (let i = 0; i < length; i++) into[at + i] = bytes[i] as number;
  } else {
    into.set(bytes, at);
  }
  return at + length;
}

/** Bytes of `text` in UTF-8; a lone surrogate counts as the U+FFFD that is written for it. */
export function textSize(text: string): number {
  const length = text.length;
  let size = length;
  for (let i = 0; i < length; i++) {
    const unit = text.charCodeAt(i);
    if (unit < 0x80) continue;
    if (unit < 0x800) {
      size += 1;
      continue;
    }
    size += 2;
    if (unit >= 0xd800 && unit < 0xdc00 && i + 1 < length) {
      const next = text.charCodeAt(i + 1);
      // A surrogate pair takes four bytes, which are all counted by now.
      if (next >= 0xdc00 && next < 0xe000) i++;
    }
  }
  return size;
}

/** Writes `text` as UTF-8 with its length before it and returns the end. */
export function writeText(text: string, into: Uint8Array, start: number): number {
  const size = textSize(text);
  const at = writeVarint(size, into, start);
  if (size === text.length && size <= SHORT_COPY_BYTES) {
    for (let i = 0; i < size; i++) into[at + i] = text.charCodeAt(i);
  } else {
    UTF8.encodeInto(text, into.subarray(at, at + size));
  }
  return at + size;
}

/** Asserts that the encoded message fit. JavaScript silently ignores out-of-bounds writes. */
export function finish(into: Uint8Array, at: number): number {
  assert(at <= into.length, "encoded message does not fit");
  return at;
}

/**
 * Levels of recursive fields an encoder accepts. Smaller than what decoders accept, as encoders
 * recurse on the machine stack; a txn nested deeper is answered with an error by the service.
 */
export const ENCODE_DEPTH_MAX = 1_000;

/**
 * Sizes of nested messages in the order in which they will be written, so that a recursive message
 * is measured once and not once per level.
 */
export class SizeTape {
  readonly sizes: number[] = [];
  depth = 0;
  #next = 0;

  /** Reserves a slot that `set` fills in later. */
  reserve(): number {
    return this.sizes.push(0) - 1;
  }

  /** Records a size and returns the bytes it takes with its length prefix. */
  set(slot: number, size: number): number {
    this.sizes[slot] = size;
    return delimitedSize(size);
  }

  /** The next size in writing order. */
  take(): number {
    return this.sizes[this.#next++] as number;
  }

  /** Goes one recursive field deeper. @throws ProtoError beyond ENCODE_DEPTH_MAX. */
  down(): void {
    if (++this.depth > ENCODE_DEPTH_MAX) tooDeep();
  }

  up(): void {
    this.depth -= 1;
  }
}
