import { assert } from "../../../base/assert.ts";
import { ChunkQueue, SMALL_CHUNK_BYTES } from "../../../base/chunk-queue.ts";
import type { Clock } from "../../clock.ts";
import type { ByteSocket, SocketHandler, TlsSession } from "../../network.ts";
import { firstBytes, WRITE_HIGH_WATER_BYTES } from "../sockets/shared-input.ts";
import type { HandshakeFailure } from "../tls/handshaker.ts";
import type { ThreadOutbox, WaitingWriter } from "./outbox.ts";
import { Kind, PAYLOAD_BYTES_MAX, READ_ACK_BYTES } from "./protocol.ts";
import type { RingRecord } from "./ring.ts";

/**
 * Output is copied to the I/O thread until this much is unacknowledged. That is 100 MB/s on one
 * connection even if an event-loop iteration takes 10 ms.
 */
export const WRITE_WINDOW_BYTES = 1024 * 1024;
/** Up to this much unacknowledged output counts as sent, unless the thread reports a stall. */
export const UNCOUNTED_BYTES_MAX = 64 * 1024;
/**
 * The high-water mark of a connection whose reader keeps up. One more burst of HTTP/2 frames fits
 * into the window. With the usual mark, the two threads would wake each other for every burst.
 */
export const WRITE_AHEAD_HIGH_WATER_BYTES = 704 * 1024;
/**
 * What the connections of one thread write ahead together. Beyond it they have the usual mark, so
 * many stalled readers hold hardly more memory than they would without threads.
 */
export const WRITE_AHEAD_BYTES_MAX = 2 * 1024 * 1024;

/**
 * The main thread's end of a connection whose socket is in an I/O thread; `Relay` is the other end.
 * Invariant: it takes every record at once, so a stalled connection never blocks a ring.
 */
export class ThreadSocket implements ByteSocket, WaitingWriter {
  readonly id: number;
  readonly outbox: ThreadOutbox;
  readonly remoteAddress: string;
  readonly copiesOnWrite = true;
  tls?: TlsSession;
  /** Set during a handshake. Gets null if the handshake has succeeded. */
  onHandshake: ((failure: HandshakeFailure | null) => void) | null = null;
  readonly #clock: Pick<Clock, "defer">;
  #handler: SocketHandler | null = null;
  /** `ending`: the end waits behind `#unsent`. `gone`: destroyed here, or closed in the thread. */
  #state: "open" | "ending" | "ended" | "gone" = "open";
  /** The record that ends the output. */
  #endKind: number = Kind.end;

  /** The caller's buffers that wait for the window or the ring. Null if there are none. */
  #unsent: ChunkQueue | null = null;
  #unackedBytes = 0;
  #isStalled = false;
  #owesDrain = false;
  /** True if `queuedBytes()` has been above 0 since the last `onDrain` or `onSent`. */
  #hasQueued = false;

  /** Input that has arrived during a pause. Null if there is none. */
  #held: ChunkQueue | null = null;
  /** The chunks of `#held` that belong to the pool. */
  #pooled: Set<Uint8Array> | null = null;
  /** True if the end of the input has arrived during a pause. It follows `#held`. */
  #isEndHeld = false;
  /** Input that the handler has got, and that is not acknowledged yet. */
  #deliveredBytes = 0;
  #isPaused = false;
  /** The argument of `onClose`, while that event waits behind `#held`. */
  #closeError: string | null | undefined;

  constructor(
    outbox: ThreadOutbox,
    clock: Pick<Clock, "defer">,
    id: number,
    remoteAddress: string,
  ) {
    this.outbox = outbox;
    this.#clock = clock;
    this.id = id;
    this.remoteAddress = remoteAddress;
  }

  /** True after `destroy`, and once the thread has closed the socket. */
  get isGone(): boolean {
    return this.#state === "gone";
  }

  attach(handler: SocketHandler): void {
    this.#handler = handler;
    this.outbox.send(Kind.attach, this.id);
    this.#deliverLater();
  }

  write(bytes: Uint8Array, highWaterBytes?: number): boolean {
    if (this.#state !== "open") return true;
    // The thread makes one system call for each record.
    const isOneRecord = bytes.length > PAYLOAD_BYTES_MAX && this.#tryBurst(bytes);
    if (!isOneRecord) this.#writeInParts(bytes);
    const queuedBytes = this.queuedBytes();
    this.#hasQueued ||= queuedBytes > 0;
    const markBytes = this.isKeepingUp() ? WRITE_AHEAD_HIGH_WATER_BYTES : WRITE_HIGH_WATER_BYTES;
    this.#owesDrain ||= queuedBytes > (highWaterBytes ?? markBytes);
    return !this.#owesDrain;
  }

  /** Includes the bytes in the I/O thread, so that the memory accounts see them. */
  queuedBytes(): number {
    const bytes = this.#unsentBytes + this.#unackedBytes;
    return this.#isStalled || bytes > UNCOUNTED_BYTES_MAX ? bytes : this.#unsentBytes;
  }

  hasCopiedAll(): boolean {
    return this.#unsent === null;
  }

  isKeepingUp(): boolean {
    if (this.#isStalled || this.#unsent !== null) return false;
    return this.outbox.writeAheadBytes < WRITE_AHEAD_BYTES_MAX;
  }

  pause(): void {
    if (!this.#isPaused) this.outbox.send(Kind.pause, this.id);
    this.#isPaused = true;
  }

  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    this.outbox.send(Kind.resume, this.id);
    this.#acknowledge();
    this.#deliverLater();
  }

  end(): void {
    if (this.#state !== "open") return;
    this.#state = "ending";
    this.#sendEnd();
  }

  destroyWhenSent(): void {
    this.#endKind = Kind.destroyWhenSent;
    if (this.#state === "ended") this.outbox.send(this.#endKind, this.id);
    else this.end();
  }

  destroy(): void {
    if (!this.isGone) this.outbox.send(Kind.destroy, this.id);
    this.#dropOutput();
    this.#dropInput();
    this.#deliverLater();
  }

  sendableBytes(): number {
    if (this.#isStalled) return 0;
    return Math.min(this.#unsentBytes, Math.max(0, WRITE_WINDOW_BYTES - this.#unackedBytes));
  }

  sendNext(): boolean {
    const unsent = this.#unsent;
    if (unsent === null || !this.#trySend(unsent.peek()!)) return false;
    unsent.shift();
    if (unsent.bytes === 0) this.#unsent = null;
    this.#sendEnd();
    this.#reportDrain();
    return true;
  }

  /** Takes a record of the I/O thread. `ThreadOutbox.retry` must follow a batch of records. */
  receive(record: RingRecord): void {
    if (this.isGone) return;
    const { kind, length } = record;
    if (kind === Kind.ack || kind === Kind.stalled) {
      this.#addUnacked(-record.amount);
      assert(this.#unackedBytes >= 0, "an I/O thread has acknowledged bytes that it never got");
      this.#isStalled = kind === Kind.stalled;
      if (this.#unsent !== null) this.outbox.wait(this);
      this.#reportDrain();
    } else if (this.#held === null && !this.#isPaused && this.#handler !== null) {
      // The copy keeps shared memory, which V8 copies slowly, away from the parsers.
      if (kind === Kind.end) this.#handler.onEnd();
      else this.#deliver(record.copyTo(firstBytes(length)));
    } else if (kind === Kind.end) {
      this.#isEndHeld = true;
    } else {
      this.#hold(record);
    }
  }

  /** The thread has closed the socket. After an error, a paused handler loses its unread input. */
  closed(error: string | null): void {
    this.#dropOutput();
    this.#closeError = error;
    this.#deliverHeld();
  }

  get #unsentBytes(): number {
    return this.#unsent?.bytes ?? 0;
  }

  get #hasHeldInput(): boolean {
    return this.#held !== null || this.#isEndHeld;
  }

  #hold(record: RingRecord): void {
    const held = (this.#held ??= new ChunkQueue());
    // The queue copies a small chunk, and keeps a large one.
    if (record.length < SMALL_CHUNK_BYTES)
      return held.push(record.copyTo(firstBytes(record.length)));
    const chunk = record.copyTo(this.outbox.buffers.take(record.length));
    held.push(chunk);
    (this.#pooled ??= new Set()).add(chunk);
  }

  #tryBurst(bytes: Uint8Array): boolean {
    const fitsWindow = this.#unackedBytes + bytes.length <= WRITE_WINDOW_BYTES;
    return fitsWindow && this.isKeepingUp() && this.#trySend(bytes);
  }

  #writeInParts(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.length; at += PAYLOAD_BYTES_MAX) {
      const isWhole = bytes.length <= PAYLOAD_BYTES_MAX;
      const part = isWhole ? bytes : bytes.subarray(at, at + PAYLOAD_BYTES_MAX);
      if (this.#unsent === null && this.#trySend(part)) continue;
      (this.#unsent ??= new ChunkQueue()).push(part);
      this.outbox.wait(this);
    }
  }

  #trySend(part: Uint8Array): boolean {
    // A stalled thread would keep a buffer for each small write, so those are merged here.
    if (this.#isStalled && part.length < SMALL_CHUNK_BYTES) return false;
    if (this.#unackedBytes >= WRITE_WINDOW_BYTES) return false;
    if (!this.outbox.trySendData(this.id, part)) return false;
    this.#addUnacked(part.length);
    return true;
  }

  #addUnacked(bytes: number): void {
    const before = Math.max(this.#unackedBytes, UNCOUNTED_BYTES_MAX);
    this.#unackedBytes += bytes;
    this.outbox.writeAheadBytes += Math.max(this.#unackedBytes, UNCOUNTED_BYTES_MAX) - before;
  }

  #sendEnd(): void {
    if (this.#state !== "ending" || this.#unsent !== null) return;
    this.#state = "ended";
    this.outbox.send(this.#endKind, this.id);
  }

  #reportDrain(): void {
    const hadQueued = this.#hasQueued;
    this.#hasQueued = this.queuedBytes() > 0;
    if (this.#hasQueued || !hadQueued) return;
    if (!this.#owesDrain) return this.#handler?.onSent?.();
    this.#owesDrain = false;
    this.#handler?.onDrain();
  }

  #dropOutput(): void {
    this.#state = "gone";
    this.#unsent = null;
    this.#addUnacked(-this.#unackedBytes);
  }

  #dropInput(): void {
    this.#held = null;
    this.#pooled = null;
    this.#isEndHeld = false;
  }

  #deliver(input: Uint8Array): void {
    this.#deliveredBytes += input.length;
    this.#handler!.onData(input);
    this.#acknowledge();
  }

  #acknowledge(): void {
    if (this.#isPaused || this.#deliveredBytes < READ_ACK_BYTES) return;
    this.outbox.send(Kind.ack, this.id, this.#deliveredBytes);
    this.#deliveredBytes = 0;
  }

  /** A handler is never called from inside its own call on the socket. */
  #deliverLater(): void {
    if (this.#hasHeldInput || this.#closeError !== undefined)
      this.#clock.defer(() => this.#deliverHeld());
  }

  #deliverHeld(): void {
    if (this.#handler === null) return;
    while (this.#held !== null && !this.#isPaused) {
      const input = this.#held.shift()!;
      if (this.#held.bytes === 0) this.#held = null;
      this.#deliver(input);
      if (this.#pooled?.delete(input)) this.outbox.buffers.give(input);
    }
    if (this.#isEndHeld && !this.#isPaused) {
      this.#isEndHeld = false;
      this.#handler.onEnd();
    }
    const error = this.#closeError;
    if (error === undefined || (error === null && this.#hasHeldInput)) return;
    this.#dropInput();
    this.#closeError = undefined;
    this.#handler.onClose(error);
  }
}
