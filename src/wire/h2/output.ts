import type { BufferPool } from "../../base/buffer-pool.ts";
import { copyBytes } from "../../base/byte-writer.ts";
import { Flag, FRAME_HEADER_BYTES, FrameType, writeUint32 } from "./frames.ts";

const NOTHING = new Uint8Array(0);

/** Size of the first slab, a buffer for output; an idle connection needs no more. */
const SLAB_BYTES_LEAST = 2048;
/** Size of the slabs of a busy connection. Allocating larger ones would mean mapping pages. */
const SLAB_BYTES_MOST = 64 * 1024;
/**
 * Slab size for a connection that sends large replies. Two flushes of four full frames fit, so
 * pending output need not be moved.
 */
const LARGE_SLAB_BYTES = 160 * 1024;
/** Slab size for a burst of frames that is sent in one write; see `Sender.pump`. */
export const BURST_SLAB_BYTES = 288 * 1024;
/** The most full slabs that are remembered for the pool. One iteration can use so many. */
const LENT_MAX = 32;

/**
 * Output on its way to the socket, in slabs. Bytes that were taken stay unchanged until the owner
 * calls `recycle`. To write: call `reserve`, fill the space, move `end`.
 *
 * Invariant: `[start, end)` of `bytes` is written and not taken; what is before `start` was taken.
 */
export class OutputBuffer {
  bytes: Uint8Array = new Uint8Array(0);
  start = 0;
  end = 0;
  /** Bytes of control frames since the last `take`: what a peer can make us queue. */
  controlBytes = 0;
  #slabBytes = SLAB_BYTES_LEAST;
  /**
   * A view from the start of the slab. Replies of the same length, one after the other, share it.
   */
  #lastTaken: Uint8Array = NOTHING;
  readonly #pool: BufferPool;
  /** Full slabs that the socket may still be using. */
  readonly #lent: Uint8Array[] = [];

  constructor(pool: BufferPool) {
    this.#pool = pool;
  }

  /** Bytes that were not taken yet. */
  get pending(): number {
    return this.end - this.start;
  }

  /** Makes space for `more` bytes at `end`. */
  reserve(more: number): void {
    if (this.end + more > this.bytes.length) this.#newSlab(more);
  }

  /** The pending output, which the caller may keep until `recycle`; null when there is none. */
  take(): Uint8Array | null {
    if (this.start === this.end) return null;
    const { bytes, start, end } = this;
    this.start = end;
    this.controlBytes = 0;
    const length = end - start;
    const last = this.#lastTaken;
    if (start === 0 && last.length === length) return last;
    const taken = new Uint8Array(bytes.buffer, bytes.byteOffset + start, length);
    if (start === 0 && bytes.length <= SLAB_BYTES_MOST) this.#lastTaken = taken;
    return taken;
  }

  /**
   * To be called when everything taken so far was sent: the slab is written from its start again.
   */
  recycle(): void {
    for (let slab = this.#lent.pop(); slab !== undefined; slab = this.#lent.pop()) {
      this.#pool.give(slab);
    }
    if (this.start !== this.end) return;
    const written = this.end;
    this.start = 0;
    this.end = 0;
    if (this.bytes.length <= SLAB_BYTES_MOST) return;
    // A connection that goes on sending gets a large slab again; an idle one takes no memory.
    this.#slabBytes = written > SLAB_BYTES_MOST / 4 ? LARGE_SLAB_BYTES : SLAB_BYTES_MOST;
    this.#pool.give(this.bytes);
    this.bytes = new Uint8Array(0);
  }

  /** Writes a frame header; there must be space. */
  frameHeader(length: number, type: number, flags: number, streamId: number): void {
    const { bytes, end } = this;
    bytes[end] = length >>> 16;
    bytes[end + 1] = length >>> 8;
    bytes[end + 2] = length;
    bytes[end + 3] = type;
    bytes[end + 4] = flags;
    writeUint32(bytes, end + 5, streamId);
    this.end = end + FRAME_HEADER_BYTES;
  }

  /** Writes HEADERS, and CONTINUATION if the block is longer than a frame may be. */
  headers(streamId: number, block: Uint8Array, endStream: boolean, frameMaxBytes: number): void {
    const endFlag = endStream ? Flag.endStream : 0;
    const { length } = block;
    if (length <= frameMaxBytes) {
      this.reserve(FRAME_HEADER_BYTES + length);
      this.frameHeader(length, FrameType.headers, Flag.endHeaders | endFlag, streamId);
      copyBytes(block, 0, length, this.bytes, this.end);
      this.end += length;
      return;
    }
    for (let at = 0; at < length; at += frameMaxBytes) {
      const piece = Math.min(frameMaxBytes, length - at);
      this.reserve(FRAME_HEADER_BYTES + piece);
      const last = at + piece === length ? Flag.endHeaders : 0;
      if (at === 0) this.frameHeader(piece, FrameType.headers, last | endFlag, streamId);
      else this.frameHeader(piece, FrameType.continuation, last, streamId);
      copyBytes(block, at, at + piece, this.bytes, this.end);
      this.end += piece;
    }
  }

  settings(pairs: readonly (readonly [id: number, value: number])[]): void {
    this.#control(pairs.length * 6, FrameType.settings, 0, 0);
    for (const [id, value] of pairs) {
      this.bytes[this.end] = id >>> 8;
      this.bytes[this.end + 1] = id;
      writeUint32(this.bytes, this.end + 2, value);
      this.end += 6;
    }
  }

  settingsAck(): void {
    this.#control(0, FrameType.settings, Flag.ack, 0);
  }

  /** Writes the answer to a PING, with the eight bytes of `from` at `at`. */
  pingAck(from: Uint8Array, at: number): void {
    this.#control(8, FrameType.ping, Flag.ack, 0);
    copyBytes(from, at, at + 8, this.bytes, this.end);
    this.end += 8;
  }

  ping(high: number, low: number): void {
    this.#control(8, FrameType.ping, 0, 0);
    writeUint32(this.bytes, this.end, high);
    writeUint32(this.bytes, this.end + 4, low);
    this.end += 8;
  }

  rstStream(streamId: number, code: number): void {
    this.#control(4, FrameType.rstStream, 0, streamId);
    writeUint32(this.bytes, this.end, code);
    this.end += 4;
  }

  windowUpdate(streamId: number, bytes: number): void {
    this.#control(4, FrameType.windowUpdate, 0, streamId);
    writeUint32(this.bytes, this.end, bytes);
    this.end += 4;
  }

  /** Writes GOAWAY. `debug` must be latin1. */
  goaway(lastStreamId: number, code: number, debug: string): void {
    this.#control(8 + debug.length, FrameType.goaway, 0, 0);
    writeUint32(this.bytes, this.end, lastStreamId);
    writeUint32(this.bytes, this.end + 4, code);
    this.end += 8;
    for (let i = 0; i < debug.length; i++) this.bytes[this.end++] = debug.charCodeAt(i);
  }

  /** Writes text as it is: the client's preface. */
  raw(text: string): void {
    this.reserve(text.length);
    for (let i = 0; i < text.length; i++) this.bytes[this.end++] = text.charCodeAt(i);
  }

  #control(length: number, type: number, flags: number, streamId: number): void {
    this.reserve(FRAME_HEADER_BYTES + length);
    this.controlBytes += FRAME_HEADER_BYTES + length;
    this.frameHeader(length, type, flags, streamId);
  }

  #newSlab(more: number): void {
    const { bytes, start, end } = this;
    const held = end - start;
    const slab = this.#slabFor(held + more);
    if (held > 0) slab.set(bytes.subarray(start, end), 0);
    // If no bytes of the slab were taken, the socket has no reference to it.
    if (start === 0) this.#pool.give(bytes);
    else if (bytes.length >= SLAB_BYTES_MOST && this.#lent.length < LENT_MAX)
      this.#lent.push(bytes);
    this.bytes = slab;
    this.#lastTaken = NOTHING;
    this.start = 0;
    this.end = held;
  }

  #slabFor(bytes: number): Uint8Array {
    const isLarge = bytes > SLAB_BYTES_MOST || this.#slabBytes === LARGE_SLAB_BYTES;
    if (isLarge && bytes <= BURST_SLAB_BYTES)
      return this.#pool.take(bytes <= LARGE_SLAB_BYTES ? LARGE_SLAB_BYTES : BURST_SLAB_BYTES);
    const size = Math.max(this.#slabBytes, Math.ceil(bytes * 1.25));
    this.#slabBytes = Math.min(2 * this.#slabBytes, SLAB_BYTES_MOST);
    return this.#pool.take(size);
  }
}
