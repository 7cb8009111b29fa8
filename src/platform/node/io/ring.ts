// A queue of records in shared memory, from one thread to one other thread.
//
//   | head, tail, flag | kind id amount length | payload … | kind id amount length | … | wrap |
//
// `head` and `tail` count the bytes that were read and written, modulo 2^32.
// Invariant: a record is contiguous. One that does not fit at the end follows a wrap marker.

import { assert } from "../../../base/assert.ts";
import { copyBytes } from "../../../base/byte-writer.ts";

/** The indexes of the control words. Each has a cache line of its own. */
const HEAD = 0;
const TAIL = 16;
const WANTS_SPACE = 32;
const CONTROL_BYTES = 192;
/** Also the alignment of records, so that a wrap marker always fits. */
const HEADER_BYTES = 16;
const WRAP = -1;
/** Above this size, `set` is slower than `fill`: it copies to shared memory byte by byte. */
const SET_BYTES_MAX = 128;

/** Allocates a ring. `capacityBytes` is a power of two, and at least twice the largest record. */
export function ringMemory(capacityBytes: number): SharedArrayBuffer {
  assert(Number.isInteger(Math.log2(capacityBytes)), "a ring's size is a power of two");
  return new SharedArrayBuffer(CONTROL_BYTES + capacityBytes);
}

function recordBytes(payloadBytes: number): number {
  return (2 * HEADER_BYTES - 1 + payloadBytes) & -HEADER_BYTES;
}

/** The writing end of a ring. */
export class RingWriter {
  readonly #control: Int32Array;
  readonly #words: Int32Array;
  readonly #bytes: Buffer;
  #tail = 0;
  /** The reader's position when it was last loaded. */
  #head = 0;

  constructor(memory: SharedArrayBuffer) {
    this.#control = new Int32Array(memory);
    this.#words = new Int32Array(memory, CONTROL_BYTES);
    this.#bytes = Buffer.from(memory, CONTROL_BYTES);
  }

  /** The size of the largest payload that `write` accepts. */
  get payloadBytesMax(): number {
    return this.#bytes.length / 2 - HEADER_BYTES;
  }

  /** Appends a record of three 32-bit integers and a payload. False if the ring is too full. */
  write(kind: number, id: number, amount: number, payload?: Uint8Array): boolean {
    const capacity = this.#bytes.length;
    const length = payload?.length ?? 0;
    const size = recordBytes(length);
    assert(2 * size <= capacity, "a record is too large for its ring");
    let at = this.#tail & (capacity - 1);
    const skipped = at + size > capacity ? capacity - at : 0;
    const tail = (this.#tail + skipped + size) | 0;
    if (!this.#reaches(tail) && !this.#reachesNow(tail)) {
      // The reader may have finished just before it could see the flag, so look once more.
      Atomics.store(this.#control, WANTS_SPACE, 1);
      if (!this.#reachesNow(tail)) return false;
    }
    const words = this.#words;
    if (skipped > 0) {
      words[at >> 2] = WRAP;
      at = 0;
    }
    words[at >> 2] = kind;
    words[(at >> 2) + 1] = id;
    words[(at >> 2) + 2] = amount;
    words[(at >> 2) + 3] = length;
    const start = at + HEADER_BYTES;
    if (length > SET_BYTES_MAX) this.#bytes.fill(payload!, start, start + length);
    else if (length > 0) this.#bytes.set(payload!, start);
    this.#tail = tail;
    Atomics.store(this.#control, TAIL, tail);
    return true;
  }

  /** After a failed `write`, blocks the thread until the reader has made space. */
  waitForSpace(): void {
    Atomics.wait(this.#control, WANTS_SPACE, 1);
  }

  /** A number that changes whenever the reader has finished a record. */
  readerPosition(): number {
    return Atomics.load(this.#control, HEAD);
  }

  #reaches(tail: number): boolean {
    return ((tail - this.#head) | 0) <= this.#bytes.length;
  }

  #reachesNow(tail: number): boolean {
    this.#head = Atomics.load(this.#control, HEAD);
    return this.#reaches(tail);
  }
}

/** A record that is being read. It is valid only during the call that receives it. */
export interface RingRecord {
  readonly kind: number;
  readonly id: number;
  readonly amount: number;
  /** The payload's size in bytes. */
  readonly length: number;
  /** Copies the payload to the start of `target`, and returns `target`. */
  copyTo(target: Uint8Array): Uint8Array;
}

/** The reading end of a ring. */
export class RingReader implements RingRecord {
  kind = 0;
  id = 0;
  amount = 0;
  length = 0;
  readonly #control: Int32Array;
  readonly #words: Int32Array;
  readonly #bytes: Buffer;
  #head = 0;
  #start = 0;

  constructor(memory: SharedArrayBuffer) {
    this.#control = new Int32Array(memory);
    this.#words = new Int32Array(memory, CONTROL_BYTES);
    this.#bytes = Buffer.from(memory, CONTROL_BYTES);
  }

  /**
   * Passes on the records that are in the ring now, so that a fast writer cannot hold up the event
   * loop. Returns true if a write has failed for lack of space, and should be tried again.
   */
  read(receive: (record: RingRecord) => void): boolean {
    const words = this.#words;
    const capacity = this.#bytes.length;
    const tail = Atomics.load(this.#control, TAIL);
    if (this.#head === tail) return false;
    while (this.#head !== tail) {
      let at = this.#head & (capacity - 1);
      if (words[at >> 2] === WRAP) {
        this.#head = (this.#head + capacity - at) | 0;
        at = 0;
      }
      this.kind = words[at >> 2]!;
      this.id = words[(at >> 2) + 1]!;
      this.amount = words[(at >> 2) + 2]!;
      this.length = words[(at >> 2) + 3]!;
      this.#start = at + HEADER_BYTES;
      this.#head = (this.#head + recordBytes(this.length)) | 0;
      receive(this);
      Atomics.store(this.#control, HEAD, this.#head);
    }
    if (Atomics.exchange(this.#control, WANTS_SPACE, 0) === 0) return false;
    Atomics.notify(this.#control, WANTS_SPACE);
    return true;
  }

  /** A number that changes whenever the writer has added a record. */
  writerPosition(): number {
    return Atomics.load(this.#control, TAIL);
  }

  copyTo(target: Uint8Array): Uint8Array {
    copyBytes(this.#bytes, this.#start, this.#start + this.length, target, 0);
    return target;
  }
}
