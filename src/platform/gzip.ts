/** The decompressed bytes, or the reason for the failure. */
export type Unpacked = Uint8Array | "corrupt" | "tooLarge";

/** gzip on the calling thread, for data so small that it takes at most milliseconds. */
export interface Gzip {
  /** Decompresses `bytes[start, end)` to at most `maxBytes`; allocates hardly more than that. */
  unpack(bytes: Uint8Array, start: number, end: number, maxBytes: number): Unpacked;
  /** Compresses `bytes[start, end)`. */
  pack(bytes: Uint8Array, start: number, end: number): Uint8Array;
}
