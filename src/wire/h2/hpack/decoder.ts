import { classifyField, classifyValue, DecodedField } from "../headers/kind.ts";
import { DynamicTable } from "./dynamic-table.ts";
import { DecodedList } from "./header-list.ts";
import { huffmanDecode, huffmanDecodedMax } from "./huffman.ts";
import { latin1Text } from "./latin1.ts";
import { STATIC_COUNT, STATIC_FIELDS } from "./static-table.ts";

/** The table size that every connection starts with (RFC 9113 §6.5.2). */
const INITIAL_TABLE_BYTES = 4096;
/** Size of the buffer that is kept for decoding Huffman strings; longer strings get their own. */
const SCRATCH_BYTES = 1024;
/**
 * How many more bytes of a block are decoded once its list is too large. Their fields are dropped,
 * but the dynamic table needs them. (Go's server decodes the rest of the frame.)
 */
const SURPLUS_BYTES_MAX = 16 * 1024;
/**
 * Largest integer (length or index) that is accepted, in bits: larger ones exceed all our limits.
 */
const INTEGER_BITS_MAX = 28;

/**
 * Decodes the header blocks of one direction of a connection (RFC 7541). After a failure it must
 * not be used again.
 */
export class HpackDecoder {
  /** The result of the last `decode`. */
  readonly list: DecodedList;
  /** True when `decode` failed because an oversized list went on beyond SURPLUS_BYTES_MAX. */
  isFlood = false;
  readonly #table: DynamicTable;
  /**
   * The static fields, made when first needed. Each connection has its own, as their `tag` belongs
   * to the connection.
   */
  readonly #statics: (DecodedField | undefined)[] = new Array(STATIC_COUNT + 1).fill(undefined);
  readonly #scratch = new Uint8Array(SCRATCH_BYTES);
  /** Largest size that the peer may give its table. */
  #allowedBytes = INITIAL_TABLE_BYTES;
  /**
   * True when the peer has acknowledged a smaller table, but has not announced it in a block yet
   * (§4.2).
   */
  #resizeDue = false;
  /** The decoder's position in the block; -1 after a failure. */
  #at = 0;
  #end = 0;

  /** @param maxListBytes fields beyond this total size are dropped and `list.truncated` is set. */
  constructor(maxListBytes: number) {
    this.list = new DecodedList(maxListBytes);
    this.#table = new DynamicTable(INITIAL_TABLE_BYTES);
  }

  /**
   * To be called when the peer has acknowledged our SETTINGS_HEADER_TABLE_SIZE; it applies from the
   * next block on.
   */
  setAllowedTableBytes(bytes: number): void {
    this.#allowedBytes = bytes;
    this.#resizeDue = this.#table.maxBytes > bytes;
  }

  /** Allows the peer to use a larger table that we have announced, before it acknowledges that. */
  raiseAllowedTableBytes(bytes: number): void {
    this.#allowedBytes = Math.max(this.#allowedBytes, bytes);
  }

  /**
   * Decodes a whole block into `list`.
   * @returns false when it is not valid HPACK: a connection error COMPRESSION_ERROR (§4.3); or when
   * `isFlood` is set.
   */
  decode(block: Uint8Array, start: number, end: number): boolean {
    const list = this.list;
    list.clear();
    this.#at = start;
    this.#end = end;
    if (!this.#readSizeUpdates(block)) return false;
    while (this.#at < end) {
      const first = block[this.#at];
      let field: DecodedField | undefined;
      if (first >= 0x80) {
        // By far the most frequent case: an indexed field, mostly with an index of one byte.
        let index = first & 0x7f;
        if (index < 0x7f) this.#at++;
        else index = this.#integer(block, 7);
        field = index < 0 ? undefined : this.#field(index);
      } else if (first >= 0x40) {
        field = this.#literal(block, 6);
        if (field !== undefined) this.#table.insert(field);
      } else if (first >= 0x20) {
        return false;
      } else {
        field = this.#literal(block, 4);
      }
      if (field === undefined) return false;
      list.add(field);
      if (list.truncated && end - this.#at > SURPLUS_BYTES_MAX) {
        this.isFlood = true;
        return false;
      }
    }
    return true;
  }

  /**
   * Reads size updates (§6.3): they are allowed only at the start of a block, and up to our limit.
   */
  #readSizeUpdates(block: Uint8Array): boolean {
    while (this.#at < this.#end && (block[this.#at] & 0xe0) === 0x20) {
      const bytes = this.#integer(block, 5);
      if (bytes < 0 || bytes > this.#allowedBytes) return false;
      this.#table.resize(bytes);
      this.#resizeDue = false;
    }
    return !this.#resizeDue;
  }

  #field(index: number): DecodedField | undefined {
    if (index > STATIC_COUNT) {
      const age = index - STATIC_COUNT - 1;
      return age < this.#table.count ? this.#table.at(age) : undefined;
    }
    return index === 0 ? undefined : this.#static(index);
  }

  #static(index: number): DecodedField {
    let field = this.#statics[index];
    if (field === undefined) {
      const [name, value] = STATIC_FIELDS[index];
      field = new DecodedField(name, value, classifyField(name, value));
      this.#statics[index] = field;
    }
    return field;
  }

  #literal(block: Uint8Array, prefixBits: number): DecodedField | undefined {
    const index = this.#integer(block, prefixBits);
    if (index < 0) return undefined;
    if (index > 0) {
      const sibling = this.#field(index);
      if (sibling === undefined) return undefined;
      const value = this.#string(block);
      if (value === undefined) return undefined;
      const { name, kind } = sibling;
      return new DecodedField(name, value, classifyValue(name, value, kind));
    }
    const name = this.#string(block);
    if (name === undefined) return undefined;
    const value = this.#string(block);
    if (value === undefined) return undefined;
    return new DecodedField(name, value, classifyField(name, value));
  }

  /** Reads a string (§5.2). @returns undefined on failure. */
  #string(block: Uint8Array): string | undefined {
    if (this.#at >= this.#end) return undefined;
    const huffman = block[this.#at] >= 0x80;
    const length = this.#integer(block, 7);
    if (length < 0 || length > this.#end - this.#at) return undefined;
    const start = this.#at;
    this.#at += length;
    if (!huffman) return latin1Text(block, start, this.#at);
    const space = huffmanDecodedMax(length);
    const into = space <= SCRATCH_BYTES ? this.#scratch : new Uint8Array(space);
    const decoded = huffmanDecode(block, start, this.#at, into);
    return decoded < 0 ? undefined : latin1Text(into, 0, decoded);
  }

  /** Reads an integer (§5.1). @returns -1 when it is cut off or too large. */
  #integer(block: Uint8Array, prefixBits: number): number {
    const full = (1 << prefixBits) - 1;
    let value = block[this.#at++] & full;
    if (value < full) return value;
    for (let shift = 0; shift < INTEGER_BITS_MAX; shift += 7) {
      if (this.#at >= this.#end) return -1;
      const next = block[this.#at++];
      value += (next & 0x7f) << shift;
      if (next < 0x80) return value;
    }
    return -1;
  }
}
