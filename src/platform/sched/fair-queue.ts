/** Above this length, the newest of equal entries goes first: older ones are about to time out. */
const OVERLOAD_LENGTH = 32;
/** Bounds the counters to a few megabytes while the queue never becomes empty. */
const COUNTERS_MAX = 16_384;

interface Counter {
  arrivals: number;
}

interface Entry<Key, Value> {
  readonly key: Key;
  readonly value: Value;
  readonly counters: readonly Counter[];
}

/**
 * A queue in which the client that has added the fewest entries goes first. A client is described
 * by a list of names from general to specific, such as its host and its connection. The counts
 * start again when the queue is empty. Choosing an entry takes linear time.
 */
export class FairQueue<Key, Value> {
  /** Oldest first. */
  readonly #entries = new Map<Key, Entry<Key, Value>>();
  readonly #counters = new Map<string, Counter>();

  get size(): number {
    return this.#entries.size;
  }

  /** Adds an entry under a key that no other entry has. All lists of names have the same length. */
  add(key: Key, names: readonly string[], value: Value): void {
    if (this.size === 0 || this.#counters.size > COUNTERS_MAX) this.#counters.clear();
    const counters = names.map((_, at) => {
      const id = JSON.stringify(names.slice(0, at + 1));
      const counter = this.#counters.get(id) ?? { arrivals: 0 };
      this.#counters.set(id, counter);
      counter.arrivals += 1;
      return counter;
    });
    this.#entries.set(key, { key, value, counters });
  }

  /** Removes an entry, and returns its value if it was in the queue. */
  delete(key: Key): Value | undefined {
    const entry = this.#entries.get(key);
    this.#entries.delete(key);
    return entry?.value;
  }

  /** Removes the entry to serve next. */
  takeLightest(): Value | undefined {
    const isOverloaded = this.size > OVERLOAD_LENGTH;
    let [best] = this.#entries.values();
    if (best === undefined) return undefined;
    for (const each of this.#entries.values()) {
      const order = compare(each.counters, best.counters);
      if (order < 0 || (order === 0 && isOverloaded)) best = each;
    }
    return this.delete(best.key);
  }

  /** The keys in the order of refusal: the oldest entry of the heaviest client comes first. */
  heaviestFirst(): Key[] {
    const entries = [...this.#entries.values()];
    return entries.sort((a, b) => compare(b.counters, a.counters)).map(({ key }) => key);
  }
}

function compare(a: readonly Counter[], b: readonly Counter[]): number {
  for (let at = 0; at < a.length; at++) {
    const order = a[at]!.arrivals - b[at]!.arrivals;
    if (order !== 0) return order;
  }
  return 0;
}
