/** What waits for a revision. */
export interface Starter {
  readonly from: number;
  /** Belongs to the heap. */
  place: number;
}

/**
 * What waits, ordered by revision, the lowest first. Any element can be removed in O(log n).
 *
 * Invariant: `place` of each element is its index here.
 */
export class StartHeap<T extends Starter> {
  readonly #items: T[] = [];

  get size(): number {
    return this.#items.length;
  }

  /** The one with the lowest `from`. */
  peek(): T | undefined {
    return this.#items[0];
  }

  push(one: T): void {
    this.#items.push(one);
    this.#rise(one, this.#items.length - 1);
  }

  /** Removes an element. */
  remove(one: T): void {
    const { place } = one;
    const last = this.#items.pop()!;
    one.place = -1;
    if (last === one) return;
    this.#rise(last, place);
    this.#sink(last, last.place);
  }

  #rise(one: T, from: number): void {
    const items = this.#items;
    let at = from;
    while (at > 0) {
      const above = items[(at - 1) >> 1]!;
      if (above.from <= one.from) break;
      items[at] = above;
      above.place = at;
      at = (at - 1) >> 1;
    }
    items[at] = one;
    one.place = at;
  }

  #sink(one: T, from: number): void {
    const items = this.#items;
    let at = from;
    for (;;) {
      let child = 2 * at + 1;
      if (child >= items.length) break;
      if (child + 1 < items.length && items[child + 1]!.from < items[child]!.from) child += 1;
      if (items[child]!.from >= one.from) break;
      items[at] = items[child]!;
      items[at]!.place = at;
      at = child;
    }
    items[at] = one;
    one.place = at;
  }
}
