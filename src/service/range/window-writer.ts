import { copyBytes } from "../../base/byte-writer.ts";

/** Receives a whole message and keeps only the bytes that fall inside a window. */
export class WindowWriter {
  /** Bytes of the message so far, kept or not. */
  total = 0;
  /** Where the kept bytes end. */
  end = 0;
  #into: Uint8Array = new Uint8Array(0);
  #limit = 0;
  #from = 0;

  /** Begins a message: what is written from its byte `from` on goes to `into[at, limit)`. */
  open(into: Uint8Array, at: number, limit: number, from: number): void {
    this.total = 0;
    this.end = at;
    this.#into = into;
    this.#limit = limit;
    this.#from = from;
  }

  byte(value: number): void {
    if (this.total >= this.#from && this.end < this.#limit) {
      this.#into[this.end] = value;
      this.end += 1;
    }
    this.total += 1;
  }

  /** An unsigned varint; `value` is a safe integer and not negative. */
  varint(value: number): void {
    // Not `writeVarint`, because the window may begin or end inside the varint.
    let rest = value;
    while (rest > 0x7f) {
      this.byte((rest % 128) | 0x80);
      rest = Math.floor(rest / 128);
    }
    this.byte(rest);
  }

  /** Takes in `source[start, end)`. */
  raw(source: Uint8Array, start: number, end: number): void {
    const first = start + Math.min(end - start, Math.max(0, this.#from - this.total));
    const count = Math.min(end - first, this.#limit - this.end);
    this.total += end - start;
    if (count === 0) return;
    copyBytes(source, first, first + count, this.#into, this.end);
    this.end += count;
  }
}
