import type { ByteSpan } from "../../../base/span.ts";
import type { KeyIndex } from "./key-index.ts";

/** Keys of one prefetch: more than a processor can wait for at once. */
export const PREFETCH_KEYS_MAX = 64;

/** How far a chain of the hash is followed: nearly all keys are that close to its head. */
const LINKS_MAX = 3;

/**
 * Fetches into the processor's cache what the index is about to need for some keys. No step of a
 * loop depends on what another one reads, so they wait for memory at the same time
 * (docs/decisions/0013-reads-in-batches.md). Changes nothing but the time that others take.
 */
export class Prefetch {
  /** The hashes of the keys that were added, in their order. Valid until the next one is. */
  readonly hashes = new Uint32Array(PREFETCH_KEYS_MAX);
  /** Means nothing. The reads are added up here, or the compiler would leave them out. */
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

  /** Fetches what it takes to find the keys. */
  forReads(): void {
    this.#find();
  }

  /** Fetches also what a change of them touches: the sums of the leaf, and the history. */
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

  /** Fills `#found`, and returns for how many keys; for none where there is nothing to gain. */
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
