/** The request and response types of all listeners, the same over HTTP/1.1 and HTTP/2. */

/** The head of a request. The body goes to the `HttpListener` that the handler returns. */
export interface HttpRequest {
  readonly method: string;
  /** The path with the query. */
  readonly target: string;
  /** Value of `Host` or `:authority`; empty when absent. */
  readonly host: string;
  /** By lower-case name. The values of a repeated header are joined with ", ". */
  readonly headers: ReadonlyMap<string, string>;
  readonly remoteAddress: string;
  /** True when it came over TLS. */
  readonly secure: boolean;
  /** The common name of the verified client certificate; null without one. */
  readonly tlsIdentity: string | null;
}

/** Response headers. Names and values must not contain line breaks. */
export type HttpHeaders = readonly (readonly [name: string, value: string])[];

/** Text is sent as UTF-8. Bytes must not change after they were passed on. */
export type HttpBody = string | Uint8Array;

/** A complete reply; the server adds its length and date. */
export interface HttpReply {
  readonly status: number;
  readonly headers: HttpHeaders;
  readonly body: HttpBody;
}

/**
 * Answers a request with either `send`, or `begin`, any number of `write`, and `end`. Calls after
 * the end of the response, or after the client has left, do nothing.
 */
export interface HttpResponse {
  /** True if unread output has used up half of the memory that there is for it. */
  readonly isUnderMemoryPressure: boolean;
  send(reply: HttpReply): void;
  begin(status: number, headers: HttpHeaders): void;
  /** Queues one chunk. Returns false if the producer should wait for `onWritable`. */
  write(chunk: HttpBody): boolean;
  /**
   * Makes one HTTP chunk or one WebSocket frame of the next writes. They must be one line of
   * exactly `bytes` bytes, with its newline. HTTP/2 lacks this, as no client sees its frames.
   */
  announceLine?(bytes: number): void;
  end(): void;
  /** Breaks the response off, so that the client sees that it is incomplete. */
  abort(): void;
  /** Makes the client pause its body. Data that is in flight may still be delivered. */
  holdInput(isHeld: boolean): void;
  /**
   * HTTP/1.1 only, instead of `begin`: `write` and `onBody` now carry the raw connection. The
   * connection is charged for `bufferedBytes`, the input that the new protocol keeps.
   */
  upgrade?(bufferedBytes: () => number): void;
}

/** Receives the events of a request until its response has ended. */
export interface HttpListener {
  /** A piece of the body, valid only during the call. */
  onBody(bytes: Uint8Array, start: number, end: number): void;
  /** The body is complete. */
  onEnd(): void;
  /** The client has caught up after a `write` that returned false. */
  onWritable(): void;
  /**
   * HTTP/1.1 only: the client has ended its input after the whole request. It may have left, or may
   * still read. Return true to answer it anyway; otherwise `onAbort` follows. It can be repeated.
   */
  onHalfClose?(): boolean;
  /** The client has left, or the server has closed the connection. */
  onAbort(): void;
}

/** Starts to answer a request. Returns null to ignore the body and all events. */
export type HttpHandler = (request: HttpRequest, response: HttpResponse) => HttpListener | null;
