// The watches of one instance's connections. They are not part of the replicated state.

import { EventType, Perm } from "../protocol/codes.ts";
import type { ZkCaller } from "../state/acl.ts";
import { PATH_CHARACTERS_MAX } from "../state/paths.ts";
import { ACL_CHANGED, type Change } from "../state/transaction.ts";

/** The kinds of watches, as bits. A connection may have all of them on one path. */
export const Watch = { data: 1, children: 2, persistent: 4, recursive: 8, any: 15 } as const;
/** The memory of a watched path in both tables, without its characters. */
const WATCH_BYTES = 320;
/**
 * The events of one write are sent in one piece, because they must precede all reads. When a write
 * has visited `perWrite` watches, each further change may visit `perChange`. The connections of
 * other watches are closed, so that their clients know that they have missed events.
 */
export const VISITS_MAX = { perWrite: 500_000, perChange: 8 } as const;
const ONE_SHOT = Watch.data | Watch.children;
/** The watches on a node's own path that each type of event fires. */
const FIRED_BY: Readonly<Record<number, number>> = {
  [EventType.created]: Watch.any & ~Watch.children,
  [EventType.dataChanged]: Watch.any & ~Watch.children,
  [EventType.deleted]: Watch.any,
  [EventType.childrenChanged]: Watch.children | Watch.persistent,
};

/** A connection, as its watches see it. */
export interface Watcher {
  readonly caller: ZkCaller;
  notify(type: number, path: string, zxid: number): void;
  /** Takes or returns memory. If it returns false, the connection has been closed. */
  chargeWatch(bytes: number): boolean;
  /** Closes the connection, which must remove all its watches. */
  evict(): void;
}

/** Invariant: a connection gets one event for a change, however many of its watches match. */
export class ZkWatches {
  /** The number of pairs of a connection and a path. */
  count = 0;
  readonly #byPath = new Map<string, Map<Watcher, number>>();
  readonly #byWatcher = new Map<Watcher, Set<string>>();
  #recursiveCount = 0;
  #visitsLeft = 0;

  get pathCount(): number {
    return this.#byPath.size;
  }

  get watcherCount(): number {
    return this.#byWatcher.size;
  }

  /** The `Watch` bits that the connection has on the path. */
  kindsOf(watcher: Watcher, path: string): number {
    return this.#byPath.get(path)?.get(watcher) ?? 0;
  }

  add(watcher: Watcher, path: string, kind: number): void {
    // No node can have such a path, so the watch would never fire.
    if (path.length > PATH_CHARACTERS_MAX) return;
    const kinds = this.kindsOf(watcher, path);
    if (kinds === 0) {
      if (!watcher.chargeWatch(bytesOf(path))) return;
      this.#byWatcher.set(watcher, (this.#byWatcher.get(watcher) ?? new Set()).add(path));
      this.count++;
    }
    if (kind & ~kinds & Watch.recursive) this.#recursiveCount++;
    this.#byPath.set(path, (this.#byPath.get(path) ?? new Map()).set(watcher, kinds | kind));
  }

  remove(watcher: Watcher, path: string, removed: number): void {
    const kinds = this.kindsOf(watcher, path);
    if ((kinds & removed) === 0) return;
    if (kinds & removed & Watch.recursive) this.#recursiveCount--;
    const watchers = this.#byPath.get(path)!;
    if (kinds & ~removed) return void watchers.set(watcher, kinds & ~removed);
    const paths = this.#byWatcher.get(watcher)!;
    watchers.delete(watcher);
    paths.delete(path);
    if (watchers.size === 0) this.#byPath.delete(path);
    if (paths.size === 0) this.#byWatcher.delete(watcher);
    this.count--;
    watcher.chargeWatch(-bytesOf(path));
  }

  removeAll(watcher: Watcher): void {
    for (const path of this.#byWatcher.get(watcher) ?? []) this.remove(watcher, path, Watch.any);
  }

  /** Sends the events of a write. A connection that may not read a node only loses its watch. */
  fire(changes: readonly Change[], zxid: number): void {
    if (this.count === 0) return;
    this.#visitsLeft = VISITS_MAX.perWrite;
    for (const change of changes) if (change.type !== ACL_CHANGED) this.#fireOne(change, zxid);
  }

  #fireOne({ type, node, before: { path, acl } }: Change, zxid: number): void {
    this.#visitsLeft = Math.max(this.#visitsLeft, VISITS_MAX.perChange);
    const fired = new Set<Watcher>();
    this.#collect(path, FIRED_BY[type], fired);
    if (this.#recursiveCount > 0 && type !== EventType.childrenChanged) {
      for (let above = node.parent; above !== null; above = above.parent) {
        this.#collect(above.record.path, Watch.recursive, fired);
      }
    }
    for (const watcher of fired) {
      if (watcher.caller.may(Perm.read, acl)) watcher.notify(type, path, zxid);
    }
  }

  #collect(path: string, wanted: number, fired: Set<Watcher>): void {
    for (const [watcher, kinds] of this.#byPath.get(path) ?? []) {
      if (--this.#visitsLeft < 0) watcher.evict();
      else if (kinds & wanted) fired.add(watcher);
      if (kinds & wanted & ONE_SHOT) this.remove(watcher, path, wanted & ONE_SHOT);
    }
  }
}

function bytesOf(path: string): number {
  return WATCH_BYTES + 2 * path.length;
}
