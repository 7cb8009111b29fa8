import { newSpan } from "../../base/span.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import type { WatcherHub } from "../../state/mvcc/watch/hub.ts";
import { type Starter, StartHeap } from "../../state/mvcc/watch/start-heap.ts";
import { WatchFlag, Watcher, type WatchOwner } from "../../state/mvcc/watch/watcher.ts";
import { newKeyState } from "../../state/mvcc/types.ts";
import type { Clock } from "../../platform/clock.ts";
import type { OwnedKey } from "./transactions.ts";
import { QueueScan } from "./queue-scan.ts";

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
  oldest(key: OwnedKey | null, revision: number): void;
}

/** Dependencies that all wait queues share. */
export interface WaitQueueContext {
  readonly store: KvStore;
  readonly hub: WatcherHub;
  readonly clock: Clock;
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
  /** The oldest keys as they were found, oldest first; those before `#at` are deleted. */
  #keys: readonly OwnedKey[] = [];
  #at = 0;
  /** The last revision at which a scan found no key. */
  #emptyRevision = 0;
  #scan: QueueScan | null = null;
  #watcher: Watcher | null = null;
  #watchedKey: OwnedKey | null = null;
  /** The revision at which the watched key was found to be the oldest. */
  #watchedRevision = 0;
  readonly #state = newKeyState();

  constructor(context: WaitQueueContext, prefix: Uint8Array) {
    this.#context = context;
    this.prefix = prefix;
  }

  /** True if there are no waiters and no queries. */
  get isEmpty(): boolean {
    return this.#waiters.size === 0 && this.#queries.size === 0;
  }

  wait(waiter: QueuedWaiter): void {
    waiter.queue = this;
    this.#waiters.push(waiter);
    this.#context.onWork(this);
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
    this.#context.onWork(this);
  }

  forget(query: OldestKeyQuery): void {
    this.#queries.delete(query);
  }

  /** The watched key has changed. */
  deliver(): boolean {
    this.#context.onWork(this);
    return true;
  }

  /** Replaces the watcher, whose history was compacted. */
  compacted(): void {
    this.#watch(null);
    this.#context.onWork(this);
  }

  /** Works for less than a millisecond. Returns true when the queue is idle. */
  step(): boolean {
    if (this.isEmpty) return true;
    const oldest = this.#findOldest();
    if (oldest === undefined) return false;
    for (let left = NOTIFIED_PER_STEP; left > 0; left -= 1) {
      if (this.#notifyOne(oldest)) continue;
      // The remaining callers came after the last key was deleted.
      if (oldest === null) return this.isEmpty;
      this.#watch(oldest);
      this.#watchedRevision = this.#context.store.currentRevision;
      return true;
    }
    return false;
  }

  /** Frees the resources of the queue. */
  close(): void {
    this.#scan?.close();
    this.#scan = null;
    this.#watch(null);
  }

  /** Notifies one waiter or query. Returns false if none is ready. */
  #notifyOne(oldest: OwnedKey | null): boolean {
    const waiter = this.#waiters.peek();
    if (waiter !== undefined && waiter.from <= (oldest?.createRevision ?? this.#emptyRevision)) {
      waiter.first(this.leave(waiter));
      return true;
    }
    const revision = oldest === null ? this.#emptyRevision : this.#context.store.currentRevision;
    for (const [query, queryRevision] of this.#queries) {
      if (queryRevision > revision) return false;
      this.#queries.delete(query);
      query.oldest(oldest, revision);
      return true;
    }
    return false;
  }

  /**
   * Returns the oldest key, null if the queue was empty at `#emptyRevision`, or undefined if a scan
   * is still needed.
   */
  #findOldest(): OwnedKey | null | undefined {
    if (this.#scan === null) {
      while (this.#at < this.#keys.length && !this.#exists(this.#keys[this.#at]!)) this.#at += 1;
      if (this.#at < this.#keys.length) return this.#keys[this.#at]!;
      if (this.#isAwaited(this.#emptyRevision)) return null;
      const { store, clock } = this.#context;
      this.#scan = new QueueScan(store, this.prefix, clock.monotonicMs());
    }
    return this.#continueScan(this.#scan);
  }

  #continueScan(scan: QueueScan): OwnedKey | null | undefined {
    const end = scan.step(this.#context.clock.monotonicMs());
    if (end === false) return undefined;
    this.#scan = null;
    scan.close();
    if (end === "lost") return undefined;
    this.#keys = scan.take();
    this.#at = 0;
    if (this.#keys.length > 0) return undefined;
    this.#emptyRevision = scan.revision;
    return null;
  }

  /** True if the queue being empty at `revision` resolves a waiter or a query. */
  #isAwaited(revision: number): boolean {
    const waiter = this.#waiters.peek();
    if (waiter !== undefined && waiter.from <= revision) return true;
    for (const queryRevision of this.#queries.values()) return queryRevision <= revision;
    return false;
  }

  #exists({ key, createRevision }: OwnedKey): boolean {
    const { store } = this.#context;
    const exists = store.find(newSpan(key), store.currentRevision, this.#state);
    return exists && this.#state.createRevision === createRevision;
  }

  #watch(key: OwnedKey | null): void {
    if (key === this.#watchedKey) return;
    const { hub, store } = this.#context;
    if (this.#watcher !== null) hub.remove(this.#watcher);
    this.#watcher = null;
    this.#watchedKey = key;
    if (key === null) return;
    this.#watcher = new Watcher(this, { key: key.key, end: null, flags: WatchFlag.noPut });
    hub.add(this.#watcher, store.currentRevision + 1);
  }
}
