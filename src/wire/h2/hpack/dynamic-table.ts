import { DecodedField } from "../headers/kind.ts";

/**
 * Evicted entries up to this size stay in the ring until their slot is reused. Every request has
 * one such entry (`grpc-timeout`), and clearing its slot would cost more than it frees.
 */
const KEPT_SIZE_BYTES = 128;

/**
 * The dynamic table of a decoder: a ring of decoded fields, newest first (RFC 7541 §2.3.2).
 *
 * Invariant: `sizeBytes` is the sum of the sizes of all entries, and never above `maxBytes`.
 */
export class DynamicTable {
  maxBytes: number;
  sizeBytes = 0;
  count = 0;
  /** The length is a power of two. `#head` counts all insertions, and gives the next slot. */
  #ring: DecodedField[] = [];
  #head = 0;
  #mask = -1;
  /** Sizes of the entries in the ring, so that evicting one need not read it. */
  #sizes = new Int32Array(0);
  /** Replaces large entries that were evicted, so that the ring does not keep their strings. */
  readonly #vacant = new DecodedField("", "", 0);

  constructor(maxBytes: number) {
    this.maxBytes = maxBytes;
  }

  /** The entry at `age`, which must be below `count`; 0 is the newest. */
  at(age: number): DecodedField {
    return this.#ring[(this.#head - 1 - age) & this.#mask];
  }

  /**
   * Adds an entry and evicts old ones. An entry larger than the whole table only empties it (§4.4).
   */
  insert(field: DecodedField): void {
    const size = field.sizeBytes;
    this.#shrinkTo(this.maxBytes - size);
    if (size > this.maxBytes) return;
    if (this.count > this.#mask) this.#grow();
    const place = this.#head & this.#mask;
    this.#ring[place] = field;
    this.#sizes[place] = size;
    this.#head = (this.#head + 1) | 0;
    this.count++;
    this.sizeBytes += size;
  }

  /** Sets the size that the peer has announced (§4.3). */
  resize(maxBytes: number): void {
    this.maxBytes = maxBytes;
    this.#shrinkTo(maxBytes);
  }

  /** Evicts entries until they take at most `bytes`. */
  #shrinkTo(bytes: number): void {
    while (this.sizeBytes > bytes && this.count > 0) {
      const place = (this.#head - this.count) & this.#mask;
      const size = this.#sizes[place];
      this.sizeBytes -= size;
      if (size > KEPT_SIZE_BYTES) this.#ring[place] = this.#vacant;
      this.count--;
    }
  }

  #grow(): void {
    const bigger = new Array<DecodedField>(Math.max(16, 2 * (this.#mask + 1)));
    const sizes = new Int32Array(bigger.length);
    for (let age = this.count - 1, i = 0; age >= 0; age--, i++) {
      bigger[i] = this.at(age);
      sizes[i] = bigger[i].sizeBytes;
    }
    bigger.fill(this.#vacant, this.count);
    this.#ring = bigger;
    this.#sizes = sizes;
    this.#mask = bigger.length - 1;
    this.#head = this.count;
  }
}
