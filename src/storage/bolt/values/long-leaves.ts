import type { BufferPool } from "../../../base/buffer-pool.ts";
import { copyBytes } from "../../../base/byte-writer.ts";
import { type ByteSpan, newSpan } from "../../../base/span.ts";
import { valueChecksum } from "../checksums/value-checksum.ts";
import { WRONG_CHECKSUM } from "../pages/error.ts";
import type { LeafOutline, LeafOutlines } from "./leaf-outlines.ts";
import { ValueCache } from "./value-cache.ts";

/** What `LongLeaves` needs of a `PageFile`. */
interface LeafFile {
  readonly pageBytes: number;
  readAt(target: ByteSpan, offset: number): void;
  readInto(target: Uint8Array, id: number): void;
  damaged(id: number, message: string): Error;
}

export interface LongLeavesOptions {
  readonly file: LeafFile;
  /** Has the outline of every long leaf in the file. */
  readonly outlines: LeafOutlines;
  /** The pages that are not yet written to the file, by page id. */
  readonly unwritten: ReadonlyMap<number, Uint8Array>;
  readonly buffers: BufferPool;
  readonly cacheBytesMax: number;
}

/** Reads single values from the leaves of the `key` bucket that have overflow pages. */
export class LongLeaves {
  readonly cache: ValueCache;
  /** Counts the bytes that `lend` has returned. */
  lentBytes = 0;
  /** The leaves that `lend` has returned since the last `takeBack`, by page id. */
  readonly #lent = new Map<number, Uint8Array>();
  readonly #options: LongLeavesOptions;

  constructor(options: LongLeavesOptions) {
    this.#options = options;
    this.cache = new ValueCache(options.buffers, options.cacheBytesMax);
  }

  /** The outline of page `id`, valid until the next call; null unless the page is a long leaf. */
  outline(id: number): LeafOutline | null {
    const { outlines, unwritten } = this.#options;
    // The commit adds the outline of a new leaf. A read before the commit has to add it here.
    const page = unwritten.size === 0 ? undefined : unwritten.get(id);
    if (page !== undefined) outlines.add(id, page);
    return outlines.get(id);
  }

  /**
   * Points `out` at value `index` of a leaf. The bytes stay valid for VALID_READS further reads.
   * @throws BoltError if the value is damaged; DiskError; DiskWait.
   */
  read(outline: LeafOutline, index: number, out: ByteSpan): void {
    const main = outline.main(index);
    const sub = outline.sub(index);
    let value = this.cache.get(outline.slot(index), main, sub);
    if (value === null) {
      value = this.#load(outline, index);
      outline.setSlot(index, this.cache.add(main, sub, value));
    }
    out.bytes = value;
    out.start = 0;
    out.end = value.length;
  }

  /**
   * Returns the whole leaf `id` for a writer, or null if the page is not a long leaf. The bytes
   * stay valid until `takeBack`.
   * @throws BoltError if the leaf is damaged; DiskError; DiskWait.
   */
  lend(id: number): Uint8Array | null {
    const { file, unwritten, buffers } = this.#options;
    const outline = this.outline(id);
    if (outline === null) return null;
    const lent = this.#lent.get(id);
    if (lent !== undefined) return lent;
    const leaf = buffers.take(outline.pages * file.pageBytes);
    const inMemory = unwritten.get(id);
    if (inMemory === undefined) file.readInto(leaf, id);
    else leaf.set(inMemory);
    this.#lent.set(id, leaf);
    this.lentBytes += leaf.length;
    return leaf;
  }

  /** Frees the buffers that `lend` has returned. Call it before any page is released for reuse. */
  takeBack(): void {
    if (this.#lent.size === 0) return;
    for (const leaf of this.#lent.values()) this.#options.buffers.give(leaf);
    this.#lent.clear();
  }

  /** Reads a whole leaf against its checksum. @throws BoltError; DiskError; DiskWait. */
  verify(outline: LeafOutline): void {
    const { file, unwritten, buffers } = this.#options;
    if (unwritten.has(outline.page)) return;
    const leaf = buffers.take(outline.pages * file.pageBytes);
    try {
      file.readInto(leaf, outline.page);
      if (!outline.hasChecksums) outline.describe(outline.page, leaf);
    } finally {
      buffers.give(leaf);
    }
  }

  #load(outline: LeafOutline, index: number): Uint8Array {
    if (!outline.hasChecksums) this.verify(outline);
    const { file, unwritten, buffers } = this.#options;
    const start = outline.valueStart(index);
    const value = buffers.take(outline.valueBytes(index));
    const leaf = unwritten.get(outline.page);
    if (leaf !== undefined) {
      // This must be a copy, because the leaf's memory is reused as soon as it is written.
      copyBytes(leaf, start, start + value.length, value, 0);
      return value;
    }
    try {
      file.readAt(newSpan(value), outline.page * file.pageBytes + start);
    } catch (error) {
      buffers.give(value);
      throw error;
    }
    if (valueChecksum(value) === outline.checksum(index)) return value;
    throw file.damaged(outline.page, WRONG_CHECKSUM);
  }
}
