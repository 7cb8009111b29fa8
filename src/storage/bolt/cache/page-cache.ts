/**
 * A size-limited page cache with CLOCK eviction. Its lookup table takes an extra 4 bytes per page
 * id, up to the highest id seen.
 */
export class PageCache {
  readonly #bytesMax: number;
  /** Page id to slot + 1, or 0 if absent. A Map would double the cost of a lookup. */
  #slots = new Int32Array(1024);
  readonly #ids: number[] = [];
  readonly #pages: (Uint8Array | null)[] = [];
  /** The CLOCK reference bit of each slot. */
  readonly #isUsed: boolean[] = [];
  readonly #freeSlots: number[] = [];
  #hand = 0;
  #bytes = 0;
  readonly #onDrop: ((page: Uint8Array) => void) | null;

  /**
   * `bytesMax`: how many bytes of pages are kept; the newest page always is. `onDrop` is called
   * with every page that is dropped, deleted or replaced.
   */
  constructor(bytesMax: number, onDrop: ((page: Uint8Array) => void) | null = null) {
    this.#bytesMax = bytesMax;
    this.#onDrop = onDrop;
  }

  /** Bytes of all pages in the cache. */
  get bytes(): number {
    return this.#bytes;
  }

  get(id: number): Uint8Array | null {
    const slot = this.#slotOf(id);
    if (slot < 0) return null;
    this.#isUsed[slot] = true;
    return this.#pages[slot]!;
  }

  /** Whether page `id` is cached. Does not set its reference bit. */
  has(id: number): boolean {
    return this.#slotOf(id) >= 0;
  }

  /** Puts `page` into the cache as page `id`, in place of an earlier one. */
  set(id: number, page: Uint8Array): void {
    this.delete(id);
    while (this.#bytes > 0 && this.#bytes + page.length > this.#bytesMax) this.#evict();
    const slot = this.#freeSlots.pop() ?? this.#ids.length;
    if (id >= this.#slots.length) this.#growTo(id);
    this.#slots[id] = slot + 1;
    this.#ids[slot] = id;
    this.#pages[slot] = page;
    this.#isUsed[slot] = false;
    this.#bytes += page.length;
  }

  delete(id: number): void {
    const slot = this.#slotOf(id);
    if (slot >= 0) this.#drop(slot);
  }

  #slotOf(id: number): number {
    return id < this.#slots.length ? this.#slots[id]! - 1 : -1;
  }

  #growTo(id: number): void {
    const slots = new Int32Array(Math.max(id + 1, this.#slots.length * 2));
    slots.set(this.#slots);
    this.#slots = slots;
  }

  #evict(): void {
    for (;;) {
      const slot = this.#hand;
      this.#hand = slot + 1 < this.#ids.length ? slot + 1 : 0;
      if (this.#pages[slot] === null) continue;
      if (!this.#isUsed[slot]) {
        this.#drop(slot);
        return;
      }
      this.#isUsed[slot] = false;
    }
  }

  #drop(slot: number): void {
    const page = this.#pages[slot]!;
    this.#bytes -= page.length;
    this.#slots[this.#ids[slot]!] = 0;
    this.#pages[slot] = null;
    this.#freeSlots.push(slot);
    if (this.#onDrop !== null) this.#onDrop(page);
  }
}
