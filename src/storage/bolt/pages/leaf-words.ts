import { elementAt } from "./format.ts";

/** Offsets of the fields of a leaf's element; see `ELEMENT_BYTES`. */
const POSITION_AT = 4;
const KEY_BYTES_AT = 8;
const VALUE_BYTES_AT = 12;
/** Offsets of the low halves of main and sub in a revision key; see `REVISION_BYTES`. */
const MAIN_LOW_AT = 4;
const SUB_LOW_AT = 13;

/**
 * Reads a validated leaf of the `key` bucket through a DataView. Switching to another buffer
 * allocates, so this pays only when several elements are read.
 */
export class LeafWords {
  #bytes: Uint8Array | null = null;
  #view: DataView = new DataView(new ArrayBuffer(0));
  #start = 0;

  /** Selects the leaf that begins at `bytes[start]`. */
  open(bytes: Uint8Array, start: number): void {
    this.#start = start;
    if (bytes === this.#bytes) return;
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  /** Whether the key of element `index`, which must exist, is revision (main, sub). */
  isAt(index: number, main: number, sub: number): boolean {
    const view = this.#view;
    const element = elementAt(this.#start, index);
    const key = element + view.getUint32(element + POSITION_AT, true);
    if (view.getUint32(key + SUB_LOW_AT) !== sub) return false;
    return view.getUint32(key) * 2 ** 32 + view.getUint32(key + MAIN_LOW_AT) === main;
  }

  /** Offset of the value of element `index` in the bytes. */
  valueStart(index: number): number {
    const view = this.#view;
    const element = elementAt(this.#start, index);
    const key = element + view.getUint32(element + POSITION_AT, true);
    return key + view.getUint32(element + KEY_BYTES_AT, true);
  }

  /** Length of the value of element `index`. */
  valueBytes(index: number): number {
    return this.#view.getUint32(elementAt(this.#start, index) + VALUE_BYTES_AT, true);
  }
}
