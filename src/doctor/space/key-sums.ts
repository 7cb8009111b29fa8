// Adds up the versions of each key of a file, which stores them by revision and not by key.

import { assert } from "../../base/assert.ts";
import { crc32c } from "../../base/crc32c.ts";
import type { Usage } from "./usage.ts";

/** These take 16 MiB, and keep the chains short for the keys of the largest database. */
const BUCKETS_MAX = 2 ** 22;
const FNV = { offset: 0x811c9dc5, prime: 0x01000193 } as const;

function fnv1a(bytes: Uint8Array): number {
  let hash: number = FNV.offset;
  for (let at = 0; at < bytes.length; at++) hash = Math.imul(hash ^ bytes[at]!, FNV.prime);
  return hash >>> 0;
}

/**
 * Takes all changes twice, in the same order: first with `add`, and then with `take`.
 *
 * It is a chained hash table that knows a key by 64 bits of hashes. A key therefore costs 28 bytes,
 * whatever its length and its history. Rows that are never used cost only address space.
 */
export class KeySums {
  /** The first row of each chain. Row 0 ends a chain. */
  readonly #buckets: Uint32Array;
  readonly #next: Uint32Array;
  readonly #crcs: Uint32Array;
  readonly #fnvs: Uint32Array;
  readonly #added: Uint32Array;
  readonly #taken: Uint32Array;
  readonly #bytes: Float64Array;
  #rows = 0;

  constructor(keysMax: number) {
    const rows = keysMax + 1;
    this.#buckets = new Uint32Array(Math.min(rows, BUCKETS_MAX));
    this.#next = new Uint32Array(rows);
    this.#crcs = new Uint32Array(rows);
    this.#fnvs = new Uint32Array(rows);
    this.#added = new Uint32Array(rows);
    this.#taken = new Uint32Array(rows);
    this.#bytes = new Float64Array(rows);
  }

  /** Counts a change. `bytes` is the length of its key and its value. */
  add(key: Uint8Array, bytes: number): void {
    const row = this.#rowOf(key);
    this.#added[row]! += 1;
    this.#bytes[row]! += bytes;
  }

  /** The whole usage of the key if this is its last change; otherwise null. */
  take(key: Uint8Array, bytes: number, isDeletion: boolean): Usage | null {
    const row = this.#rowOf(key);
    const versions = (this.#taken[row]! += 1);
    if (versions < this.#added[row]!) return null;
    const keys = isDeletion ? 0 : 1;
    const liveBytes = keys * bytes;
    const historyBytes = this.#bytes[row]! - liveBytes;
    return { keys, liveBytes, oldVersions: versions - keys, historyBytes };
  }

  #rowOf(key: Uint8Array): number {
    const crc = crc32c(key);
    const fnv = fnv1a(key);
    const bucket = crc % this.#buckets.length;
    for (let row = this.#buckets[bucket]!; row !== 0; row = this.#next[row]!) {
      if (this.#crcs[row] === crc && this.#fnvs[row] === fnv) return row;
    }
    const row = ++this.#rows;
    assert(row < this.#next.length, "there are at most keysMax keys");
    this.#crcs[row] = crc;
    this.#fnvs[row] = fnv;
    this.#next[row] = this.#buckets[bucket]!;
    this.#buckets[bucket] = row;
    return row;
  }
}
