/**
 * Estimates how long a transaction would hold up the writes behind it. The unit is the visit of one
 * key, about half a microsecond. Only the index is read.
 */
import type { Sliced } from "../../base/sliced.ts";
import { newSpan } from "../../base/span.ts";
import { compareBytes } from "../../base/text.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { EMPTY_BYTES } from "../../proto/wire.ts";
import type { KeyRange } from "../../state/auth/permissions.ts";
import { planRange } from "../../state/kv/range/range-plan.ts";
import { keyRangeOf } from "../../state/kv/range/range-reader.ts";
import { LongTxn } from "../../state/kv/txn/long-txn.ts";
import { StepCounter } from "../../state/kv/txn/step-counter.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { newKeyState } from "../../state/mvcc/types.ts";

/** Reading this many bytes of values counts as one more key. */
const BYTES_PER_KEY = 1024;
/** The stored bytes that puts may rewrite, for each key of the bound: 64 MB by default. */
const REWRITTEN_BYTES_PER_KEY = 32;
/** A key of a range that is sorted or filtered counts this many times. */
const SORT_FACTOR = 8;
/** Index entries in one step of a measure. They count too, because deleted keys must be skipped. */
const MEASURED_ENTRIES = 16;

/** How one compare or operation goes through its range. */
interface Scan {
  readonly range: KeyRange;
  /** The number of keys after which it only counts the rest. */
  readonly keysMax: number;
  readonly readsValues: boolean;
  /** Set if it reads the stored entries of only those keys that have a lease. */
  readonly readsLeases?: boolean;
  readonly factor: number;
  /** 0 for the newest. */
  readonly revision: number;
}

/** What a validated transaction contains, at any depth. `survey` fills it. */
export class TxnWork {
  /** Compares and operations. */
  parts = 0;
  hasWrites = false;
  isNested = false;
  readonly #store: KvStore;
  readonly #txn: pb.TxnRequest;
  readonly #counter = new StepCounter();
  readonly #state = newKeyState();
  #puts = 0;
  /** The stored bytes of the keys that are put with `ignore_value`, in all branches. */
  #rewrittenBytes = 0;
  /** The smallest range that contains all scans. */
  #hull: KeyRange | null = null;
  /** The work of the costliest scan so far. */
  #largest = 0;
  /** The work of reading the hull, once it is needed. */
  #hullWork = 0;

  constructor(store: KvStore, txn: pb.TxnRequest) {
    this.#store = store;
    this.#txn = txn;
  }

  *survey(txn = this.#txn): Sliced<void> {
    if (txn instanceof LongTxn) yield* txn.open();
    this.isNested ||= txn !== this.#txn;
    this.parts += txn.compare.length + txn.success.length + txn.failure.length;
    for (const compare of txn.compare) this.#widen(compare);
    for (const { request } of txn.success.concat(txn.failure)) {
      this.hasWrites ||= request?.case === "requestPut" || request?.case === "requestDeleteRange";
      if (request?.case === "requestTxn") yield* this.survey(request.value);
      else if (request?.case === "requestPut") this.#countPut(request.value);
      else this.#widen(request!.value);
    }
    if (txn instanceof LongTxn) txn.close();
  }

  /**
   * True if the costliest path through the branches visits more than `keysMax` keys, not counting
   * its costliest scan and one pass over all keys that it spans. Also true if it rewrites too many
   * stored values, which every member would hold in memory. Call `survey` first.
   */
  *repeatsMoreThan(keysMax: number): Sliced<boolean> {
    if (this.#rewrittenBytes > keysMax * REWRITTEN_BYTES_PER_KEY) return true;
    const range = this.#hull;
    if (range === null || (yield* this.#ofTxn(this.#txn, keysMax)) < Infinity) return false;
    const all = { range, keysMax: Infinity, readsValues: true, factor: 1, revision: 0 };
    this.#hullWork = yield* this.#measure(all);
    return (yield* this.#ofTxn(this.#txn, keysMax)) === Infinity;
  }

  /** Returns Infinity as soon as the bound is exceeded. */
  *#ofTxn(txn: pb.TxnRequest, keysMax: number): Sliced<number> {
    if (txn instanceof LongTxn) yield* txn.open();
    const compares = yield* this.#ofParts(txn.compare, 0, keysMax);
    const success = yield* this.#ofParts(txn.success, compares, keysMax);
    const failure = yield* this.#ofParts(txn.failure, compares, keysMax);
    if (txn instanceof LongTxn) txn.close();
    return Math.max(success, failure);
  }

  *#ofParts(parts: (pb.Compare | pb.RequestOp)[], before: number, keysMax: number): Sliced<number> {
    let sum = before;
    for (const part of parts) {
      if (sum === Infinity) break;
      if (!("request" in part)) sum += yield* this.#ofScan(scanOfCompare(part), 0);
      else if (part.request?.case === "requestTxn") {
        sum += yield* this.#ofTxn(part.request.value, keysMax);
      } else if (part.request?.case === "requestRange") {
        // A range also sees the keys that the transaction has put.
        const { value } = part.request;
        sum += yield* this.#ofScan(scanOfRange(value), value.rangeEnd.length > 0 ? this.#puts : 0);
      } else if (part.request?.case === "requestDeleteRange") {
        sum += yield* this.#ofScan(scanOfDeletion(part.request.value), 0);
      }
      if (sum > keysMax + this.#largest + this.#hullWork) sum = Infinity;
    }
    return sum;
  }

  *#ofScan(scan: Scan, newKeys: number): Sliced<number> {
    const work = (yield* this.#measure(scan)) + scan.factor * Math.min(newKeys, scan.keysMax);
    this.#largest = Math.max(this.#largest, work);
    return work;
  }

  *#measure({ range, keysMax, readsValues, readsLeases, factor, revision }: Scan): Sliced<number> {
    const store = this.#store;
    const isPast = revision > 0 && store.checkRevision(revision) === null;
    const measure = store.newMeasure();
    measure.open(
      keyRangeOf(range),
      isPast ? revision : store.currentRevision,
      keysMax,
      readsLeases && "estimate",
    );
    let entries = 0;
    for (; !measure.step(MEASURED_ENTRIES); entries += MEASURED_ENTRIES) {
      if (this.#counter.isDue()) yield;
    }
    if (this.#counter.isDue()) yield;
    const values = (readsValues ? measure.framedBytes : measure.leasedBytes) / BYTES_PER_KEY;
    return Math.max(entries, factor * (measure.kvs + values));
  }

  #countPut({ key, ignoreValue }: pb.PutRequest): void {
    const store = this.#store;
    this.#puts += 1;
    if (ignoreValue && store.find(newSpan(key), store.currentRevision, this.#state)) {
      this.#rewrittenBytes += this.#state.sizeBytes;
    }
  }

  #widen({ key, rangeEnd }: KeyRange): void {
    const hull = this.#hull ?? { key, rangeEnd: EMPTY_BYTES };
    const end = rangeEnd.length > 0 ? rangeEnd : key;
    const isWider = isOpen(rangeEnd) || compareBytes(end, hull.rangeEnd) > 0;
    this.#hull = {
      key: compareBytes(key, hull.key) < 0 ? key : hull.key,
      rangeEnd: isWider && !isOpen(hull.rangeEnd) ? end : hull.rangeEnd,
    };
  }
}

function isOpen(rangeEnd: Uint8Array): boolean {
  return rangeEnd.length === 1 && rangeEnd[0] === 0;
}

function scanOfCompare(range: pb.Compare): Scan {
  const { VALUE, LEASE } = pb.CompareCompareTarget;
  const readsValues = range.target === VALUE || range.target === LEASE;
  return { range, keysMax: Infinity, readsValues, factor: 1, revision: 0 };
}

function scanOfRange(range: pb.RangeRequest): Scan {
  const { isPlain, readMax } = planRange(range);
  return {
    range,
    keysMax: range.countOnly ? 0 : readMax,
    readsValues: !(isPlain && range.keysOnly),
    readsLeases: isPlain && range.keysOnly,
    factor: isPlain ? 1 : SORT_FACTOR,
    revision: range.revision,
  };
}

/** A key is deleted only once. What can be repeated is the search for keys. */
function scanOfDeletion(range: KeyRange): Scan {
  return { range, keysMax: 0, readsValues: false, factor: 1, revision: 0 };
}
