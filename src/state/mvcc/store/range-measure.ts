import { newSpan } from "../../../base/span.ts";
import { bareKeyValueBytes, framedBytes } from "../index/framed-size.ts";
import type { TreePlace } from "../index/ordered-keys.ts";
import { FLAG_LEASE } from "../index/records.ts";
import { newKeyState } from "../types.ts";
import type { KeyRange } from "../types.ts";
import type { StoreData } from "./store-data.ts";
import { leaseFieldCost, readLeaseField } from "./lease-field.ts";
import { RangeBounds } from "./range-bounds.ts";
import type { RangeMeasure } from "./store.ts";

/** Looking for leases in a leaf takes about as long as measuring this many keys. */
const LEASE_SEARCH_KEYS = 16;

/** RangeMeasure over the packed index. It uses leaf totals instead of visiting keys if it can. */
export class IndexMeasure implements RangeMeasure {
  count = 0;
  kvs = 0;
  framedBytes = 0;
  framedKeysBytes = 0;
  leasedBytes = 0;
  isCompacted = false;
  readonly #space: StoreData;
  readonly #bounds = new RangeBounds();
  readonly #place: TreePlace = { leaf: 0, at: 0 };
  readonly #state = newKeyState();
  readonly #key = newSpan();
  readonly #lease = newSpan();
  #keysOnly: boolean | "estimate" = false;
  #revision = 0;
  #kvsMax = 0;
  #isDone = true;
  /** True if the range may be a page of a list; see `PageCounts`. */
  #isPage = false;
  /** The count that the previous page has left; 0 if there is none. */
  #knownCount = 0;
  /** The record of the first key after the page; 0 until it is found. */
  #nextRecord = 0;

  constructor(space: StoreData) {
    this.#space = space;
  }

  open(
    range: KeyRange,
    atRevision: number,
    kvsMax: number,
    keysOnly: boolean | "estimate" = false,
  ): void {
    this.#keysOnly = keysOnly;
    this.#bounds.set(range);
    this.#revision = atRevision;
    this.#kvsMax = kvsMax;
    this.count = 0;
    this.kvs = 0;
    this.framedBytes = 0;
    this.framedKeysBytes = 0;
    this.leasedBytes = 0;
    this.isCompacted = false;
    this.#isDone = this.#bounds.isEmpty;
    const isLimited = kvsMax > 0 && Number.isFinite(kvsMax) && !this.#bounds.isSingle;
    this.#isPage = isLimited && atRevision <= this.#space.currentRevision;
    this.#knownCount = 0;
    this.#nextRecord = 0;
  }

  step(keysMax: number): boolean {
    if (this.#isDone) return true;
    const { index, removedBelow } = this.#space;
    const bounds = this.#bounds;
    if (this.#revision < removedBelow) {
      this.isCompacted = true;
      this.#isDone = true;
      return true;
    }
    if (bounds.isSingle) {
      this.#measureOne(index.find(bounds.from));
      this.#isDone = true;
      return true;
    }
    const place = this.#place;
    if (!bounds.isCurrent(index)) bounds.locate(index, place);
    let budget = keysMax;
    try {
      while (place.leaf !== 0 && budget > 0 && !this.#knowsRest) {
        budget -= this.#measureLeaf(budget);
      }
    } catch (error) {
      // The read of a lease may have given up.
      this.#savePlace();
      throw error;
    }
    index.tree.settle(place);
    const { leaf, at } = bounds.endPlace;
    const isAtEnd = place.leaf === 0 || (place.leaf === leaf && place.at >= at);
    if (isAtEnd || this.#knowsRest) {
      this.#finish();
      return true;
    }
    this.#savePlace();
    return false;
  }

  get #knowsRest(): boolean {
    return this.#knownCount > 0 && this.#nextRecord !== 0;
  }

  #finish(): void {
    this.#isDone = true;
    if (this.#nextRecord === 0) return;
    if (this.#knownCount > 0) this.count = this.#knownCount;
    const rest = this.count - this.kvs;
    this.#space.pageCounts.set(this.#revision, this.#nextRecord, this.#bounds.end, rest);
  }

  /** True if the next key that exists is the first one of this page or of the next page. */
  get #isAtPageStart(): boolean {
    return this.#isPage && (this.count === 0 || this.count === this.#kvsMax);
  }

  #notePageStart(record: number): void {
    if (this.count > 0) this.#nextRecord = record;
    else this.#knownCount = this.#space.pageCounts.get(this.#revision, record, this.#bounds.end);
  }

  /** Even if the tree changes before the next step, the rest of the range begins at this key. */
  #savePlace(): void {
    const { index } = this.#space;
    index.keyOf(index.tree.leaves.slot(this.#place.leaf, this.#place.at), this.#key);
    this.#bounds.resumeAt(this.#key);
  }

  /**
   * Measures the range's keys in the current leaf, or a part of them; returns the work done, in
   * keys.
   */
  #measureLeaf(budget: number): number {
    const { leaves } = this.#space.index.tree;
    const place = this.#place;
    const { endPlace } = this.#bounds;
    const { leaf } = place;
    const isLast = leaf === endPlace.leaf;
    const end = isLast ? endPlace.at : leaves.count(leaf);
    const isWhole = !isLast && place.at === 0 && leaves.maxMod(leaf) <= this.#revision;
    const needsLeases = this.#keysOnly !== false && this.kvs < this.#kvsMax;
    if (isWhole && !(needsLeases && this.#hasLeases(leaf)) && this.#addTotals(leaf)) {
      place.leaf = leaves.next(leaf);
      return needsLeases ? LEASE_SEARCH_KEYS : 1;
    }
    let cost = 1;
    for (; place.at < end && cost <= budget; place.at++)
      cost += this.#measureOne(leaves.slot(leaf, place.at));
    if (place.at < end) return cost;
    place.leaf = isLast ? 0 : leaves.next(leaf);
    place.at = 0;
    return cost;
  }

  #hasLeases(leaf: number): boolean {
    const { records, tree } = this.#space.index;
    for (let at = tree.leaves.count(leaf) - 1; at >= 0; at--) {
      if ((records.flags(tree.leaves.slot(leaf, at)) & FLAG_LEASE) !== 0) return true;
    }
    return false;
  }

  /** Adds a whole leaf's totals. Returns false if a page begins or ends in the leaf. */
  #addTotals(leaf: number): boolean {
    const { leaves } = this.#space.index.tree;
    const live = leaves.live(leaf);
    if (live > 0 && this.#isAtPageStart) return false;
    if (this.kvs < this.#kvsMax) {
      if (this.kvs + live > this.#kvsMax) return false;
      this.kvs += live;
      this.framedBytes += leaves.framed(leaf);
      this.framedKeysBytes += leaves.framedKeys(leaf);
    }
    this.count += live;
    return true;
  }

  /** Returns the work done, in keys. */
  #measureOne(record: number): number {
    const { index } = this.#space;
    const state = this.#state;
    if (record === 0 || !index.stateAt(record, this.#revision, state)) return 1;
    if (this.#isAtPageStart) this.#notePageStart(record);
    const lease = this.#lease;
    // The read comes before all counting, because it may give up.
    const needsLease = this.#keysOnly === true && this.kvs < this.#kvsMax;
    if (needsLease && !readLeaseField(this.#space, state, lease)) this.isCompacted = true;
    this.count += 1;
    if (this.kvs >= this.#kvsMax) return 1;
    this.kvs += 1;
    this.framedBytes += framedBytes(state.sizeBytes);
    if (this.#keysOnly === false) return 1;
    if (state.hasLease) this.leasedBytes += state.sizeBytes;
    const bare = bareKeyValueBytes(
      index.keyBytesOf(record),
      state.createRevision,
      state.modRevision,
      state.version,
    );
    this.framedKeysBytes += framedBytes(bare + lease.end - lease.start);
    return 1 + leaseFieldCost(state);
  }
}
