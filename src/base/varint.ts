/** Protobuf varint encoding. The decoder for untrusted input is in proto/read.ts. */
import { assert } from "./assert.ts";

/** The longest varint: 64 bits, 7 per byte. */
export const VARINT_BYTES_MAX = 10;
const TWO_32 = 2 ** 32;
const TWO_53 = 2 ** 53;
const TWO_56 = 1n << 56n;
const TWO_63 = 1n << 63n;

/** Bytes that `writeVarint(n)` writes: 1 to 10 (always 10 for a negative n). */
export function varintSize(n: number): number {
  if (n < 0x80) return n < 0 ? 10 : 1;
  if (n < 0x4000) return 2;
  if (n < 0x20_0000) return 3;
  if (n < 0x1000_0000) return 4;
  if (n < 2 ** 35) return 5;
  if (n < 2 ** 42) return 6;
  return n < 2 ** 49 ? 7 : 8;
}

/**
 * Writes an integer of -2^53 to 2^53 as a varint (64-bit two's complement when negative) and
 * returns the end. @throws AssertionError for other numbers.
 */
export function writeVarint(n: number, into: Uint8Array, at: number): number {
  if (n >= 0) {
    if (n < 0x80) {
      into[at] = n;
      return at + 1;
    }
    if (n < 0x4000) {
      into[at] = n | 0x80;
      into[at + 1] = n >> 7;
      return at + 2;
    }
    if (n < TWO_32) return writeUint32(n, into, at);
  }
  assert(n >= -TWO_53 && n <= TWO_53, "number out of the exact range");
  const high = Math.floor(n / TWO_32);
  return writePair(n - high * TWO_32, high, into, at);
}

function writeUint32(n: number, into: Uint8Array, start: number): number {
  let at = start;
  let rest = n >>> 0;
  while (rest >= 0x80) {
    into[at++] = rest | 0x80;
    rest >>>= 7;
  }
  into[at++] = rest;
  return at;
}

/** Writes the varint of high × 2^32 + low; both are taken modulo 2^32. */
export function writePair(low: number, high: number, into: Uint8Array, start: number): number {
  let at = start;
  let lo = low >>> 0;
  let hi = high >>> 0;
  while (hi !== 0) {
    into[at++] = lo | 0x80;
    lo = ((lo >>> 7) | (hi << 25)) >>> 0;
    hi >>>= 7;
  }
  return writeUint32(lo, into, at);
}

/** Bytes that `writeVarint64(v)` writes. -2^63 <= v < 2^64. */
export function varint64Size(v: bigint): number {
  const n = Number(v);
  if (n < 0) return 10;
  // Below 2^53 the number is exact; above, rounding could reach the next size.
  if (n < TWO_53) return varintSize(n);
  if (v < TWO_56) return 8;
  return v < TWO_63 ? 9 : 10;
}

/** Writes an integer of 64 bits as a varint and returns the end. -2^63 <= v < 2^64. */
export function writeVarint64(v: bigint, into: Uint8Array, at: number): number {
  const n = Number(v);
  if (n >= 0 && n < TWO_53) return writeVarint(n, into, at);
  const low = Number(BigInt.asUintN(32, v));
  // n is off by at most 2^10, far less than 2^32, so rounding gives the exact high half.
  return writePair(low, Math.round((n - low) / TWO_32), into, at);
}
