import { ByteWriter } from "../../../base/byte-writer.ts";
import { assert } from "../../../base/assert.ts";
import { type ByteSpan, newSpan } from "../../../base/span.ts";
import { newChangeBatch } from "../../../storage/backend/backend.ts";
import { Prefetch, PREFETCH_KEYS_MAX } from "../index/prefetch.ts";
import { newKeyState } from "../types.ts";
import type { StoreData } from "./store-data.ts";

/** Keys of one lookup: a quarter of a ms of work. */
export const LOOKUP_KEYS_MAX = PREFETCH_KEYS_MAX;

const ABSENT = -1;
const TOO_LARGE = -2;

/**
 * Reads a batch of single keys. In a large store one lookup is dominated by about a dozen
 * consecutive cache misses. Running each stage for all keys together overlaps those misses
 * (docs/design/threads.md#batched-reads).
 */
export class KeyLookup {
  /** Keys that were added; they are numbered from 0. */
  count = 0;
  readonly #space: StoreData;
  /** Key `i` is from `#bounds[i]` to `#bounds[i + 1]`. */
  readonly #keys = new ByteWriter();
  readonly #bounds = new Int32Array(LOOKUP_KEYS_MAX + 1);
  readonly #prefetch: Prefetch;
  /** By key: its place in `#changes`, ABSENT or TOO_LARGE. */
  readonly #places = new Int32Array(LOOKUP_KEYS_MAX);
  readonly #changes = newChangeBatch(LOOKUP_KEYS_MAX);
  readonly #key = newSpan();
  readonly #state = newKeyState();

  constructor(space: StoreData) {
    this.#space = space;
    this.#prefetch = new Prefetch(space.index);
  }

  /** Forgets all keys. */
  clear(): void {
    this.count = 0;
    this.#keys.reset();
  }

  /** Adds a copy of `key`, up to LOOKUP_KEYS_MAX of them (asserted). */
  add({ bytes, start, end }: ByteSpan): void {
    assert(this.count < LOOKUP_KEYS_MAX, "mvcc: too many keys in a lookup");
    this.#keys.raw(bytes, start, end);
    this.count += 1;
    this.#bounds[this.count] = this.#keys.length;
  }

  /** Key number `at`; valid until the next call. */
  keyAt(at: number): ByteSpan {
    const key = this.#key;
    key.bytes = this.#keys.bytes;
    key.start = this.#bounds[at];
    key.end = this.#bounds[at + 1];
    return key;
  }

  /** Reads all keys at `revision`, which must be readable. Skips KeyValues above `bytesMax`. */
  read(revision: number, bytesMax: number): void {
    const { index, backend } = this.#space;
    const { count } = this;
    const prefetch = this.#prefetch;
    const changes = this.#changes;
    const state = this.#state;
    for (let at = 0; at < count; at++) prefetch.add(this.keyAt(at));
    prefetch.forReads();
    changes.count = 0;
    for (let at = 0; at < count; at++) {
      const record = index.findHashed(this.keyAt(at), prefetch.hashes[at]);
      if (record === 0 || !index.stateAt(record, revision, state)) this.#places[at] = ABSENT;
      else if (state.sizeBytes > bytesMax) this.#places[at] = TOO_LARGE;
      else {
        changes.mains[changes.count] = state.modRevision;
        changes.subs[changes.count] = state.sub;
        this.#places[at] = changes.count++;
      }
    }
    const found = backend.getChanges(changes);
    assert(found === changes.count, "mvcc: the index names a change that is not stored");
  }

  /**
   * What `read` found for key number `at`. For "found", fills `out` with the encoded KeyValue,
   * which is valid as long as nothing else is done with the store.
   */
  resultAt(at: number, out: ByteSpan): "found" | "absent" | "tooLarge" {
    const place = this.#places[at];
    if (place < 0) return place === ABSENT ? "absent" : "tooLarge";
    const { bytes, starts, ends } = this.#changes;
    out.bytes = bytes[place];
    out.start = starts[place];
    out.end = ends[place];
    return "found";
  }
}
