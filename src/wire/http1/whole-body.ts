import { ByteWriter } from "../../base/byte-writer.ts";
import type { Serve } from "./server.ts";

/**
 * Collects a body of at most `bytesMax`; `done` gets it when it is complete, or null when it is
 * longer.
 */
export function wholeBody(
  bytesMax: number,
  done: (body: Uint8Array | null) => void,
): ReturnType<Serve> {
  // One buffer: a list of tiny chunks would take a hundred times their bytes.
  const body = new ByteWriter();
  let bytes = 0;
  return {
    onBody: (chunk, start, end) => {
      bytes += end - start;
      if (bytes <= bytesMax) body.raw(chunk, start, end);
    },
    onEnd: () => done(bytes > bytesMax ? null : body.bytes.slice(0, bytes)),
  };
}
