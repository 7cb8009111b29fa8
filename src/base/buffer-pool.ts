// Reuses the memory that values pass through. See docs/design/storage.md#large-values.

import { assert } from "./assert.ts";
import { copyBytes } from "./byte-writer.ts";

/** The smallest size class. Even a small buffer costs a malloc, and time in a collection. */
const CAPACITY_MIN = 64;
/** The memory of a free buffer besides its bytes. */
export const BUFFER_OVERHEAD_BYTES = 256;
/** Each doubling of the size has 2^3 classes, so at most a ninth of a buffer is unused. */
const CLASS_BITS = 3;
/** A free buffer is dropped when it has not been needed for between one and two such intervals. */
export const TRIM_INTERVAL_MS = 2000;
/** The free memory of a pool outside a memory budget: a few values of the largest size. */
const FREE_BYTES_DEFAULT = 8 * 1024 * 1024;
/** What a returned buffer is filled with, if the pool overwrites. */
export const OVERWRITTEN = 0xdb;

interface SizeClass {
  /** The last buffer is taken first, because it is the most likely to be in the CPU's cache. */
  readonly free: ArrayBufferLike[];
  /** The first so many buffers of `free` were not taken since the last trim. */
  unneeded: number;
}

/**
 * A pool of buffers in size classes. A new buffer costs ten times as much as a copy into an old
 * one: the system must provide zeroed pages, and V8 answers such memory with full collections.
 *
 * A buffer has one owner, from `take` to `give`. An owner that cannot tell whether the buffer is
 * still in use does not give it back, and the garbage collector frees it.
 */
export class BufferPool {
  /** The memory of all free buffers, in bytes. */
  freeBytes = 0;
  /** For tests: `give` overwrites each buffer, so that a later use of it shows. */
  overwrites = false;
  readonly #freeBytesMax: number;
  /** By the capacity of their buffers. */
  readonly #classes = new Map<number, SizeClass>();
  /**
   * The free buffers of all size classes. The set detects a buffer that is returned twice, which
   * would later get two owners.
   */
  readonly #allFree = new Set<ArrayBufferLike>();
  #trimmedMs = 0;
  /** The bytes that found the pool full since the last trim. */
  #overflowBytes = 0;

  constructor(freeBytesMax = FREE_BYTES_DEFAULT) {
    this.#freeBytesMax = freeBytesMax;
  }

  /** Returns exactly `length` bytes. They may hold another client's data, until they are filled. */
  take(length: number): Uint8Array {
    if (length === 0 || length > this.#freeBytesMax) return new Uint8Array(length);
    const capacity = capacityFor(length);
    const sizeClass = this.#classOf(capacity);
    const reused = sizeClass.free.pop();
    if (reused === undefined) return new Uint8Array(new ArrayBuffer(capacity), 0, length);
    this.#allFree.delete(reused);
    sizeClass.unneeded = Math.min(sizeClass.unneeded, sizeClass.free.length);
    this.freeBytes -= capacity + BUFFER_OVERHEAD_BYTES;
    return new Uint8Array(reused, 0, length);
  }

  /** Like `take`, filled with `bytes[start, end)`. */
  copy(bytes: Uint8Array, start = 0, end = bytes.length): Uint8Array {
    const copy = this.take(end - start);
    copyBytes(bytes, start, end, copy, 0);
    return copy;
  }

  /** Takes back a result of `take`, or a view of its end. Nothing may use the bytes afterwards. */
  give(bytes: Uint8Array): void {
    const length = bytes.byteOffset + bytes.length;
    if (this.overwrites) new Uint8Array(bytes.buffer, 0, length).fill(OVERWRITTEN);
    if (length === 0 || length > this.#freeBytesMax) return;
    const { buffer } = bytes;
    const capacity = capacityFor(length);
    assert(buffer.byteLength === capacity, "buffer pool: this buffer was not taken from a pool");
    const { free } = this.#classOf(capacity);
    assert(!this.#allFree.has(buffer), "buffer pool: a buffer was given twice");
    if (this.freeBytes + capacity > this.#freeBytesMax) return this.#overflow(capacity);
    free.push(buffer);
    this.#allFree.add(buffer);
    this.freeBytes += capacity + BUFFER_OVERHEAD_BYTES;
  }

  /** Call regularly, with a monotonic time. Drops the buffers that the load no longer needs. */
  trim(nowMs: number): void {
    if (nowMs - this.#trimmedMs < TRIM_INTERVAL_MS) return;
    this.#trimmedMs = nowMs;
    this.#dropUnneeded();
  }

  /** A pool that stays full has buffers of the wrong sizes, so it trims itself. */
  #overflow(capacity: number): void {
    this.#overflowBytes += capacity + BUFFER_OVERHEAD_BYTES;
    if (this.#overflowBytes > this.#freeBytesMax) this.#dropUnneeded();
  }

  #dropUnneeded(): void {
    this.#overflowBytes = 0;
    for (const [capacity, sizeClass] of this.#classes) {
      for (const buffer of sizeClass.free.splice(0, sizeClass.unneeded))
        this.#allFree.delete(buffer);
      this.freeBytes -= sizeClass.unneeded * (capacity + BUFFER_OVERHEAD_BYTES);
      sizeClass.unneeded = sizeClass.free.length;
    }
  }

  #classOf(capacity: number): SizeClass {
    let sizeClass = this.#classes.get(capacity);
    if (sizeClass === undefined) {
      sizeClass = { free: [], unneeded: 0 };
      this.#classes.set(capacity, sizeClass);
    }
    return sizeClass;
  }
}

/** Rounds `length` up to its size class. */
function capacityFor(length: number): number {
  if (length <= CAPACITY_MIN) return CAPACITY_MIN;
  const step = 1 << (31 - Math.clz32(length) - CLASS_BITS);
  return (length + step - 1) & -step;
}
