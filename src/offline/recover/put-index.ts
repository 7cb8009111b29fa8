import { crc32 } from "node:zlib";
import type { KeyValue } from "../../proto/gen/mvccpb.ts";

type Put = Pick<KeyValue, "key" | "value">;

/** With a CRC of 32 bits, this many bits of the key's CRC fill a safe integer. */
const KEY_BITS = 21;
/** Stands for more than one entry or revision. */
const SEVERAL = -1;

/** A stored revision, and the only entry of the log that can have made it. */
export interface Anchor {
  readonly index: number;
  readonly revision: number;
}

/** A hash of a key and its value. */
export function fingerprintOf({ key, value }: Put): number {
  const ofKey = crc32(key);
  return (
    (value.length === 0 ? ofKey : crc32(value, ofKey)) * 2 ** KEY_BITS + (ofKey % 2 ** KEY_BITS)
  );
}

/** Relates the puts of the log to stored changes by their contents, in 32 bytes for each put. */
export class PutIndex {
  /** Sorted. The other arrays use the first position of each fingerprint. */
  readonly #fingerprints: Float64Array;
  readonly #firstEntries: Float64Array;
  readonly #onlyEntries: Float64Array;
  readonly #onlyRevisions: Float64Array;

  /** Takes the fingerprint and the entry's index of each put, in the order of the log. */
  constructor(fingerprints: readonly number[], indexes: readonly number[]) {
    this.#fingerprints = Float64Array.from(fingerprints).sort();
    this.#firstEntries = new Float64Array(indexes.length);
    this.#onlyEntries = new Float64Array(indexes.length);
    this.#onlyRevisions = new Float64Array(indexes.length);
    for (const [at, index] of indexes.entries()) {
      const slot = this.#find(fingerprints[at]!)!;
      this.#firstEntries[slot] ||= index;
      note(this.#onlyEntries, slot, index);
    }
  }

  /** True if the log has no put. */
  get isEmpty(): boolean {
    return this.#fingerprints.length === 0;
  }

  /** Call it for each stored put. */
  noteStored(kv: KeyValue): void {
    const slot = this.#find(fingerprintOf(kv));
    if (slot !== null) note(this.#onlyRevisions, slot, kv.modRevision);
  }

  /** The index of the first entry that puts this key and value; 0 if there is none. */
  firstEntryOf(put: Put): number {
    const slot = this.#find(fingerprintOf(put));
    return slot === null ? 0 : this.#firstEntries[slot]!;
  }

  /** True if exactly one entry puts this key and value. */
  isUnique(put: Put): boolean {
    const slot = this.#find(fingerprintOf(put));
    return slot !== null && this.#onlyEntries[slot]! > 0;
  }

  /** True if an entry puts this key and value, and a page has them. */
  isStored(put: Put): boolean {
    const slot = this.#find(fingerprintOf(put));
    return slot !== null && this.#onlyRevisions[slot] !== 0;
  }

  /** The puts that occur once in the log and once in the file, in no particular order. */
  *anchors(): Generator<Anchor> {
    for (let slot = 0; slot < this.#onlyEntries.length; slot++) {
      const index = this.#onlyEntries[slot]!;
      const revision = this.#onlyRevisions[slot]!;
      if (index > 0 && revision > 0) yield { index, revision };
    }
  }

  #find(fingerprint: number): number | null {
    const sorted = this.#fingerprints;
    let low = 0;
    let high = sorted.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (sorted[middle]! < fingerprint) low = middle + 1;
      else high = middle;
    }
    return sorted[low] === fingerprint ? low : null;
  }
}

function note(only: Float64Array, slot: number, value: number): void {
  only[slot] = only[slot] === 0 || only[slot] === value ? value : SEVERAL;
}
