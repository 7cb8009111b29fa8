import { copyBytes } from "../../base/byte-writer.ts";
import { DiskWait, readingAhead } from "../../platform/disk-reads.ts";
import type { StateTable } from "../../state/kv/range/state-table.ts";
import { type EntryWriter, type RangeReader, TAG_KVS } from "../../state/kv/range/range-reader.ts";
import type { FramedCopy, KvStore, RangeCursor, ReadView } from "../../state/mvcc/store/store.ts";
import { type KeyState, newKeyState } from "../../state/mvcc/types.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import type { ByteSource } from "../../rpc/rpc.ts";
import { WindowWriter } from "./window-writer.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";

/**
 * The unsent rest of an entry is buffered if it is at least this large. Otherwise each part would
 * look the entry up again, and the backend caches few values of this size.
 */
const KEPT_ENTRY_BYTES_LEAST = 64 * 1024;
/**
 * Beside other replies, one buffers at most this fraction of the account's free memory at a time.
 * If the first replies took it all, the others would read their value from disk for every frame.
 */
const KEPT_FREE_FRACTION = 1 / 8;
/**
 * Keys absent at the revision that a reply skips before it yields. Only about 50 µs of work,
 * because a connection may have many such replies.
 */
const SKIPS_MAX = 1000;
/**
 * Value bytes that a keys-only reply reads before it yields: about 1 ms of work. Values are stored
 * with their keys, so they are read although they are not sent.
 */
export const LEFT_OUT_BYTES_MAX = 512 * 1024;

/** Yields the entries of a reply in order, framed. */
export interface EntryFeed {
  /** Same contract as `RangeCursor.copyFramed`. */
  copyFramed(copy: FramedCopy): void;
  readonly isCompacted: boolean;
  /**
   * The copy reached `SKIPS_MAX` or `LEFT_OUT_BYTES_MAX`. Call `refill` and continue in a later
   * event-loop iteration.
   */
  readonly isPaused: boolean;
  refill(): void;
  /** Goes to the next entry, to be written by `write`; false when there is none, or it pauses. */
  next(): boolean;
  /** Writes the current entry; may be called repeatedly. False if it was compacted. */
  write(out: EntryWriter): boolean;
  release?(): void;
}

/** Entries in key order, straight from the store. */
export class CursorFeed implements EntryFeed {
  readonly cursor: RangeCursor;
  readonly #reader: RangeReader;
  readonly keysOnly: boolean;

  constructor(cursor: RangeCursor, reader: RangeReader, keysOnly: boolean) {
    this.cursor = cursor;
    this.#reader = reader;
    this.keysOnly = keysOnly;
    this.refill();
  }

  get isCompacted(): boolean {
    return this.cursor.isCompacted;
  }

  get isPaused(): boolean {
    return this.cursor.isPaused;
  }

  refill(): void {
    this.cursor.skipsLeft = SKIPS_MAX;
  }

  copyFramed(copy: FramedCopy): void {
    if (this.keysOnly) this.cursor.copyFramedKeys(copy);
    else this.cursor.copyFramed(copy);
  }

  next(): boolean {
    return this.cursor.next();
  }

  write(out: EntryWriter): boolean {
    try {
      return this.#reader.writeEntry(this.cursor, TAG_KVS, this.keysOnly, out);
    } catch (error) {
      if (error instanceof DiskWait && !this.keysOnly) this.cursor.fetchAhead();
      throw error;
    }
  }
}

/** Finds the entries of a reply, one after the other. */
export interface EntryWalk {
  /** The next entry, valid until the next call; null at the end, or when it `isPaused`. */
  next(): KeyState | null;
  readonly isCompacted: boolean;
  readonly isPaused: boolean;
  refill(): void;
}

/** The entries of a sorted or filtered range. */
export class TableWalk implements EntryWalk {
  readonly isCompacted = false;
  readonly isPaused = false;
  readonly #table: StateTable;
  readonly #state = newKeyState();
  #row = 0;

  constructor(table: StateTable) {
    this.#table = table;
  }

  next(): KeyState | null {
    if (this.#row >= this.#table.length) return null;
    this.#table.read(this.#row, this.#state);
    this.#row += 1;
    return this.#state;
  }

  refill(): void {}
}

/** A single entry. */
export class OneWalk implements EntryWalk {
  readonly isCompacted = false;
  readonly isPaused = false;
  #state: KeyState | null;

  constructor(state: KeyState) {
    this.#state = state;
  }

  next(): KeyState | null {
    const state = this.#state;
    this.#state = null;
    return state;
  }

  refill(): void {}
}

/** Entries that are written one by one, for what the store cannot copy as it is. */
export class WrittenFeed implements EntryFeed {
  readonly #walk: EntryWalk;
  readonly #reader: RangeReader;
  readonly #keysOnly: boolean;
  readonly #part = new WindowWriter();
  #isLost = false;
  #entry: KeyState | null = null;
  /** The next entry, if it did not fit in the buffer. */
  #left: KeyState | null = null;
  /** Remaining budget for reading values that the reply omits. */
  #leftOutBytes = LEFT_OUT_BYTES_MAX;
  #isPaused = false;

  constructor(walk: EntryWalk, reader: RangeReader, keysOnly: boolean) {
    this.#walk = walk;
    this.#reader = reader;
    this.#keysOnly = keysOnly;
  }

  get isCompacted(): boolean {
    return this.#isLost || this.#walk.isCompacted;
  }

  get isPaused(): boolean {
    return this.#isPaused || this.#walk.isPaused;
  }

  refill(): void {
    this.#isPaused = false;
    this.#leftOutBytes = LEFT_OUT_BYTES_MAX;
    this.#walk.refill();
  }

  copyFramed(copy: FramedCopy): void {
    try {
      this.#copyEach(copy);
    } catch (error) {
      this.#left = this.#entry;
      if (!(error instanceof DiskWait) || copy.kvs === 0) throw error;
    }
  }

  #copyEach(copy: FramedCopy): void {
    copy.kvs = 0;
    copy.isAtEnd = false;
    const part = this.#part;
    while (copy.kvs < copy.kvsMax) {
      this.#isPaused = this.#leftOutBytes <= 0;
      if (this.#isPaused) return;
      part.open(copy.target, copy.offset, copy.limit, 0);
      if (!this.next() || !this.write(part)) {
        copy.isAtEnd = !this.isPaused;
        return;
      }
      if (copy.offset + part.total > copy.limit) {
        this.#left = this.#entry;
        return;
      }
      copy.offset = part.end;
      copy.kvs += 1;
      if (this.#keysOnly) this.#leftOutBytes -= this.#entry!.sizeBytes;
    }
  }

  next(): boolean {
    this.#entry = this.#left ?? this.#walk.next();
    this.#left = null;
    return this.#entry !== null;
  }

  write(out: EntryWriter): boolean {
    // A reader that was idle for too long has lost its view.
    this.#isLost = !this.#reader.writeEntry(this.#entry!, TAG_KVS, this.#keysOnly, out);
    return !this.#isLost;
  }
}

export interface RangeSourceOptions {
  readonly store: KvStore;
  /** Learns how much the reader takes. */
  readonly view: Pick<ReadView, "taken" | "close">;
  readonly feed: EntryFeed;
  /** Entries to send. */
  readonly kvs: number;
  /** What comes before the entries and after them. */
  readonly head: Uint8Array;
  readonly tail: Uint8Array;
  /** For large entries, of all replies together. */
  readonly keptEntries: MemoryAccount;
  readonly nowMs: () => number;
  /** Called once, when the source is not needed any more. */
  readonly onRelease: () => void;
}

/** A range reply that is made while the reader takes it (`ByteSource`). */
export class RangeSource implements ByteSource {
  readonly failure = WIRE_ERRORS.compacted;
  readonly #options: RangeSourceOptions;
  readonly #copy: FramedCopy;
  #left: number;
  /** Bytes that go out before anything else: the head, the rest of a large entry, the tail. */
  #fixed: Uint8Array;
  #fixedAt = 0;
  /** Bytes of `#fixed` that are charged to `keptEntries`. */
  #keptBytes = 0;
  readonly #part = new WindowWriter();
  /** Bytes that were sent of the entry that goes out in parts; -1: none does. */
  #partAt = -1;
  /** Where the bytes of the present `read` end so far. */
  #filledTo = 0;
  #tailTaken = false;
  #released = false;

  constructor(options: RangeSourceOptions) {
    this.#options = options;
    this.#left = options.kvs;
    this.#fixed = options.head;
    this.#copy = {
      target: new Uint8Array(0),
      offset: 0,
      limit: 0,
      tag: TAG_KVS,
      kvsMax: 0,
      kvs: 0,
      isAtEnd: false,
    };
  }

  read(into: Uint8Array, at: number, maxBytes: number): number {
    const { view, feed, nowMs } = this.#options;
    let end: number;
    try {
      end = this.#fill(into, at, at + maxBytes);
    } catch (error) {
      if (!(error instanceof DiskWait) || this.#filledTo === at) throw error;
      end = this.#filledTo;
    }
    if (end < 0) return -1;
    if (end > at) {
      view.taken(end - at, nowMs());
      return end - at;
    }
    // The reader asked for more bytes than there are.
    if (!feed.isPaused) return -1;
    // Returning 0 yields, so the limit covers all reads of one event-loop iteration.
    feed.refill();
    return 0;
  }

  /** Fills `into` up to `limit`; returns where the bytes end, -1 when the revision is gone. */
  #fill(into: Uint8Array, at: number, limit: number): number {
    const { feed, tail } = this.#options;
    let to = at;
    for (;;) {
      this.#filledTo = to = this.#takeFixed(into, to, limit);
      if (to === limit) return to;
      if (this.#partAt >= 0) {
        to = this.#copyPart(into, to, limit);
        if (to < 0) return -1;
        continue;
      }
      if (this.#left === 0) {
        if (this.#tailTaken) return to;
        this.#tailTaken = true;
        this.#setFixed(tail);
        continue;
      }
      const copied = this.#copyEntries(into, to, limit);
      if (copied < 0) return -1;
      to += copied;
      if (feed.isPaused) return to;
      if (copied > 0 || this.#left === 0) continue;
      // The next entry does not fit in the buffer, so it is sent in parts.
      if (!feed.next()) return feed.isPaused ? to : -1;
      this.#left -= 1;
      this.#partAt = 0;
    }
  }

  release(): void {
    if (this.#released) return;
    this.#released = true;
    this.#setFixed(NO_BYTES);
    this.#options.feed.release?.();
    this.#options.view.close();
    this.#options.onRelease();
  }

  #setFixed(bytes: Uint8Array): void {
    if (this.#keptBytes > 0) this.#options.keptEntries.buffers.give(this.#fixed);
    this.#fixed = bytes;
    this.#fixedAt = 0;
    this.#options.keptEntries.release(this.#keptBytes);
    this.#keptBytes = 0;
  }

  #takeFixed(into: Uint8Array, to: number, limit: number): number {
    const count = Math.min(this.#fixed.length - this.#fixedAt, limit - to);
    if (count === 0) return to;
    copyBytes(this.#fixed, this.#fixedAt, this.#fixedAt + count, into, to);
    this.#fixedAt += count;
    if (this.#fixedAt === this.#fixed.length) this.#setFixed(NO_BYTES);
    return to + count;
  }

  /** Copies entries that fit as a whole; returns their bytes, or -1 when the revision is gone. */
  #copyEntries(into: Uint8Array, to: number, limit: number): number {
    const copy = this.#copy;
    copy.target = into;
    copy.offset = to;
    copy.limit = limit;
    copy.kvsMax = this.#left;
    this.#options.feed.copyFramed(copy);
    this.#left -= copy.kvs;
    if (this.#options.feed.isCompacted || (copy.isAtEnd && this.#left > 0)) return -1;
    return copy.offset - to;
  }

  /** Copies the next part of an oversized entry. Returns the end offset, or -1 if compacted. */
  #copyPart(into: Uint8Array, to: number, limit: number): number {
    const part = this.#part;
    part.open(into, to, limit, this.#partAt);
    if (!this.#options.feed.write(part)) return -1;
    const { end } = part;
    this.#partAt += end - to;
    const rest = part.total - this.#partAt;
    if (rest === 0) this.#partAt = -1;
    else if (rest >= KEPT_ENTRY_BYTES_LEAST) readingAhead(() => this.#keepRest(rest));
    return end;
  }

  #keepRest(restBytes: number): void {
    const { keptEntries } = this.#options;
    const { usedBytes, limitBytes } = keptEntries;
    const shareBytes = Math.floor((limitBytes - usedBytes) * KEPT_FREE_FRACTION);
    const bytes = usedBytes === 0 ? restBytes : Math.min(restBytes, shareBytes);
    if (bytes < KEPT_ENTRY_BYTES_LEAST) return;
    const rest = keptEntries.buffers.take(bytes);
    this.#part.open(rest, 0, bytes, this.#partAt);
    if (!this.#options.feed.write(this.#part)) return;
    keptEntries.take(bytes);
    this.#setFixed(rest);
    this.#keptBytes = bytes;
    this.#partAt = bytes === restBytes ? -1 : this.#partAt + bytes;
  }
}

const NO_BYTES = new Uint8Array(0);
