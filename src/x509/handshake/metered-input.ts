// Limits and filters what the remote side can send before its certificate is judged. Node passes a
// socket's bytes on to OpenSSL without showing them to JavaScript. So the socket is polled here
// until the handshake ends; Node reads it from then on. A stream in JavaScript below the TLS socket
// would need no private interface, but it would slow the connection down for its whole life.

import { readSync } from "node:fs";
import type { TLSSocket } from "node:tls";
import { trimAsciiEnd } from "../../base/text.ts";
import { CertificateFilter, type Side } from "./certificate-filter.ts";
import { type Handle, handleOf } from "./handle.ts";
import { clearTimeout, monotonicMs, setTimeout } from "../../base/node/real-time.ts";

/** The most bytes that each side may send before the handshake has ended. */
export const HANDSHAKE_BYTES_MAX: Readonly<Record<Side, number>> = {
  // A ClientHello and four certificates with RSA keys of 4,096 bits take about half of this.
  client: 16 * 1024,
  // A server's certificate can have a thousand names, and the server can name hundreds of CAs.
  server: 128 * 1024,
};
/** The input of one turn: the content of a full TLS record. */
const TURN_BYTES = 16 * 1024;
/** Unfiltered input is passed on in slices, so that the rest is dropped if the stream fails. */
const SLICE_BYTES = 1024;
/** The pause between two polls is this share of the time so far, and at least a millisecond. */
const PAUSE_SHARE = 1 / 8;
/** Ordinary certificates are judged in a few ms. Longer work is followed by a pause as long. */
const LONG_WORK_MS = 20;
/** Bounds that pause, because work also seems long if the process was suspended. */
const PAUSE_MS_MAX = 500;

/** Runs work on a handshake's input when it is the connection's turn. */
export type TakeTurn = (work: () => void) => void;

/** The time between a turn that took `tookMs` and the next one. */
export function pauseAfterMs(tookMs: number): number {
  return tookMs < LONG_WORK_MS ? 0 : Math.min(tookMs, PAUSE_MS_MAX);
}

/** The error for a handshake that exceeds `HANDSHAKE_BYTES_MAX`. */
export function tooLargeError(remote: Side): string {
  const remedy =
    "the remote certificate file should have only the certificate and its intermediate CAs";
  return `tls: handshake is larger than ${HANDSHAKE_BYTES_MAX[remote]} bytes (${remedy})`;
}

export interface MeterOptions {
  /** The side whose bytes are read. */
  readonly remote: Side;
  /** What was read from a client before the stream was created. Node passes it to OpenSSL. */
  readonly hello?: Buffer;
  /** True if the remote side is not asked for certificates. OpenSSL then refuses any unread. */
  readonly isAnonymous?: boolean;
  readonly takeTurn: TakeTurn;
  /** Must destroy the stream. */
  readonly fail: (error: Error) => void;
}

/** Feeds a connected stream until it is secure. The stream must not have read anything yet. */
export function meterHandshake(stream: TLSSocket, options: MeterOptions): void {
  new MeteredInput(stream, options).start();
}

class MeteredInput {
  readonly #stream: TLSSocket;
  readonly #options: MeterOptions;
  readonly #handle: Handle;
  /** Null if the remote side is anonymous. */
  readonly #filter: CertificateFilter | null;
  readonly #buffer = Buffer.allocUnsafeSlow(TURN_BYTES);
  readonly #startMs = monotonicMs();
  #leftBytes: number;
  #timer: NodeJS.Timeout | undefined;
  #isStopped = false;

  constructor(stream: TLSSocket, options: MeterOptions) {
    this.#stream = stream;
    this.#options = options;
    this.#handle = handleOf(stream)!;
    this.#filter = options.isAnonymous === true ? null : new CertificateFilter(options.remote);
    this.#leftBytes = HANDSHAKE_BYTES_MAX[options.remote];
  }

  start(): void {
    const { hello = Buffer.of(), fail } = this.#options;
    this.#leftBytes -= hello.length;
    if (this.#leftBytes <= 0) return this.#failAsTooLarge();
    if (!this.#passesFilter(hello)) return;
    // Certificates that come with the hello would be examined without waiting for a turn.
    if (this.#filter?.isDone === true) return fail(new Error("tls: unexpected message"));
    this.#handle.enableKeylogCallback();
    this.#handle.readStop();
    this.#handle.reading = true;
    this.#stream.on("keylog", this.#onKeylog).on("secure", this.#stop).on("close", this.#stop);
    // By then Node has passed on the hello.
    this.#pollLater();
  }

  /** Leaves the socket to Node. Without its listeners, this object and its buffers are freed. */
  readonly #stop = (): void => {
    this.#isStopped = true;
    clearTimeout(this.#timer);
    this.#stream.off("keylog", this.#onKeylog).off("secure", this.#stop).off("close", this.#stop);
    if (!this.#stream.destroyed) this.#handle.readStart();
  };

  readonly #onKeylog = (line: Buffer): void => {
    const [label, , secret = ""] = trimAsciiEnd(String(line)).split(" ");
    const wanted = `${this.#options.remote.toUpperCase()}_HANDSHAKE_TRAFFIC_SECRET`;
    if (label !== wanted || this.#stream.destroyed) return;
    this.#filter?.setSecret(this.#stream.getCipher().standardName, Buffer.from(secret, "hex"));
  };

  #pollLater(): void {
    const pauseMs = Math.ceil((monotonicMs() - this.#startMs) * PAUSE_SHARE);
    if (!this.#isStopped) this.#timer = setTimeout(() => this.#poll(), pauseMs);
  }

  #poll(): void {
    // Invariant: the descriptor of a destroyed stream is not read, because it may have been reused.
    if (this.#stream.destroyed) return;
    if (this.#leftBytes === 0) return this.#failAsTooLarge();
    let count: number;
    try {
      count = readSync(this.#handle.fd, this.#buffer.subarray(0, this.#leftBytes));
    } catch (error) {
      const isEmpty = (error as NodeJS.ErrnoException).code === "EAGAIN";
      return isEmpty ? this.#pollLater() : this.#options.fail(error as Error);
    }
    // The remote side has closed the connection. Node finds that too, and reports it.
    if (count === 0) return this.#stop();
    this.#leftBytes -= count;
    this.#options.takeTurn(() => this.#feed(this.#buffer.subarray(0, count)));
  }

  /** Goes record by record, because OpenSSL derives the key for a record from the one before. */
  #feed(bytes: Buffer): void {
    const filter = this.#filter;
    for (let rest = bytes; rest.length > 0;) {
      const next = rest.subarray(0, filter?.isDone === false ? filter.missingBytes : SLICE_BYTES);
      if (this.#stream.destroyed || !this.#passesFilter(next)) return;
      this.#handle.receive(next);
      rest = rest.subarray(next.length);
    }
    this.#pollLater();
  }

  #passesFilter(bytes: Buffer): boolean {
    const { remote, fail } = this.#options;
    try {
      this.#filter?.push(bytes);
      return true;
    } catch (error) {
      fail(new Error(`tls: failed to parse ${remote} certificate: ${(error as Error).message}`));
      return false;
    }
  }

  #failAsTooLarge(): void {
    this.#options.fail(new Error(tooLargeError(this.#options.remote)));
  }
}
