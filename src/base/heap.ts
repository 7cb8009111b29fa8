/** A binary heap: `pop` yields the least element by `compare`, ties in no particular order. */
export class Heap<T> {
  readonly #items: T[] = [];
  readonly #compare: (a: T, b: T) => number;
  readonly #onMove: ((item: T, index: number) => void) | undefined;

  /** `onMove` reports each new index of an element, for `removeAt`; -1 once it is removed. */
  constructor(compare: (a: T, b: T) => number, onMove?: (item: T, index: number) => void) {
    this.#compare = compare;
    this.#onMove = onMove;
  }

  get size(): number {
    return this.#items.length;
  }

  peek(): T | undefined {
    return this.#items[0];
  }

  /** O(log n). */
  push(item: T): void {
    const last = this.#items.push(item) - 1;
    this.#set(this.#siftUp(last, item), item);
  }

  /** O(log n). */
  pop(): T | undefined {
    return this.size === 0 ? undefined : this.removeAt(0);
  }

  /** Removes and returns the element at `index`, which must be in [0, size). O(log n). */
  removeAt(index: number): T {
    const removed = this.#items[index];
    const last = this.#items.pop()!;
    if (index < this.size) this.#set(this.#siftDown(this.#siftUp(index, last), last), last);
    this.#onMove?.(removed, -1);
    return removed;
  }

  /** Moves the hole at `from` up until `item` fits into it. Returns the hole's index. */
  #siftUp(from: number, item: T): number {
    const items = this.#items;
    let at = from;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      if (this.#compare(items[parent], item) <= 0) break;
      this.#set(at, items[parent]);
      at = parent;
    }
    return at;
  }

  /** Like `#siftUp`, downwards. */
  #siftDown(from: number, item: T): number {
    const items = this.#items;
    const size = items.length;
    let at = from;
    for (;;) {
      let child = 2 * at + 1;
      if (child >= size) return at;
      if (child + 1 < size && this.#compare(items[child + 1], items[child]) < 0) child++;
      if (this.#compare(item, items[child]) <= 0) return at;
      this.#set(at, items[child]);
      at = child;
    }
  }

  #set(index: number, item: T): void {
    this.#items[index] = item;
    this.#onMove?.(item, index);
  }
}
