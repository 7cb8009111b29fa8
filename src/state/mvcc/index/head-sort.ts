import { HEAD_BYTES } from "./key-bytes.ts";

/** Use insertion sort up to this size, where the radix sort's counting would cost more. */
const INSERTED_MAX = 48;
const BYTE_VALUES = 256;

/** Sorts records by their heads, four bytes of their keys: a radix sort, the last byte first. */
export class HeadSort {
  /** The caller fills both, and reads them back in order. */
  readonly heads: Uint32Array;
  readonly records: Uint32Array;
  readonly #spareHeads: Uint32Array;
  readonly #spareRecords: Uint32Array;
  readonly #starts = new Uint32Array(BYTE_VALUES);

  constructor(capacity: number) {
    this.heads = new Uint32Array(capacity);
    this.records = new Uint32Array(capacity);
    this.#spareHeads = new Uint32Array(capacity);
    this.#spareRecords = new Uint32Array(capacity);
  }

  /** Sorts the first `count` of `heads` and `records`. */
  sort(count: number): void {
    if (count <= INSERTED_MAX) this.#insert(count);
    else for (let byte = 0; byte < HEAD_BYTES; byte++) this.#pass(count, byte);
  }

  /** Orders by one byte, and keeps the order of equal ones. Even passes fill the spare arrays. */
  #pass(count: number, byte: number): void {
    const isEven = byte % 2 === 0;
    const heads = isEven ? this.heads : this.#spareHeads;
    const records = isEven ? this.records : this.#spareRecords;
    const toHeads = isEven ? this.#spareHeads : this.heads;
    const toRecords = isEven ? this.#spareRecords : this.records;
    const shift = 8 * byte;
    const starts = this.#starts.fill(0);
    for (let i = 0; i < count; i++) starts[(heads[i] >>> shift) & 0xff] += 1;
    for (let value = 0, start = 0; value < BYTE_VALUES; value++) {
      const equal = starts[value];
      starts[value] = start;
      start += equal;
    }
    for (let i = 0; i < count; i++) {
      const to = starts[(heads[i] >>> shift) & 0xff]++;
      toHeads[to] = heads[i];
      toRecords[to] = records[i];
    }
  }

  #insert(count: number): void {
    const { heads, records } = this;
    for (let i = 1; i < count; i++) {
      const head = heads[i];
      const record = records[i];
      let at = i;
      for (; at > 0 && heads[at - 1] > head; at--) {
        heads[at] = heads[at - 1];
        records[at] = records[at - 1];
      }
      heads[at] = head;
      records[at] = record;
    }
  }
}
