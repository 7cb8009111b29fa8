import { DiskWait, readingAhead } from "../../../platform/disk-reads.ts";
import { ByteWriter, copyBytes, varintSize } from "../../../base/byte-writer.ts";
import { type ByteSpan, newSpan } from "../../../base/span.ts";
import type { ChangeCursor, ValueHold } from "../../../storage/backend/backend.ts";
import { newStoredFields, readKeyOf, readStored } from "../key-value.ts";
import type { KvStore } from "../store/store.ts";
import { newKeyState } from "../types.ts";

/** WatchResponse.events, field 11, length delimited. */
export const TAG_EVENTS = 0x5a;
/** mvccpb.Event: 1 type, 2 kv, 3 prev_kv. */
export const TAG_TYPE = 0x08;
const TYPE_DELETE = 1;
const TAG_KV = 0x12;
const TAG_PREV_KV = 0x1a;
/** KeyValue.mod_revision. */
const TAG_MOD_REVISION = 0x18;
/** Room for the tags and the two varints that come before or after a stored KeyValue. */
const FRAMING_BYTES_MAX = 32;
/** An event that waits for its prev_kv fetches those of so many later changes, or bytes. */
const AHEAD_CHANGES = 64;
const AHEAD_BYTES = 512 * 1024;

/** The destination of a partial copy. */
export interface CopyTarget {
  readonly into: Uint8Array;
  readonly at: number;
  readonly maxBytes: number;
}

/**
 * Encodes a stored change as an element of WatchResponse.events. The stored KeyValue is copied
 * unchanged. For a delete, the mod revision is appended to it.
 */
export class EventEncoder {
  readonly key: ByteSpan = newSpan();
  main = 0;
  sub = 0;
  isDelete = false;
  /**
   * The lowest revision read for prev_kv. It is the revision of the protecting view, so a
   * concurrent compaction cannot change an event's bytes.
   */
  prevFrom = 0;
  readonly #store: KvStore;
  readonly #fields = newStoredFields();
  readonly #state = newKeyState();
  readonly #prev = newSpan();
  /** Bytes before and after the stored ones. */
  readonly #head = new ByteWriter(FRAMING_BYTES_MAX);
  readonly #middle = new ByteWriter(FRAMING_BYTES_MAX);
  #stored = newSpan();
  #isPrevKnown = false;
  #hasPrev = false;
  readonly #holdsValues: boolean;
  #storedHold: ValueHold | null = null;
  #prevHold: ValueHold | null = null;

  /** With `holdsValues`, `reload` rarely has to read a large value again. */
  constructor(store: KvStore, holdsValues = false) {
    this.#store = store;
    this.#holdsValues = holdsValues;
  }

  /**
   * Prepares the change that `cursor` is on; valid until the cursor moves or the store is written
   * to.
   */
  load(cursor: ChangeCursor): void {
    this.main = cursor.main;
    this.sub = cursor.sub;
    this.isDelete = cursor.isTombstone;
    this.release();
    this.#useValue(cursor);
  }

  /**
   * Makes the loaded event valid again in a later time slice; false if it was compacted. Values
   * that are held are not read again, or each piece of a large event could read all of it.
   */
  reload(cursor: ChangeCursor): boolean {
    const prev = this.#prevHold?.renew() ?? null;
    if (prev === null) this.#isPrevKnown = false;
    else this.#prev.bytes = prev;
    const stored = this.#storedHold?.renew() ?? null;
    if (stored !== null) {
      this.#stored = newSpan(stored);
      readKeyOf(this.#stored, this.key);
      return true;
    }
    cursor.seek(this.main, this.sub);
    if (!cursor.next() || cursor.main !== this.main || cursor.sub !== this.sub) return false;
    this.#useValue(cursor);
    return true;
  }

  /** Keeps the values only by their holds, whose memory is bounded, until `reload`. */
  pause(): void {
    this.#stored = newSpan();
    this.key.bytes = this.#stored.bytes;
    this.#prev.bytes = this.#stored.bytes;
  }

  /** Lets go of the values. The event is valid again only after `reload`. */
  release(): void {
    this.#storedHold?.release();
    this.#prevHold?.release();
    this.#storedHold = null;
    this.#prevHold = null;
    this.#isPrevKnown = false;
  }

  #useValue({ value }: ChangeCursor): void {
    this.#stored = value;
    readKeyOf(value, this.key);
    if (this.#holdsValues) this.#storedHold = this.#store.hold(value);
  }

  /**
   * Reads the prev_kv of the change that was loaded from `cursor`. If that read gives up, the
   * cursor goes back, so that it yields the change again.
   */
  loadPrev(cursor: ChangeCursor): void {
    const { main, sub } = this;
    try {
      this.#findPrev();
    } catch (error) {
      if (error instanceof DiskWait) readingAhead(() => this.#fetchAhead(cursor));
      cursor.seek(main, sub);
      throw error;
    }
  }

  #fetchAhead(cursor: ChangeCursor): void {
    for (let left = AHEAD_BYTES; left > 0 && cursor.next();) {
      this.load(cursor);
      readingAhead(() => this.#findPrev());
      const { start, end } = cursor.value;
      left -= Math.max(end - start, this.#state.sizeBytes, AHEAD_BYTES / AHEAD_CHANGES);
    }
  }

  /** Bytes that `write` appends. */
  size(withPrev: boolean): number {
    const inner = this.#innerBytes(withPrev);
    return 1 + varintSize(inner) + inner;
  }

  /** Appends the event, tag and length included. */
  write(withPrev: boolean, out: ByteWriter): void {
    this.#frame(withPrev);
    out.raw(this.#head.bytes, 0, this.#head.length);
    out.raw(this.#stored.bytes, this.#stored.start, this.#stored.end);
    out.raw(this.#middle.bytes, 0, this.#middle.length);
    if (withPrev && this.#hasPrev) out.raw(this.#prev.bytes, this.#prev.start, this.#prev.end);
  }

  /** Copies the encoded event from byte `offset`, as far as it fits. Returns the bytes copied. */
  copyPart(withPrev: boolean, offset: number, target: CopyTarget): number {
    this.#frame(withPrev);
    const { into, at, maxBytes } = target;
    const part = { offset, into, at, left: maxBytes };
    const head = this.#head;
    const middle = this.#middle;
    takePart(part, head.bytes, 0, head.length);
    takePart(part, this.#stored.bytes, this.#stored.start, this.#stored.end);
    takePart(part, middle.bytes, 0, middle.length);
    if (withPrev && this.#hasPrev) {
      takePart(part, this.#prev.bytes, this.#prev.start, this.#prev.end);
    }
    return maxBytes - part.left;
  }

  /** Encodes the bytes before and after the stored ones. */
  #frame(withPrev: boolean): void {
    const head = this.#head;
    head.reset();
    head.byte(TAG_EVENTS);
    head.varint(this.#innerBytes(withPrev));
    if (this.isDelete) {
      head.byte(TAG_TYPE);
      head.byte(TYPE_DELETE);
    }
    head.byte(TAG_KV);
    head.varint(this.#kvBytes());
    const middle = this.#middle;
    middle.reset();
    if (this.isDelete) {
      middle.byte(TAG_MOD_REVISION);
      middle.varint(this.main);
    }
    if (!withPrev || !this.#findPrev()) return;
    middle.byte(TAG_PREV_KV);
    middle.varint(this.#prev.end - this.#prev.start);
  }

  #kvBytes(): number {
    const { start, end } = this.#stored;
    return end - start + (this.isDelete ? 1 + varintSize(this.main) : 0);
  }

  #innerBytes(withPrev: boolean): number {
    const kv = this.#kvBytes();
    const bytes = (this.isDelete ? 2 : 0) + 1 + varintSize(kv) + kv;
    if (!withPrev || !this.#findPrev()) return bytes;
    const prev = this.#prev.end - this.#prev.start;
    return bytes + 1 + varintSize(prev) + prev;
  }

  /** Finds the key as it was one revision before; not for creations, nor before `prevFrom`. */
  #findPrev(): boolean {
    if (this.#isPrevKnown) return this.#hasPrev;
    const store = this.#store;
    this.#hasPrev =
      this.main - 1 >= this.prevFrom &&
      !this.#isCreation() &&
      store.find(this.key, this.main - 1, this.#state) &&
      store.readKeyValue(this.#state, this.#prev);
    this.#isPrevKnown = true;
    if (this.#hasPrev && this.#holdsValues) this.#prevHold = store.hold(this.#prev);
    return this.#hasPrev;
  }

  #isCreation(): boolean {
    if (this.isDelete) return false;
    const { bytes, start, end } = this.#stored;
    return readStored(bytes, start, end, this.#fields) && this.#fields.create === this.main;
  }
}

interface Part {
  /** Bytes that still have to be skipped. */
  offset: number;
  readonly into: Uint8Array;
  at: number;
  left: number;
}

/** Copies the share of `bytes[start, end)` that belongs to `part`. */
function takePart(part: Part, bytes: Uint8Array, start: number, end: number): void {
  const passed = Math.min(part.offset, end - start);
  part.offset -= passed;
  const count = Math.min(part.left, end - start - passed);
  if (count === 0) return;
  copyBytes(bytes, start + passed, start + passed + count, part.into, part.at);
  part.at += count;
  part.left -= count;
}
