import { mayReuseBuffers } from "../../platform/network.ts";

/** The output side of a connection. */
export interface Wire {
  /** If true, written buffers may be reused once `queuedBytes()` is 0. Otherwise never. */
  readonly copiesOnWrite?: boolean;
  /** See `ByteSocket.hasCopiedAll`. */
  hasCopiedAll?(): boolean;
  write(bytes: Uint8Array): void;
  /** Bytes that were written, but not taken by the network yet. */
  queuedBytes(): number;
  /** Sends everything that was written, then closes. */
  end(): void;
}

/** Maximum bytes coalesced into one write. Above this, copying costs more than another write. */
export const COPIED_BYTES_MAX = 256 * 1024;
/** The largest buffer that is reused. A leader under load sends this much in one iteration. */
export const KEPT_BYTES_MAX = 2 * 1024 * 1024;
/** A large buffer is dropped after so many flushes that did not need it. */
export const SMALL_FLUSHES_MAX = 256;
/** Minimum buffer size, so that small chunks share a buffer even if it cannot be reused. */
const BUFFER_BYTES_MIN = 16 * 1024;
/** Space reserved before a chunk: eight hexadecimal size digits and CRLF. */
const HEAD_BYTES = 10;
/** The CRLF after a chunk. */
const TAIL_BYTES = 2;
const CR = 13;
const LF = 10;

/**
 * A body of unknown length, sent in chunks (RFC 9112, 7.1). The caller encodes directly into the
 * send buffer. The buffer is reused, because megabytes of discarded buffers would trigger a full
 * garbage collection.
 */
export class ChunkedBody {
  /** The buffer that `append` returns offsets into. `append` and `flush` may replace it. */
  bytes = new Uint8Array(BUFFER_BYTES_MIN);
  /** The data of the chunk that is being filled: `bytes[#start, #end)`. */
  #start = HEAD_BYTES;
  #end = HEAD_BYTES;
  /** Chunks that are complete and wait for `flush`. */
  readonly #sealed: Uint8Array[] = [];
  readonly #wire: Wire;
  #smallFlushes = 0;

  constructor(wire: Wire) {
    this.#wire = wire;
  }

  /** Reserves `count` bytes and returns their offset in `bytes`. Fill them before the next call. */
  append(count: number): number {
    const isFlushed = this.#start === this.#end && this.#sealed.length === 0;
    // TLS takes the bytes only after the flush.
    if (isFlushed && mayReuseBuffers(this.#wire)) this.#start = this.#end = HEAD_BYTES;
    if (this.#end + count + TAIL_BYTES > this.bytes.length) this.#ensureCapacity(count);
    const at = this.#end;
    this.#end += count;
    return at;
  }

  /** Appends a copy of `source`. */
  write(source: Uint8Array): void {
    const at = this.append(source.length);
    this.bytes.set(source, at);
  }

  /** Sends what was appended; in one write, unless it is more than COPIED_BYTES_MAX. */
  flush(): void {
    this.#seal();
    const sealed = this.#sealed;
    if (sealed.length === 0) return;
    for (const chunk of sealed) this.#wire.write(chunk);
    sealed.length = 0;
    this.#smallFlushes = this.#end > COPIED_BYTES_MAX ? 0 : this.#smallFlushes + 1;
    const keptBytes = this.#smallFlushes > SMALL_FLUSHES_MAX ? COPIED_BYTES_MAX : KEPT_BYTES_MAX;
    if (this.bytes.length <= HEAD_BYTES + keptBytes + TAIL_BYTES) return;
    this.bytes = new Uint8Array(BUFFER_BYTES_MIN);
    this.#start = this.#end = HEAD_BYTES;
  }

  /** Bytes that were flushed, but not taken by the network yet. */
  queuedBytes(): number {
    return this.#wire.queuedBytes();
  }

  /** Sends what was appended, and ends the body and the connection. */
  end(): void {
    this.flush();
    this.#wire.write(new TextEncoder().encode("0\r\n\r\n"));
    this.#wire.end();
  }

  /** Switches to a new buffer, because the connection may still be sending from the old one. */
  #ensureCapacity(count: number): void {
    const batchBytes = this.#end - this.#start + count;
    if (batchBytes > COPIED_BYTES_MAX) this.#seal();
    const moved = this.bytes.subarray(this.#start, this.#end);
    const needed = moved.length + count;
    const wanted = Math.min(Math.max(2 * batchBytes, BUFFER_BYTES_MIN), KEPT_BYTES_MAX);
    if (wanted > COPIED_BYTES_MAX) this.#smallFlushes = 0;
    this.bytes = new Uint8Array(HEAD_BYTES + Math.max(needed, wanted) + TAIL_BYTES);
    this.bytes.set(moved, HEAD_BYTES);
    this.#start = HEAD_BYTES;
    this.#end = HEAD_BYTES + moved.length;
  }

  /** Frames the pending data as a chunk. Skips empty data: an empty chunk would end the body. */
  #seal(): void {
    const { bytes } = this;
    const start = this.#start;
    const end = this.#end;
    if (start === end) return;
    const size = (end - start).toString(16);
    const first = start - size.length - TAIL_BYTES;
    for (let at = 0; at < size.length; at += 1) bytes[first + at] = size.charCodeAt(at);
    bytes[start - 2] = bytes[end] = CR;
    bytes[start - 1] = bytes[end + 1] = LF;
    this.#sealed.push(bytes.subarray(first, end + TAIL_BYTES));
    this.#start = this.#end = end + TAIL_BYTES + HEAD_BYTES;
  }
}
