/**
 * A map for integer ids that clients choose. V8 hashes numbers and bigints without a seed, so a
 * client could pick ids that collide in a plain `Map` and make every lookup linear. Strings are
 * hashed with a random seed.
 */
export class IdMap<Value> {
  readonly #entries = new Map<string, Value>();

  get size(): number {
    return this.#entries.size;
  }

  has(id: bigint | number): boolean {
    return this.#entries.has(keyOf(id));
  }

  get(id: bigint | number): Value | undefined {
    return this.#entries.size === 0 ? undefined : this.#entries.get(keyOf(id));
  }

  set(id: bigint | number, value: Value): void {
    this.#entries.set(keyOf(id), value);
  }

  delete(id: bigint | number): boolean {
    return this.#entries.size > 0 && this.#entries.delete(keyOf(id));
  }

  clear(): void {
    this.#entries.clear();
  }

  /** Iterates in insertion order. */
  values(): MapIterator<Value> {
    return this.#entries.values();
  }
}

/** The prefix matters: V8 hashes a string that is an array index by its numeric value. */
function keyOf(id: bigint | number): string {
  return `#${id}`;
}
