/**
 * A queue whose clients take turns. As in `FairQueue`, a client is a list of names from general to
 * specific, and all lists have the same length. Unlike there, each client's values stay in order,
 * and each operation takes constant time, so the queue may be long.
 */
export class RoundRobin<Value> {
  size = 0;
  /** In the order of their turns: the queues by name, or at the last level the values. */
  readonly #turns = new Map<string | Value, RoundRobin<Value> | null>();
  /** Stays at the first turn. A new iterator would have to skip all deleted entries. */
  #cursor: MapIterator<[string | Value, RoundRobin<Value> | null]> | null = null;

  /** The number of values whose first name is `name`. */
  sizeOf(name: string): number {
    return this.#turns.get(name)?.size ?? 0;
  }

  /** Adds a value that is not in the queue. */
  add([name, ...rest]: readonly string[], value: Value): void {
    const inner = name === undefined ? null : (this.#turns.get(name) ?? new RoundRobin<Value>());
    inner?.add(rest, value);
    this.#turns.set(name ?? value, inner);
    this.size += 1;
  }

  /** Returns false if the value was not in the queue under these names. */
  delete([name, ...rest]: readonly string[], value: Value): boolean {
    const inner = this.#turns.get(name ?? value);
    if (inner === undefined || inner?.delete(rest, value) === false) return false;
    if (inner === null || inner.size === 0) this.#turns.delete(name ?? value);
    if (--this.size === 0) this.#cursor = null;
    return true;
  }

  /** Removes the oldest value of the next client. The queue must not be empty. */
  take(): Value {
    const [key, inner] = (this.#cursor ??= this.#turns.entries()).next().value!;
    const value = inner === null ? (key as Value) : inner.take();
    this.#turns.delete(key);
    if (inner !== null && inner.size > 0) this.#turns.set(key, inner);
    if (--this.size === 0) this.#cursor = null;
    return value;
  }
}
