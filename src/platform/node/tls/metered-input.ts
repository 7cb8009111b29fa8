// Limits what a client can send before its certificate is judged. OpenSSL's time and memory for one
// certificate can grow with the square of its size: 56 KB took 14 s and 790 MB. Node has no option
// for OpenSSL's own limit, and passes the socket's bytes on without showing them to JavaScript. So
// the socket is polled here until the handshake ends; Node reads it from then on.

import { readSync } from "node:fs";
import type { TLSSocket } from "node:tls";
import { EOF, errorText } from "./failures.ts";

/** A ClientHello and four certificates with RSA keys of 4,096 bits take about half of this. */
export const HANDSHAKE_BYTES_MAX = 16 * 1024;
/** The pause between two polls is this share of the time so far, and at least a millisecond. */
const PAUSE_SHARE = 1 / 8;

const TOO_LARGE =
  `tls: handshake is larger than ${HANDSHAKE_BYTES_MAX} bytes ` +
  "(the remote certificate file should have only the certificate and its intermediate CAs)";

/** What Node's own TLS code uses of a socket's handle. */
interface Handle {
  readonly fd: number;
  /** While this is true, Node does not call `readStart`. */
  reading: boolean;
  readStart(): void;
  readStop(): void;
  /** Passes encrypted bytes to OpenSSL. */
  receive(bytes: Uint8Array): void;
}

/**
 * Feeds a new server stream until it is secure. `helloBytes` were read before it was created.
 * `fail` must destroy the stream.
 */
export function meterHandshake(
  stream: TLSSocket,
  helloBytes: number,
  fail: (reason: string) => void,
): void {
  let leftBytes = HANDSHAKE_BYTES_MAX - helloBytes;
  if (leftBytes <= 0) return fail(TOO_LARGE);
  const handle = (stream as unknown as { _handle: Handle })._handle;
  const buffer = Buffer.allocUnsafeSlow(leftBytes);
  const startMs = performance.now();
  let isSecure = false;
  handle.readStop();
  handle.reading = true;
  stream.once("secure", () => {
    isSecure = true;
    if (!stream.destroyed) handle.readStart();
  });
  const poll = (): void => {
    // Invariant: the descriptor of a destroyed stream is not read, because it may have been reused.
    if (isSecure || stream.destroyed) return;
    if (leftBytes === 0) return fail(TOO_LARGE);
    const count = readAvailable(handle.fd, buffer.subarray(0, leftBytes));
    if (typeof count === "string") return fail(count);
    leftBytes -= count;
    if (count > 0) handle.receive(buffer.subarray(0, count));
    setTimeout(poll, Math.ceil((performance.now() - startMs) * PAUSE_SHARE));
  };
  // By then Node has passed on the bytes that were read before.
  setTimeout(poll, 1);
}

/** The number of bytes that were read without waiting, or why the connection has ended. */
function readAvailable(fd: number, buffer: Buffer): number | string {
  try {
    return readSync(fd, buffer) || EOF;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "EAGAIN" ? 0 : errorText(error as Error);
  }
}
