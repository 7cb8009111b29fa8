// Limits and filters what a client can send before its certificate is judged. Node passes a
// socket's bytes on to OpenSSL without showing them to JavaScript. So the socket is polled here
// until the handshake ends; Node reads it from then on.

import { readSync } from "node:fs";
import type { TLSSocket } from "node:tls";
import { CertificateFilter } from "./certificate-filter.ts";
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
  /** Makes the socket emit "keylog". */
  enableKeylogCallback(): void;
}

/** Runs work on a handshake's input when it is the connection's turn. */
export type TakeTurn = (work: () => void) => void;

/**
 * Feeds a new server stream until it is secure. `hello` was read before it was created.
 * `fail` must destroy the stream.
 */
export function meterHandshake(
  stream: TLSSocket,
  hello: Buffer,
  takeTurn: TakeTurn,
  fail: (reason: string) => void,
): void {
  let leftBytes = HANDSHAKE_BYTES_MAX - hello.length;
  if (leftBytes <= 0) return fail(TOO_LARGE);
  const filter = new CertificateFilter();
  // Certificates that come with the hello would be examined without waiting for a turn.
  const early = refusalOf(filter, hello) ?? (filter.isDone ? "tls: unexpected message" : null);
  if (early !== null) return fail(early);
  const handle = (stream as unknown as { _handle: Handle })._handle;
  handle.enableKeylogCallback();
  stream.on("keylog", (line) => {
    const secret = /^CLIENT_HANDSHAKE_TRAFFIC_SECRET \w+ (\w+)/u.exec(String(line))?.[1];
    if (secret && !stream.destroyed)
      filter.setSecret(stream.getCipher().standardName, Buffer.from(secret, "hex"));
  });
  const buffer = Buffer.allocUnsafeSlow(leftBytes);
  const startMs = performance.now();
  let isSecure = false;
  handle.readStop();
  handle.reading = true;
  stream.once("secure", () => {
    isSecure = true;
    stream.removeAllListeners("keylog");
    if (!stream.destroyed) handle.readStart();
  });
  const poll = (): void => {
    // Invariant: the descriptor of a destroyed stream is not read, because it may have been reused.
    if (isSecure || stream.destroyed) return;
    if (leftBytes === 0) return fail(TOO_LARGE);
    const count = readAvailable(handle.fd, buffer.subarray(0, leftBytes));
    if (typeof count === "string") return fail(count);
    leftBytes -= count;
    if (count === 0) pollLater();
    else takeTurn(() => feed(buffer.subarray(0, count)));
  };
  const pollLater = (): void =>
    void setTimeout(poll, Math.ceil((performance.now() - startMs) * PAUSE_SHARE));
  const feed = (bytes: Buffer): void => {
    const refusal = stream.destroyed ? EOF : refusalOf(filter, bytes);
    if (refusal !== null) return fail(refusal);
    handle.receive(bytes);
    pollLater();
  };
  // By then Node has passed on the bytes that were read before.
  setTimeout(poll, 1);
}

function refusalOf(filter: CertificateFilter, bytes: Buffer): string | null {
  try {
    filter.push(bytes);
    return null;
  } catch (error) {
    return `tls: failed to parse client certificate: ${(error as Error).message}`;
  }
}

/** The number of bytes that were read without waiting, or why the connection has ended. */
function readAvailable(fd: number, buffer: Buffer): number | string {
  try {
    return readSync(fd, buffer) || EOF;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "EAGAIN" ? 0 : errorText(error as Error);
  }
}
