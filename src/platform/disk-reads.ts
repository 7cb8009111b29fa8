// Keeps reads of files from blocking the event loop. See docs/design/threads.md#reads-that-wait.

import { assert } from "../base/assert.ts";
import type { Sliced } from "../base/sliced.ts";
import { RoundRobin } from "./sched/round-robin.ts";

/** The most blocks in one batch. A device reads this many in a few milliseconds. */
export const BATCH_BLOCKS = 32;
/** The batches that may run at a time. With more than one, a stalled read delays only its batch. */
export const BATCHES_MAX = 4;
/** Another batch starts only when all running ones have this age, since each needs a thread. */
export const BATCH_SLOW_MS = 100;
/** The most blocks that one owner, such as a client, may queue. The largest value needs fewer. */
export const OWNER_BLOCKS_MAX = 1024;
/** The most blocks that all owners together may queue. The queue then takes a few megabytes. */
export const QUEUED_BLOCKS_MAX = 16 * OWNER_BLOCKS_MAX;
/** For how long a fetched block counts as cached where the device cannot confirm that it is. */
export const ASSUMED_MS = 200;
/**
 * Above this rate of fetches, blocks are assumed to stay cached for longer than `ASSUMED_MS`. Each
 * repeated fetch costs some 50 µs.
 */
export const REFETCHES_PER_SECOND = 500;
/**
 * The longest time for which a block is assumed to stay cached. Fetching a warm file of 1 GiB this
 * often costs the main thread less than a tenth of its time.
 */
export const ASSUMED_UNDER_LOAD_MS = 10_000;
/** The most blocks that are assumed to be cached. Remembering them takes about 2 MB. */
export const ASSUMED_BLOCKS_MAX = 32 * 1024;

/** `ReadDevice.blockBytes` bytes of an open file. */
export interface Block {
  readonly file: number;
  readonly offset: number;
}

/** The operating system's cache of files, and the means to fill it. */
export interface ReadDevice {
  readonly blockBytes: number;
  monotonicMs(): number;
  /** True if a read of these bytes is known not to wait. False for a file that was closed. */
  isCached(file: number, offset: number, bytes: number): boolean;
  /** Where the cache cannot be queried: fetches the block if that takes next to no time. */
  fetchAtOnce?(block: Block): boolean;
  /** Reads the blocks on another thread and drops the bytes. Calls `done` later, even on errors. */
  fetch(blocks: readonly Block[], done: () => void): void;
}

/**
 * A read that has given up, because it would have waited for the device. It is thrown inside
 * `DiskReads.attempt`, which returns it. It is no Error, because a stack costs more than a read.
 */
export class DiskWait {
  /** True when it is time to try the read again. */
  isOver = false;
  readonly #listeners = new Set<() => void>();
  /** Tells `DiskReads.step` that its generator pauses for this wait. */
  readonly onPause: (wait: DiskWait) => void;

  constructor(onPause: (wait: DiskWait) => void = () => {}) {
    this.onPause = onPause;
  }

  /** Calls `listener` when the wait ends. It must only schedule work, and read nothing itself. */
  listen(listener: () => void): void {
    assert(!this.isOver, "disk: the wait is over already");
    this.#listeners.add(listener);
  }

  /** Cancels `listen`. */
  forget(listener: () => void): void {
    this.#listeners.delete(listener);
  }

  /** Ends the wait and calls its listeners. Only `DiskReads` calls this. */
  end(): void {
    this.isOver = true;
    for (const listener of this.#listeners) listener();
    this.#listeners.clear();
  }
}

interface Fetch extends Block {
  readonly wait: DiskWait;
}

/**
 * Lets reads of one disk give up instead of blocking. Inside `attempt`, a `readSync` of bytes that
 * the operating system has not cached throws a DiskWait. A thread then brings the bytes into that
 * cache, and the reader tries again. Outside `attempt`, as in a write, reads block.
 *
 * Invariant: no bytes come back from the thread, so a fetch can never return stale data.
 */
export class DiskReads {
  /** The bytes of all lists that were worth giving to a copier thread, also if there is none. */
  longListBytes = 0;
  /** The number of blocks that were fetched in the background. */
  fetchedBlocks = 0;
  readonly #device: ReadDevice | null;
  /** The queued and the running fetches, by `#keyOf`. */
  readonly #fetches = new Map<number, Fetch>();
  readonly #queue = new RoundRobin<Fetch>();
  /** The running batches, oldest first. */
  readonly #batches = new Set<{ readonly startMs: number }>();
  /** When the blocks that are assumed to be cached were fetched, by `#keyOf`. */
  readonly #assumed = new Map<number, number>();
  #refetches = { second: 0, count: 0 };
  /** The wait for which each generator has paused in `step`. */
  readonly #paused = new WeakMap<object, DiskWait>();
  /** The wait of all reads that found the queue full. It ends with the next batch. */
  #overflow: DiskWait | null = null;
  /** The owner of the running attempt; null outside of one. */
  #owner: string | null = null;
  /** The wait for which `retrying` has paused in the running `step`. */
  #pausedFor: DiskWait | null = null;
  readonly #onPause = (wait: DiskWait): void => void (this.#pausedFor = wait);

  /** Without a device, no read ever waits. */
  constructor(device: ReadDevice | null = null) {
    this.#device = device;
  }

  /** For how long the oldest batch has been running, in ms; 0 if none is. */
  get ageMs(): number {
    const [oldest] = this.#batches;
    return oldest === undefined ? 0 : this.#device!.monotonicMs() - oldest.startMs;
  }

  /** True inside `attempt`. Writes and commits cannot be repeated, so they assert it is false. */
  get isAttempting(): boolean {
    return this.#owner !== null;
  }

  /** The number of blocks that are queued or being fetched. */
  get pendingBlocks(): number {
    return this.#fetches.size;
  }

  /**
   * Returns the result of `read`, or the wait if it gave up. `read` must be safe to repeat after an
   * exception from any of its reads, so it must not answer a call. Owners take turns at the device.
   */
  attempt<T>(read: () => T, owner = this.#owner ?? ""): T | DiskWait {
    const outer = this.#owner;
    this.#owner = owner;
    try {
      return read();
    } catch (error) {
      if (error instanceof DiskWait) return error;
      throw error;
    } finally {
      this.#owner = outer;
      if (outer === null) this.dispatch();
    }
  }

  /** Attempts the next step of a generator that makes all its reads through `retrying`. */
  step<T>(work: Sliced<T>, owner?: string): IteratorResult<undefined, T> | DiskWait {
    const paused = this.#paused.get(work);
    if (paused?.isOver === false) return paused;
    this.#pausedFor = null;
    const next = this.attempt(() => work.next(), owner);
    assert(!(next instanceof DiskWait), "disk: a generator has read outside `retrying`");
    if (this.#pausedFor === null || next.done === true) return next;
    this.#paused.set(work, this.#pausedFor);
    return this.#pausedFor;
  }

  /** A disk calls this before each read. @throws DiskWait, only inside `attempt`. */
  admit(file: number, offset: number, bytes: number): void {
    const device = this.#device;
    if (this.#owner === null || device === null || device.isCached(file, offset, bytes)) return;
    const { blockBytes } = device;
    const end = offset + bytes;
    let wait: DiskWait | null = null;
    for (let at = offset - (offset % blockBytes); at < end; at += blockBytes) {
      const from = Math.max(at, offset);
      const partBytes = Math.min(at + blockBytes, end) - from;
      // A read within one block was asked about above, and a miss takes two system calls.
      if (partBytes < bytes && device.isCached(file, from, partBytes)) continue;
      wait = this.#request({ file, offset: at }, this.#owner) ?? wait;
    }
    if (wait !== null) this.waitFor(wait);
  }

  /** Gives up until `wait` is over. Outside `attempt` it does nothing. @throws DiskWait */
  waitFor(wait: DiskWait): void {
    if (this.#owner === null || wait.isOver) return;
    // oxlint-disable-next-line typescript/only-throw-error -- See DiskWait.
    throw wait;
  }

  /** Starts a batch if one is due. Call it regularly, so that reads get past a stalled batch. */
  dispatch(): void {
    if (this.#queue.size === 0 || this.#batches.size === BATCHES_MAX) return;
    const device = this.#device!;
    const batch = { startMs: device.monotonicMs() };
    for (const { startMs } of this.#batches) if (batch.startMs - startMs < BATCH_SLOW_MS) return;
    const length = Math.min(this.#queue.size, BATCH_BLOCKS);
    const fetches = Array.from({ length }, () => this.#queue.take());
    this.#batches.add(batch);
    device.fetch(fetches, () => {
      this.#batches.delete(batch);
      this.#fetched(fetches);
    });
  }

  /** Returns null if the block may be read now. */
  #request(block: Block, owner: string): DiskWait | null {
    const device = this.#device!;
    const key = this.#keyOf(block);
    const pending = this.#fetches.get(key);
    if (pending !== undefined) return pending.wait;
    if (this.#isAssumed(key)) return null;
    if (device.fetchAtOnce?.(block) === true) {
      this.#assume(block);
      return null;
    }
    const queue = this.#queue;
    if (queue.size >= QUEUED_BLOCKS_MAX || queue.sizeOf(owner) >= OWNER_BLOCKS_MAX) {
      return (this.#overflow ??= new DiskWait(this.#onPause));
    }
    const fetch = { file: block.file, offset: block.offset, wait: new DiskWait(this.#onPause) };
    this.#fetches.set(key, fetch);
    queue.add([owner], fetch);
    return fetch.wait;
  }

  #fetched(fetches: readonly Fetch[]): void {
    const device = this.#device!;
    this.fetchedBlocks += fetches.length;
    for (const fetch of fetches) {
      this.#fetches.delete(this.#keyOf(fetch));
      // The file system has a cache of its own, or the read has failed. In both cases the reader
      // must go on, and its own read reports any error.
      if (!device.isCached(fetch.file, fetch.offset, device.blockBytes)) this.#assume(fetch);
      fetch.wait.end();
    }
    this.#overflow?.end();
    this.#overflow = null;
    this.dispatch();
  }

  #isAssumed(key: number): boolean {
    const nowMs = this.#device!.monotonicMs();
    const ageMs = nowMs - (this.#assumed.get(key) ?? -Infinity);
    if (ageMs < ASSUMED_MS) return true;
    if (ageMs >= ASSUMED_UNDER_LOAD_MS) return false;
    const second = Math.floor(nowMs / 1000);
    if (this.#refetches.second !== second) this.#refetches = { second, count: 0 };
    return ++this.#refetches.count > REFETCHES_PER_SECOND;
  }

  #assume(block: Block): void {
    if (this.#assumed.size === ASSUMED_BLOCKS_MAX) this.#assumed.clear();
    this.#assumed.set(this.#keyOf(block), this.#device!.monotonicMs());
  }

  /**
   * The key of a block in the maps. Two blocks have the same key only if their file ids differ by a
   * multiple of 2^20, and then they only share a wait.
   */
  #keyOf({ file, offset }: Block): number {
    return (offset / this.#device!.blockBytes) * 2 ** 20 + (file % 2 ** 20);
  }
}

/**
 * For generators, which an exception would end: pauses when `read` gives up, and then repeats it.
 * If it is resumed before the wait is over, as by `inOneGo`, it passes the DiskWait on.
 */
export function* retrying<T>(read: () => T): Sliced<T> {
  for (;;) {
    try {
      return read();
    } catch (error) {
      if (!(error instanceof DiskWait)) throw error;
      error.onPause(error);
      yield;
      if (!error.isOver) throw error;
    }
  }
}

/** Returns null if `read` gives up. Its blocks are fetched all the same, with the next batches. */
export function readingAhead<T>(read: () => T): T | null {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof DiskWait)) throw error;
    return null;
  }
}
