/** Longer leaves are rare, and take long enough to read that a second call does not matter. */
const PAGES_MAX = 8;

/**
 * The lengths of the leaves that have a few overflow pages, as most Kubernetes objects need. Such a
 * leaf can then be read with one call, without reading its header first. Takes a byte per page.
 */
export class LeafLengths {
  #pages = new Uint8Array(0);

  /** The number of pages of leaf `id`; 0 if it is not known as such a leaf. */
  get(id: number): number {
    return id < this.#pages.length ? this.#pages[id]! : 0;
  }

  /** Call when page `id` is written or verified. `pages` is 0 unless it is a leaf of changes. */
  set(id: number, pages: number): void {
    const kept = pages > 1 && pages <= PAGES_MAX ? pages : 0;
    if (kept === this.get(id)) return;
    if (id >= this.#pages.length) {
      const grown = new Uint8Array(2 * id);
      grown.set(this.#pages);
      this.#pages = grown;
    }
    this.#pages[id] = kept;
  }
}
