import { V2KeyError } from "./errors.ts";
import { isBelow, parentOf, ROOT, type TreeEvent } from "./layout.ts";

/** As in etcd. */
const EVENTS_MAX = 1000;
/** With values of up to 32 KiB, the history still has all 1,000 events. */
const HISTORY_BYTES_MAX = 64 * 1024 * 1024;

/** One waiting request. */
export interface Watcher {
  readonly path: string;
  readonly recursive: boolean;
  /** The first index to report. */
  readonly since: number;
  /** The index of the store when the request arrived. */
  readonly startIndex: number;
  onEvent(event: TreeEvent): void;
  /** Events were lost or the server stops. The watcher has been removed. */
  onEnd(): void;
}

/** The memory that an event holds, in bytes, roughly. */
export function bytesOf({ path, node, previous }: TreeEvent): number {
  return 3 * path.length + (node?.value.length ?? 0) + (previous?.value.length ?? 0);
}

/** The latest events of the tree, and the watchers that wait for more. Checks no permissions. */
export class EventHistory {
  readonly #bytesMax: number;
  #events: TreeEvent[] = [];
  #bytes = 0;
  #isClosed = false;
  /** Invariant: every event from this index on is in `#events`, or will be added. */
  #firstIndex = 0;
  readonly #watchers = new Map<string, Set<Watcher>>();

  constructor(bytesMax: number) {
    this.#bytesMax = Math.min(bytesMax, HISTORY_BYTES_MAX);
  }

  /** Forgets all events and ends all watchers. Events will be added from `firstIndex` on. */
  reset(firstIndex: number): void {
    this.#events = [];
    this.#bytes = 0;
    this.#firstIndex = firstIndex;
    const ended = [...this.#watchers.values()].flatMap((set) => [...set]);
    this.#watchers.clear();
    for (const watcher of ended) watcher.onEnd();
  }

  /** Ends all watchers, and every later one at once. */
  close(): void {
    this.#isClosed = true;
    this.reset(0);
  }

  /** Adds the next event. `removed` are the paths that it deleted, with all descendants. */
  add(event: TreeEvent, removed: ReadonlySet<string>): void {
    this.#events.push(event);
    this.#bytes += bytesOf(event);
    while (this.#events.length > EVENTS_MAX || this.#bytes > this.#bytesMax) {
      const oldest = this.#events.shift()!;
      this.#bytes -= bytesOf(oldest);
      this.#firstIndex = oldest.index + 1;
    }
    const paths = [ROOT];
    for (let path = event.path; path !== ROOT; path = parentOf(path)) paths.push(path);
    if (event.node === null && event.previous?.isDirectory === true) {
      for (const path of this.#watchers.keys()) if (isBelow(path, event.path)) paths.push(path);
    }
    for (const path of paths) {
      for (const watcher of this.#watchers.get(path) ?? []) {
        if (matches(watcher, event, removed.has(path))) watcher.onEvent(event);
      }
    }
  }

  /**
   * Adds a watcher, and returns the stored events that it matches.
   * @throws KeyError 401 if its first index is no longer in the history.
   */
  watch(watcher: Watcher): readonly TreeEvent[] {
    const { path, since, startIndex } = watcher;
    if (this.#isClosed) watcher.onEnd();
    else if (since < this.#firstIndex) {
      const cause = `the requested history has been cleared [${this.#firstIndex}/${since}]`;
      throw new V2KeyError("indexCleared", cause, startIndex);
    }
    this.#watchers.set(path, (this.#watchers.get(path) ?? new Set()).add(watcher));
    return this.#events.filter((event) => matches(watcher, event, true));
  }

  /** Does nothing if the watcher was already removed. */
  remove(watcher: Watcher): void {
    const set = this.#watchers.get(watcher.path);
    set?.delete(watcher);
    if (set?.size === 0) this.#watchers.delete(watcher.path);
  }
}

/**
 * etcd has looser rules for events that precede the request: it reports hidden nodes, and the
 * removal of a directory even if the watched node was not in it.
 */
function matches(watcher: Watcher, event: TreeEvent, wasRemoved: boolean): boolean {
  if (event.index < watcher.since) return false;
  if (event.path === watcher.path) return true;
  const isPast = event.index <= watcher.startIndex;
  if (isBelow(event.path, watcher.path)) {
    return watcher.recursive && (isPast || !event.path.includes("/_", watcher.path.length));
  }
  const removesDirectory = event.node === null && event.previous?.isDirectory === true;
  return removesDirectory && isBelow(watcher.path, event.path) && (isPast || wasRemoved);
}
