/** What the server needs of the connection. */
export interface Wire {
  /** True: bytes may change once `queuedBytes()` is 0. Otherwise the connection keeps them. */
  readonly copiesOnWrite?: boolean;
  write(bytes: Uint8Array): void;
  /** Bytes that were written, but not taken by the network yet. */
  queuedBytes(): number;
  /** Sends everything that was written, then closes. */
  end(): void;
}

/**
 * Bytes that are copied together so that they leave in one write. More take longer to copy, into
 * memory that is new, than further writes do.
 */
export const COPIED_BYTES_MAX = 256 * 1024;
/** The smallest buffer: where the connection keeps what it gets, many chunks share one. */
const BUFFER_BYTES_MIN = 16 * 1024;
/** Room in front of a chunk: eight hexadecimal digits of its size, and a line end. */
const HEAD_BYTES = 10;
/** The line end behind a chunk. */
const TAIL_BYTES = 2;
const CR = 13;
const LF = 10;

/**
 * A body of unknown length, sent in chunks (RFC 9112, 7.1). Its writer encodes straight into the
 * buffer that goes to the connection, and that buffer is used again: V8 counts the memory of dead
 * buffers too, and answers megabytes of them with a collection of the whole heap.
 */
export class ChunkedBody {
  /** The buffer that `append` refers to; that may replace it. */
  bytes = new Uint8Array(BUFFER_BYTES_MIN);
  /** The data of the chunk that is being filled: `bytes[#start, #end)`. */
  #start = HEAD_BYTES;
  #end = HEAD_BYTES;
  /** Chunks that are complete and wait for `flush`. */
  readonly #sealed: Uint8Array[] = [];
  readonly #wire: Wire;

  constructor(wire: Wire) {
    this.#wire = wire;
  }

  /**
   * Makes the body `count` bytes longer, and returns where they are in `bytes`. The caller has to
   * set all of them before its next call.
   */
  append(count: number): number {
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
    const isHuge = this.bytes.length > HEAD_BYTES + COPIED_BYTES_MAX + TAIL_BYTES;
    if (isHuge) this.bytes = new Uint8Array(BUFFER_BYTES_MIN);
    const isFree = this.#wire.copiesOnWrite === true && this.queuedBytes() === 0;
    if (isHuge || isFree) this.#start = this.#end = HEAD_BYTES;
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

  /** Goes on in a new buffer, as the connection may still be sending from this one. */
  #ensureCapacity(count: number): void {
    if (this.#end - this.#start + count > COPIED_BYTES_MAX) this.#seal();
    const moved = this.bytes.subarray(this.#start, this.#end);
    const needed = moved.length + count;
    const wanted = Math.min(Math.max(2 * needed, BUFFER_BYTES_MIN), COPIED_BYTES_MAX);
    this.bytes = new Uint8Array(HEAD_BYTES + Math.max(needed, wanted) + TAIL_BYTES);
    this.bytes.set(moved, HEAD_BYTES);
    this.#start = HEAD_BYTES;
    this.#end = HEAD_BYTES + moved.length;
  }

  /** Puts its size and the line ends around the data. An empty chunk would end the body. */
  #seal(): void {
    const { bytes } = this;
    const [start, end] = [this.#start, this.#end];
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
