import { joinBytes } from "../base/span.ts";
import type { Clock } from "./clock.ts";
import type { ByteSocket, SocketHandler } from "./network.ts";

/** The maximum size of one delivery, like one read from the operating system. */
const CHUNK_BYTES = 64 * 1024;

/** Overwrites a delivered buffer after the callback, to expose code that keeps it. */
const SCRUB = 0xdb;

/**
 * One end of an in-memory connection. Written bytes are copied and delivered asynchronously. Up to
 * `capacityBytes` count as accepted by the kernel.
 */
export class MemorySocket implements ByteSocket {
  readonly remoteAddress: string;
  readonly copiesOnWrite = true;
  /**
   * Bytes on their way to the other end that do not count as queued, as they would be in the
   * kernel's buffers.
   */
  capacityBytes = 64 * 1024;
  highWaterBytes = 64 * 1024;
  other: MemorySocket | null = null;
  /** Bytes that the other end has received. */
  deliveredBytes = 0;
  destroyed = false;
  readonly #clock: Clock;
  #handler: SocketHandler | null = null;
  #queue: Uint8Array[] = [];
  /** Pieces of `#queue` before this one were delivered. */
  #first = 0;
  #queuedBytes = 0;
  #paused = false;
  #scheduled = false;
  #needDrain = false;
  #ending = false;
  #endSent = false;

  constructor(clock: Clock, remoteAddress: string) {
    this.#clock = clock;
    this.remoteAddress = remoteAddress;
  }

  attach(handler: SocketHandler): void {
    this.#handler = handler;
    this.other?.pump();
  }

  write(bytes: Uint8Array, highWaterBytes = this.highWaterBytes): boolean {
    if (this.destroyed || this.#ending) return true;
    // Not `slice`, which shares the memory of a Buffer.
    this.#queue.push(new Uint8Array(bytes));
    this.#queuedBytes += bytes.length;
    this.pump();
    const full = this.queuedBytes() > highWaterBytes;
    this.#needDrain ||= full;
    return !full;
  }

  /** Bytes beyond the kernel's buffers. */
  queuedBytes(): number {
    return Math.max(0, this.#queuedBytes - this.capacityBytes);
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    this.other?.pump();
  }

  end(): void {
    this.#ending = true;
    this.pump();
  }

  destroy(): void {
    if (this.destroyed) return;
    this.destroyed = true;
    this.#queue = [];
    this.#first = 0;
    this.#queuedBytes = 0;
    this.#clock.defer(() => this.#handler?.onClose(null));
    const { other } = this;
    if (other !== null && !other.destroyed) this.#clock.defer(() => other.#lost());
  }

  /** Schedules a delivery to the other end. */
  pump(): void {
    if (this.#scheduled || this.destroyed) return;
    this.#scheduled = true;
    this.#clock.defer(() => this.#deliver());
  }

  #deliver(): void {
    this.#scheduled = false;
    const { other } = this;
    if (other === null || other.destroyed || other.#paused || other.#handler === null) return;
    const chunk = this.#take();
    if (chunk.length > 0) {
      this.deliveredBytes += chunk.length;
      other.#handler.onData(chunk);
      // The bytes are only valid during the call; this finds code that keeps them.
      chunk.fill(SCRUB);
    }
    if (this.#queuedBytes > 0) this.pump();
    if (this.#needDrain && !this.destroyed && this.queuedBytes() === 0) {
      this.#needDrain = false;
      this.#handler?.onDrain();
    }
    if (this.#ending && !this.#endSent && this.#queuedBytes === 0) {
      this.#endSent = true;
      if (!other.destroyed) other.#handler.onEnd();
    }
  }

  /** Takes the next piece from the queue. */
  #take(): Uint8Array {
    const pieces: Uint8Array[] = [];
    let space = CHUNK_BYTES;
    while (space > 0 && this.#first < this.#queue.length) {
      const piece = this.#queue[this.#first];
      const part = piece.subarray(0, space);
      if (part.length < piece.length) this.#queue[this.#first] = piece.subarray(space);
      else this.#first++;
      pieces.push(part);
      space -= part.length;
    }
    if (this.#first === this.#queue.length) {
      this.#queue = [];
      this.#first = 0;
    }
    const chunk = joinBytes(pieces);
    this.#queuedBytes -= chunk.length;
    return chunk;
  }

  #lost(): void {
    if (this.destroyed) return;
    this.destroyed = true;
    this.#handler?.onClose(null);
  }
}

/** The two ends of a connection. The server's end reports `clientAddress` as its remote address. */
export function socketPair(
  clock: Clock,
  clientAddress = "client:1",
): [client: MemorySocket, server: MemorySocket] {
  const client = new MemorySocket(clock, "server");
  const server = new MemorySocket(clock, clientAddress);
  client.other = server;
  server.other = client;
  return [client, server];
}
