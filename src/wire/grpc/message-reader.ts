import type { BufferPool } from "../../base/buffer-pool.ts";

/**
 * Size of the message prefix: a flag byte and a four-byte length (gRPC over HTTP/2,
 * "Length-Prefixed-Message").
 */
export const PREFIX_BYTES = 5;

/** Initial buffer size for a fragmented message: one DATA frame of the default size. */
const FIRST_BUFFER_BYTES = 16_384;

/** Gets the messages that a `MessageReader` finds. */
export interface MessageHandler {
  /** Called once with the length of each message. Return false to drop the rest of the bytes. */
  onPrefix?(lengthBytes: number): boolean;
  /**
   * Called with each complete message, `bytes[start, end)`. It is valid only during the call,
   * unless it is all of `bytes`: then it was collected from pieces, and the handler may keep it.
   * If the reader has a pool, the handler must use `MessageReader.keep` instead.
   * `flag` is the first byte of the prefix (1: compressed). Return false to drop the rest of the
   * bytes that were fed.
   */
  onMessage(flag: number, bytes: Uint8Array, start: number, end: number): boolean;
  /** Called when a prefix announces a length above the limit. The rest of the chunk is dropped. */
  onTooLarge(lengthBytes: number): void;
}

/**
 * Cuts a stream of bytes into messages. A message that arrives in one piece is passed on without
 * copying. Others are collected in a buffer that grows with the bytes that arrive, not with the
 * announced length.
 */
export class MessageReader {
  /** May be changed between two calls of `feed`. */
  preallocBytes: number;
  readonly #maxBytes: number;
  readonly #prefix = new Uint8Array(PREFIX_BYTES);
  #prefixHave = 0;
  #body: Uint8Array | null = null;
  #bodyHave = 0;
  readonly #buffers: BufferPool | null;
  /** The collected message that the handler has now, unless the handler has kept it. */
  #delivered: Uint8Array | null = null;

  /**
   * `maxBytes` is the largest allowed message, inclusive. Up to `preallocBytes` are allocated as
   * soon as the prefix announces the length.
   */
  constructor(
    maxBytes: number,
    preallocBytes = FIRST_BUFFER_BYTES,
    buffers: BufferPool | null = null,
  ) {
    this.#buffers = buffers;
    this.#maxBytes = maxBytes;
    this.preallocBytes = preallocBytes;
  }

  /** Memory used for an incomplete message, bytes. */
  get bufferedBytes(): number {
    return this.#body === null ? 0 : this.#body.length;
  }

  /** True when a message has begun, even if only a part of its prefix has arrived. */
  get midMessage(): boolean {
    return this.#prefixHave !== 0;
  }

  /**
   * True when the prefix is complete but the message is not. Only this counts as truncation:
   * grpc-go ignores an incomplete prefix at the end of a stream.
   */
  get midBody(): boolean {
    return this.#prefixHave === PREFIX_BYTES;
  }

  /** The length of the incomplete message; 0 unless its prefix has arrived. */
  get announcedBytes(): number {
    return this.midBody ? readLength(this.#prefix, 1) : 0;
  }

  /** Discards any incomplete message. */
  reset(): void {
    this.#prefixHave = 0;
    this.#body = null;
    this.#bodyHave = 0;
  }

  /**
   * For the handler of a reader with a pool: returns a message in a buffer of that pool, which the
   * handler now owns. A message that was collected from pieces is not copied for that.
   */
  keep(bytes: Uint8Array, start: number, end: number): Uint8Array {
    if (bytes !== this.#delivered) return this.#buffers!.copy(bytes, start, end);
    this.#delivered = null;
    return bytes;
  }

  /** Reads `bytes[start, end)`. */
  feed(bytes: Uint8Array, start: number, end: number, handler: MessageHandler): void {
    let at = start;
    while (at < end) {
      if (this.#prefixHave === 0 && end - at >= PREFIX_BYTES) {
        const length = readLength(bytes, at + 1);
        const next = at + PREFIX_BYTES + length;
        if (length <= this.#maxBytes && next <= end) {
          if (handler.onPrefix?.(length) === false) return;
          if (!handler.onMessage(bytes[at] as number, bytes, at + PREFIX_BYTES, next)) return;
          at = next;
          continue;
        }
      }
      at = this.#gather(bytes, at, end, handler);
    }
  }

  /**
   * Collects a part of a message. Returns the position up to which it has read; `end` to drop the
   * rest.
   */
  #gather(bytes: Uint8Array, start: number, end: number, handler: MessageHandler): number {
    let at = start;
    while (this.#prefixHave < PREFIX_BYTES) {
      if (at === end) return end;
      this.#prefix[this.#prefixHave++] = bytes[at++] as number;
    }
    const length = readLength(this.#prefix, 1);
    if (this.#body === null && handler.onPrefix?.(length) === false) {
      this.reset();
      return end;
    }
    if (length > this.#maxBytes) {
      this.reset();
      handler.onTooLarge(length);
      return end;
    }
    const take = Math.min(end - at, length - this.#bodyHave);
    const body = this.#ensureCapacity(this.#bodyHave + take, length);
    copyInto(body, this.#bodyHave, bytes, at, at + take);
    this.#bodyHave += take;
    if (this.#bodyHave < length) return end;
    const flag = this.#prefix[0] as number;
    this.reset();
    this.#delivered = body;
    const goesOn = handler.onMessage(flag, body, 0, length);
    if (this.#delivered === body) this.#buffers?.give(body);
    this.#delivered = null;
    return goesOn ? at + take : end;
  }

  #ensureCapacity(needBytes: number, lengthBytes: number): Uint8Array {
    const old = this.#body;
    if (old !== null && old.length >= needBytes) return old;
    const doubled = Math.max(needBytes, this.preallocBytes, old === null ? 0 : 2 * old.length);
    const length = Math.min(doubled, lengthBytes);
    const body = this.#buffers?.take(length) ?? new Uint8Array(length);
    if (old !== null) {
      body.set(old.subarray(0, this.#bodyHave));
      this.#buffers?.give(old);
    }
    this.#body = body;
    return body;
  }
}

/** Pieces up to this size are copied in a loop: making a view would take longer. */
const LOOP_COPY_MAX_BYTES = 64;

function copyInto(to: Uint8Array, at: number, from: Uint8Array, start: number, end: number): void {
  if (end - start > LOOP_COPY_MAX_BYTES) {
    to.set(from.subarray(start, end), at);
    return;
  }
  for (let i = start; i < end; i++) to[at + i - start] = from[i] as number;
}

/** Unsigned 32-bit big-endian number at `at`. */
export function readLength(bytes: Uint8Array, at: number): number {
  return (
    (((bytes[at] as number) << 24) |
      ((bytes[at + 1] as number) << 16) |
      ((bytes[at + 2] as number) << 8) |
      (bytes[at + 3] as number)) >>>
    0
  );
}

/** Writes the prefix of a message of `lengthBytes` into `into` at `at`. */
export function writePrefix(into: Uint8Array, flag: number, lengthBytes: number, at = 0): void {
  into[at] = flag;
  into[at + 1] = lengthBytes >>> 24;
  into[at + 2] = lengthBytes >>> 16;
  into[at + 3] = lengthBytes >>> 8;
  into[at + 4] = lengthBytes;
}
