/** The file grows by this many bytes at a time (bbolt's AllocSize). */
const GROW_BYTES = 16 * 1024 * 1024;
/**
 * Most bytes that are cut off at once. The log waits meanwhile: a millisecond for these, but 10 to
 * 60 for 64 MiB, whose cached pages are dropped and whose blocks the disk is told to discard.
 */
export const CUT_BYTES_MAX = 4 * 1024 * 1024;

/**
 * Decides how long the database file is. It is never shorter than either meta page on the disk
 * says: if the newer one is torn or lost, the older one still finds all its pages.
 */
export class FileLength {
  readonly #pageBytes: number;
  #bytes: number;
  /**
   * Where the file ends according to each meta page on the disk, in pages; unknown until it was
   * written here.
   */
  readonly #ends = [Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY];
  /** True to shorten the file with each commit, as far as that is possible. */
  isTight = false;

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
    if (!this.isTight || needed >= this.#bytes) return null;
    this.#bytes = Math.max(needed, this.#bytes - CUT_BYTES_MAX);
    return this.#bytes;
  }

  /** To be called when the meta page of transaction `txid`, with `endPage`, is on the disk. */
  committed(txid: number, endPage: number): void {
    this.#ends[txid % 2] = endPage;
  }
}
