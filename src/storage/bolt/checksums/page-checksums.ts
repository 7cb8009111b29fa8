/** Marks an unknown checksum. `pageChecksum` never returns it. */
export const UNKNOWN_CHECKSUM = 0;

/** The checksums of a file's pages in memory: 4 bytes per page. */
export class PageChecksums {
  #checksums = new Uint32Array(1024);

  /** The checksum of page `id`, or UNKNOWN_CHECKSUM. */
  get(id: number): number {
    return id < this.#checksums.length ? this.#checksums[id]! : UNKNOWN_CHECKSUM;
  }

  set(id: number, sum: number): void {
    if (id >= this.#checksums.length) this.#grow(id + 1);
    this.#checksums[id] = sum;
  }

  #grow(count: number): void {
    const grown = new Uint32Array(Math.max(count, this.#checksums.length * 2));
    grown.set(this.#checksums);
    this.#checksums = grown;
  }
}
