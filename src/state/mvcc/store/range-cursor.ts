import { BATCH_BLOCKS, DiskWait, readingAhead } from "../../../platform/disk-reads.ts";
import { copyBytes } from "../../../base/byte-writer.ts";
import type { ByteSpan } from "../../../base/span.ts";
import { newSpan } from "../../../base/span.ts";
import { writeVarint } from "../../../base/varint.ts";
import { bareKeyValueBytes, framedBytes } from "../index/framed-size.ts";
import { isTombstone } from "../index/history.ts";
import type { TreePlace } from "../index/ordered-keys.ts";
import { writeNumbers, writeTombstone } from "../key-value.ts";
import type { KeyRange } from "../types.ts";
import type { StoreData } from "./store-data.ts";
import { leaseFieldCost, readLeaseField } from "./lease-field.ts";
import { RangeBounds } from "./range-bounds.ts";
import type { FramedCopy, Passed, RangeCursor } from "./store.ts";

/**
 * The most entries and bytes that a copy reads ahead when it has to wait for the disk. They make
 * one batch of disk reads. Each cache miss costs the event loop about 30 µs, and entries beyond
 * that batch would only miss again when the copy is retried.
 */
const AHEAD_ENTRIES = BATCH_BLOCKS;
const AHEAD_BYTES = 512 * 1024;

/** RangeCursor over the packed index. */
export class IndexCursor implements RangeCursor {
  modRevision = 0;
  sub = 0;
  createRevision = 0;
  version = 0;
  sizeBytes = 0;
  hasLease = false;
  skipsLeft = Number.POSITIVE_INFINITY;
  readonly #space: StoreData;
  readonly #bounds = new RangeBounds();
  readonly #place: TreePlace = { leaf: 0, at: 0 };
  readonly #stored = newSpan();
  readonly #key = newSpan();
  readonly #lease = newSpan();
  #revision = 0;
  #record = 0;
  #isCompacted = false;
  #isPaused = false;
  #isAtEnd = true;
  /** The last entry that was yielded, or 0. Its record stays while the revision is readable. */
  #lastRecord = 0;
  /** The first entry of the copy in progress, or 0. */
  #firstRecord = 0;

  constructor(space: StoreData) {
    this.#space = space;
  }

  get isCompacted(): boolean {
    return this.#isCompacted;
  }

  get isPaused(): boolean {
    return this.#isPaused;
  }

  open(range: KeyRange, atRevision: number): void {
    this.#bounds.set(range);
    this.#revision = atRevision;
    this.#isCompacted = false;
    this.#isPaused = false;
    this.#isAtEnd = this.#bounds.isEmpty;
    this.#lastRecord = 0;
    this.skipsLeft = Number.POSITIVE_INFINITY;
  }

  openAfter(range: KeyRange, atRevision: number, key: ByteSpan): void {
    this.open(range, atRevision);
    if (this.#bounds.isSingle) this.#isAtEnd = true;
    this.#bounds.resumeAfter(key);
    if (this.#bounds.isEmpty) this.#isAtEnd = true;
  }

  next(): boolean {
    if (!this.#prepare() || !this.#advance()) return false;
    this.#consume();
    return true;
  }

  pass(kvsMax: number, passed: Passed): boolean {
    if (!this.#prepare()) return false;
    const { leaves } = this.#space.index.tree;
    for (const end = passed.keys + kvsMax; passed.keys < end;) {
      if (!this.#advance()) return false;
      const isWhole = this.#toEndOfLeaf(end - passed.keys);
      passed.keys += isWhole ? leaves.live(this.#place.leaf) : 1;
      passed.framedBytes += isWhole ? leaves.framed(this.#place.leaf) : framedBytes(this.sizeBytes);
      this.#consume();
    }
    return true;
  }

  /**
   * Jumps from a leaf's first key to its last, if the leaf's totals are valid at the read revision
   * and it has at most `kvsMax` live keys.
   */
  #toEndOfLeaf(kvsMax: number): boolean {
    const { leaf, at } = this.#place;
    if (at !== 1 || this.#bounds.isSingle || leaf === this.#bounds.endPlace.leaf) return false;
    const { index } = this.#space;
    const { leaves } = index.tree;
    if (leaves.maxMod(leaf) > this.#revision || leaves.live(leaf) > kvsMax) return false;
    const last = leaves.slot(leaf, leaves.count(leaf) - 1);
    if (!index.stateAt(last, this.#revision, this)) return false;
    this.#record = last;
    this.#place.at = leaves.count(leaf);
    return true;
  }

  readKey(out: ByteSpan): void {
    this.#space.index.keyOf(this.#record, out);
  }

  copyFramed(copy: FramedCopy): void {
    this.#copy(copy, false);
  }

  copyFramedKeys(copy: FramedCopy): void {
    this.#copy(copy, true);
  }

  fetchAhead(): void {
    if (this.#bounds.isSingle || this.#revision < this.#space.removedBelow) return;
    const { skipsLeft } = this;
    this.#firstRecord = this.#record;
    this.#fetchAhead(AHEAD_ENTRIES, false);
    this.#rewind(skipsLeft);
    this.next();
  }

  /** Copies the next entries. If it throws DiskWait, it rewinds as if it had copied nothing. */
  #copy(copy: FramedCopy, keysOnly: boolean): void {
    const { offset } = copy;
    const { skipsLeft } = this;
    this.#firstRecord = 0;
    try {
      if (keysOnly) this.#copyKeys(copy);
      else this.#copyEntries(copy);
    } catch (error) {
      if (!(error instanceof DiskWait)) throw error;
      this.#rewind(skipsLeft);
      this.#fetchAhead(Math.min(copy.kvsMax, copy.kvs + AHEAD_ENTRIES), keysOnly);
      this.#rewind(skipsLeft);
      copy.offset = offset;
      copy.kvs = 0;
      throw error;
    }
  }

  /** Goes back to before `#firstRecord`. */
  #rewind(skipsLeft: number): void {
    this.skipsLeft = skipsLeft;
    this.#isAtEnd = this.#isPaused = false;
    this.#lastRecord = 0;
    if (this.#bounds.isSingle) return;
    this.#space.index.keyOf(this.#firstRecord, this.#key);
    this.#bounds.resumeAt(this.#key);
    this.#bounds.locate(this.#space.index, this.#place);
  }

  #fetchAhead(entries: number, keysOnly: boolean): void {
    const read = () => this.#space.backend.getChange(this.modRevision, this.sub, this.#stored);
    for (let left = entries, bytes = 0; left > 0 && bytes < AHEAD_BYTES && this.next(); left--) {
      if (keysOnly && !this.hasLease) continue;
      bytes += this.sizeBytes;
      readingAhead(read);
    }
  }

  #copyEntries(copy: FramedCopy): void {
    copy.kvs = 0;
    copy.isAtEnd = !this.#prepare();
    let isFull = false;
    while (copy.kvs < copy.kvsMax && !copy.isAtEnd && !isFull && !this.#isPaused) {
      isFull = this.#gather(copy);
      const { count } = this.#space.batch;
      const found = count === 0 ? 0 : this.#space.backend.getChanges(this.#space.batch);
      this.#copyGathered(copy, found);
      if (found < count) {
        this.#isCompacted = true;
        this.#isAtEnd = true;
      }
      copy.isAtEnd = this.#isAtEnd;
    }
  }

  /** Collects the next entries that fit; true when the one after them does not. */
  #gather(copy: FramedCopy): boolean {
    const batch = this.#space.batch;
    const countMax = Math.min(batch.mains.length, copy.kvsMax - copy.kvs);
    let freeBytes = copy.limit - copy.offset;
    batch.count = 0;
    while (batch.count < countMax) {
      if (!this.#advance()) return false;
      this.#firstRecord ||= this.#record;
      freeBytes -= framedBytes(this.sizeBytes);
      if (freeBytes < 0) {
        this.#unread();
        return true;
      }
      batch.mains[batch.count] = this.modRevision;
      batch.subs[batch.count] = this.sub;
      batch.count += 1;
      this.#consume();
      if (!this.#bounds.isSingle) freeBytes = this.#gatherInLeaf(countMax, freeBytes);
    }
    return false;
  }

  /**
   * Fast path: collects the following entries of the same leaf while each is its key's newest
   * change and fits. Returns the remaining capacity in bytes.
   */
  #gatherInLeaf(countMax: number, availableBytes: number): number {
    const { batch, index } = this.#space;
    const { records, tree } = index;
    const { mains, subs } = batch;
    const { leaf, at } = this.#place;
    const { endPlace } = this.#bounds;
    const end = leaf === endPlace.leaf ? endPlace.at : tree.leaves.count(leaf);
    const slots = tree.leaves.words(leaf);
    const revision = this.#revision;
    let slot = tree.leaves.slotBase(leaf) + at;
    let freeBytes = availableBytes;
    let { count } = batch;
    for (const last = Math.min(countMax, count + end - at); count < last; count++) {
      const record = slots[slot++];
      const main = records.mod(record);
      const bytes = framedBytes(records.size(record));
      if (main > revision || bytes > freeBytes || isTombstone(records.flags(record))) break;
      mains[count] = main;
      subs[count] = records.sub(record);
      freeBytes -= bytes;
    }
    this.#place.at += count - batch.count;
    this.#lastRecord = tree.leaves.slot(leaf, this.#place.at - 1);
    batch.count = count;
    return freeBytes;
  }

  #copyGathered(copy: FramedCopy, found: number): void {
    const { bytes, starts, ends } = this.#space.batch;
    const { target, tag } = copy;
    let at = copy.offset;
    for (let i = 0; i < found; i++) {
      target[at] = tag;
      at = writeVarint(ends[i] - starts[i], target, at + 1);
      copyBytes(bytes[i], starts[i], ends[i], target, at);
      at += ends[i] - starts[i];
    }
    copy.offset = at;
    copy.kvs += found;
  }

  #copyKeys(copy: FramedCopy): void {
    copy.kvs = 0;
    copy.isAtEnd = !this.#prepare();
    const { target, limit, tag, kvsMax } = copy;
    const { index } = this.#space;
    const keyField = this.#stored;
    const key = this.#key;
    let at = copy.offset;
    const lease = this.#lease;
    while (copy.kvs < kvsMax && !copy.isAtEnd && !this.#isPaused) {
      if (!this.#advance()) {
        copy.isAtEnd = this.#isAtEnd;
        break;
      }
      this.#firstRecord ||= this.#record;
      if (!readLeaseField(this.#space, this, lease)) {
        this.#isCompacted = this.#isAtEnd = copy.isAtEnd = true;
        break;
      }
      const leaseBytes = lease.end - lease.start;
      const { createRevision, modRevision, version } = this;
      index.keyOf(this.#record, key);
      const size =
        bareKeyValueBytes(key.end - key.start, createRevision, modRevision, version) + leaseBytes;
      if (at + framedBytes(size) > limit) {
        this.#unread();
        break;
      }
      target[at] = tag;
      keyField.bytes = target;
      keyField.start = writeVarint(size, target, at + 1);
      at = writeNumbers(
        target,
        writeTombstone(keyField, key),
        createRevision,
        modRevision,
        version,
      );
      copy.kvs += 1;
      this.#consume();
      if (leaseBytes === 0) continue;
      copyBytes(lease.bytes, lease.start, lease.end, target, at);
      at += leaseBytes;
      this.skipsLeft -= leaseFieldCost(this);
      this.#isPaused = this.skipsLeft <= 0 && copy.kvs < kvsMax;
    }
    copy.offset = at;
  }

  #consume(): void {
    this.#lastRecord = this.#record;
    if (this.#bounds.isSingle) this.#isAtEnd = true;
  }

  /** Undoes the last `#advance`. */
  #unread(): void {
    if (!this.#bounds.isSingle) this.#place.at -= 1;
  }

  /** Seeks again if the tree has changed. Returns false if the range is exhausted. */
  #prepare(): boolean {
    this.#isPaused = false;
    if (this.#isAtEnd) return false;
    const { index, removedBelow } = this.#space;
    if (this.#revision < removedBelow) {
      this.#isCompacted = true;
      this.#isAtEnd = true;
      return false;
    }
    const bounds = this.#bounds;
    if (bounds.isSingle || bounds.isCurrent(index)) return true;
    if (this.#lastRecord !== 0) {
      index.keyOf(this.#lastRecord, this.#key);
      bounds.resumeAfter(this.#key);
      if (bounds.isEmpty) {
        this.#isAtEnd = true;
        return false;
      }
    }
    bounds.locate(index, this.#place);
    return true;
  }

  /** Goes to the next key that exists at the revision; false at the end or when it pauses. */
  #advance(): boolean {
    if (this.#isAtEnd) return false;
    const { index } = this.#space;
    if (this.#bounds.isSingle) {
      this.#record = index.find(this.#bounds.from);
      const isThere = this.#record !== 0 && index.stateAt(this.#record, this.#revision, this);
      this.#isAtEnd = !isThere;
      return isThere;
    }
    const { leaves } = index.tree;
    const place = this.#place;
    const { endPlace } = this.#bounds;
    while (place.leaf !== 0) {
      const { leaf } = place;
      const isLast = leaf === endPlace.leaf;
      const end = isLast ? endPlace.at : leaves.count(leaf);
      const isDead = leaves.live(leaf) === 0 && leaves.maxMod(leaf) <= this.#revision;
      if (isDead) place.at = end;
      while (place.at < end) {
        const record = leaves.slot(leaf, place.at++);
        if (index.stateAt(record, this.#revision, this)) {
          this.#record = record;
          return true;
        }
        // Only keys that are passed over are counted; listing existing keys costs nothing here.
        this.skipsLeft -= 1;
        if (this.skipsLeft <= 0) return this.#pause();
      }
      if (isLast) break;
      place.leaf = leaves.next(leaf);
      place.at = 0;
      this.skipsLeft -= 1;
      if (this.skipsLeft <= 0) return this.#pause();
    }
    this.#isAtEnd = true;
    return false;
  }

  /** Pauses unless the range is exhausted. Returns false for `#advance` to return. */
  #pause(): false {
    const { tree } = this.#space.index;
    const place = this.#place;
    tree.settle(place);
    const { leaf, at } = this.#bounds.endPlace;
    if (place.leaf === 0 || (place.leaf === leaf && place.at >= at)) {
      this.#isAtEnd = true;
      return false;
    }
    this.#isPaused = true;
    // Resume at this key if the tree changes. Resuming after the last returned entry would let
    // concurrent writes make the cursor skip the same keys forever.
    this.#space.index.keyOf(tree.leaves.slot(place.leaf, place.at), this.#key);
    this.#bounds.resumeAt(this.#key);
    this.#lastRecord = 0;
    return false;
  }
}
