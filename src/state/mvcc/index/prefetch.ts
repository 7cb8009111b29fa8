import type { ByteSpan } from "../../../base/span.ts";
import type { KeyIndex } from "./key-index.ts";

/** Keys per prefetch: more than the number of cache misses that a CPU can overlap. */
export const PREFETCH_KEYS_MAX = 64;

/** Hash chain links to follow. Nearly all keys are found within this many. */
const LINKS_MAX = 3;

/**
 * Loads the index memory for a batch of keys into the CPU cache. The loop iterations are
 * independent, so their cache misses overlap (docs/design/threads.md#batched-reads). It affects
 * speed only.
 */
export class Prefetch {
  /** Hashes of the added keys, in order. Valid until the next batch is started. */
  readonly hashes = new Uint32Array(PREFETCH_KEYS_MAX);
  /** Accumulates the prefetch reads, so that the compiler cannot remove them. */
  touched = 0;
  readonly #index: KeyIndex;
  /** By key: the record to look at next, 0 for none. */
  readonly #next = new Uint32Array(PREFETCH_KEYS_MAX);
  /** By key: the record that has its hash, 0 for none. */
  readonly #found = new Uint32Array(PREFETCH_KEYS_MAX);
  #count = 0;

  constructor(index: KeyIndex) {
    this.#index = index;
  }

  /** Adds a key for the next `forReads` or `forWrites`; up to PREFETCH_KEYS_MAX of them. */
  add(key: ByteSpan): void {
    this.hashes[this.#count++] = this.#index.hashOf(key);
  }

  /** Prefetches the memory needed to look up the keys. */
  forReads(): void {
    this.#find();
  }

  /** Like `forReads`, and also prefetches the leaf totals and the history. */
  forWrites(): void {
    const count = this.#find();
    const { records, history, tree } = this.#index;
    let touched = 0;
    for (let at = 0; at < count; at++) {
      const record = this.#found[at];
      if (record === 0) continue;
      touched |= tree.leaves.live(records.leaf(record)) | history.touch(records.older(record));
    }
    this.touched ^= touched;
  }

  /** Fills `#found` and returns the number of keys, or 0 if prefetching would not help. */
  #find(): number {
    const index = this.#index;
    const count = this.#count;
    this.#count = 0;
    if (count < 2 || index.recordCount === 0) return 0;
    const { records } = index;
    const { hashes } = this;
    const next = this.#next;
    const found = this.#found;
    let touched = 0;
    for (let at = 0; at < count; at++) next[at] = index.firstWith(hashes[at]);
    for (let at = 0; at < count; at++) {
      touched |= records.touch(next[at]);
      found[at] = 0;
    }
    for (let link = 0; link < LINKS_MAX; link++) {
      for (let at = 0; at < count; at++) {
        const record = next[at];
        if (record === 0) continue;
        const isMatch = records.hash(record) === hashes[at];
        if (isMatch) found[at] = record;
        next[at] = isMatch ? 0 : records.hashNext(record);
        touched |= isMatch ? index.keyBytesOf(record) : records.touch(next[at]);
      }
    }
    this.touched ^= touched;
    return count;
  }
}
