import type { TLSSocket } from "node:tls";
import { isRenegotiation } from "../../../x509/handshake/record-meter.ts";
import type { SocketHandler, TlsSession } from "../../network.ts";
import type { NodeSocket, SocketTraffic, SystemSocket } from "../network.ts";
import { WRITE_HIGH_WATER_BYTES } from "../sockets/shared-input.ts";
import { OutputQueue } from "../sockets/output-queue.ts";
import { errorText } from "./failures.ts";

/** The largest write that counts as sent once it is encrypted. It bounds the uncounted memory. */
const UNCOUNTED_BYTES_MAX = 64 * 1024;

/**
 * After the remote side has ended, a write may stall for this long. Node misses a reset that hits
 * the last handshake message: it reports a normal end, and never completes another write.
 */
const HALF_CLOSED_STALL_MS = 5000;

/**
 * An established TLS connection.
 *
 * Node encrypts a write to an idle socket at once, but reports completion an event-loop iteration
 * later. `queuedBytes` leaves that write out. Otherwise callers could never reuse an output buffer.
 */
export class SecureSocket implements SystemSocket {
  readonly remoteAddress: string;
  readonly tls: TlsSession;
  readonly copiesOnWrite = true;
  onWritten: (() => void) | null = null;
  readonly #stream: TLSSocket;
  readonly #queue: OutputQueue;
  readonly #traffic: SocketTraffic | null;
  #handler: SocketHandler | null = null;
  #error: string | null = null;
  /** Invariant: Node has copied this many bytes at the head of the stream's queue. */
  #uncountedBytes = 0;
  #owesDrain = false;

  constructor(stream: TLSSocket, { remoteAddress, traffic }: NodeSocket, tls: TlsSession) {
    this.#stream = stream;
    this.#queue = new OutputQueue(stream, this.#written);
    this.remoteAddress = remoteAddress;
    this.tls = tls;
    this.#traffic = traffic;
    if (traffic !== null) traffic.handshakes += 1;
    stream.on("error", (error: Error) => {
      if (isRenegotiation(error)) return;
      this.#error ??= errorText(error);
      // Node leaves the socket open after a bad record or a fatal alert.
      stream.destroy();
    });
    stream.on("end", () => stream.setTimeout(HALF_CLOSED_STALL_MS));
    stream.on("timeout", () => {
      if (stream.writableLength > 0) stream.destroy(new Error("EPIPE"));
    });
  }

  attach(handler: SocketHandler): void {
    const stream = this.#stream;
    this.#handler = handler;
    stream.on("end", () => handler.onEnd());
    stream.on("close", () => handler.onClose(this.#error));
    stream.on("data", (chunk: Buffer) => {
      if (stream.destroyed) return;
      // Parsers see one array type only, and rely on a `slice` that copies.
      handler.onData(new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length));
    });
  }

  write(bytes: Uint8Array, highWaterBytes = WRITE_HIGH_WATER_BYTES): boolean {
    const stream = this.#stream;
    if (!stream.writable) return true;
    if (bytes.length === 0) return !this.#owesDrain;
    if (this.#traffic !== null) this.#traffic.writes += 1;
    const isUncounted = stream.writableLength === 0 && bytes.length <= UNCOUNTED_BYTES_MAX;
    this.#queue.write(bytes);
    if (isUncounted) this.#uncountedBytes = stream.writableLength;
    this.#owesDrain ||= this.#queue.bytes > highWaterBytes;
    return !this.#owesDrain;
  }

  readonly #written = (): void => {
    this.#uncountedBytes = 0;
    if (!this.#stream.destroyed) this.onWritten?.();
    if (!this.#owesDrain || this.#queue.bytes > 0 || this.#stream.destroyed) return;
    this.#owesDrain = false;
    this.#handler?.onDrain();
  };

  queuedBytes(): number {
    return this.#queue.bytes - this.#uncountedBytes;
  }

  pause(): void {
    this.#stream.pause();
  }

  resume(): void {
    this.#stream.resume();
  }

  end(): void {
    this.#queue.flush();
    this.#stream.end();
  }

  destroyWhenSent(): void {
    this.#queue.flush();
    this.#stream.destroySoon();
  }

  destroy(): void {
    this.#stream.destroy();
  }
}
