import http from "node:http";
import https from "node:https";
import { Readable } from "node:stream";
import { urlToHttpOptions } from "node:url";
import { ChunkQueue } from "../../base/chunk-queue.ts";
import type { TlsOptions } from "../../client/platform.ts";
import { httpsOptions } from "../../client/tls.ts";
import type { Endpoint } from "../../client/transport/endpoint.ts";

/** A body is written in pieces, because with TLS only a finished write counts as traffic. */
const PIECE_BYTES = 64 * 1024;

/** Node's request options. `timeout` limits the time without any traffic, in ms. */
export interface HttpOptions extends Pick<
  http.RequestOptions,
  "method" | "path" | "headers" | "auth" | "signal" | "timeout"
> {
  /** Used only if the server's address asks for TLS. */
  readonly tls?: TlsOptions | undefined;
  /** From `proxyAgent`. It replaces `tls`, and a reused connection calls no `onConnect`. */
  readonly agent?: http.Agent;
  readonly body?: string | Uint8Array | undefined;
  readonly responseBytesMax?: number;
  /** From this call on, the server may have received the request. */
  readonly onConnect?: () => void;
  /** Gets the response as soon as its head has arrived, with an empty body. */
  readonly onHead?: (head: HttpAnswer) => void;
}

/** A response of any status. */
export interface HttpAnswer {
  readonly status: number;
  readonly headers: http.IncomingHttpHeaders;
  readonly body: Buffer;
}

/**
 * Makes one HTTP/1.1 request, by default on a new connection, and verifies certificates as the
 * client library does. Follows no redirect. @throws Error unless the whole response arrives.
 */
export async function sendHttp(server: URL | Endpoint, options: HttpOptions): Promise<HttpAnswer> {
  const { tls = {}, body, responseBytesMax = Infinity, onConnect, onHead, ...given } = options;
  const isSecure = server instanceof URL ? server.protocol === "https:" : server.tls;
  const all = { ...addressOf(server), agent: false, ...(isSecure && httpsOptions(tls)), ...given };
  const response = await new Promise<http.IncomingMessage>((resolve, reject) => {
    const request = (isSecure ? https : http).request(all, resolve).on("error", reject);
    request.on("timeout", () =>
      request.destroy(Object.assign(new Error("timed out"), { code: "ETIMEDOUT" })),
    );
    // Node reports no error if the server answers with an upgrade.
    request.on("close", () => reject(new Error("the connection was closed without a response")));
    if (body instanceof Uint8Array && body.length > PIECE_BYTES) {
      request.setHeader("content-length", body.length);
      Readable.from(piecesOf(body)).pipe(request);
    } else request.end(body);
    request.on("socket", (socket) => {
      if (request.reusedSocket) return;
      // A socket whose certificate was refused is already destroyed.
      socket.once(isSecure ? "secureConnect" : "connect", () => socket.destroyed || onConnect?.());
    });
  });
  const head = { status: response.statusCode!, headers: response.headers, body: Buffer.of() };
  onHead?.(head);
  const chunks = new ChunkQueue();
  for await (const chunk of response as AsyncIterable<Buffer>) {
    if (chunks.bytes + chunk.length > responseBytesMax)
      throw new Error("the response is too large");
    chunks.push(chunk);
  }
  return { ...head, body: Buffer.concat(chunks.shiftAll()) };
}

function* piecesOf(body: Uint8Array): Generator<Uint8Array> {
  for (let at = 0; at < body.length; at += PIECE_BYTES) yield body.subarray(at, at + PIECE_BYTES);
}

function addressOf(server: URL | Endpoint): http.RequestOptions {
  if (server instanceof URL) return urlToHttpOptions(server);
  return server.target.kind === "unix" ? { socketPath: server.target.path } : server.target;
}
