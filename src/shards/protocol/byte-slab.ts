import { copyBytes } from "../../base/byte-writer.ts";
import type { ByteSpan } from "../../base/span.ts";
import { EMPTY_BYTES } from "../../proto/read.ts";

/** One allocation serves many copies, and is freed with the last of them. */
const SLAB_BYTES = 32 * 1024;
/** Larger copies get memory of their own, so that a slab is never mostly waste. */
const SHARED_BYTES_MAX = SLAB_BYTES / 4;

/** Makes short-lived copies. An ArrayBuffer for each would cost more than the rest of a put. */
export class ByteSlab {
  #slab: Uint8Array = EMPTY_BYTES;
  #usedBytes = 0;

  /** Returns a copy of a span, with `headBytes` before it for the caller to fill. */
  copy({ bytes, start, end }: ByteSpan, headBytes = 0): Uint8Array {
    const copy = this.#allocate(headBytes + end - start);
    copyBytes(bytes, start, end, copy, headBytes);
    return copy;
  }

  #allocate(length: number): Uint8Array {
    if (length > SHARED_BYTES_MAX) return new Uint8Array(length);
    if (this.#usedBytes + length > this.#slab.length) {
      this.#slab = new Uint8Array(SLAB_BYTES);
      this.#usedBytes = 0;
    }
    return this.#slab.subarray(this.#usedBytes, (this.#usedBytes += length));
  }
}
