import { newSpan } from "../../base/span.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import type { WatchHub } from "../../state/mvcc/watch/hub.ts";
import { type Starter, StartHeap } from "../../state/mvcc/watch/start-heap.ts";
import { WatchFlag, Watcher, type WatchOwner } from "../../state/mvcc/watch/watcher.ts";
import { newKeyState } from "../../state/mvcc/types.ts";
import type { Clock } from "../../platform/clock.ts";
import type { OwnedKey } from "./transactions.ts";
import { Prescan } from "./queue-scan.ts";

/** Callers that are told in one step. */
const TOLD_PER_STEP = 16;

/**
 * A caller that waits until no key in the line is older than its own; `from` is its own key's
 * create revision.
 */
export interface Turn extends Starter {
  /** Set by the lines. */
  line: Line | null;
  /** Called when no older key is left. `behindRevision` is what `Line.leave` returns. */
  first(behindRevision: number): void;
}

/** A caller that asks for the oldest key. */
export interface Asker {
  /** `key` is the oldest at `revision`; null: there was none. */
  oldest(key: OwnedKey | null, revision: number): void;
}

/** What lines work with. */
export interface LineContext {
  readonly store: KvStore;
  readonly hub: WatchHub;
  readonly clock: Clock;
  /** `step` has to be called. */
  readonly onWork: (line: Line) => void;
}

/**
 * The keys below one prefix in the order of their creation, and the callers that wait for them. It
 * watches only the oldest key: when that is deleted, it finds the next one, and tells nobody else.
 *
 * A new key is younger than all others, so the first one stays first until it is deleted.
 */
export class Line implements WatchOwner {
  liveWatchers = 0;
  readonly prefix: Uint8Array;
  readonly #context: LineContext;
  readonly #turns = new StartHeap<Turn>();
  /** Callers that ask for the oldest key, with the revision at which they asked. */
  readonly #askers = new Map<Asker, number>();
  /** The oldest keys as they were found, oldest first; those before `#at` are deleted. */
  #keys: readonly OwnedKey[] = [];
  #at = 0;
  /** The last revision at which there was found to be no key. */
  #emptyRevision = 0;
  #prescan: Prescan | null = null;
  #watcher: Watcher | null = null;
  #watchedKey: OwnedKey | null = null;
  /** The revision at which the watched key was found to be the oldest. */
  #watchedRevision = 0;
  readonly #state = newKeyState();

  constructor(context: LineContext, prefix: Uint8Array) {
    this.#context = context;
    this.prefix = prefix;
  }

  /** Nobody waits. */
  get isEmpty(): boolean {
    return this.#turns.size === 0 && this.#askers.size === 0;
  }

  wait(turn: Turn): void {
    turn.line = this;
    this.#turns.push(turn);
    this.#context.onWork(this);
  }

  /**
   * Ends the wait of `turn`. Returns the last revision at which its key was seen behind another
   * one; 0: none.
   */
  leave(turn: Turn): number {
    turn.line = null;
    this.#turns.remove(turn);
    const oldest = this.#watchedKey?.createRevision ?? turn.from;
    const wasBehind = oldest < turn.from && turn.from <= this.#watchedRevision;
    return wasBehind ? this.#watchedRevision : 0;
  }

  ask(asker: Asker): void {
    this.#askers.set(asker, this.#context.store.currentRevision);
    this.#context.onWork(this);
  }

  forget(asker: Asker): void {
    this.#askers.delete(asker);
  }

  /** The watched key has changed. */
  deliver(): boolean {
    this.#context.onWork(this);
    return true;
  }

  /** The watcher has ended: another one takes its place. */
  compacted(): void {
    this.#watch(null);
    this.#context.onWork(this);
  }

  /** A piece of work below a millisecond; true when there is no more until something happens. */
  step(): boolean {
    if (this.isEmpty) return true;
    const oldest = this.#findOldest();
    if (oldest === undefined) return false;
    for (let left = TOLD_PER_STEP; left > 0; left -= 1) {
      if (this.#tellOne(oldest)) continue;
      // The remaining callers came after the last key was deleted.
      if (oldest === null) return this.isEmpty;
      this.#watch(oldest);
      this.#watchedRevision = this.#context.store.currentRevision;
      return true;
    }
    return false;
  }

  /** Nobody waits any more. */
  close(): void {
    this.#prescan?.close();
    this.#prescan = null;
    this.#watch(null);
  }

  /** Tells one caller; false when none can be told. */
  #tellOne(oldest: OwnedKey | null): boolean {
    const turn = this.#turns.peek();
    if (turn !== undefined && turn.from <= (oldest?.createRevision ?? this.#emptyRevision)) {
      turn.first(this.leave(turn));
      return true;
    }
    const revision = oldest === null ? this.#emptyRevision : this.#context.store.currentRevision;
    for (const [asker, askedRevision] of this.#askers) {
      if (askedRevision > revision) return false;
      this.#askers.delete(asker);
      asker.oldest(oldest, revision);
      return true;
    }
    return false;
  }

  /** The oldest key now; null: there was none at `#emptyRevision`; undefined: not known yet. */
  #findOldest(): OwnedKey | null | undefined {
    if (this.#prescan === null) {
      while (this.#at < this.#keys.length && !this.#isThere(this.#keys[this.#at]!)) this.#at += 1;
      if (this.#at < this.#keys.length) return this.#keys[this.#at]!;
      if (this.#isAwaited(this.#emptyRevision)) return null;
      const { store, clock } = this.#context;
      this.#prescan = new Prescan(store, this.prefix, clock.monotonicMs());
    }
    return this.#goOn(this.#prescan);
  }

  #goOn(prescan: Prescan): OwnedKey | null | undefined {
    const end = prescan.step(this.#context.clock.monotonicMs());
    if (end === false) return undefined;
    this.#prescan = null;
    prescan.close();
    if (end === "lost") return undefined;
    this.#keys = prescan.take();
    this.#at = 0;
    if (this.#keys.length > 0) return undefined;
    this.#emptyRevision = prescan.revision;
    return null;
  }

  /** True when a caller waits for which it matters that there was no key at `revision`. */
  #isAwaited(revision: number): boolean {
    const turn = this.#turns.peek();
    if (turn !== undefined && turn.from <= revision) return true;
    for (const askedRevision of this.#askers.values()) return askedRevision <= revision;
    return false;
  }

  #isThere({ key, createRevision }: OwnedKey): boolean {
    const { store } = this.#context;
    const isThere = store.find(newSpan(key), store.currentRevision, this.#state);
    return isThere && this.#state.createRevision === createRevision;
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
