import { SECTOR_BYTES, wereZeroSectors } from "../checksums/page-checksum.ts";
import {
  elementAt,
  leafKeyBytes,
  leafKeyStart,
  leafValueBytes,
  pageCount,
} from "../pages/format.ts";

/** Longer leaves are rare, and take long enough to read that a second call does not matter. */
const BYTES_MAX = 32 * 1024;
/** Added to the sectors of a leaf that has one element. */
const LONE = 0x80;

/**
 * The lengths of the leaves that have a few overflow pages, as most Kubernetes objects need. Such a
 * leaf can then be read with one call, and without the zeros that fill its last page. For a value
 * of 4 KiB, those are almost half of the leaf. Takes a byte per page.
 */
export class LeafLengths {
  readonly #pageBytes: number;
  /** By page number: the sectors before the zeros. Invariant: they reach into the last page. */
  #sectors = new Uint8Array(0);

  constructor(pageBytes: number) {
    this.#pageBytes = pageBytes;
  }

  /** The number of pages of leaf `id`; 0 if it is not known as such a leaf. */
  get(id: number): number {
    return Math.ceil(this.usedBytes(id) / this.#pageBytes);
  }

  /** The bytes of leaf `id` that have to be read; 0 as for `get`. */
  usedBytes(id: number): number {
    return id < this.#sectors.length ? (this.#sectors[id]! & ~LONE) * SECTOR_BYTES : 0;
  }

  /** True if leaf `id` is known, and holds only one change. */
  isLone(id: number): boolean {
    return id < this.#sectors.length && this.#sectors[id]! >= LONE;
  }

  /**
   * Call when page `id` is written or verified, right after its `pageChecksum`. `leaf` is null
   * unless it is a leaf of changes.
   */
  set(id: number, leaf: Uint8Array | null): void {
    const isKept = leaf !== null && leaf.length > this.#pageBytes && leaf.length <= BYTES_MAX;
    const sectors = isKept ? this.#usedSectors(leaf) + (pageCount(leaf, 0) === 1 ? LONE : 0) : 0;
    if (id >= this.#sectors.length) {
      if (sectors === 0) return;
      const grown = new Uint8Array(2 * id);
      grown.set(this.#sectors);
      this.#sectors = grown;
    }
    this.#sectors[id] = sectors;
  }

  #usedSectors(leaf: Uint8Array): number {
    let end = leaf.length - this.#pageBytes + 1;
    for (let index = pageCount(leaf, 0) - 1; index >= 0; index--) {
      const at = elementAt(0, index);
      end = Math.max(
        end,
        leafKeyStart(leaf, at) + leafKeyBytes(leaf, at) + leafValueBytes(leaf, at),
      );
    }
    const used = Math.ceil(end / SECTOR_BYTES);
    const all = leaf.length / SECTOR_BYTES;
    return wereZeroSectors(used, all) ? used : all;
  }
}
