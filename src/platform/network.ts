import type { SocketAddress } from "../base/address.ts";

/** Where to listen or connect, and how. */
export type Address = SocketAddress & {
  /** Requests TLS. Only the networks that a member passes to its parts support it. */
  readonly tls?: TlsUse;
  /** The source IP address of an outgoing connection. By default the system chooses. */
  readonly localHost?: string;
  /** Sets SO_REUSEPORT on a TCP listener. */
  readonly reusePort?: boolean;
};

/** How a listener uses TLS. Empty for an outgoing connection. */
export interface TlsUse {
  /** Offers HTTP/2 by ALPN, besides HTTP/1.1. */
  readonly offersHttp2?: boolean;
  /** Also accepts connections without TLS. */
  readonly allowsPlaintext?: boolean;
  /** A client's certificate must be valid for the address that the client connects from. */
  readonly checksRemoteAddress?: boolean;
}

/** The result of a TLS handshake. */
export interface TlsSession {
  /**
   * The common name of the verified remote certificate, which may be empty. Null unless
   * `clientCertAuth` is on, because only then does etcd take the name for a user.
   */
  readonly commonName: string | null;
  /** The whole subject of the remote certificate, as in `CN=ann,O=Example` (RFC 2253). */
  readonly subject?: string;
}

/** The events of a socket. None follows after `onClose`. */
export interface SocketHandler {
  /** Data has arrived. `chunk` is valid only during the call: copy what you keep. */
  onData(chunk: Uint8Array): void;
  /** The queue is empty again, after `write` has returned false. */
  onDrain(): void;
  /**
   * The queue is empty again, and no `onDrain` was due. Only sockets of I/O threads report this,
   * because they queue output even if the peer reads at once.
   */
  onSent?(): void;
  /** The peer will send no more. */
  onEnd(): void;
  /** The socket is closed. `error` is a short text, or null when nothing went wrong. */
  onClose(error: string | null): void;
}

/** A connection. */
export interface ByteSocket {
  readonly remoteAddress: string;
  /** Present if the connection uses TLS. */
  readonly tls?: TlsSession;
  /**
   * If true, the caller may reuse a written buffer as soon as `queuedBytes()` is 0. Otherwise the
   * socket takes ownership of every buffer passed to `write`.
   */
  readonly copiesOnWrite?: boolean;
  /** If this returns true, written buffers may be reused even though bytes are still queued. */
  hasCopiedAll?(): boolean;
  /**
   * True if the queued bytes wait only to be passed to the operating system, and not for the peer
   * to read.
   */
  isKeepingUp?(): boolean;
  /** Sets the handler. Must be called in the event-loop iteration that delivered the socket. */
  attach(handler: SocketHandler): void;
  /**
   * Queues bytes, which must not change afterwards. False when the queue is above its high-water
   * mark. A caller that is short of memory can pass a lower mark.
   */
  write(bytes: Uint8Array, highWaterBytes?: number): boolean;
  /** Bytes that are queued, and not passed to the operating system yet. */
  queuedBytes(): number;
  /** Stops the calls of `onData` until `resume`. */
  pause(): void;
  resume(): void;
  /** Sends what is queued, then closes. */
  end(): void;
  /**
   * Like `end`, but does not wait for the peer to close too. A socket must implement this if its
   * `queuedBytes()` can be 0 before the operating system has all output; see `closeWhenSent`.
   */
  destroyWhenSent?(): void;
  /** Closes at once; what is queued is lost. */
  destroy(): void;
}

/** Whether the buffers that were written to `socket` so far may be changed. */
export function mayReuseBuffers(
  socket: Pick<ByteSocket, "copiesOnWrite" | "hasCopiedAll" | "queuedBytes">,
): boolean {
  return socket.copiesOnWrite === true && (socket.hasCopiedAll?.() ?? socket.queuedBytes() === 0);
}

/** Closes `socket`, whose `queuedBytes()` is 0, without losing output. `onClose` follows. */
export function closeWhenSent(socket: ByteSocket): void {
  if (socket.destroyWhenSent === undefined) socket.destroy();
  else socket.destroyWhenSent();
}

/** An address on which connections are accepted. */
export interface Listener {
  readonly address: Address;
  /** Stops accepting connections; open ones stay. */
  close(): void;
}

/** Connections between addresses. */
export interface Network {
  /**
   * Calls `ready` once: with the listener, or with an error whose text begins with a POSIX code
   * (`EADDRINUSE …`).
   */
  listen(
    address: Address,
    accept: (socket: ByteSocket) => void,
    ready: (result: Listener | Error) => void,
  ): void;
  /** Calls either `connected` or `failed`, later. */
  connect(
    address: Address,
    connected: (socket: ByteSocket) => void,
    failed: (error: Error) => void,
  ): void;
}
