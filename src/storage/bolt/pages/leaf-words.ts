import { elementAt } from "./format.ts";

/** Offsets of the fields of a leaf's element; see `ELEMENT_BYTES`. */
const POSITION_AT = 4;
const KEY_BYTES_AT = 8;
const VALUE_BYTES_AT = 12;
/** Offsets of the low halves of main and sub in a revision key; see `REVISION_BYTES`. */
const MAIN_LOW_AT = 4;
const SUB_LOW_AT = 13;

/**
 * Reads a checked leaf of the `key` bucket four bytes at a time. Opening one in other memory than
 * the last makes an object, so it pays only where several elements are read.
 */
export class LeafWords {
  #bytes: Uint8Array | null = null;
  #view: DataView = new DataView(new ArrayBuffer(0));
  #start = 0;

  /** From now on it reads the leaf that begins at `start` of `bytes`. */
  open(bytes: Uint8Array, start: number): void {
    this.#start = start;
    if (bytes === this.#bytes) return;
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  /** Whether the key of element `place`, which must exist, is revision (main, sub). */
  isAt(place: number, main: number, sub: number): boolean {
    const view = this.#view;
    const element = elementAt(this.#start, place);
    const key = element + view.getUint32(element + POSITION_AT, true);
    if (view.getUint32(key + SUB_LOW_AT) !== sub) return false;
    return view.getUint32(key) * 2 ** 32 + view.getUint32(key + MAIN_LOW_AT) === main;
  }

  /** Offset of the value of element `place` in the bytes. */
  valueStart(place: number): number {
    const view = this.#view;
    const element = elementAt(this.#start, place);
    const key = element + view.getUint32(element + POSITION_AT, true);
    return key + view.getUint32(element + KEY_BYTES_AT, true);
  }

  /** Length of the value of element `place`. */
  valueBytes(place: number): number {
    return this.#view.getUint32(elementAt(this.#start, place) + VALUE_BYTES_AT, true);
  }
}
