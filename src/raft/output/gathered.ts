/** Larger backing arrays are not reused. */
const KEPT_MAX = 16;

/**
 * Buffers items for the next Ready. Most Readys take one or two, so `take` returns an array of the
 * exact size and the backing array is reused.
 */
export class Gathered<T> {
  #items: (T | undefined)[] = [];
  #count = 0;

  get length(): number {
    return this.#count;
  }

  push(item: T): void {
    this.#items[this.#count] = item;
    this.#count += 1;
  }

  /** Removes and returns everything, in order, in a new list. */
  take(): T[] {
    const count = this.#count;
    const taken = (count === 1 ? [this.#items[0]] : this.#items.slice(0, count)) as T[];
    if (count > KEPT_MAX) this.#items = [];
    else for (let at = 0; at < count; at += 1) this.#items[at] = undefined;
    this.#count = 0;
    return taken;
  }
}
