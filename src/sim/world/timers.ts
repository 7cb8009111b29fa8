/** Initial capacity, in timers. */
const CAPACITY_MIN = 256;

/**
 * A binary min-heap of callbacks, ordered by time and then by number. The keys are in typed arrays
 * because this is one of the simulator's hottest structures.
 */
export class Timers {
  #size = 0;
  /**
   * The heap: the time of each timer, its number, and the position of its callback in `#callbacks`.
   */
  #times = new Float64Array(CAPACITY_MIN);
  #numbers = new Uint32Array(CAPACITY_MIN);
  #indexes = new Uint32Array(CAPACITY_MIN);
  readonly #callbacks: ((() => void) | null)[] = [];
  readonly #free: number[] = [];

  get size(): number {
    return this.#size;
  }

  /** The time of the first timer; only valid when there is one. */
  get firstMs(): number {
    return this.#times[0]!;
  }

  /** The number of the first timer. */
  get firstNumber(): number {
    return this.#numbers[0]!;
  }

  /** Adds a timer. Each `number` may be used only once, and is below 2^32. O(log n). */
  push(atMs: number, number: number, callback: () => void): void {
    if (this.#size === this.#times.length) this.#grow();
    let index = this.#free.pop();
    if (index === undefined) index = this.#callbacks.push(callback) - 1;
    else this.#callbacks[index] = callback;
    const times = this.#times;
    const numbers = this.#numbers;
    const indexes = this.#indexes;
    let at = this.#size;
    this.#size = at + 1;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      const parentMs = times[parent]!;
      if (parentMs < atMs || (parentMs === atMs && numbers[parent]! < number)) break;
      times[at] = parentMs;
      numbers[at] = numbers[parent]!;
      indexes[at] = indexes[parent]!;
      at = parent;
    }
    times[at] = atMs;
    numbers[at] = number;
    indexes[at] = index;
  }

  /** Removes the first timer and returns its callback; there must be one. O(log n). */
  pop(): () => void {
    const index = this.#indexes[0]!;
    const callback = this.#callbacks[index]!;
    this.#callbacks[index] = null;
    this.#free.push(index);
    this.#size -= 1;
    if (this.#size > 0) this.#sink();
    return callback;
  }

  /** Moves the last timer to the root and sifts it down. */
  #sink(): void {
    const times = this.#times;
    const numbers = this.#numbers;
    const indexes = this.#indexes;
    const size = this.#size;
    const atMs = times[size]!;
    const number = numbers[size]!;
    let at = 0;
    for (;;) {
      let child = 2 * at + 1;
      if (child >= size) break;
      let childMs = times[child]!;
      if (child + 1 < size) {
        const otherMs = times[child + 1]!;
        if (otherMs < childMs || (otherMs === childMs && numbers[child + 1]! < numbers[child]!)) {
          child += 1;
          childMs = otherMs;
        }
      }
      if (atMs < childMs || (atMs === childMs && number < numbers[child]!)) break;
      times[at] = childMs;
      numbers[at] = numbers[child]!;
      indexes[at] = indexes[child]!;
      at = child;
    }
    times[at] = atMs;
    numbers[at] = number;
    indexes[at] = indexes[size]!;
  }

  #grow(): void {
    const length = this.#times.length * 2;
    const times = new Float64Array(length);
    times.set(this.#times);
    this.#times = times;
    const numbers = new Uint32Array(length);
    const indexes = new Uint32Array(length);
    numbers.set(this.#numbers);
    indexes.set(this.#indexes);
    this.#numbers = numbers;
    this.#indexes = indexes;
  }
}
