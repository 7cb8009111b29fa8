import type { HttpHandler } from "../../platform/http.ts";
import type { PlainHandler } from "../grpc/core.ts";

/**
 * Serves the HTTP routes to HTTP/2 requests that are not gRPC. Without TLS, etcd answers such
 * requests with 415; the difference is harmless.
 */
export function plainOverHttp2(handler: HttpHandler): PlainHandler {
  return (request, respond) => {
    const { method, path, authority } = request;
    handler(
      { method, target: path, host: authority, origin: "", acceptEncoding: "", secure: false },
      (reply) => {
        const type = reply.headers.find(([name]) => name === "Content-Type");
        const { body } = reply;
        const bytes = typeof body === "string" ? utf8(body) : body;
        respond(reply.status, type?.[1] ?? "text/plain; charset=utf-8", bytes);
      },
    );
  };
}

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);
