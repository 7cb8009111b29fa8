import { retrying } from "../../../platform/disk-reads.ts";
import { inOneGo, type Sliced } from "../../../base/sliced.ts";
import type { ByteWriter } from "../../../base/byte-writer.ts";
import { varintSize } from "../../../base/byte-writer.ts";
import { type ByteSpan, newSpan } from "../../../base/span.ts";
import type { FramedCopy, KvStore, RangeCursor, RangeMeasure } from "../../mvcc/store/store.ts";
import { type KeyRange, type KeyState, newKeyState } from "../../mvcc/types.ts";
import type { RangeRequest } from "../../../proto/gen/etcdserverpb.ts";
import { STEP_BYTES, STEP_KEYS } from "../steps.ts";
import { withoutValue } from "./key-value.ts";
import { planRange } from "./range-plan.ts";
import { StateTable, tableRowsMax } from "./state-table.ts";

/** RangeResponse.kvs, field 2, length delimited. */
export const TAG_KVS = 0x12;
const TAG_MORE = 0x18;
const TAG_COUNT = 0x20;
/** Estimated memory per row of a `StateTable`, used before the table exists. */
export const EXPECTED_ROW_BYTES = 56;

/** Appends RangeResponse.more and .count. */
export function writeRangeEnd(out: ByteWriter, more: boolean, count: number): void {
  if (more) {
    out.byte(TAG_MORE);
    out.byte(1);
  }
  if (count > 0) {
    out.byte(TAG_COUNT);
    out.varint(count);
  }
}

/** Bytes that `writeRangeEnd` appends. */
export function rangeEndSize(more: boolean, count: number): number {
  return (more ? 2 : 0) + (count > 0 ? 1 + varintSize(count) : 0);
}

/** The destination of an encoded entry. */
export type EntryWriter = Pick<ByteWriter, "byte" | "varint" | "raw">;

/** The keys that a request names. */
export function keyRangeOf(request: { key: Uint8Array; rangeEnd: Uint8Array }): KeyRange {
  return { key: newSpan(request.key), end: newSpan(request.rangeEnd) };
}

/**
 * Executes a range request and appends the response without its header. Used for ranges inside
 * transactions and for ranges known to be small.
 */
export class RangeReader {
  /** The memory that `writeInSteps` needs for its output and its sort, once it has measured. */
  expectedBytes = 0;
  readonly #store: KvStore;
  readonly #cursor: RangeCursor;
  readonly #measure: RangeMeasure;
  readonly #state = newKeyState();
  readonly #span = newSpan();
  readonly #copy: FramedCopy = {
    target: new Uint8Array(0),
    offset: 0,
    limit: 0,
    tag: TAG_KVS,
    kvsMax: 0,
    kvs: 0,
    isAtEnd: false,
  };

  constructor(store: KvStore) {
    this.#store = store;
    this.#cursor = store.newCursor();
    this.#measure = store.newMeasure();
  }

  /** Appends `kvs`, `more` and `count`. The caller has checked that `revision` is readable. */
  write(request: RangeRequest, revision: number, out: ByteWriter): void {
    const range = keyRangeOf(request);
    if (request.rangeEnd.length === 0 && this.#isOrdinary(request)) {
      this.#writeOne(range, revision, out);
      return;
    }
    inOneGo(this.writeInSteps(request, revision, out));
  }

  /**
   * Like `write`, in steps. Returns false, leaving partial output, if the revision is compacted
   * meanwhile. It needs exclusive use of this reader and of `out` until it finishes.
   */
  *writeInSteps(request: RangeRequest, revision: number, out: ByteWriter): Sliced<boolean> {
    const range = keyRangeOf(request);
    const plan = planRange(request);
    const kvsMax = request.countOnly ? 0 : plan.isPlain ? plan.limit : 0;
    const measure = this.#measure;
    measure.open(range, revision, kvsMax, request.keysOnly);
    while (!(yield* retrying(() => measure.step(STEP_KEYS)))) yield;
    if (measure.isCompacted) return false;
    const { count } = measure;
    if (request.countOnly) {
      writeRangeEnd(out, false, count);
      return true;
    }
    this.#cursor.open(range, revision);
    let more = count > measure.kvs;
    if (plan.isPlain) {
      this.expectedBytes = request.keysOnly ? measure.framedKeysBytes : measure.framedBytes;
      if (!(yield* this.#writePlain(request, out))) return false;
    } else {
      this.expectedBytes = EXPECTED_ROW_BYTES * Math.min(count, tableRowsMax(plan));
      const table = new StateTable(request, plan);
      if (!(yield* this.#collect(table, plan.readMax))) return false;
      yield* this.#sort(table);
      if (!(yield* this.#writeTable(request, table, out))) return false;
      more = table.hasMore;
    }
    writeRangeEnd(out, more, count);
    return true;
  }

  /**
   * Appends `state`'s KeyValue as field `tag`; without value when `keysOnly`. False, with nothing
   * appended, when it was compacted away.
   */
  writeEntry(state: KeyState, tag: number, keysOnly: boolean, out: EntryWriter): boolean {
    const span = this.#span;
    if (!this.#store.readKeyValue(state, span)) return false;
    out.byte(tag);
    if (!keysOnly) {
      out.varint(span.end - span.start);
      out.raw(span.bytes, span.start, span.end);
      return true;
    }
    const { headEnd, tail } = withoutValue(span);
    out.varint(headEnd - span.start + (span.end - tail));
    out.raw(span.bytes, span.start, headEnd);
    out.raw(span.bytes, tail, span.end);
    return true;
  }

  /** Bytes of the KeyValue that `writeEntry` appends, without tag and length. */
  entryBytes(state: KeyState, keysOnly: boolean): number {
    if (!keysOnly) return state.sizeBytes;
    const span = this.#span;
    this.#store.readKeyValue(state, span);
    const { headEnd, tail } = withoutValue(span);
    return headEnd - span.start + (span.end - tail);
  }

  /** The encoded KeyValue of `key` at `revision`; false when absent. `out` as for readKeyValue. */
  readOne(key: ByteSpan, revision: number, out: ByteSpan): boolean {
    return (
      this.#store.find(key, revision, this.#state) && this.#store.readKeyValue(this.#state, out)
    );
  }

  #isOrdinary(request: RangeRequest): boolean {
    return !request.countOnly && !request.keysOnly && planRange(request).isPlain;
  }

  #writeOne(range: KeyRange, revision: number, out: ByteWriter): void {
    const found = this.#store.find(range.key, revision, this.#state);
    if (found) this.writeEntry(this.#state, TAG_KVS, false, out);
    writeRangeEnd(out, false, found ? 1 : 0);
  }

  /** Writes the entries that were measured, in key order. */
  *#writePlain(request: RangeRequest, out: ByteWriter): Sliced<boolean> {
    const measure = this.#measure;
    const cursor = this.#cursor;
    let bytesLeft = request.keysOnly ? measure.framedKeysBytes : measure.framedBytes;
    const copy = this.#copy;
    let freeBytes = STEP_BYTES;
    for (let left = measure.kvs; left > 0;) {
      out.reserve(Math.min(bytesLeft, freeBytes));
      copy.target = out.bytes;
      copy.offset = out.length;
      copy.limit = out.length + Math.min(bytesLeft, freeBytes);
      copy.kvsMax = Math.min(left, STEP_KEYS);
      cursor.skipsLeft = STEP_KEYS;
      yield* retrying(() =>
        request.keysOnly ? cursor.copyFramedKeys(copy) : cursor.copyFramed(copy),
      );
      left -= copy.kvs;
      bytesLeft -= copy.offset - out.length;
      out.length = copy.offset;
      if (cursor.isCompacted || (copy.isAtEnd && left > 0)) return false;
      freeBytes = copy.kvs > 0 || cursor.isPaused ? STEP_BYTES : 2 * freeBytes;
      if (left > 0) yield;
    }
    return true;
  }

  *#sort(table: StateTable): Sliced<void> {
    while (!(yield* retrying(() => table.stepSort(this.#store, STEP_KEYS)))) yield;
  }

  *#collect(table: StateTable, readMax: number): Sliced<boolean> {
    const cursor = this.#cursor;
    cursor.skipsLeft = STEP_KEYS;
    for (let read = 0; read < readMax;) {
      if (cursor.next()) {
        table.add(cursor);
        if (table.isFull) {
          yield* this.#sort(table);
          yield* table.prune();
          if (table.comparesValues) yield;
        }
        read += 1;
        if (read % STEP_KEYS !== 0) continue;
      } else if (!cursor.isPaused) return !cursor.isCompacted;
      yield;
      cursor.skipsLeft = STEP_KEYS;
    }
    return true;
  }

  *#writeTable(request: RangeRequest, table: StateTable, out: ByteWriter): Sliced<boolean> {
    const { keysOnly } = request;
    const write = (): boolean => this.writeEntry(this.#state, TAG_KVS, keysOnly, out);
    let stepBytes = 0;
    for (let place = 0; place < table.length; place += 1) {
      table.read(place, this.#state);
      if (!(yield* retrying(write))) return false;
      stepBytes += this.#span.end - this.#span.start;
      if (place % STEP_KEYS !== STEP_KEYS - 1 && stepBytes < STEP_BYTES) continue;
      yield;
      stepBytes = 0;
    }
    return true;
  }
}
