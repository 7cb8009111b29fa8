import { copyBytes } from "../../base/byte-writer.ts";

/** V8 allocates typed arrays up to this size on its heap. A larger one costs about 1 µs. */
const OWN_BYTES_MAX = 64;
const SLAB_BYTES = 64 * 1024;
/** Longer copies get their own array. */
const POOLED_BYTES_MAX = 4096;

/** Copies byte ranges. Small copies are allocated from a shared slab and never overlap. */
export class SlabCopier {
  #slab = new Uint8Array(0);
  #used = 0;

  /** A copy of `source[start, end)`. */
  copy(source: Uint8Array, start: number, end: number): Uint8Array {
    const length = end - start;
    if (length <= OWN_BYTES_MAX || length > POOLED_BYTES_MAX) {
      const own = new Uint8Array(length);
      copyBytes(source, start, end, own, 0);
      return own;
    }
    if (this.#used + length > this.#slab.length) {
      this.#slab = new Uint8Array(SLAB_BYTES);
      this.#used = 0;
    }
    const from = this.#used;
    this.#used += length;
    copyBytes(source, start, end, this.#slab, from);
    return this.#slab.subarray(from, this.#used);
  }
}
