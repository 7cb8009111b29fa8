import { encodeConstantBlock } from "../h2/hpack/encoder.ts";
import { encodeGrpcMessage } from "./status.ts";

const GRPC_CONTENT_TYPE = "application/grpc";

/**
 * How many encoded error trailers are cached. The server has few different texts, but clients can
 * cause many.
 */
const CACHED_BLOCKS_MAX = 512;
/** Longer error texts come from hostile input and are not cached. */
const CACHED_TEXT_MAX = 256;

/** The header block of a reply that has messages. */
export function headerBlock(contentType: string, encoding: string | null): Uint8Array {
  const fields: [string, string][] = [
    [":status", "200"],
    ["content-type", contentType],
  ];
  if (encoding !== null) fields.push(["grpc-encoding", encoding]);
  return encodeConstantBlock(fields);
}

/** The header block of a usual reply: plain gRPC, not compressed. */
export const PLAIN_HEADER_BLOCK: Uint8Array = headerBlock(GRPC_CONTENT_TYPE, null);

/** The trailers of a successful call. */
export const OK_TRAILER_BLOCK: Uint8Array = encodeConstantBlock([["grpc-status", "0"]]);

/** Makes the blocks that end calls with an error, and caches them by code and message. */
export class StatusBlocks {
  readonly #trailers = new Map<string, Uint8Array>();
  readonly #aborts = new Map<string, Uint8Array>();

  /** Trailers for a call whose headers were sent. */
  trailers(code: number, message: string): Uint8Array {
    return this.#cached(this.#trailers, `${code} ${message}`, () => statusFields(code, message));
  }

  /**
   * The only block of a reply without messages, header and trailers in one (gRPC over HTTP/2,
   * "Trailers-Only").
   */
  trailersOnly(code: number, message: string, httpStatus = 200): Uint8Array {
    return this.#cached(this.#aborts, `${httpStatus} ${code} ${message}`, () => [
      [":status", String(httpStatus)],
      ["content-type", GRPC_CONTENT_TYPE],
      ...statusFields(code, message),
    ]);
  }

  #cached(
    cache: Map<string, Uint8Array>,
    key: string,
    fields: () => readonly (readonly [string, string])[],
  ): Uint8Array {
    const known = cache.get(key);
    if (known !== undefined) return known;
    const block = encodeConstantBlock(fields());
    if (key.length > CACHED_TEXT_MAX) return block;
    if (cache.size >= CACHED_BLOCKS_MAX) cache.clear();
    // Copy the key: a sliced string would retain the whole header, which may be megabytes.
    cache.set(Buffer.from(key).toString(), block);
    return block;
  }
}

function statusFields(code: number, message: string): readonly (readonly [string, string])[] {
  return [
    ["grpc-status", String(code)],
    ["grpc-message", encodeGrpcMessage(message)],
  ];
}
