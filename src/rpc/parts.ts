import { ByteWriter } from "../base/byte-writer.ts";
import type { WireError } from "./errors.ts";
import { type ByteSource, Code } from "./rpc.ts";

/** Byte ranges of at least this size are referenced instead of copied. */
const WHOLE_BYTES_LEAST = 4096;
/** Copied bytes are collected in parts of about this size, instead of one buffer that grows. */
const SMALL_PART_BYTES = 64 * 1024;

/** Replies up to this size are copied to the front end. Larger ones are pulled from a source. */
export const SMALL_REPLY_BYTES = 64 * 1024;

/** The largest message that etcd sends (its MaxSendMsgSize); a gRPC prefix has 32 bits. */
export const MESSAGE_BYTES_MAX = 2 ** 31 - 1;

/** The error of a reply of `bytes`, null when it can be sent. */
export function sendError(bytes: number): WireError | null {
  if (bytes <= MESSAGE_BYTES_MAX) return null;
  const sizes = `${bytes} vs. ${MESSAGE_BYTES_MAX}`;
  const message = `grpc: trying to send message larger than max (${sizes})`;
  return { code: Code.resourceExhausted, message };
}

/** Builds a message as a list of parts, without copying the large ones. */
export class PartsWriter {
  readonly parts: Uint8Array[] = [];
  /** Collects small writes between two large parts. */
  readonly #small = new ByteWriter();

  byte(value: number): void {
    this.#small.byte(value);
  }

  varint(value: number): void {
    this.#small.varint(value);
  }

  /** `bytes` must not change any more. */
  raw(bytes: Uint8Array, start: number, end: number): void {
    if (end - start < WHOLE_BYTES_LEAST) {
      this.#small.raw(bytes, start, end);
      if (this.#small.length >= SMALL_PART_BYTES) this.flush();
      return;
    }
    this.flush();
    this.parts.push(bytes.subarray(start, end));
  }

  /** Ends the part that is being written. */
  flush(): void {
    const small = this.#small;
    if (small.length > 0) this.parts.push(small.bytes.slice(0, small.length));
    small.reset();
  }
}

/** A message in parts that its reader pulls. */
export class PartsSource implements ByteSource {
  readonly isInMemory = true;
  #parts: readonly Uint8Array[];
  #part = 0;
  #at = 0;
  readonly #onRelease: () => void;

  /** `onRelease`: called once when the parts are not needed any more. */
  constructor(parts: readonly Uint8Array[], onRelease: () => void) {
    this.#parts = parts;
    this.#onRelease = onRelease;
  }

  repeat(): void {
    this.#parts = [...this.#parts, ...this.#parts];
  }

  read(into: Uint8Array, at: number, maxBytes: number): number {
    let done = 0;
    while (done < maxBytes) {
      const part = this.#parts[this.#part];
      if (part === undefined) break;
      const count = Math.min(part.length - this.#at, maxBytes - done);
      into.set(part.subarray(this.#at, this.#at + count), at + done);
      done += count;
      this.#at += count;
      if (this.#at < part.length) continue;
      this.#part += 1;
      this.#at = 0;
    }
    // The reader asked for more bytes than there are.
    return done === 0 ? -1 : done;
  }

  release(): void {
    if (this.#parts.length === 0) return;
    this.#parts = [];
    this.#onRelease();
  }
}
