import { copyOf } from "../../base/span.ts";
import { compareBytes } from "../../base/text.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import type { WatcherHub } from "../../state/mvcc/watch/hub.ts";
import { type Starter, StartHeap } from "../../state/mvcc/watch/start-heap.ts";
import { WatchFlag, Watcher, type WatchOwner } from "../../state/mvcc/watch/watcher.ts";
import type { LockStore, Oldest, OldestKey, OldestSearch } from "./lock-store.ts";
import type { OwnedKey } from "./transactions.ts";

/** Waiters and queries notified in one step. */
const NOTIFIED_PER_STEP = 16;

/** Waits until no key in the queue is older than its own, whose create revision is `from`. */
export interface QueuedWaiter extends Starter {
  /** Set by the wait queue. */
  queue: WaitQueue | null;
  /** Called when no older key is left. `behindRevision` is what `WaitQueue.leave` returns. */
  first(behindRevision: number): void;
}

/** A one-time query for the oldest key. */
export interface OldestKeyQuery {
  /** Receives the oldest key at `revision`, or null if the queue was empty. */
  oldest(key: OldestKey | null, revision: number): void;
}

/** Dependencies that all wait queues share. */
export interface WaitQueueContext {
  readonly store: Pick<KvStore, "currentRevision">;
  readonly lockStore: LockStore;
  readonly hub: WatcherHub;
  /** Must schedule a call of `queue.step`. */
  readonly onWork: (queue: WaitQueue) => void;
}

/**
 * The keys under one prefix in creation order, and their waiters. The queue watches only the oldest
 * key, so a deletion wakes only the waiters of the next key.
 *
 * Invariant: the oldest key stays the oldest until it is deleted.
 */
export class WaitQueue implements WatchOwner {
  liveWatchers = 0;
  readonly prefix: Uint8Array;
  readonly #context: WaitQueueContext;
  readonly #waiters = new StartHeap<QueuedWaiter>();
  /** Pending queries, each with the revision at which it was made. */
  readonly #queries = new Map<OldestKeyQuery, number>();
  readonly #search: OldestSearch;
  /** The member's revision at the last reason to look for the oldest key. */
  #wokenRevision = 0;
  #watcher: Watcher | null = null;
  #watchedKey: OwnedKey | null = null;
  /** The revision at which the watched key was found to be the oldest. */
  #watchedRevision = 0;

  constructor(context: WaitQueueContext, prefix: Uint8Array) {
    this.#context = context;
    this.prefix = prefix;
    this.#search = context.lockStore.search(prefix, () => context.onWork(this));
  }

  /** True if there are no waiters and no queries. */
  get isEmpty(): boolean {
    return this.#waiters.size === 0 && this.#queries.size === 0;
  }

  wait(waiter: QueuedWaiter): void {
    waiter.queue = this;
    this.#waiters.push(waiter);
    this.#wake();
  }

  /** Removes `waiter`. Returns the last revision at which its key was seen behind another, or 0. */
  leave(waiter: QueuedWaiter): number {
    waiter.queue = null;
    this.#waiters.remove(waiter);
    const oldest = this.#watchedKey?.createRevision ?? waiter.from;
    const wasBehind = oldest < waiter.from && waiter.from <= this.#watchedRevision;
    return wasBehind ? this.#watchedRevision : 0;
  }

  queryOldest(query: OldestKeyQuery): void {
    this.#queries.set(query, this.#context.store.currentRevision);
    this.#wake();
  }

  forget(query: OldestKeyQuery): void {
    this.#queries.delete(query);
  }

  /** The watched key has changed. */
  deliver(): boolean {
    this.#wake();
    return true;
  }

  /** Replaces the watcher, whose history was compacted. */
  compacted(): void {
    this.#unwatch();
    this.#wake();
  }

  /** Works for less than a millisecond. Returns true when the queue is idle. */
  step(): boolean {
    if (this.isEmpty) return true;
    const oldest = this.#search.step(this.#waiters.size > 0);
    if (typeof oldest === "string") return oldest === "waiting";
    for (let left = NOTIFIED_PER_STEP; left > 0; left -= 1) {
      if (this.#notifyOne(oldest)) continue;
      this.#search.discard();
      // The remaining callers came after the last key was deleted.
      if (oldest.key === null) return this.isEmpty;
      this.#watch(oldest.key, oldest.revision + 1);
      this.#watchedRevision = oldest.revision;
      return oldest.revision >= this.#wokenRevision;
    }
    return false;
  }

  /** Frees the resources of the queue. */
  close(): void {
    this.#search.close();
    this.#unwatch();
  }

  #wake(): void {
    this.#wokenRevision = this.#context.store.currentRevision;
    this.#context.onWork(this);
  }

  /** Notifies one waiter or query. Returns false if none is ready. */
  #notifyOne({ key, revision }: Oldest): boolean {
    const waiter = this.#waiters.peek();
    if (waiter !== undefined && waiter.from <= (key?.createRevision ?? revision)) {
      waiter.first(this.leave(waiter));
      return true;
    }
    for (const [query, queryRevision] of this.#queries) {
      if (queryRevision > revision) return false;
      this.#queries.delete(query);
      query.oldest(key, revision);
      return true;
    }
    return false;
  }

  #watch({ key, createRevision }: OwnedKey, from: number): void {
    const watched = this.#watchedKey;
    if (watched?.createRevision === createRevision && compareBytes(watched.key, key) === 0) return;
    this.#unwatch();
    // A copy, which does not keep the answer of a shard in memory.
    this.#watchedKey = { key: copyOf(key), createRevision };
    const spec = { key: this.#watchedKey.key, end: null, flags: WatchFlag.noPut };
    this.#watcher = new Watcher(this, spec);
    this.#context.hub.add(this.#watcher, from);
  }

  #unwatch(): void {
    if (this.#watcher !== null) this.#context.hub.remove(this.#watcher);
    this.#watcher = null;
    this.#watchedKey = null;
  }
}
