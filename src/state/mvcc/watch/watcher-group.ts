import { DiskWait } from "../../../platform/disk-reads.ts";
import { assert } from "../../../base/assert.ts";
import type { ChangeCursor } from "../../../storage/backend/backend.ts";
import type { KvStore, ReadView } from "../store/store.ts";
import { Subscriptions } from "./subscriptions.ts";
import { HELD_EVENT_BYTES_MAX, Slice } from "./slice.ts";
import { StartHeap } from "./start-heap.ts";
import type { Subscription, Watcher, GroupHandle } from "./watcher.ts";
import { isPageDamage } from "../../../storage/bolt/pages/error.ts";

/** Stored changes looked at in one step: 0.1 to 0.3 ms. */
const CHANGES_PER_STEP = 128;
/** Deliveries in one step: 0.1 ms. */
const DELIVERIES_PER_STEP = 128;
/** Bounds the work of one delivery, which can be a response for each revision. */
const REVISIONS_PER_SLICE = 1000;
/** Bytes of events after which a slice ends with its revision: half of what a stream queues. */
const SLICE_BYTES = 32 * 1024;

const DAMAGE_REASON =
  "skein: DAMAGED_PAGE: this member cannot read an event; watch on another member, " +
  "or from a later revision";

export interface WatcherGroupOptions {
  readonly store: KvStore;
  readonly hashSeed: number;
  /** The group has waited for the disk, and can take steps again. */
  readonly onWork: () => void;
  /** A watcher has joined, but its start revision has not been reached yet. */
  readonly onScheduled: (watcher: Watcher) => void;
  /** The group has reached a watcher's start revision. */
  readonly onJoined: (watcher: Watcher) => void;
  /** A watcher's owner refused a delivery. The watcher has left, and resumes at its `from`. */
  readonly onRefused: (watcher: Watcher) => void;
}

/**
 * A set of watchers that share one scan of the stored changes. The group delivers events in slices
 * of whole revisions. There is one group for live watchers, and a few for catch-up.
 *
 * Invariant: every watcher in `#subscriptions` has received all its events up to `position`, and no
 * later ones except from the current slice.
 * Invariant: `position` never decreases while the group has watchers.
 * Invariant: a group that has changes to send has a view. So a compaction removes those changes
 * only after that view has expired, which `checkHistoryLost` reports.
 */
export class WatcherGroup implements GroupHandle {
  /** All events up to this revision were sent. */
  position: number;
  readonly #options: WatcherGroupOptions;
  readonly #subscriptions: Subscriptions;
  readonly #scheduled = new StartHeap<Watcher>();
  readonly #slice: Slice;
  readonly #cursor: ChangeCursor;
  #state: "idle" | "gathering" | "flushing" = "idle";
  /** The highest revision that the current slice may include. */
  #limit = 0;
  /** The revision of the change that was added last. */
  #revision = 0;
  /** The next revision that the cursor will yield; −1 if it must seek first. */
  #cursorAt = -1;
  #view: ReadView | null = null;
  #wait: DiskWait | null = null;

  constructor(options: WatcherGroupOptions, position: number) {
    const { store, hashSeed } = options;
    this.#options = options;
    this.position = position;
    this.#subscriptions = new Subscriptions(hashSeed);
    this.#slice = new Slice(store, this.#subscriptions);
    this.#cursor = store.newChangeCursor();
  }

  /** Changes up to here are matched to watchers; a watcher that joins gets only later ones. */
  get reached(): number {
    return this.#state === "flushing" ? this.#slice.last : this.position;
  }

  /** True while changes after `reached` are being matched. */
  get isGathering(): boolean {
    return this.#state === "gathering";
  }

  /** True when some watchers may have had events after `position`, and others not yet. */
  get isFlushing(): boolean {
    return this.#state === "flushing";
  }

  get isIdle(): boolean {
    return this.#state === "idle";
  }

  /** The read that the group waits for, if any. */
  get wait(): DiskWait | null {
    return this.isGathering && this.#wait?.isOver === false ? this.#wait : null;
  }

  /** Gives up the `wait`, and removes the watchers whose prev_kv it was for. Returns them. */
  dropWaiting(): Watcher[] {
    const watchers = this.#slice.awaitingPrev().filter(({ group }) => group === this);
    this.#abandon();
    for (const watcher of watchers) {
      watcher.from = this.position + 1;
      this.leave(watcher);
    }
    return watchers;
  }

  #abandon(): void {
    if (this.isGathering) this.#slice.abandon();
    this.#state = "idle";
    this.#cursorAt = -1;
    this.#wait = null;
  }

  /** True if the group has neither active nor scheduled watchers. */
  get isEmpty(): boolean {
    return this.#subscriptions.watchers === 0 && this.#scheduled.size === 0;
  }

  /** An arbitrary active or scheduled watcher, or null. Valid only between slices. */
  get first(): Watcher | null {
    const subscription: Subscription | null = this.#subscriptions.first;
    if (subscription === null) return this.#scheduled.peek() ?? null;
    return subscription.watchers[subscription.watchers.length - 1]!;
  }

  /** Adds a watcher for which `canTake` is true: it gets all events from `watcher.from` on. */
  join(watcher: Watcher): void {
    assert(this.canTake(watcher.from), "watch: the group is past the start revision");
    assert(watcher.group === null, "watch: the watcher is already in a group");
    watcher.group = this;
    if (this.#state === "idle" && watcher.from === this.position + 1) {
      this.#subscriptions.join(watcher);
      this.#options.onJoined(watcher);
      return;
    }
    this.#scheduled.push(watcher);
    this.#options.onScheduled(watcher);
  }

  /** True when a watcher can join that needs events from revision `from` on. */
  canTake(from: number): boolean {
    return from > (this.#state === "gathering" ? this.#limit : this.reached);
  }

  leave(watcher: Watcher): void {
    watcher.group = null;
    if (watcher.subscription === null) this.#scheduled.remove(watcher);
    else this.#subscriptions.leave(watcher);
  }

  /** The watchers that have joined, and wait for their start revision. In no order. */
  scheduled(): Watcher[] {
    const all: Watcher[] = [];
    while (this.#scheduled.size > 0) all.push(this.#scheduled.pop()!);
    for (const watcher of all) this.#scheduled.push(watcher);
    return all;
  }

  /** Sets the position. The group must be empty and idle. */
  restart(position: number): void {
    assert(this.isEmpty && this.#state === "idle", "watch: cannot restart a group that is in use");
    this.position = position;
  }

  /**
   * Works for well below a millisecond. Returns false when all events up to `target` are sent, or
   * while the group waits for the disk.
   */
  step(target: number, nowMs: number): boolean {
    if (this.#state === "flushing") {
      this.#view?.touch(nowMs);
      if (this.#slice.flush(DELIVERIES_PER_STEP, this.#refused)) this.#end();
      return true;
    }
    if (this.#state === "idle" && this.position >= target) {
      this.close();
      return false;
    }
    this.pin(nowMs);
    if (this.#state === "idle") this.#begin(target);
    else if (this.#wait?.isOver === false) return false;
    else this.#tryToGather();
    return true;
  }

  #tryToGather(): void {
    try {
      const outcome = this.#options.store.reads.attempt(this.#gather, "watchers");
      this.#wait = outcome instanceof DiskWait ? outcome : null;
      this.#wait?.listen(this.#options.onWork);
    } catch (error) {
      if (!isPageDamage(error)) throw error;
      for (const watcher of this.#dropAtDamage()) {
        const { owner } = watcher;
        this.#options.onRefused(watcher);
        // Locks and elections recover from unreadable history as they do from a compaction.
        if (owner.abort === undefined) owner.compacted(watcher, this.position + 1);
        else owner.abort(watcher, DAMAGE_REASON);
      }
    }
  }

  /**
   * Removes the watchers that need a damaged change, and returns them. Unless the change was read
   * as a prev_kv, its key is unknown, so it may be an event of any active watcher.
   */
  #dropAtDamage(): Watcher[] {
    const watchers = this.dropWaiting();
    if (watchers.length > 0) return watchers;
    while (this.#subscriptions.watchers > 0) {
      const watcher = this.first!;
      watcher.from = this.position + 1;
      this.leave(watcher);
      watchers.push(watcher);
    }
    return watchers;
  }

  /**
   * If the group's view has expired, opens a new one, and drops the slice being matched. Returns
   * true if history after `position` has also been compacted; the caller must then evict the
   * watchers.
   */
  checkHistoryLost(nowMs: number): boolean {
    if (this.#view === null || !this.#view.isCancelled || this.#state === "flushing") return false;
    this.#abandon();
    this.#view = null;
    // Without a view, the group would not notice a compaction before its next step.
    this.pin(nowMs);
    return this.position + 1 < this.#options.store.compactRevision;
  }

  /** Protects the history after `position` from compaction, until all of it is sent. */
  pin(nowMs: number): void {
    if (this.#view !== null) {
      this.#view.touch(nowMs);
      return;
    }
    const { store } = this.#options;
    const view = store.openView(Math.max(this.position, store.compactRevision), nowMs);
    assert(typeof view !== "string", "watch: history cannot be read");
    this.#view = view;
  }

  /** Stops protecting the history. */
  close(): void {
    this.#view?.close();
    this.#view = null;
  }

  readonly #refused = (watcher: Watcher): void => {
    watcher.from = this.#slice.first;
    this.leave(watcher);
    this.#options.onRefused(watcher);
  };

  #begin(target: number): void {
    const first = this.position + 1;
    const next = this.#scheduled.peek();
    this.#limit = next === undefined ? target : Math.min(target, next.from - 1);
    // No watcher is active: skip to the start revision of the next scheduled one.
    if (this.#subscriptions.watchers === 0) {
      this.#advance(this.#limit);
      return;
    }
    if (this.#cursorAt !== first) this.#cursor.seek(first, 0);
    this.#slice.begin(first, this.#view!);
    this.#revision = this.position;
    this.#state = "gathering";
  }

  readonly #gather = (): void => {
    const slice = this.#slice;
    const cursor = this.#cursor;
    for (let left = CHANGES_PER_STEP; left > 0; left -= 1) {
      if (!cursor.next()) {
        this.#gathered(this.#limit);
        this.#cursorAt = this.#limit + 1;
        return;
      }
      const { main } = cursor;
      if (main > this.#limit || (main !== this.#revision && this.#isFull())) {
        this.#gathered(Math.min(this.#limit, main - 1));
        return;
      }
      this.#revision = main;
      const before = slice.bytes;
      slice.add(cursor);
      // Events that are read from the store make one response, so they need a slice of their own.
      if (slice.bytes > HELD_EVENT_BYTES_MAX && slice.revisions > 1) {
        this.#abandon();
        this.#begin(main - 1);
        return;
      }
      // A value of a megabyte is as much work as a thousand small ones, as it has to be read.
      left -= Math.max(slice.bytes - before, cursor.value.end - cursor.value.start) >>> 10;
    }
  };

  /** True when no further revision fits into the slice. */
  #isFull(): boolean {
    const { bytes, revisions } = this.#slice;
    return bytes >= SLICE_BYTES || revisions >= REVISIONS_PER_SLICE;
  }

  #gathered(last: number): void {
    const slice = this.#slice;
    // The cursor has read too far, unless it is at the end.
    this.#cursorAt = -1;
    slice.last = last;
    if (slice.isEmpty) {
      this.#state = "idle";
      this.#advance(last);
    } else this.#state = "flushing";
  }

  #end(): void {
    this.#state = "idle";
    this.#advance(this.#slice.last);
  }

  #advance(position: number): void {
    assert(position >= this.position, "watch: a group moved backwards");
    this.position = position;
    for (let next = this.#scheduled.peek(); next !== undefined; next = this.#scheduled.peek()) {
      if (next.from > position + 1) return;
      this.#scheduled.remove(next);
      this.#subscriptions.join(next);
      this.#options.onJoined(next);
    }
  }
}
