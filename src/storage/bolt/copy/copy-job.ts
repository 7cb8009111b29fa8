// What the main thread and the copier thread share: a list of values, and the space for them.
//
//   | count | main sub start end offset readBytes isLeaf checksum isCopied | … | values |
//
// Nothing pins the leaves, so the thread may read a reused page, or even another file.
// Invariant: it copies a value only if the checksum and the length match. In a leaf that it reads
// whole, the revision must match too.

import { copyBytes } from "../../../base/byte-writer.ts";
import { COPY_BYTES_MAX, COPY_VALUES_MAX } from "../../backend/backend.ts";
import { pageChecksum } from "../checksums/page-checksum.ts";
import { valueChecksum } from "../checksums/value-checksum.ts";
import {
  elementAt,
  leafKeyBytes,
  leafKeyStart,
  leafValueBytes,
  pageCount,
} from "../pages/format.ts";
import { mainAt, subAt } from "../pages/revision-key.ts";

/** The fields of a value's record. */
export const Field = {
  main: 0,
  sub: 1,
  /** The value's place in `CopyJob.bytes`. */
  start: 2,
  end: 3,
  /** The part of the file to read; 0 bytes skip the value. */
  offset: 4,
  readBytes: 5,
  /** 1 if that part is a leaf of one page, and 0 if it is the value alone. */
  isLeaf: 6,
  checksum: 7,
  isCopied: 8,
} as const;
const RECORD_WORDS = 9;
const WORDS = 1 + RECORD_WORDS * COPY_VALUES_MAX;

/** The size of a job's memory. */
export const JOB_BYTES = 8 * WORDS + COPY_BYTES_MAX;
/** The size of the scratch buffer of `CopyJob.run`: the largest page that bbolt uses. */
export const LEAF_BYTES_MAX = 64 * 1024;

/** Fills the start of `target` from the file. It need not report an error or a short read. */
export type ReadLeaf = (target: Uint8Array, bytes: number, offset: number) => void;

/** A view of a job's memory, in either thread. */
export class CopyJob {
  readonly memory: ArrayBufferLike;
  readonly bytes: Uint8Array;
  readonly #words: Float64Array;

  constructor(memory: ArrayBufferLike) {
    this.memory = memory;
    this.#words = new Float64Array(memory, 0, WORDS);
    this.bytes = new Uint8Array(memory, 8 * WORDS);
  }

  get count(): number {
    return this.#words[0]!;
  }

  set count(count: number) {
    this.#words[0] = count;
  }

  get(value: number, field: number): number {
    return this.#words[1 + value * RECORD_WORDS + field]!;
  }

  set(value: number, field: number, word: number): void {
    this.#words[1 + value * RECORD_WORDS + field] = word;
  }

  /** The copier's work. It leaves any problem to the main thread, which reads the value again. */
  run(read: ReadLeaf, scratch: Uint8Array): void {
    let part = scratch;
    let heldOffset = -1;
    let heldChecksum = -1;
    for (let value = 0; value < this.count; value += 1) {
      const readBytes = this.get(value, Field.readBytes);
      if (readBytes === 0 || readBytes > scratch.length) continue;
      const isLeaf = this.get(value, Field.isLeaf) === 1;
      if (this.get(value, Field.offset) !== heldOffset) {
        heldOffset = this.get(value, Field.offset);
        if (part.length !== readBytes) part = scratch.subarray(0, readBytes);
        read(part, readBytes, heldOffset);
        heldChecksum = isLeaf ? pageChecksum(part) : valueChecksum(part);
      }
      if (heldChecksum !== this.get(value, Field.checksum)) continue;
      if (isLeaf) this.#copyFromLeaf(value, part);
      else this.#copy(value, part, 0, part.length);
    }
  }

  #copyFromLeaf(value: number, leaf: Uint8Array): void {
    for (let index = 0; index < pageCount(leaf, 0); index += 1) {
      const element = elementAt(0, index);
      const key = leafKeyStart(leaf, element);
      if (mainAt(leaf, key) !== this.get(value, Field.main)) continue;
      if (subAt(leaf, key) !== this.get(value, Field.sub)) continue;
      const start = key + leafKeyBytes(leaf, element);
      return this.#copy(value, leaf, start, start + leafValueBytes(leaf, element));
    }
  }

  #copy(value: number, bytes: Uint8Array, start: number, end: number): void {
    const at = this.get(value, Field.start);
    if (end - start !== this.get(value, Field.end) - at) return;
    copyBytes(bytes, start, end, this.bytes, at);
    this.set(value, Field.isCopied, 1);
  }
}
