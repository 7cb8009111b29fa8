import { BufferPool } from "../../base/buffer-pool.ts";
import { copyBytes } from "../../base/byte-writer.ts";
import { ErrorCode } from "./types.ts";
import { CLIENT_PREFACE, FRAME_HEADER_BYTES, readUint31 } from "./frames.ts";

/**
 * One frame: its header is parsed, its payload is `bytes[start, end)`, with padding if there is
 * any. The same object is used for every frame.
 */
export class Frame {
  type = 0;
  flags = 0;
  streamId = 0;
  bytes: Uint8Array = new Uint8Array(0);
  start = 0;
  end = 0;
}

/** Gets the frames that a `FrameParser` finds. */
export interface FrameSink {
  /**
   * Called with a whole frame; `frame` and its bytes are valid only during the call. Return false
   * to stop.
   */
  frame(frame: Frame): boolean;
  /** Called when the bytes cannot be HTTP/2, or a frame is too large. Nothing follows. */
  parseError(code: ErrorCode, text: string): void;
}

/** A buffer up to this size is kept for the next frame that arrives in pieces. */
const KEPT_CARRY_BYTES = 4096;
const NO_BYTES = new Uint8Array(0);

/**
 * Cuts a stream of bytes into frames (RFC 9113 §4.1). A frame that arrives in one piece is passed
 * on without copying. Only an incomplete frame is kept, so there is never more than one.
 */
export class FrameParser {
  readonly #sink: FrameSink;
  readonly #buffers: BufferPool;
  readonly #frameMaxBytes: number;
  /**
   * Number of characters of the client's preface that have arrived; its whole length when no
   * preface is expected.
   */
  #prefaceAt: number;
  #carry: Uint8Array = NO_BYTES;
  #carried = 0;
  readonly #frame = new Frame();

  constructor(
    sink: FrameSink,
    frameMaxBytes: number,
    awaitPreface: boolean,
    buffers = new BufferPool(),
  ) {
    this.#buffers = buffers;
    this.#sink = sink;
    this.#frameMaxBytes = frameMaxBytes;
    this.#prefaceAt = awaitPreface ? 0 : CLIENT_PREFACE.length;
  }

  /** Bytes of an incomplete frame that are kept. */
  get carriedBytes(): number {
    return this.#carried;
  }

  receive(chunk: Uint8Array): void {
    const end = chunk.length;
    let at = 0;
    if (this.#prefaceAt < CLIENT_PREFACE.length) {
      at = this.#matchPreface(chunk);
      if (at < 0) return;
    }
    if (this.#carried > 0) {
      at = this.#complete(chunk, at);
      if (at < 0) return;
    }
    while (end - at >= FRAME_HEADER_BYTES) {
      const length = this.#payloadLength(chunk, at);
      if (length < 0) return;
      const next = at + FRAME_HEADER_BYTES + length;
      if (next > end) break;
      if (!this.#deliver(chunk, at, next)) return;
      at = next;
    }
    if (at < end) this.#stash(chunk, at, end);
  }

  /** @returns where frames begin in the chunk, or -1 when this is no preface. */
  #matchPreface(chunk: Uint8Array): number {
    let at = 0;
    while (at < chunk.length && this.#prefaceAt < CLIENT_PREFACE.length) {
      if (chunk[at++] !== CLIENT_PREFACE.charCodeAt(this.#prefaceAt++)) {
        this.#sink.parseError(ErrorCode.protocolError, "bad connection preface");
        return -1;
      }
    }
    return at;
  }

  /** The payload length in the header at `at`, or -1 when it is too large. */
  #payloadLength(bytes: Uint8Array, at: number): number {
    const length = (bytes[at] << 16) | (bytes[at + 1] << 8) | bytes[at + 2];
    if (length <= this.#frameMaxBytes) return length;
    this.#sink.parseError(ErrorCode.frameSizeError, "frame too large");
    return -1;
  }

  #deliver(bytes: Uint8Array, at: number, end: number): boolean {
    const frame = this.#frame;
    frame.type = bytes[at + 3];
    frame.flags = bytes[at + 4];
    frame.streamId = readUint31(bytes, at + 5);
    frame.bytes = bytes;
    frame.start = at + FRAME_HEADER_BYTES;
    frame.end = end;
    return this.#sink.frame(frame);
  }

  /** Completes the kept frame with bytes of the chunk. @returns where to go on, or -1 to stop. */
  #complete(chunk: Uint8Array, from: number): number {
    let at = from;
    if (this.#carried < FRAME_HEADER_BYTES) {
      at = this.#append(chunk, at, FRAME_HEADER_BYTES);
      if (this.#carried < FRAME_HEADER_BYTES) return -1;
    }
    const length = this.#payloadLength(this.#carry, 0);
    if (length < 0) return -1;
    const total = FRAME_HEADER_BYTES + length;
    at = this.#append(chunk, at, total);
    if (this.#carried < total) return -1;
    const carry = this.#carry;
    this.#carried = 0;
    const isKept = carry.length <= KEPT_CARRY_BYTES;
    if (!isKept) this.#carry = NO_BYTES;
    const goesOn = this.#deliver(carry, 0, total);
    if (!isKept) this.#buffers.give(carry);
    return goesOn ? at : -1;
  }

  /** Keeps more bytes, until there are `total` or the chunk ends. @returns where it stopped. */
  #append(chunk: Uint8Array, at: number, total: number): number {
    const end = Math.min(chunk.length, at + total - this.#carried);
    if (this.#carry.length < total) {
      const bigger = this.#buffers.take(Math.max(total, 256));
      copyBytes(this.#carry, 0, this.#carried, bigger, 0);
      this.#carry = bigger;
    }
    copyBytes(chunk, at, end, this.#carry, this.#carried);
    this.#carried += end - at;
    return end;
  }

  #stash(chunk: Uint8Array, at: number, end: number): void {
    let total = FRAME_HEADER_BYTES;
    if (end - at >= FRAME_HEADER_BYTES) {
      const length = this.#payloadLength(chunk, at);
      if (length < 0) return;
      total += length;
    }
    this.#append(chunk, at, total);
  }
}
