import { DiskWait, readingAhead } from "../../../platform/disk-reads.ts";
import { type ByteSpan, newSpan } from "../../../base/span.ts";
import {
  branchChild,
  branchKeyBytes,
  branchKeyStart,
  BUCKET_HEADER_BYTES,
  compareAt,
  ElementFlag,
  elementAt,
  leafKeyBytes,
  leafKeyStart,
  leafValueBytes,
  pageCount,
  PageFlag,
  pageFlags,
  pageId,
  pageOverflow,
  readU32,
} from "../pages/format.ts";
import type { PageSource } from "../pages/page.ts";
import type { ScanBuffer } from "../pages/scan-buffer.ts";
import { unlessDamaged } from "../pages/error.ts";

/** Depth limit that detects cycles. Four levels with 100 children each hold 100 million pages. */
export const DEPTH_MAX = 32;
/** A scan that has to wait for a leaf also fetches this many of the following ones. */
const AHEAD_LEAVES = 32;
/** Of long leaves it fetches about this many bytes, so that other reads do not wait for long. */
const AHEAD_BYTES = 1024 * 1024;
/** The error for a tree deeper than DEPTH_MAX. */
export const ENDLESS = "the tree is endless";

/** A leaf (flags 2) without elements. */
export const EMPTY_LEAF = new Uint8Array([0, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0]);

/** Where a bucket's tree begins: at a page, or at a leaf inside `bytes`. */
export type TreeRoot =
  | { readonly page: number }
  | { readonly bytes: Uint8Array; readonly start: number };

/** One level of the cursor's path: the page at `bytes[start]` and an element index in it. */
interface Level {
  bytes: Uint8Array;
  start: number;
  count: number;
  index: number;
}

/**
 * Walks one tree in key order. Each page was checked when it was read; the cursor only makes sure
 * that no page leads back to itself.
 */
export class TreeCursor {
  readonly key: ByteSpan = newSpan();
  readonly value: ByteSpan = newSpan();
  /** True when the element is a bucket; `value` is then its header. */
  isBucket = false;
  readonly #source: PageSource;
  readonly #root: TreeRoot;
  readonly #levels: Level[] = [];
  readonly #buffer: ScanBuffer | null;
  #depth = 0;
  /** True if the path ends at a branch, because the read of its child has given up. */
  #isMidway = false;

  /** With `buffer`, the cursor reads its pages with `PageSource.pageForScan`. */
  constructor(source: PageSource, root: TreeRoot, buffer: ScanBuffer | null = null) {
    this.#buffer = buffer;
    this.#source = source;
    this.#root = root;
  }

  /** Number of the page that the cursor is on; 0 when the bucket is stored in its parent's page. */
  get page(): number {
    const { bytes, start } = this.#top();
    return pageId(bytes, start);
  }

  /** The position of the current element in its page. */
  get index(): number {
    return this.#top().index;
  }

  get isLastOfLeaf(): boolean {
    const { index, count } = this.#top();
    return index === count - 1;
  }

  /** True if the current page has overflow pages. */
  get hasOverflow(): boolean {
    const { bytes, start } = this.#top();
    return pageOverflow(bytes, start) > 0;
  }

  /** Call when the read of a value in a long leaf has given up. Fetches the values after it too. */
  fetchValuesAhead(): void {
    readingAhead(() => this.#source.admit(this.page));
    if (this.#depth > 1) this.#fetchSiblings(this.#levels[this.#depth - 2]!, AHEAD_BYTES);
  }

  /** Makes `next` go to the first key ≥ `key`. */
  seek(key: ByteSpan): void {
    this.#descend(key);
    const leaf = this.#top();
    leaf.index = lowerBound(leaf, key) - 1;
  }

  /** As `seek`. Does not start at the root if the key is on the page where the cursor is. */
  seekNear(key: ByteSpan): void {
    const leaf = this.#depth > 0 && !this.#isMidway ? this.#top() : null;
    const index = leaf === null ? 0 : lowerBound(leaf, key);
    // A key between two keys of a page can be on no other page.
    if (leaf !== null && index > 0 && index < leaf.count) leaf.index = index - 1;
    else this.seek(key);
  }

  /** Makes `next` go to the first key of all. */
  rewind(): void {
    this.#descend(null);
    this.#top().index = -1;
  }

  /** Moves to the next key, or the first in a new cursor, and sets the fields; false at the end. */
  next(): boolean {
    if (this.#depth === 0) this.rewind();
    else if (this.#isMidway) {
      this.#toFirstLeaf();
      this.#top().index = -1;
    }
    const leaf = this.#top();
    leaf.index += 1;
    if (leaf.index >= leaf.count && !this.#nextLeaf()) {
      leaf.index = leaf.count;
      return false;
    }
    this.#fill();
    return true;
  }

  /**
   * After `next` has thrown for a damaged leaf, makes it go on behind that leaf. Returns false if
   * the damaged page is not known to be a leaf. @throws DiskWait, and may then be called again.
   */
  skipDamagedLeaf(): boolean {
    if (!this.#isMidway || this.#depth === 0) return false;
    const { bytes, start, count } = this.#top();
    // All children of a branch have the same height, so one intact sibling shows the kind.
    for (let index = 0; index < count; index++) {
      const sibling = unlessDamaged(() => this.#read(branchChild(bytes, elementAt(start, index))));
      if (sibling === "damaged") continue;
      if (pageFlags(sibling, 0) !== PageFlag.leaf) return false;
      this.#push(EMPTY_LEAF, 0);
      return true;
    }
    return false;
  }

  /** Moves to `key`; true, with the fields set, when it exists. */
  find(key: ByteSpan): boolean {
    this.#descend(key);
    const leaf = this.#top();
    leaf.index = lowerBound(leaf, key);
    if (leaf.index >= leaf.count) return false;
    const element = elementAt(leaf.start, leaf.index);
    const keyStart = leafKeyStart(leaf.bytes, element);
    if (compareAt(leaf.bytes, keyStart, leafKeyBytes(leaf.bytes, element), key) !== 0) return false;
    this.#fill();
    return true;
  }

  /** Goes from the root down to the leaf where `key` belongs, or to the first leaf. */
  #descend(key: ByteSpan | null): void {
    this.#depth = 0;
    const root = this.#root;
    if ("page" in root) this.#push(this.#read(root.page), 0);
    else this.#push(root.bytes, root.start);
    for (;;) {
      const level = this.#top();
      if (pageFlags(level.bytes, level.start) === PageFlag.leaf) return;
      level.index = key === null ? 0 : childFor(level, key);
      this.#pushChild(level);
    }
  }

  /** Moves to the first element of the next leaf that is not empty; false when there is none. */
  #nextLeaf(): boolean {
    for (let up = this.#depth - 2; up >= 0; up--) {
      const level = this.#levels[up]!;
      if (level.index + 1 >= level.count) continue;
      level.index += 1;
      this.#depth = up + 1;
      this.#toFirstLeaf();
      if (this.#top().count > 0) return true;
      up = this.#depth - 1;
    }
    return false;
  }

  /** Goes down from the current child of the branch at the end of the path. */
  #toFirstLeaf(): void {
    try {
      do this.#pushChild(this.#top());
      while (pageFlags(this.#top().bytes, 0) === PageFlag.branch);
    } catch (error) {
      if (error instanceof DiskWait) this.#fetchSiblings(this.#top(), 0);
      throw error;
    }
  }

  /** Fetches the next children of a branch, but only about `longBytes` of long leaves. */
  #fetchSiblings({ bytes, start, index, count }: Level, longBytes: number): void {
    const source = this.#source;
    let longPagesLeft = longBytes / source.pageBytes;
    for (let at = index + 1; at < count && at <= index + AHEAD_LEAVES; at += 1) {
      const id = branchChild(bytes, elementAt(start, at));
      const longPages = source.longLeaves?.outline(id)?.pages ?? 0;
      if (longPages > 0 && longPagesLeft <= 0) continue;
      longPagesLeft -= longPages;
      readingAhead(() => source.admit(id));
    }
  }

  #pushChild(level: Level): void {
    const id = branchChild(level.bytes, elementAt(level.start, level.index));
    if (this.#depth === DEPTH_MAX) throw this.#source.damaged(id, ENDLESS);
    this.#isMidway = true;
    this.#push(this.#read(id), 0);
  }

  #read(id: number): Uint8Array {
    const buffer = this.#buffer;
    return buffer === null ? this.#source.page(id) : this.#source.pageForScan(id, buffer);
  }

  #push(bytes: Uint8Array, start: number): void {
    const level = (this.#levels[this.#depth] ??= { bytes, start, count: 0, index: 0 });
    level.bytes = bytes;
    level.start = start;
    level.count = pageCount(bytes, start);
    level.index = 0;
    this.#depth += 1;
    this.#isMidway = false;
  }

  #top(): Level {
    return this.#levels[this.#depth - 1]!;
  }

  #fill(): void {
    const { bytes, start, index } = this.#top();
    const element = elementAt(start, index);
    const keyStart = leafKeyStart(bytes, element);
    const keyEnd = keyStart + leafKeyBytes(bytes, element);
    this.key.bytes = bytes;
    this.key.start = keyStart;
    this.key.end = keyEnd;
    this.value.bytes = bytes;
    this.value.start = keyEnd;
    this.value.end = keyEnd + leafValueBytes(bytes, element);
    this.isBucket = readU32(bytes, element) === ElementFlag.bucket;
  }
}

/** The tree of the bucket whose header is `value`; the bytes must not change while it is used. */
export function rootOfBucket(value: ByteSpan): TreeRoot {
  const page = pageId(value.bytes, value.start);
  return page === 0 ? { bytes: value.bytes, start: value.start + BUCKET_HEADER_BYTES } : { page };
}

/** The last key of a tree; null when it is empty. */
export function lastKey(source: PageSource, root: TreeRoot, depth = 0): ByteSpan | null {
  const bytes = "page" in root ? source.pageForScan(root.page, newSpan()) : root.bytes;
  const start = "page" in root ? 0 : root.start;
  // If the last leaf is empty the key is in one before it.
  for (let index = pageCount(bytes, start) - 1; index >= 0; index--) {
    const element = elementAt(start, index);
    if (pageFlags(bytes, start) === PageFlag.leaf) {
      const keyStart = leafKeyStart(bytes, element);
      return { bytes, start: keyStart, end: keyStart + leafKeyBytes(bytes, element) };
    }
    const page = branchChild(bytes, element);
    if (depth === DEPTH_MAX) throw source.damaged(page, ENDLESS);
    const found = lastKey(source, { page }, depth + 1);
    if (found !== null) return found;
  }
  return null;
}

/** Position of the first element ≥ `key` in a leaf; `count` when all are below. */
function lowerBound(leaf: Level, key: ByteSpan): number {
  const { bytes, start } = leaf;
  let low = 0;
  let high = leaf.count;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const element = elementAt(start, middle);
    const order = compareAt(bytes, leafKeyStart(bytes, element), leafKeyBytes(bytes, element), key);
    if (order < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Position of the last element ≤ `key` in a branch; 0 when all are above. */
function childFor(branch: Level, key: ByteSpan): number {
  const { bytes, start } = branch;
  let low = 0;
  let high = branch.count;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const element = elementAt(start, middle);
    const keyStart = branchKeyStart(bytes, element);
    if (compareAt(bytes, keyStart, branchKeyBytes(bytes, element), key) <= 0) low = middle + 1;
    else high = middle;
  }
  return low > 0 ? low - 1 : 0;
}
