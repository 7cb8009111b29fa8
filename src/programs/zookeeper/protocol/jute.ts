// Jute, the encoding of ZooKeeper's records: big-endian numbers, and lengths before contents.

import { bufferText, writeByteString } from "../../../base/text.ts";

const TWO_32 = 2 ** 32;
/** Most replies fit, and Node takes a buffer of this size from its pool. */
const CAPACITY_MIN_BYTES = 256;
/** Below this size, an allocation costs more than the unused space of a larger one. */
const FAST_GROWTH_BYTES = 4096;
const NO_BYTES: Buffer = Buffer.alloc(0);

/** The input is not the record that was expected. */
export class JuteError extends Error {
  override readonly name = "JuteError";
}

/** A cursor over encoded fields. Every method throws JuteError if the input ends too early. */
export class JuteReader {
  readonly #bytes: Buffer;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = asBuffer(bytes);
  }

  /** The number of bytes that were read. */
  get position(): number {
    return this.#at;
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  bool(): boolean {
    return this.#bytes[this.#advance(1)] !== 0;
  }

  int(): number {
    return this.#bytes.readInt32BE(this.#advance(4));
  }

  /** A 64-bit integer, which is rounded if it needs more than 53 bits. */
  long(): number {
    return this.int() * TWO_32 + (this.int() >>> 0);
  }

  /** A view of the input, which is not copied. */
  buffer(): Buffer | null {
    const length = this.int();
    return length === -1 ? null : this.#bytes.subarray(this.#advance(length), this.#at);
  }

  /** A buffer as a string with one character for each byte. */
  data(): string | null {
    const length = this.int();
    return length === -1 ? null : bufferText(this.#bytes, this.#advance(length), this.#at);
  }

  /** UTF-8 text. Null is read as the empty string, because some clients send that as null. */
  string(): string {
    const length = this.int();
    return length === -1 ? "" : this.#bytes.toString("utf8", this.#advance(length), this.#at);
  }

  /** Consumes `expected` if the input goes on with exactly these bytes. */
  skipIf(expected: Uint8Array): boolean {
    for (let at = 0; at < expected.length; at++) {
      if (this.#bytes[this.#at + at] !== expected[at]) return false;
    }
    this.#at += expected.length;
    return true;
  }

  /** A list, which is empty if it was null. `read` must consume at least one byte. */
  vector<T>(read: () => T): T[] {
    const items: T[] = [];
    for (let left = this.int(); left > 0; left--) items.push(read());
    return items;
  }

  #advance(count: number): number {
    const at = this.#at;
    if (count < 0 || at + count > this.#bytes.length) throw new JuteError("a record is cut off");
    this.#at += count;
    return at;
  }
}

/** A growable buffer of encoded fields. It holds no memory while it is empty. */
export class JuteWriter {
  length = 0;
  #bytes = NO_BYTES;

  bool(value: boolean): this {
    this.#reserve(1)[this.length++] = value ? 1 : 0;
    return this;
  }

  /** Writes the low 32 bits of `value`. */
  int(value: number): this {
    const bytes = this.#reserve(4);
    const at = this.length;
    bytes[at] = value >> 24;
    bytes[at + 1] = value >> 16;
    bytes[at + 2] = value >> 8;
    bytes[at + 3] = value;
    this.length = at + 4;
    return this;
  }

  long(value: number): this {
    return this.int(Math.floor(value / TWO_32)).int(value | 0);
  }

  buffer(value: Uint8Array | null): this {
    return value === null ? this.int(-1) : this.int(value.length).raw(value);
  }

  /** Writes a string that has one character for each byte, as a buffer. */
  data(value: string | null): this {
    if (value === null) return this.int(-1);
    this.int(value.length);
    this.length += writeByteString(this.#reserve(value.length), value, this.length);
    return this;
  }

  string(value: string): this {
    const start = this.begin();
    // A UTF-16 code unit takes at most three bytes.
    this.length += this.#reserve(3 * value.length).write(value, this.length);
    return this.end(start);
  }

  vector<T>(items: readonly T[], write: (item: T) => void): this {
    this.int(items.length);
    for (const item of items) write(item);
    return this;
  }

  /** Appends bytes that are already encoded. */
  raw(value: Uint8Array): this {
    this.#reserve(value.length).set(value, this.length);
    this.length += value.length;
    return this;
  }

  /** Leaves space for the length of what follows, as of a frame. Pass the result to `end`. */
  begin(): number {
    return this.int(0).length;
  }

  end(start: number): this {
    this.#bytes.writeInt32BE(this.length - start, start - 4);
    return this;
  }

  /** Hands over what was written, and empties the writer. */
  take(): Buffer {
    const written = this.#bytes.subarray(0, this.length);
    this.#bytes = NO_BYTES;
    this.length = 0;
    return written;
  }

  #reserve(count: number): Buffer {
    const needed = this.length + count;
    if (needed <= this.#bytes.length) return this.#bytes;
    const growth = needed < FAST_GROWTH_BYTES ? 8 : 2;
    const grown = Buffer.allocUnsafe(Math.max(needed + CAPACITY_MIN_BYTES, growth * this.length));
    this.#bytes.copy(grown, 0, 0, this.length);
    return (this.#bytes = grown);
  }
}

/** The same memory as a Buffer, with the standard `toString`. */
export function asBuffer(bytes: Uint8Array): Buffer {
  const isStandard = bytes.toString === NO_BYTES.toString;
  return isStandard ? (bytes as Buffer) : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}
