// The private members of Node's TLS sockets that the meters in this folder need.

import type { TLSSocket } from "node:tls";

/** What Node's own TLS code uses of a socket's handle. */
export interface Handle {
  /** Negative before the socket is connected, and on Windows. */
  readonly fd: number;
  /** While this is true, Node does not call `readStart`. */
  reading: boolean;
  /** The connection below TLS. It counts encrypted bytes. */
  readonly _parent: { readonly bytesRead: number };
  readStart(): void;
  readStop(): void;
  /** Passes encrypted bytes to OpenSSL. */
  receive(bytes: Uint8Array): void;
  /** Makes the socket emit "keylog". */
  enableKeylogCallback(): void;
}

const HANDLE_TYPES = {
  fd: "number",
  _parent: "object",
  readStart: "function",
  readStop: "function",
  receive: "function",
  enableKeylogCallback: "function",
} as const;

/** The handle of a stream that is not destroyed. */
export function handleOf(stream: TLSSocket): Handle | undefined {
  return (stream as unknown as { _handle?: Handle })._handle;
}

/** The private members of a socket that the meters need and this runtime lacks. */
export function missingHandleMembers(stream: TLSSocket): string[] {
  return Object.entries(HANDLE_TYPES)
    .filter(([name, type]) => typeof handleOf(stream)?.[name as keyof Handle] !== type)
    .map(([name]) => `_handle.${name}`);
}

/** Whether a connected stream, which has all members of `Handle`, can be read without Node. */
export function canMeterHandshake(stream: TLSSocket): boolean {
  return handleOf(stream)!.fd >= 0;
}
