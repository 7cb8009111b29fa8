/** The file grows by this many bytes at a time (bbolt's AllocSize). */
const GROW_BYTES = 16 * 1024 * 1024;
/**
 * Maximum bytes truncated at once on a fast disk. WAL writes wait during a truncate: about 1 ms for
 * this size, but 10 to 60 ms for 64 MiB. On a slower disk, a truncate may take half a sync's time.
 */
export const CUT_BYTES_MAX = 4 * 1024 * 1024;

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
  #cutBytes = CUT_BYTES_MAX;
  /** True to shorten the file with each commit, as far as that is possible. */
  isShrinking = false;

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
    if (!this.isShrinking || needed >= this.#bytes) return null;
    this.#bytes = Math.max(needed, this.#bytes - this.#cutBytes);
    return this.#bytes;
  }

  /**
   * Records that transaction `txid` needs the file up to `endPage`. Call it when its meta page is
   * on the disk. `syncMs` is the current duration of a sync; a slower disk gets larger truncates.
   */
  committed(txid: number, endPage: number, syncMs = 0): void {
    this.#cutBytes = CUT_BYTES_MAX * Math.max(1, Math.floor(syncMs / 2));
    this.#ends[txid % 2] = endPage;
  }
}

/** Freed pages are worth an early commit from this part of the file on, and from this number. */
const WORTH_COMMIT = { part: 64, pages: 64 } as const;

/** How the open batch uses the file. The pages that it frees are unusable until its commit. */
export class BatchSpace {
  freedPages = 0;
  hasGrown = false;

  /** True if the file grows although a commit would make many of its pages reusable. */
  isGrowingNeedlessly(endPage: number): boolean {
    const worthPages = Math.max(WORTH_COMMIT.pages, endPage / WORTH_COMMIT.part);
    return this.hasGrown && this.freedPages >= worthPages;
  }
}
