// What a member remembers of each long leaf: a leaf of the `key` bucket that has overflow pages.
// The outline of such a leaf is a block of 32-bit words, with one record for each change:
//
//   | page pages count | mainHigh mainLow sub end checksum crc32c slot | mainHigh … |
//
// `end` is the offset of the value's end in the leaf. A leaf has no gaps, so the next key begins
// there. With the outline, one value can be read and verified without the others, and a compaction
// need not read any.

import { crc32c } from "../../../base/crc32c.ts";
import type { MemoryDump } from "../../../base/memory-dump.ts";
import { Slab } from "../../../base/slab.ts";
import { valueChecksum } from "../checksums/value-checksum.ts";
import {
  ElementFlag,
  elementAt,
  leafKeyBytes,
  leafKeyStart,
  leafValueBytes,
  pageCount,
  PageFlag,
  pageFlags,
  pageOverflow,
  readU32,
  writeU32,
  writeU64,
} from "../pages/format.ts";
import { reserved, type ScanBuffer } from "../pages/scan-buffer.ts";
import {
  isRevisionKey,
  mainAt,
  REVISION_BYTES,
  subAt,
  TOMBSTONE_MARK,
  writeRevisionKey,
} from "../pages/revision-key.ts";
import type { UnreadChange } from "../../backend/backend.ts";

const Head = { page: 0, pages: 1, count: 2 } as const;
const HEAD_WORDS = 3;
const Field = { mainHigh: 0, mainLow: 1, sub: 2, end: 3, checksum: 4, crc32c: 5, slot: 6 } as const;
const RECORD_WORDS = 7;
/** Added to `mainHigh`, which needs only 21 bits, if the change is a tombstone. */
const TOMBSTONE_BIT = 1 << 24;
/**
 * The flag for an outline that was made from a leaf with damaged values, and so has no valid
 * checksums. It is stored in `mainHigh` of the first record.
 */
const NO_CHECKSUMS_BIT = 1 << 25;
/** The flag for a leaf in which a read has found damage. It is stored like NO_CHECKSUMS_BIT. */
const SUSPECT_BIT = 1 << 26;
const WORD_SHIFT = 2;
/** The table from pages to outlines grows by this many pages: 64 KiB for 64 MiB of the file. */
const CHUNK_PAGES = 16 * 1024;

/** A view of one outline. `index` is the position of a change in the leaf. */
export class LeafOutline {
  #words: Uint32Array = new Uint32Array(0);
  #at = 0;

  /** Makes this the view of the outline that begins at `words[at]`. */
  moveTo(words: Uint32Array, at: number): this {
    this.#words = words;
    this.#at = at;
    return this;
  }

  /** The number of the leaf's first page. */
  get page(): number {
    return this.#words[this.#at + Head.page]!;
  }

  /** The leaf's length in pages. */
  get pages(): number {
    return this.#words[this.#at + Head.pages]!;
  }

  /** The number of changes in the leaf. */
  get count(): number {
    return this.#words[this.#at + Head.count]!;
  }

  /** The bytes of the leaf without the padding of its last page. */
  get sizeBytes(): number {
    return this.#get(this.count - 1, Field.end);
  }

  /** False if `checksum` means nothing, because the leaf was never seen intact. */
  get hasChecksums(): boolean {
    return (this.#get(0, Field.mainHigh) & NO_CHECKSUMS_BIT) === 0;
  }

  /** Makes `hasChecksums` false until the next `describe`. */
  forgetChecksums(): void {
    this.#set(0, Field.mainHigh, this.#get(0, Field.mainHigh) | NO_CHECKSUMS_BIT);
  }

  /** True if a read has found damage in the leaf. A start from a checkpoint reads it again. */
  get isSuspect(): boolean {
    return (this.#get(0, Field.mainHigh) & SUSPECT_BIT) !== 0;
  }

  /** Makes `isSuspect` true until the next `describe`. */
  markSuspect(): void {
    this.#set(0, Field.mainHigh, this.#get(0, Field.mainHigh) | SUSPECT_BIT);
  }

  main(index: number): number {
    const high = this.#get(index, Field.mainHigh) & (TOMBSTONE_BIT - 1);
    return high * 2 ** 32 + this.#get(index, Field.mainLow);
  }

  sub(index: number): number {
    return this.#get(index, Field.sub);
  }

  /** The offset of a value in the leaf. */
  valueStart(index: number): number {
    const keyStart = index === 0 ? elementAt(0, this.count) : this.#get(index - 1, Field.end);
    return keyStart + this.#keyBytes(index);
  }

  valueBytes(index: number): number {
    return this.#get(index, Field.end) - this.valueStart(index);
  }

  /** The value's `valueChecksum`. */
  checksum(index: number): number {
    return this.#get(index, Field.checksum);
  }

  /** The value's CRC-32C, from which etcd's hashes can be computed. See `hasChecksums`. */
  crc32c(index: number): number | null {
    return this.hasChecksums ? this.#get(index, Field.crc32c) : null;
  }

  /** Where `ValueCache` last had the value. That slot may hold another value by now. */
  slot(index: number): number {
    return this.#get(index, Field.slot);
  }

  setSlot(index: number, slot: number): void {
    this.#set(index, Field.slot, slot);
  }

  /** The index of the change (main, sub), or -1 if the leaf does not have it. */
  indexOf(main: number, sub: number): number {
    let low = 0;
    let high = this.count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const order = this.main(middle) - main || this.sub(middle) - sub;
      if (order === 0) return middle;
      if (order < 0) low = middle + 1;
      else high = middle;
    }
    return -1;
  }

  /** The revision, the stored key and the digest of each change. */
  changes(): (UnreadChange & { readonly key: Uint8Array })[] {
    return Array.from({ length: this.count }, (_, index) => {
      const main = this.main(index);
      const sub = this.sub(index);
      const key = new Uint8Array(this.#keyBytes(index)).fill(TOMBSTONE_MARK, REVISION_BYTES);
      writeRevisionKey(key, main, sub);
      const unread = { bytes: this.valueBytes(index), crc32c: this.crc32c(index) };
      return { main, sub, key, unread, isTombstone: key.length > REVISION_BYTES };
    });
  }

  /** Builds in `buffer` a page with the header and the keys of the leaf, and with empty values. */
  keysPage(buffer: ScanBuffer): Uint8Array {
    const { count } = this;
    let keyStart = elementAt(0, count);
    const page = reserved(buffer, keyStart + count * (REVISION_BYTES + 1));
    writeU64(page, 0, this.page);
    writeU32(page, 8, PageFlag.leaf | (count << 16));
    writeU32(page, 12, this.pages - 1);
    for (let index = 0; index < count; index++) {
      const element = elementAt(0, index);
      writeU32(page, element, ElementFlag.pair);
      writeU32(page, element + 4, keyStart - element);
      writeU32(page, element + 8, this.#keyBytes(index));
      writeU32(page, element + 12, 0);
      writeRevisionKey(page, this.main(index), this.sub(index), keyStart);
      // Unless the change is a tombstone, this byte lies behind its key.
      page[keyStart + REVISION_BYTES] = TOMBSTONE_MARK;
      keyStart += this.#keyBytes(index);
    }
    return page;
  }

  /** Fills a new outline from its leaf, which is page `id`. */
  describe(id: number, leaf: Uint8Array): void {
    const count = pageCount(leaf, 0);
    this.#words[this.#at + Head.page] = id;
    this.#words[this.#at + Head.pages] = 1 + pageOverflow(leaf, 0);
    this.#words[this.#at + Head.count] = count;
    for (let index = 0; index < count; index++) {
      const element = elementAt(0, index);
      const keyStart = leafKeyStart(leaf, element);
      const keyEnd = keyStart + leafKeyBytes(leaf, element);
      const end = keyEnd + leafValueBytes(leaf, element);
      const main = mainAt(leaf, keyStart);
      const mark = keyEnd - keyStart > REVISION_BYTES ? TOMBSTONE_BIT : 0;
      this.#set(index, Field.mainHigh, Math.floor(main / 2 ** 32) | mark);
      this.#set(index, Field.mainLow, main >>> 0);
      this.#set(index, Field.sub, subAt(leaf, keyStart));
      this.#set(index, Field.end, end);
      this.#set(index, Field.checksum, valueChecksum(leaf.subarray(keyEnd, end)));
      this.#set(index, Field.crc32c, crc32c(leaf, keyEnd, end));
      this.#set(index, Field.slot, 0);
    }
  }

  #keyBytes(index: number): number {
    const isTombstone = (this.#get(index, Field.mainHigh) & TOMBSTONE_BIT) !== 0;
    return isTombstone ? REVISION_BYTES + 1 : REVISION_BYTES;
  }

  #get(index: number, field: number): number {
    return this.#words[this.#at + HEAD_WORDS + index * RECORD_WORDS + field]!;
  }

  #set(index: number, field: number, word: number): void {
    this.#words[this.#at + HEAD_WORDS + index * RECORD_WORDS + field] = word;
  }
}

/**
 * The outlines of all long leaves of one file: 16 bytes for a leaf, 28 for a change, and 4 for each
 * page of the file.
 *
 * Invariant: a page has an outline only until it is released for reuse, so no outline is stale.
 */
export class LeafOutlines {
  /** The pages of all leaves that have an outline. */
  pages = 0;
  readonly #slab = new Slab(WORD_SHIFT);
  /** By page: the location of its outline in `#slab`, or 0. */
  readonly #locations: Uint32Array[] = [];
  readonly #view = new LeafOutline();

  has(id: number): boolean {
    return this.#locationOf(id) !== 0;
  }

  /** The outline of page `id`, or null. It is valid until the next call on this object. */
  get(id: number): LeafOutline | null {
    const location = this.#locationOf(id);
    return location === 0 ? null : this.#viewAt(location);
  }

  /** Makes the outline of the valid page `id`, if that is a long leaf and has none yet. */
  add(id: number, page: Uint8Array): void {
    if (pageOverflow(page, 0) === 0 || this.has(id) || !holdsChanges(page)) return;
    const words = HEAD_WORDS + pageCount(page, 0) * RECORD_WORDS;
    const location = this.#slab.alloc(words << WORD_SHIFT);
    const outline = this.#viewAt(location);
    outline.describe(id, page);
    this.pages += outline.pages;
    this.#setLocation(id, location);
  }

  /** Call when page `id` may be reused. */
  delete(id: number): void {
    const location = this.#locationOf(id);
    if (location === 0) return;
    this.pages -= this.#viewAt(location).pages;
    this.#slab.free(location);
    this.#setLocation(id, 0);
  }

  /** Moves about `maxBytes` of outlines out of sparse memory. Returns true if work remains. */
  reclaim(maxBytes: number): boolean {
    return this.#slab.reclaim(maxBytes, this.#move);
  }

  /** See `MemoryDump`. */
  mirror(dump: MemoryDump): void {
    this.pages = dump.number(this.pages);
    this.#slab.mirror(dump);
    dump.chunks(this.#locations, () => this.#addChunk());
  }

  readonly #move = (from: number): void => {
    const slab = this.#slab;
    const start = slab.start(from);
    const block = slab.bytes(from).subarray(start, start + slab.length(from));
    const to = slab.alloc(block.length);
    slab.bytes(to).set(block, slab.start(to));
    this.#setLocation(this.#viewAt(to).page, to);
    slab.free(from);
  };

  #viewAt(location: number): LeafOutline {
    return this.#view.moveTo(this.#slab.words(location), this.#slab.start(location) >> WORD_SHIFT);
  }

  #locationOf(id: number): number {
    const chunk = Math.floor(id / CHUNK_PAGES);
    return chunk < this.#locations.length ? this.#locations[chunk]![id % CHUNK_PAGES]! : 0;
  }

  #setLocation(id: number, location: number): void {
    const chunk = Math.floor(id / CHUNK_PAGES);
    while (chunk >= this.#locations.length) this.#addChunk();
    this.#locations[chunk]![id % CHUNK_PAGES] = location;
  }

  #addChunk(): void {
    this.#locations.push(new Uint32Array(CHUNK_PAGES));
  }
}

/** True for a leaf that has nothing but changes, and at least one. */
export function holdsChanges(page: Uint8Array): boolean {
  const count = pageCount(page, 0);
  if (pageFlags(page, 0) !== PageFlag.leaf || count === 0) return false;
  for (let index = 0; index < count; index++) {
    const element = elementAt(0, index);
    const keyStart = leafKeyStart(page, element);
    if (readU32(page, element) !== ElementFlag.pair) return false;
    if (!isRevisionKey(page, keyStart, keyStart + leafKeyBytes(page, element))) return false;
  }
  return true;
}
