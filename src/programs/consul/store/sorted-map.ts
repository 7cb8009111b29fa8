/** A longer chunk is split, so that an insertion moves few keys. */
const CHUNK_KEYS_MAX = 512;

/** The first position in [0, length] for which `isBefore` is false. */
function search(length: number, isBefore: (at: number) => boolean): number {
  let low = 0;
  for (let high = length; low < high;) {
    const middle = (low + high) >>> 1;
    if (isBefore(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** A map that can list the values under a prefix, in the order of their keys. */
export class SortedMap<T> {
  readonly #values = new Map<string, T>();
  /** The sorted keys. Invariant: only the last chunk may be empty. */
  readonly #chunks: string[][] = [[]];

  get(key: string): T | undefined {
    return this.#values.get(key);
  }

  set(key: string, value: T): void {
    if (!this.#values.has(key)) {
      const [chunk, at] = this.#find(key);
      const keys = this.#chunks[chunk];
      keys.splice(at, 0, key);
      if (keys.length > CHUNK_KEYS_MAX) {
        this.#chunks.splice(chunk + 1, 0, keys.splice(CHUNK_KEYS_MAX / 2));
      }
    }
    this.#values.set(key, value);
  }

  delete(key: string): void {
    if (!this.#values.delete(key)) return;
    const [chunk, at] = this.#find(key);
    this.#chunks[chunk].splice(at, 1);
    if (this.#chunks[chunk].length === 0 && this.#chunks.length > 1) this.#chunks.splice(chunk, 1);
  }

  /** True if some key begins with `prefix`. */
  hasUnder(prefix: string): boolean {
    const [chunk, at] = this.#find(prefix);
    return this.#chunks[chunk][at]?.startsWith(prefix) ?? false;
  }

  /** The values of the keys that begin with `prefix`. */
  under(prefix: string): T[] {
    const values: T[] = [];
    for (let [chunk, at] = this.#find(prefix); chunk < this.#chunks.length; chunk++, at = 0) {
      for (const keys = this.#chunks[chunk]; at < keys.length; at++) {
        if (!keys[at].startsWith(prefix)) return values;
        values.push(this.#values.get(keys[at])!);
      }
    }
    return values;
  }

  /** The position of the first key that is not less than `key`. */
  #find(key: string): [chunk: number, at: number] {
    const chunk = search(this.#chunks.length - 1, (at) => this.#chunks[at].at(-1)! < key);
    const keys = this.#chunks[chunk];
    return [chunk, search(keys.length, (at) => keys[at] < key)];
  }
}
