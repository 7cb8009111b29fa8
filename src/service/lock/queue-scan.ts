import { assert } from "../../base/assert.ts";
import { Heap } from "../../base/heap.ts";
import { copyOfSpan, newSpan } from "../../base/span.ts";
import type { KvStore, RangeCursor, ReadView } from "../../state/mvcc/store/store.ts";
import { keysBelow } from "./key-names.ts";
import type { OwnedKey } from "./transactions.ts";

/**
 * Maximum keys that one scan returns. The next scan starts when they are all deleted, so draining a
 * queue of n keys visits each up to n / 256 times.
 */
const FOUND_MAX = 256;
/** Maximum bytes of the keys that one scan returns. A single key may exceed it. */
const FOUND_BYTES_MAX = 64 * 1024;
/** Keys looked at in one step: a fraction of a millisecond. */
const STEP_KEYS = 1000;

interface Found extends OwnedKey {
  readonly order: number;
}

/** Finds the oldest keys under a prefix, in steps, at the revision at which the scan began. */
export class QueueScan {
  readonly #cursor: RangeCursor;
  readonly #view: ReadView;
  /** The newest key on top; of several from one revision, the last in key order. */
  readonly #found = new Heap<Found>(
    (a, b) => b.createRevision - a.createRevision || b.order - a.order,
  );
  readonly #key = newSpan();
  #bytes = 0;
  #order = 0;
  /** The result is complete for keys created before this revision. */
  #below = Number.POSITIVE_INFINITY;

  constructor(store: KvStore, prefix: Uint8Array, nowMs: number) {
    const view = store.openView(store.currentRevision, nowMs);
    assert(typeof view !== "string", "queue scan: the current revision cannot be read");
    this.#view = view;
    this.#cursor = store.newCursor();
    this.#cursor.open(keysBelow(prefix), view.revision);
  }

  get revision(): number {
    return this.#view.revision;
  }

  /**
   * Returns true when `take` has the result, or "lost" if the read view expired and the scan must
   * restart.
   */
  step(nowMs: number): boolean | "lost" {
    const cursor = this.#cursor;
    this.#view.touch(nowMs);
    cursor.skipsLeft = STEP_KEYS;
    for (let left = STEP_KEYS; left > 0; left -= 1) {
      if (!cursor.next()) {
        if (cursor.isCompacted) return "lost";
        return !cursor.isPaused;
      }
      if (cursor.createRevision < this.#below) this.#add();
    }
    return false;
  }

  /** The keys that were found, the oldest first. */
  take(): OwnedKey[] {
    const keys: OwnedKey[] = [];
    for (let one = this.#found.pop(); one !== undefined; one = this.#found.pop()) keys.push(one);
    return keys.reverse();
  }

  /** To be called at the end, also after "lost". */
  close(): void {
    this.#view.close();
  }

  #add(): void {
    const found = this.#found;
    this.#cursor.readKey(this.#key);
    const key = copyOfSpan(this.#key);
    this.#order += 1;
    found.push({ key, createRevision: this.#cursor.createRevision, order: this.#order });
    this.#bytes += key.length;
    while (found.size > FOUND_MAX || (this.#bytes > FOUND_BYTES_MAX && found.size > 1)) {
      const newest = found.pop()!;
      this.#bytes -= newest.key.length;
      this.#below = newest.createRevision;
    }
  }
}
