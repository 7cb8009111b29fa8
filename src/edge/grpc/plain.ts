import { encodeConstantBlock } from "../../wire/h2/hpack/encoder.ts";
import type { HeaderList } from "../../wire/h2/types.ts";
import type { CallConnection, PlainRequest } from "./call.ts";
import type { PlainHandler } from "./core.ts";

/** Memory of a plain request besides its texts, bytes. */
const REQUEST_BYTES = 1024;

/** Longest path, method or authority of a plain request, characters. */
const PATH_MAX = 8192;

/** Reads a request that is not gRPC; null when the HTTP routes cannot answer it. */
export function readPlain(list: HeaderList): PlainRequest | null {
  const method = list.get(":method") ?? "";
  const path = list.get(":path") ?? "/";
  const authority = list.get(":authority") ?? list.get("host") ?? "";
  if (Math.max(method.length, path.length, authority.length) > PATH_MAX) return null;
  // A client that uses a gRPC content type gets a gRPC error, even if the subtype is wrong.
  if ((list.get("content-type") ?? "").startsWith("application/grpc")) return null;
  return { method, path, authority };
}

/** Memory charged for a request until it is answered, bytes. */
export function plainBytes({ method, path, authority }: PlainRequest): number {
  return REQUEST_BYTES + method.length + path.length + authority.length;
}

/** Lets the HTTP routes answer a complete request that came over HTTP/2. */
export function answerPlain(
  handler: PlainHandler,
  connection: CallConnection,
  streamId: number,
  request: PlainRequest,
): void {
  handler(request, (status, contentType, body) => {
    if (!connection.plainAnswered(streamId, request)) return;
    const block = encodeConstantBlock([
      [":status", String(status)],
      ["content-type", contentType],
      ["content-length", String(body.length)],
    ]);
    const bare = request.method === "HEAD" || body.length === 0;
    connection.h2.sendHeaders(streamId, block, bare);
    if (!bare) connection.h2.sendData(streamId, body, 0, body.length, true);
    connection.scheduleFlush();
  });
}
