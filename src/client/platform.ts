import type { EtcdError } from "./errors.ts";

/** Names one pending timer. */
export type TimerHandle = number;

/** Where to connect. */
export type Target =
  | { readonly kind: "tcp"; readonly host: string; readonly port: number }
  | { readonly kind: "unix"; readonly path: string };

/** Certificates, each as PEM text or as a file. Files are read again for every new connection. */
export interface TlsOptions {
  /** The CA certificates to trust. Default: the system's, or Node's if the system has none. */
  readonly ca?: string;
  readonly caFile?: string;
  /** The client certificate, followed by any intermediate certificates. */
  readonly cert?: string;
  readonly certFile?: string;
  /** The unencrypted private key of the client certificate. */
  readonly key?: string;
  readonly keyFile?: string;
  /**
   * The name or IP address that the server's certificate must list. Default: the endpoint's host,
   * or `localhost` for a unix socket that is not named `host:port`.
   */
  readonly serverName?: string;
  /** Accept any certificate. For tests only. */
  readonly insecureSkipVerify?: boolean;
}

/** Socket events. Nothing is called after `onClose`. */
export interface SocketHandler {
  /** Connected, and with TLS the handshake is done. */
  onOpen(): void;
  /** Data has arrived. `chunk` is valid only during the call. */
  onData(chunk: Uint8Array): void;
  /** After a `write` that returned false: the queue is empty again. */
  onDrain(): void;
  /** The socket closed or failed to connect; `error` is a short reason. */
  onClose(error: string): void;
}

/** A byte stream to one endpoint. */
export interface ClientSocket {
  /** The common name in the client's certificate, which may be empty. Absent without one. */
  readonly commonName?: string | undefined;
  /** Queues bytes, which must not change afterwards. Returns false above the high-water mark. */
  write(bytes: Uint8Array): boolean;
  pause(): void;
  resume(): void;
  /** Closes at once; `onClose` follows. */
  destroy(): void;
}

/** The message of the tracing channel `skeindb:call`. All events of a call get the same object. */
export interface CallEvent {
  /** The gRPC method, such as `KV.Put`. */
  readonly call: string;
  /** The key or prefix as text, if the call has one. */
  readonly key: string | undefined;
  /** The W3C trace context that the server gets. A subscriber of `start` may set it. */
  traceparent: string | undefined;
  /** The vendors' data that goes with `traceparent`. A subscriber of `start` may set it too. */
  tracestate?: string | undefined;
  /** Why the call has failed, from the event `error` on. */
  readonly error?: EtcdError;
}

/** What the client needs of Node's `TracingChannel`. */
export interface CallTracer {
  readonly hasSubscribers: boolean;
  tracePromise(run: () => Promise<void>, event: CallEvent): Promise<void>;
}

/** The client's access to sockets, time and randomness. `node-socket.ts` implements it. */
export interface ClientPlatform {
  /** Milliseconds since an arbitrary origin, never going back. */
  monotonicMs(): number;
  /** Calls `callback` once after `delayMs`, which may have any size, even Infinity. */
  startTimer(delayMs: number, callback: () => void): TimerHandle;
  cancelTimer(handle: TimerHandle): void;
  /** Calls back once, at the end of the current event-loop iteration. */
  defer(callback: () => void): void;
  /** Reports a background error of a recipe that has no `onError` callback. */
  warn?(message: string): void;
  /** Where calls are published. */
  readonly tracer?: CallTracer;
  /** Returns a random number, uniform over [0, 1). */
  random(): number;
  /** Begins to connect, and returns at once. If `tls` is null, the connection is plain text. */
  connect(target: Target, tls: TlsOptions | null, handler: SocketHandler): ClientSocket;
}
