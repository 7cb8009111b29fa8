import type { ByteSocket, SocketHandler } from "./network.ts";

/** An HTTP request without its body, from HTTP/1.1 or HTTP/2. */
export interface HttpRequest {
  readonly method: string;
  /** With the query. */
  readonly target: string;
  /** Value of `Host` or `:authority`; empty when absent. */
  readonly host: string;
  readonly origin: string;
  readonly acceptEncoding: string;
  /** True when it came over TLS. */
  readonly secure: boolean;
}

/** A complete reply; the server adds its length and date. */
export interface HttpReply {
  readonly status: number;
  readonly headers: readonly (readonly [name: string, value: string])[];
  readonly body: string | Uint8Array;
}

/** Answers a request; `respond` is called once, now or later. */
export type HttpHandler = (request: HttpRequest, respond: (reply: HttpReply) => void) => void;

/** Serves HTTP/1.1 on sockets that others have accepted. */
export interface HttpServer {
  /** Number of open connections. */
  readonly connections: number;
  /**
   * Serves a socket. The caller passes the socket's events to the handler that is returned. Null
   * at the connection limit.
   */
  accept(socket: ByteSocket): SocketHandler | null;
  /** Closes every connection. */
  close(): void;
}
