/** The free buffers of each size take at most this much: one full window of a connection. */
const FREE_BYTES_MAX = 1024 * 1024;
/** Bounds the free small buffers, whose objects take more memory than their bytes. */
const FREE_COUNT_MAX = 64;

/** Reuses buffers. Their sizes are powers of two, so a short write never pins a large buffer. */
export class WriteBufferPool {
  readonly #free: ArrayBufferLike[][] = Array.from({ length: 32 }, () => []);

  /** A buffer of `length` bytes, at least 1, with any content. */
  take(length: number): Uint8Array {
    const power = powerFor(length);
    return Buffer.from(this.#free[power]!.pop() ?? new ArrayBuffer(2 ** power), 0, length);
  }

  /** Takes back a result of `take`. */
  give({ buffer, length }: Uint8Array): void {
    const free = this.#free[powerFor(length)]!;
    if (free.length < Math.min(FREE_COUNT_MAX, FREE_BYTES_MAX / buffer.byteLength))
      free.push(buffer);
  }
}

function powerFor(length: number): number {
  return 32 - Math.clz32(length - 1);
}
