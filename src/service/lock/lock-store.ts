// How locks and elections read keys. They write through in-process calls.

import { DiskWait } from "../../platform/disk-reads.ts";
import { type ByteSpan, newSpan } from "../../base/span.ts";
import type { Clock } from "../../platform/clock.ts";
import type { WireError } from "../../rpc/errors.ts";
import { valueOf } from "../../state/kv/range/key-value.ts";
import type { KvStore, RangeCursor } from "../../state/mvcc/store/store.ts";
import { newKeyState } from "../../state/mvcc/types.ts";
import { keysBelow } from "./key-names.ts";
import { QueueScan } from "./queue-scan.ts";
import type { OwnedKey } from "./transactions.ts";
import { unlessDamaged } from "../../storage/bolt/pages/error.ts";

/** Keys checked inline before a wait queue is created. Most locks have one key. */
const INLINE_SCAN_KEYS = 16;
const INLINE_SCAN_SKIPS = 64;

/** A key as it was read. It is valid only until the callback that receives it returns. */
export interface FoundKey {
  readonly createRevision: number;
  readonly modRevision: number;
  /** Returns null if the value is not cached, and calls `retry` once it is. */
  value(retry: () => void): ByteSpan | "damaged" | null;
}

/** The oldest key of a prefix. */
export interface OldestKey extends OwnedKey {
  /** Its encoded KeyValue. Without it, the key is in the member's store at this moment. */
  readonly kv?: Uint8Array;
}

/** The oldest key at `revision`, or null if there was none. */
export interface Oldest {
  readonly key: OldestKey | null;
  readonly revision: number;
}

/** Finds the oldest key of one prefix, again and again. */
export interface OldestSearch {
  /**
   * Works for less than a millisecond. After "busy" it wants the next call at once, and after
   * "waiting" it will wake its owner. It may return the same result until `discard`.
   */
  step(hasWaiters: boolean): Oldest | "busy" | "waiting";
  /** The next result must not be older than the member's revision now. */
  discard(): void;
  close(): void;
}

/** Reads the keys as far as this member has applied them, without checking permissions. */
export interface LockStore {
  /** True if `find` answers before it returns, so that nothing can have changed in between. */
  readonly isLocal: boolean;
  /** Calls either `done`, with the revision that was read, or `failed`. */
  find(
    key: Uint8Array,
    done: (found: FoundKey | null, revision: number) => void,
    failed: (error: WireError) => void,
  ): void;
  /** True if no key of the prefix is older. False if one is, or if the check would be slow. */
  isFirst(prefix: Uint8Array, createRevision: number): boolean;
  search(prefix: Uint8Array, wake: () => void): OldestSearch;
}

/** Reads the member's own store. */
export class LocalLockStore implements LockStore {
  readonly isLocal = true;
  readonly #store: KvStore;
  readonly #clock: Clock;
  readonly #cursor: RangeCursor;

  constructor(store: KvStore, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
    this.#cursor = store.newCursor();
  }

  find(key: Uint8Array, done: (found: FoundKey | null, revision: number) => void): void {
    const store = this.#store;
    const { currentRevision } = store;
    const state = newKeyState();
    if (!store.find(newSpan(key), currentRevision, state)) return done(null, currentRevision);
    const value = (retry: () => void): ByteSpan | "damaged" | null => {
      const stored = newSpan();
      const read = () => store.readKeyValue(state, stored);
      const wait = unlessDamaged(() => store.reads.attempt(read));
      if (wait === "damaged") return wait;
      if (!(wait instanceof DiskWait)) return valueOf(stored);
      wait.listen(() => this.#clock.defer(retry));
      return null;
    };
    const { createRevision, modRevision } = state;
    done({ createRevision, modRevision, value }, currentRevision);
  }

  isFirst(prefix: Uint8Array, createRevision: number): boolean {
    const cursor = this.#cursor;
    cursor.open(keysBelow(prefix), this.#store.currentRevision);
    cursor.skipsLeft = INLINE_SCAN_SKIPS;
    for (let left = INLINE_SCAN_KEYS; left > 0; left -= 1) {
      if (!cursor.next()) return !cursor.isPaused;
      if (cursor.createRevision < createRevision) return false;
    }
    return false;
  }

  search(prefix: Uint8Array): OldestSearch {
    return new LocalSearch(this.#store, this.#clock, prefix);
  }
}

/** Keeps the oldest keys of its last scan, and scans again when all of them are deleted. */
class LocalSearch implements OldestSearch {
  readonly #store: KvStore;
  readonly #clock: Clock;
  readonly #prefix: Uint8Array;
  readonly #state = newKeyState();
  /** The oldest keys as they were found, oldest first; those before `#at` are deleted. */
  #keys: readonly OwnedKey[] = [];
  #at = 0;
  /** The result of a scan that found no key. */
  #none: Oldest | null = null;
  #scan: QueueScan | null = null;

  constructor(store: KvStore, clock: Clock, prefix: Uint8Array) {
    this.#store = store;
    this.#clock = clock;
    this.#prefix = prefix;
  }

  step(): Oldest | "busy" {
    if (this.#scan === null) {
      while (this.#at < this.#keys.length && !this.#exists(this.#keys[this.#at]!)) this.#at += 1;
      const key = this.#keys[this.#at];
      if (key !== undefined) return { key, revision: this.#store.currentRevision };
      if (this.#none !== null) return this.#none;
      this.#scan = new QueueScan(this.#store, this.#prefix, this.#clock.monotonicMs());
    }
    const scan = this.#scan;
    const end = scan.step(this.#clock.monotonicMs());
    if (end === false) return "busy";
    this.close();
    if (end === "lost") return "busy";
    this.#keys = scan.take();
    this.#at = 0;
    if (this.#keys.length === 0) this.#none = { key: null, revision: scan.revision };
    return this.#none ?? "busy";
  }

  discard(): void {
    this.#none = null;
  }

  close(): void {
    this.#scan?.close();
    this.#scan = null;
  }

  #exists({ key, createRevision }: OwnedKey): boolean {
    const exists = this.#store.find(newSpan(key), this.#store.currentRevision, this.#state);
    return exists && this.#state.createRevision === createRevision;
  }
}
