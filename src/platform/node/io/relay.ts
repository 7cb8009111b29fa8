import type { BufferPool } from "../../../base/buffer-pool.ts";
import { Queue } from "../../../base/queue.ts";
import type { Clock } from "../../clock.ts";
import type { SocketHandler } from "../../network.ts";
import type { SystemSocket } from "../network.ts";
import type { HandshakeResult } from "../tls/handshaker.ts";
import {
  Kind,
  PAYLOAD_BYTES_MAX,
  READ_ACK_BYTES,
  type RecordSink,
  sendMessage,
  WRITE_ACK_BYTES,
} from "./protocol.ts";
import type { RingRecord } from "./ring.ts";

/** A connection reads this far ahead of its handler: 50 MB/s if an iteration takes 10 ms. */
export const READ_WINDOW_BYTES = 512 * 1024;
/**
 * What the connections of one network and thread read ahead together. Beyond it, each waits for its
 * handler after one read, as it would without threads.
 */
export const READ_AHEAD_BYTES_MAX = 2 * 1024 * 1024;
/** Output that is still queued after this time is reported. TLS often queues for a moment. */
export const STALL_MS = 10;

/** What the connections of one network share in a thread. */
export interface RelayContext {
  readonly clock: Pick<Clock, "defer" | "startTimer">;
  readonly sink: RecordSink;
  readonly buffers: BufferPool;
  /** Unacknowledged input, without the first `READ_ACK_BYTES` of each connection. */
  readAheadBytes: number;
  /** Called when a connection has closed. It must get no more records. */
  forget(id: number): void;
}

/** An I/O thread's end of a connection: passes events between a socket and its `ThreadSocket`. */
export class Relay implements SocketHandler {
  readonly #context: RelayContext;
  readonly #id: number;
  #socket: SystemSocket;
  /** `new`: nothing is read, because the main thread may still ask for a handshake. */
  #state: "new" | "handshake" | "attached" | "closed" = "new";

  /** Buffers that the socket may still need, oldest first. */
  readonly #lent = new Queue<Uint8Array>();
  #lentBytes = 0;
  /** Output that the system has taken, and that is not acknowledged yet. */
  #sentBytes = 0;
  #stall: "none" | "suspected" | "reported" = "none";

  #unackedBytes = 0;
  #isPausedByHandler = false;
  #isReading = true;

  constructor(context: RelayContext, id: number, socket: SystemSocket) {
    this.#context = context;
    this.#id = id;
    this.#socket = socket;
  }

  /** Lets `handshake` take over the new socket, and reports the result. */
  secure(
    handshake: (raw: SystemSocket, done: (result: HandshakeResult<SystemSocket>) => void) => void,
  ): void {
    const { sink } = this.#context;
    this.#state = "handshake";
    handshake(this.#socket, (result) => {
      if ("error" in result) {
        sendMessage(sink, { type: "rejected", id: this.#id, failure: result });
        return this.onClose(result.error);
      }
      sendMessage(sink, { type: "secured", id: this.#id, tls: result.tls });
      this.#socket = result;
      this.#attach();
    });
  }

  /** Takes a record of the main thread. */
  receive(record: RingRecord): void {
    if (this.#state === "new") this.#attach();
    switch (record.kind) {
      case Kind.data:
        return this.#write(record.copyTo(this.#context.buffers.take(record.length)));
      case Kind.ack:
        this.#addUnacked(-record.amount);
        return this.#updateReading();
      case Kind.pause:
      case Kind.resume:
        this.#isPausedByHandler = record.kind === Kind.pause;
        return this.#updateReading();
      case Kind.end:
        return this.#socket.end();
      case Kind.destroyWhenSent:
        return this.#socket.destroyWhenSent();
      case Kind.destroy:
        return this.#destroy();
    }
  }

  onData(chunk: Uint8Array): void {
    for (let at = 0; at < chunk.length; at += PAYLOAD_BYTES_MAX)
      this.#context.sink.send(Kind.data, this.#id, 0, chunk.subarray(at, at + PAYLOAD_BYTES_MAX));
    this.#addUnacked(chunk.length);
    this.#updateReading();
  }

  onDrain(): void {
    // `onWritten` has reported it.
  }

  onEnd(): void {
    this.#context.sink.send(Kind.end, this.#id);
  }

  onClose(error: string | null): void {
    this.#state = "closed";
    this.#addUnacked(-this.#unackedBytes);
    this.#context.forget(this.#id);
    sendMessage(this.#context.sink, { type: "closed", id: this.#id, error });
  }

  #attach(): void {
    this.#state = "attached";
    this.#socket.onWritten = () => this.#settle();
    this.#socket.attach(this);
  }

  #write(bytes: Uint8Array): void {
    this.#socket.write(bytes);
    this.#lent.push(bytes);
    this.#lentBytes += bytes.length;
    this.#settle();
    if (this.#lentBytes === 0 || this.#stall !== "none") return;
    this.#stall = "suspected";
    this.#context.clock.startTimer(STALL_MS, () => {
      this.#stall = this.#lentBytes > 0 ? "reported" : "none";
      if (this.#stall === "reported") this.#acknowledge();
    });
  }

  /** Takes back the buffers that have left the socket's queue. */
  #settle(): void {
    const lent = this.#lent;
    const queuedBytes = this.#socket.queuedBytes();
    while (lent.size > 0 && this.#lentBytes - lent.peek()!.length >= queuedBytes) {
      const bytes = lent.shift()!;
      this.#lentBytes -= bytes.length;
      this.#sentBytes += bytes.length;
      this.#context.buffers.give(bytes);
    }
    const hasRecovered = this.#stall === "reported" && lent.size === 0;
    if (hasRecovered) this.#stall = "none";
    if (hasRecovered || this.#sentBytes >= WRITE_ACK_BYTES) this.#acknowledge();
  }

  #acknowledge(): void {
    if (this.#state === "closed") return;
    const kind = this.#stall === "reported" ? Kind.stalled : Kind.ack;
    this.#context.sink.send(kind, this.#id, this.#sentBytes);
    this.#sentBytes = 0;
  }

  #destroy(): void {
    if (this.#lentBytes === 0) return this.#socket.destroy();
    // The main thread may have counted the last writes as sent.
    afterQueuedWrites(this.#context.clock, () => this.#socket.destroy());
  }

  #addUnacked(bytes: number): void {
    const before = Math.max(this.#unackedBytes, READ_ACK_BYTES);
    this.#unackedBytes += bytes;
    this.#context.readAheadBytes += Math.max(this.#unackedBytes, READ_ACK_BYTES) - before;
  }

  /** Invariant: a connection that waits for its window is owed an acknowledgement. */
  #updateReading(): void {
    const hasSpace = this.#context.readAheadBytes < READ_AHEAD_BYTES_MAX;
    const windowBytes = hasSpace ? READ_WINDOW_BYTES : READ_ACK_BYTES;
    const isReading = !this.#isPausedByHandler && this.#unackedBytes < windowBytes;
    if (isReading === this.#isReading) return;
    this.#isReading = isReading;
    if (isReading) this.#socket.resume();
    else this.#socket.pause();
  }
}

/** Calls back after a whole event-loop iteration, in which TLS passes its queue to the system. */
export function afterQueuedWrites(clock: Pick<Clock, "defer">, callback: () => void): void {
  clock.defer(() => clock.defer(callback));
}
