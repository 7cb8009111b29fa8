import { ByteWriter } from "../../base/byte-writer.ts";
import type { Serve } from "./server.ts";

/** Collects a request body and passes it to `done`, or null if it exceeds `bytesMax`. */
export function wholeBody(
  bytesMax: number,
  done: (body: Uint8Array | null) => void,
): ReturnType<Serve> {
  // Use one buffer: a list of tiny chunks would need a hundred times their size in memory.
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
