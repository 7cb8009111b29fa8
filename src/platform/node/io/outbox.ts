import { Queue } from "../../../base/queue.ts";
import { Kind, type RecordSink } from "./protocol.ts";
import { newRingBuffers } from "./ring-buffers.ts";
import type { RingWriter } from "./ring.ts";

/** The output that may wait for a full ring before its producers are slowed: one more ringful. */
export const BACKLOG_BYTES_MAX = 2 * 1024 * 1024;

/** A connection with data that did not fit into the ring. */
export interface WaitingWriter {
  /** The bytes that it could send now if the ring had space. */
  sendableBytes(): number;
  /** Tries to send one record, and returns whether it did. */
  sendNext(): boolean;
}

/**
 * The main thread's way into the ring of an I/O thread; it never blocks. While the ring is full,
 * data stays with its connection, where it counts as queued. Connections then take turns.
 */
export class ThreadOutbox implements RecordSink {
  /** For the input that waits in the paused connections of this thread. */
  readonly buffers = newRingBuffers();
  /** The unacknowledged output of all connections, without `UNCOUNTED_BYTES_MAX` of each. */
  writeAheadBytes = 0;
  readonly #ring: RingWriter;
  readonly #written: () => void;
  readonly #overflow = new Queue<Parameters<RingWriter["write"]>>();
  readonly #writers = new Set<WaitingWriter>();
  #isFull = false;

  /** `written` is called after each record, and must wake the reader. */
  constructor(ring: RingWriter, written: () => void) {
    this.#ring = ring;
    this.#written = written;
  }

  send(kind: number, id: number, amount = 0, payload?: Uint8Array): void {
    if (!this.#write(kind, id, amount, payload)) this.#overflow.push([kind, id, amount, payload]);
  }

  /** Copies data into the ring, or returns false. */
  trySendData(id: number, bytes: Uint8Array): boolean {
    return bytes.length <= this.#ring.payloadBytesMax && this.#write(Kind.data, id, 0, bytes);
  }

  /** Gives `writer` turns in `retry`, until it has nothing that it may send. */
  wait(writer: WaitingWriter): void {
    this.#writers.add(writer);
  }

  /** True if much output waits for the thread, as opposed to waiting for its receivers. */
  isBehind(): boolean {
    if (!this.#isFull) return false;
    let bytes = 0;
    for (const writer of this.#writers) {
      bytes += writer.sendableBytes();
      if (bytes > BACKLOG_BYTES_MAX) return true;
    }
    return false;
  }

  /** Sends what waits. Call this whenever the reader may have made space. */
  retry(): void {
    this.#isFull = false;
    while (this.#overflow.size > 0 && this.#write(...this.#overflow.peek()!))
      this.#overflow.shift();
    for (const writer of this.#writers) {
      const hasSent = writer.sendNext();
      // A writer whose record did not fit keeps its place.
      if (!hasSent && this.#isFull) return;
      this.#writers.delete(writer);
      if (hasSent) this.#writers.add(writer);
    }
  }

  #write(kind: number, id: number, amount: number, payload?: Uint8Array): boolean {
    this.#isFull ||= !this.#ring.write(kind, id, amount, payload);
    if (!this.#isFull) this.#written();
    return !this.#isFull;
  }
}
