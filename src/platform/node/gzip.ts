import type { Gzip, Unpacked } from "../gzip.ts";

/** The fastest level, as this runs on the event loop; text still becomes 3 to 5 times smaller. */
const LEVEL = 1;

/** Few clients compress, and the module takes most of a MiB. */
const zlib = () => process.getBuiltinModule("node:zlib");

/** gzip by zlib on the calling thread, for data so small that it takes at most milliseconds. */
export class NodeGzip implements Gzip {
  /** Decompresses `bytes[start, end)`; stops when the result becomes longer than `maxBytes`. */
  unpack(bytes: Uint8Array, start: number, end: number, maxBytes: number): Unpacked {
    try {
      // zlib does not accept a limit of 0, and an empty message is within it.
      return zlib().gunzipSync(bytes.subarray(start, end), {
        maxOutputLength: Math.max(maxBytes, 1),
      });
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      return code === "ERR_BUFFER_TOO_LARGE" ? "tooLarge" : "corrupt";
    }
  }

  /** Compresses `bytes[start, end)`. */
  pack(bytes: Uint8Array, start: number, end: number): Uint8Array {
    return zlib().gzipSync(bytes.subarray(start, end), { level: LEVEL });
  }
}
