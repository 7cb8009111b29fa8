// A `Transport` on byte streams. Each node sends over a connection that it has opened itself, so
// there is no handshake. A frame is preceded by its length: 32 bits, little-endian.

import { ByteWriter } from "../../base/byte-writer.ts";
import type { Clock } from "../../platform/clock.ts";
import type { ByteSocket } from "../../platform/network.ts";
import { RETRY_MS } from "../../platform/sched/retry.ts";
import { uint32At } from "./files.ts";
import { PAYLOAD_BYTES_MAX, type Transport } from "./types.ts";

const LENGTH_BYTES = 4;
/** The largest payload, with room for the packets that share its frame. */
const FRAME_BYTES_MAX = 2 * PAYLOAD_BYTES_MAX;
/** Frames for a node that does not read are dropped beyond this. Raft sends them again. */
const QUEUED_BYTES_MAX = 32 * 1024 * 1024;
/** Frames that wait for a connection to open are dropped beyond this size. */
const DIALING_BYTES_MAX = 1024 * 1024;

export interface SocketTransportOptions {
  readonly clock: Clock;
  /** Opens a connection whose other end is passed to `accept` on node `to`. */
  readonly dial: (
    to: bigint,
    connected: (socket: ByteSocket) => void,
    failed: (error: Error) => void,
  ) => void;
}

interface Outgoing {
  readonly dialedMs: number;
  socket: ByteSocket | null;
  /** The frames that wait for the connection; null once the attempt is over. */
  backlog: ByteWriter | null;
}

/**
 * A `Transport` over byte streams, such as TCP connections. It neither authenticates nor encrypts:
 * `dial` and the caller of `accept` must do that if it is needed.
 */
export class SocketTransport implements Transport {
  readonly #options: SocketTransportOptions;
  readonly #outgoing = new Map<bigint, Outgoing>();
  readonly #incoming = new Set<ByteSocket>();
  #receive: (frame: Uint8Array) => void = () => {};
  #isClosed = false;

  constructor(options: SocketTransportOptions) {
    this.#options = options;
  }

  start(receive: (frame: Uint8Array) => void): void {
    this.#receive = receive;
  }

  /** Takes over a connection that another node has opened. */
  accept(socket: ByteSocket): void {
    const partial = new ByteWriter();
    this.#incoming.add(socket);
    socket.attach({
      onData: (chunk) => {
        if (!this.#read(partial, chunk)) socket.destroy();
      },
      onDrain: () => {},
      onEnd: () => socket.destroy(),
      onClose: () => this.#incoming.delete(socket),
    });
    if (this.#isClosed) socket.destroy();
  }

  send(to: bigint, frame: Uint8Array): void {
    if (this.#isClosed) return;
    const bytes = new Uint8Array(LENGTH_BYTES + frame.length);
    for (let at = 0; at < LENGTH_BYTES; at += 1) bytes[at] = frame.length >>> (8 * at);
    bytes.set(frame, LENGTH_BYTES);
    const { socket, backlog } = this.#connectionTo(to);
    if (socket !== null && socket.queuedBytes() < QUEUED_BYTES_MAX) socket.write(bytes);
    else if (backlog !== null && backlog.length < DIALING_BYTES_MAX) backlog.all(bytes);
  }

  disconnect(to: bigint): void {
    this.#outgoing.get(to)?.socket?.destroy();
    this.#outgoing.delete(to);
  }

  close(): void {
    this.#isClosed = true;
    for (const to of this.#outgoing.keys()) this.disconnect(to);
    for (const socket of this.#incoming) socket.destroy();
  }

  #connectionTo(to: bigint): Outgoing {
    const known = this.#outgoing.get(to);
    if (known !== undefined && (known.socket !== null || known.backlog !== null)) return known;
    const nowMs = this.#options.clock.monotonicMs();
    if (known !== undefined && nowMs < known.dialedMs + RETRY_MS.unavailable) return known;
    const outgoing: Outgoing = { dialedMs: nowMs, socket: null, backlog: new ByteWriter() };
    this.#outgoing.set(to, outgoing);
    const connected = (socket: ByteSocket): void => {
      const backlog = outgoing.backlog!;
      outgoing.backlog = null;
      outgoing.socket = socket;
      socket.attach({
        onData: () => {},
        onDrain: () => {},
        onEnd: () => socket.destroy(),
        onClose: () => (outgoing.socket = null),
      });
      if (this.#outgoing.get(to) !== outgoing) socket.destroy();
      else if (backlog.length > 0) socket.write(backlog.bytes.subarray(0, backlog.length));
    };
    this.#options.dial(to, connected, () => (outgoing.backlog = null));
    return outgoing;
  }

  /** Delivers the complete frames and keeps the rest. Returns false for an impossible length. */
  #read(partial: ByteWriter, chunk: Uint8Array): boolean {
    const isContinued = partial.length > 0;
    if (isContinued) partial.all(chunk);
    const bytes = isContinued ? partial.bytes.subarray(0, partial.length) : chunk;
    let at = 0;
    while (bytes.length - at >= LENGTH_BYTES) {
      const length = uint32At(bytes, at);
      if (length > FRAME_BYTES_MAX) return false;
      const end = at + LENGTH_BYTES + length;
      if (end > bytes.length) break;
      this.#receive(bytes.subarray(at + LENGTH_BYTES, end));
      at = end;
    }
    if (isContinued && at === 0) return true;
    partial.reset();
    partial.all(bytes.subarray(at));
    return true;
  }
}
