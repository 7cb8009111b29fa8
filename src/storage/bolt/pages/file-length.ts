/** The file grows by this many bytes at a time (bbolt's AllocSize). */
const GROW_BYTES = 16 * 1024 * 1024;

/**
 * Decides when the database file grows and shrinks.
 *
 * Invariant: the file covers the pages of both meta pages on disk, so the older one remains usable
 * if the newer one is torn.
 */
export class FileLength {
  readonly #pageBytes: number;
  #bytes: number;
  /** The end page of each meta page on disk; Infinity until this instance has written it. */
  readonly #ends = [Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY];
  /** Each commit shortens the file by up to this many bytes, as far as that is possible. */
  cutBytesMax = 0;

  constructor(bytes: number, pageBytes: number) {
    this.#bytes = bytes;
    this.#pageBytes = pageBytes;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** The length to give the file before a commit that ends at page `endPage`; null to leave it. */
  change(endPage: number): number | null {
    const wanted = endPage * this.#pageBytes;
    if (wanted > this.#bytes) {
      this.#bytes = wanted + GROW_BYTES;
      return this.#bytes;
    }
    const needed = Math.max(endPage, ...this.#ends) * this.#pageBytes;
    if (this.cutBytesMax === 0 || needed >= this.#bytes) return null;
    this.#bytes = Math.max(needed, this.#bytes - this.cutBytesMax);
    return this.#bytes;
  }

  /** To be called when the meta page of transaction `txid`, with `endPage`, is on the disk. */
  committed(txid: number, endPage: number): void {
    this.#ends[txid % 2] = endPage;
  }
}
