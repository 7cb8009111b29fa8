import type { Sliced } from "../../../base/sliced.ts";
import { type ByteSpan, newSpan } from "../../../base/span.ts";
import type { KvStore } from "../../mvcc/store/store.ts";
import { type KeyState, newKeyState } from "../../mvcc/types.ts";
import { type RangePlan, SortOrder, SortTarget } from "./range-plan.ts";
import type { RangeRequest } from "../../../proto/gen/etcdserverpb.ts";
import { STEP_KEYS } from "../steps.ts";
import { valueOf } from "./key-value.ts";
import { SlicedSort } from "./sliced-sort.ts";
import { ValueOrder } from "./value-order.ts";

/** Rows are stored in pages, because a doubling array could use twice `memoryBytes`. */
const PAGE_SHIFT = 8;
const PAGE_ROWS = 1 << PAGE_SHIFT;
const COLUMNS = 5;
/** Bytes of a row, including what sorting needs: two indexes and a code of its value. */
const ROW_BYTES = COLUMNS * 8 + 4 + 4 + 8;
/** Numeric comparisons between two checks of the step's budget. */
const MOVES_PER_CHECK = 8;
/** Reading this many bytes of values takes as long as one comparison of numbers. */
const BYTES_PER_MOVE = 1024;
/** A table takes at least this many new rows between two sorts, because each sort allocates. */
const BATCH_ROWS_MIN = 32;

/** The most rows that a `StateTable` has at a time; Infinity without a limit. */
export function tableRowsMax({ limit, readMax }: RangePlan): number {
  return Math.min(readMax, limit + Math.max(limit, BATCH_ROWS_MIN));
}

/** The bytes by which a `StateTable` grows at a time. */
export function tablePageBytes(plan: RangePlan): number {
  return Math.min(PAGE_ROWS, tableRowsMax(plan)) * COLUMNS * Float64Array.BYTES_PER_ELEMENT;
}

/**
 * The entries of a sorted or filtered range, packed into 40 bytes each. Whenever the table
 * `isFull`, its owner sorts and prunes it, so its memory depends on the limit and not on the range.
 *
 * Invariant: the rows are in key order.
 */
export class StateTable {
  readonly #request: RangeRequest;
  readonly #plan: RangePlan;
  readonly #pages: Float64Array[] = [];
  readonly #rowsMax: number;
  #count = 0;
  #isPruned = false;
  #order: Uint32Array | null = null;
  #sort: SlicedSort | null = null;
  /** Bytes of values read since they were last counted. */
  #comparedBytes = 0;
  readonly #state = newKeyState();

  constructor(request: RangeRequest, plan: RangePlan) {
    this.#request = request;
    this.#plan = plan;
    this.#rowsMax = tableRowsMax(plan);
  }

  /** Adds an entry, unless a filter drops it. The table must not be full. */
  add(state: KeyState): void {
    if (!this.#passes(state)) return;
    const at = placeOf(this.#count);
    if (this.#count >> PAGE_SHIFT === this.#pages.length) {
      this.#pages.push(new Float64Array(new ArrayBuffer(tablePageBytes(this.#plan))));
    }
    const columns = this.#pages[this.#count >> PAGE_SHIFT]!;
    columns[at] = state.modRevision;
    columns[at + 1] = state.sub;
    columns[at + 2] = state.createRevision;
    columns[at + 3] = state.version;
    columns[at + 4] = state.hasLease ? -state.sizeBytes : state.sizeBytes;
    this.#count += 1;
  }

  /** True if the table must be sorted and pruned before the next `add`. */
  get isFull(): boolean {
    return this.#count >= this.#rowsMax;
  }

  /** True if the range is sorted by value. Sorting even a few rows can then take a whole step. */
  get comparesValues(): boolean {
    return this.#request.sortTarget === SortTarget.value;
  }

  /** Drops the rows beyond the limit from a full table that has just been sorted. */
  *prune(): Sliced<void> {
    const isKept = new Uint8Array(this.#count);
    for (let place = 0; place < this.length; place += 1) {
      isKept[this.#order![place]!] = 1;
      if (place % STEP_KEYS === STEP_KEYS - 1) yield;
    }
    this.#isPruned = this.hasMore;
    this.#order = null;
    this.#count = 0;
    for (let row = 0; row < isKept.length; row += 1) {
      if (row % STEP_KEYS === STEP_KEYS - 1) yield;
      if (isKept[row] === 0) continue;
      this.#fill(row, this.#state);
      this.add(this.#state);
    }
  }

  /** Entries of the reply, once all were added. */
  get length(): number {
    return Math.min(this.#count, this.#plan.limit);
  }

  /** There is at least one more match than the limit allows. */
  get hasMore(): boolean {
    return this.#isPruned || this.#count > this.#plan.limit;
  }

  /** Memory used by the rows and for sorting them, excluding the unused part of the last page. */
  get memoryBytes(): number {
    return (this.#isPruned ? this.#rowsMax : this.#count) * ROW_BYTES;
  }

  /** Puts the entries into the order of the reply. Ties keep key order. */
  sort(store: KvStore): void {
    while (!this.stepSort(store, Number.POSITIVE_INFINITY));
  }

  /** Like `sort`, in steps of at most `movesMax` comparisons; true when it is finished. */
  stepSort(store: KvStore, movesMax: number): boolean {
    this.#sort ??= this.#newSort(store);
    // One comparison of values may read some megabytes.
    const moves = this.comparesValues ? 1 : MOVES_PER_CHECK;
    for (let left = movesMax; !this.#sort.step(moves);) {
      left -= moves + this.#comparedBytes / BYTES_PER_MOVE;
      this.#comparedBytes = 0;
      if (left <= 0) return false;
    }
    this.#order = this.#sort.order;
    this.#sort = null;
    return true;
  }

  #newSort(store: KvStore): SlicedSort {
    const { sortOrder, sortTarget } = this.#request;
    const sign = sortOrder === SortOrder.descend ? -1 : 1;
    const count = this.#count;
    // Entries come in key order, each key once.
    if (sortTarget === SortTarget.key) return new SlicedSort(count, (x, y) => sign * (x - y));
    if (sortTarget === SortTarget.value) {
      const order = new ValueOrder(count, sign < 0, (row) => this.#readValue(store, row));
      return new SlicedSort(count, (x, y) => order.compare(x, y));
    }
    const column = { 1: 3, 2: 2, 3: 0 }[sortTarget as 1 | 2 | 3];
    const pages = this.#pages;
    const cell = (row: number): number => pages[row >> PAGE_SHIFT]![placeOf(row) + column]!;
    return new SlicedSort(count, (x, y) => sign * (cell(x) - cell(y)));
  }

  /** A table keeps no value between its steps, because it is charged only for its rows. */
  #readValue(store: KvStore, row: number): ByteSpan {
    this.#fill(row, this.#state);
    const stored = newSpan();
    store.readKeyValue(this.#state, stored);
    this.#comparedBytes += stored.end - stored.start;
    return valueOf(stored);
  }

  /** Fills `out` with entry `place` of the reply. */
  read(place: number, out: KeyState): void {
    this.#fill(this.#order === null ? place : this.#order[place]!, out);
  }

  #fill(row: number, out: KeyState): void {
    const at = placeOf(row);
    const columns = this.#pages[row >> PAGE_SHIFT]!;
    const size = columns[at + 4]!;
    out.modRevision = columns[at]!;
    out.sub = columns[at + 1]!;
    out.createRevision = columns[at + 2]!;
    out.version = columns[at + 3]!;
    out.sizeBytes = Math.abs(size);
    out.hasLease = size < 0;
  }

  #passes(state: KeyState): boolean {
    const request = this.#request;
    const { modRevision, createRevision } = state;
    if (request.maxModRevision !== 0 && modRevision > request.maxModRevision) return false;
    if (request.minModRevision !== 0 && modRevision < request.minModRevision) return false;
    if (request.maxCreateRevision !== 0 && createRevision > request.maxCreateRevision) return false;
    return request.minCreateRevision === 0 || createRevision >= request.minCreateRevision;
  }
}

/** Where a row begins in its page. */
function placeOf(row: number): number {
  return (row & (PAGE_ROWS - 1)) * COLUMNS;
}
