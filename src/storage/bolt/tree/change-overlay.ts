import { BufferPool } from "../../../base/buffer-pool.ts";
import type { ByteSpan } from "../../../base/span.ts";
import type { ChangeBatch, ChangeId } from "../../backend/backend.ts";
import { ElementFlag, ELEMENT_BYTES } from "../pages/format.ts";
import { REVISION_BYTES, TOMBSTONE_MARK, writeRevisionKey } from "../pages/revision-key.ts";
import type { TreeChange, TreeChanges } from "./tree-writer.ts";

const CHUNK_BYTES = 1024 * 1024;
/** Chunks of one batch that are kept for reuse: enough for a batch of the usual maximum size. */
const KEPT_CHUNKS_MAX = 3;
const NO_BYTES = new Uint8Array(0);

/**
 * The open batch's changes to the `key` bucket: those appended, each with its key in front as in
 * the file, and those deleted from the tree. Uses arrays and chunks instead of an object per
 * change.
 */
export class ChangeOverlay implements TreeChanges {
  readonly deletesOnlyStored = true;
  /** Number of changes that were appended and not deleted again. */
  liveCount = 0;
  /** Bytes that they will take in pages. */
  liveBytes = 0;
  #appended = 0;
  #mains = new Float64Array(1024);
  #subs = new Uint32Array(1024);
  /** Bytes of the key; 0 when the change was deleted again. */
  #keyBytes = new Uint8Array(1024);
  #starts = new Uint32Array(1024);
  #ends = new Uint32Array(1024);
  readonly #chunks: Uint8Array[] = [];
  /** Allocated when it is needed: many backends are opened only to be read. */
  #chunk: Uint8Array = NO_BYTES;
  /** The reusable chunks of this batch, of which it has filled or begun `#ownUsed`. */
  #own: Uint8Array[] = [];
  #ownUsed = 0;
  /** Those of the previous batch. Their bytes stay unchanged until the next `clear`. */
  #ownBefore: Uint8Array[] = [];
  /** The chunks that this batch has taken from the pool, and those of the previous batch. */
  #pooled: Uint8Array[] = [];
  #pooledBefore: Uint8Array[] = [];
  readonly #buffers: BufferPool;
  #at = 0;
  /**
   * Deleted from the tree, sorted by revision. Not a Set: V8 allocates the tables of a long-lived
   * Set in the old generation, which a compaction would fill every few seconds.
   */
  #removed: ChangeId[] = [];
  /** The key of the deletion that was read last. Its length decides whether it has the mark. */
  readonly #removedKey = new Uint8Array(REVISION_BYTES + 1).fill(TOMBSTONE_MARK);
  /** Positions of live appended changes in order; null after a change, until it is needed. */
  #order: number[] | null = null;

  constructor(buffers = new BufferPool()) {
    this.#buffers = buffers;
  }

  /** True when there is nothing to write. */
  get isEmpty(): boolean {
    return this.#appended === 0 && this.#removed.length === 0;
  }

  /** True when changes have to be deleted from the tree. */
  get hasRemoved(): boolean {
    return this.#removed.length > 0;
  }

  append({ main, sub, isTombstone }: ChangeId, valueBytes: number, out: ByteSpan): void {
    const keyBytes = REVISION_BYTES + (isTombstone ? 1 : 0);
    const start = this.#allocate(keyBytes + valueBytes);
    const chunk = this.#chunk;
    writeRevisionKey(chunk, main, sub, start);
    if (isTombstone) chunk[start + REVISION_BYTES] = TOMBSTONE_MARK;
    const index = this.#appended;
    if (index === this.#mains.length) this.#grow();
    this.#mains[index] = main;
    this.#subs[index] = sub;
    this.#keyBytes[index] = keyBytes;
    this.#starts[index] = start;
    this.#ends[index] = start + keyBytes + valueBytes;
    this.#chunks[index] = chunk;
    this.#appended = index + 1;
    this.#order = null;
    this.liveCount += 1;
    this.liveBytes += ELEMENT_BYTES + keyBytes + valueBytes;
    out.bytes = chunk;
    out.start = start + keyBytes;
    out.end = this.#ends[index]!;
  }

  /**
   * Deletes a change that was appended in this batch. Returns the bytes of its value, or -1 when
   * there is no such change.
   */
  removeAppended(main: number, sub: number): number {
    const index = this.#find(main, sub);
    if (index < 0) return -1;
    const bytes = this.#ends[index]! - this.#starts[index]!;
    const valueBytes = bytes - this.#keyBytes[index]!;
    this.#keyBytes[index] = 0;
    this.#order = null;
    this.liveCount -= 1;
    this.liveBytes -= ELEMENT_BYTES + bytes;
    return valueBytes;
  }

  /** Notes that a change in the tree is deleted. It must not be noted twice. */
  removeStored(main: number, sub: number, isTombstone: boolean): void {
    const index = this.#removedBelow(main, sub);
    const change = { main, sub, isTombstone };
    if (index === this.#removed.length) this.#removed.push(change);
    else this.#removed.splice(index, 0, change);
  }

  isRemoved(main: number, sub: number): boolean {
    const index = this.#removedBelow(main, sub);
    if (index === this.#removed.length) return false;
    const there = this.#removed[index]!;
    return there.main === main && there.sub === sub;
  }

  /** False if this overlay affects none of the revisions in `batch`. */
  concerns({ mains, subs, count }: ChangeBatch): boolean {
    if (this.isEmpty) return false;
    const appendedFrom = this.#appended === 0 ? Number.POSITIVE_INFINITY : this.#mains[0]!;
    for (let i = 0; i < count; i++) {
      if (mains[i]! >= appendedFrom || this.isRemoved(mains[i]!, subs[i]!)) return true;
    }
    return false;
  }

  /** Sets `out` to the value of an appended change; false when there is none. */
  get(main: number, sub: number, out: ByteSpan): boolean {
    const index = this.#find(main, sub);
    if (index < 0) return false;
    this.#value(index, out);
    return true;
  }

  /** Position of the first live appended change ≥ (main, sub); -1 when there is none. */
  seek(main: number, sub: number): number {
    let index = this.#lowerBound(main, sub);
    while (index < this.#appended && this.#keyBytes[index] === 0) index += 1;
    return index < this.#appended ? index : -1;
  }

  /** Sets `id` and `out` to the revision and the value of the change at `index`. */
  readAt(
    index: number,
    id: { main: number; sub: number; isTombstone: boolean },
    out: ByteSpan,
  ): void {
    id.main = this.#mains[index]!;
    id.sub = this.#subs[index]!;
    id.isTombstone = this.#keyBytes[index]! > REVISION_BYTES;
    this.#value(index, out);
  }

  /**
   * Drops all changes and keeps the memory. Values read earlier stay valid until the next `clear`,
   * because an operation may read a value, trigger a merge, and then write that value again.
   */
  clear(): void {
    [this.#own, this.#ownBefore] = [this.#ownBefore, this.#own];
    for (const chunk of this.#pooledBefore) this.#buffers.give(chunk);
    this.#pooledBefore = this.#pooled;
    this.#pooled = [];
    this.#ownUsed = 0;
    this.#chunk = NO_BYTES;
    this.liveCount = 0;
    this.liveBytes = 0;
    this.#appended = 0;
    this.#chunks.length = 0;
    this.#at = 0;
    this.#removed = [];
    this.#order = null;
  }

  /**
   * Number of changes for the tree. Deletions come first: their revisions are below all appended
   * ones.
   */
  get count(): number {
    if (this.#order === null) {
      this.#order = [];
      for (let i = 0; i < this.#appended; i++) if (this.#keyBytes[i] !== 0) this.#order.push(i);
    }
    return this.#removed.length + this.#order.length;
  }

  read(index: number, into: TreeChange): void {
    const removed = this.#removed[index];
    into.flags = ElementFlag.pair;
    into.isDelete = removed !== undefined;
    if (removed !== undefined) {
      writeRevisionKey(this.#removedKey, removed.main, removed.sub);
      into.bytes = this.#removedKey;
      into.keyStart = 0;
      into.keyEnd = REVISION_BYTES + (removed.isTombstone ? 1 : 0);
      into.end = into.keyEnd;
      return;
    }
    const at = this.#order![index - this.#removed.length]!;
    into.bytes = this.#chunks[at]!;
    into.keyStart = this.#starts[at]!;
    into.keyEnd = into.keyStart + this.#keyBytes[at]!;
    into.end = this.#ends[at]!;
  }

  #value(index: number, out: ByteSpan): void {
    out.bytes = this.#chunks[index]!;
    out.start = this.#starts[index]! + this.#keyBytes[index]!;
    out.end = this.#ends[index]!;
  }

  #find(main: number, sub: number): number {
    const index = this.#lowerBound(main, sub);
    if (index >= this.#appended || this.#keyBytes[index] === 0) return -1;
    return this.#mains[index] === main && this.#subs[index] === sub ? index : -1;
  }

  #lowerBound(main: number, sub: number): number {
    let low = 0;
    let high = this.#appended;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const there = this.#mains[middle]!;
      if (there < main || (there === main && this.#subs[middle]! < sub)) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** How many of the removed changes are below (main, sub). */
  #removedBelow(main: number, sub: number): number {
    let low = 0;
    let high = this.#removed.length;
    // A compaction deletes in order, so its search ends at the last one.
    for (let probe = high - 1; low < high; probe = (low + high) >>> 1) {
      const there = this.#removed[probe]!;
      if (there.main < main || (there.main === main && there.sub < sub)) low = probe + 1;
      else high = probe;
    }
    return low;
  }

  /** Allocates `bytes` in the current chunk, or in a new one, and returns the offset. */
  #allocate(bytes: number): number {
    if (this.#at + bytes > this.#chunk.length) {
      this.#chunk = this.#newChunk(bytes);
      this.#at = 0;
    }
    const start = this.#at;
    this.#at += bytes;
    return start;
  }

  #newChunk(bytes: number): Uint8Array {
    if (bytes <= CHUNK_BYTES && this.#ownUsed < KEPT_CHUNKS_MAX) {
      return (this.#own[this.#ownUsed++] ??= new Uint8Array(CHUNK_BYTES));
    }
    const chunk = this.#buffers.take(Math.max(CHUNK_BYTES, bytes));
    this.#pooled.push(chunk);
    return chunk;
  }

  #grow(): void {
    const length = this.#mains.length * 2;
    const copy = <T extends Float64Array | Uint32Array | Uint8Array>(from: T, to: T): T => {
      to.set(from);
      return to;
    };
    this.#mains = copy(this.#mains, new Float64Array(length));
    this.#subs = copy(this.#subs, new Uint32Array(length));
    this.#keyBytes = copy(this.#keyBytes, new Uint8Array(length));
    this.#starts = copy(this.#starts, new Uint32Array(length));
    this.#ends = copy(this.#ends, new Uint32Array(length));
  }
}
