import { newSpan } from "../../../base/span.ts";
import {
  branchChild,
  branchKeyBytes,
  branchKeyStart,
  compareAt,
  ElementFlag,
  elementAt,
  leafKeyBytes,
  leafKeyStart,
  leafValueBytes,
  PAGE_HEADER_BYTES,
  pageCount,
  PageFlag,
  pageFlags,
  pageOverflow,
  readU32,
} from "../pages/format.ts";
import { BranchBuilder, joinsLeaf, LeafBuilder, SHARED_BYTES_MAX } from "../pages/page-builder.ts";
import type { BranchChild, LeafPair, LeafSize, TreePages } from "../pages/page-builder.ts";
import type { LeafOutline } from "../values/leaf-outlines.ts";
import type { TreeRoot } from "./tree-cursor.ts";
import { isPageDamage } from "../pages/error.ts";

/** Changes of one bucket in ascending order of their keys, each key once. */
export interface TreeChanges {
  readonly count: number;
  /** True if the tree has each key that is deleted, and all new keys are above those. */
  readonly deletesOnlyStored?: boolean;
  /**
   * Sets `into` to change `index`; its value follows its key. The bytes must not change until the
   * tree is written, but those of a deletion only until the next call.
   */
  read(index: number, into: TreeChange): void;
}

/** One change; a deletion has a key only. */
export interface TreeChange extends LeafPair {
  bytes: Uint8Array;
  isDelete: boolean;
}

/** Pages to rewrite although their keys do not change, for defragmentation. */
export interface Rework {
  /** Branches to rewrite, and leaves to merge with their neighbours in this set. */
  readonly opens: ReadonlySet<number>;
  /** Whether leaf `id` is copied to another place unchanged. It is asked right before the copy. */
  moves(id: number): boolean;
}

const NO_REWORK: Rework = { opens: new Set(), moves: () => false };
const NO_CHANGES: TreeChanges = { count: 0, read: () => {} };

/** As in bbolt, a page under a quarter full is merged with its right sibling if both fit. */
const SPARSE_PART = 4;
/**
 * A rewritten leaf with a quarter page of padding is merged with a sibling, if that saves a page.
 * Otherwise many small compactions would leave each surviving value in a leaf of its own.
 */
const ROOM_PART = 4;
/** As in bbolt, a bucket of at most a quarter page is stored inside its parent's leaf. */
const INLINE_PART = 4;
/**
 * An append does not rewrite a last leaf with overflow pages that has this many elements. Each
 * small value would write the long one again.
 */
const APPENDED_ELEMENTS_MAX = 3;

/**
 * Applies `changes` to the tree at `root` by copy-on-write, and returns the new root page. Pages on
 * the path to a change are copied and the old ones freed. Underfull pages are merged with their
 * siblings. No branch is left with a single child. `isAppendOnly` promises that each new key is
 * above all keys of the tree.
 */
export function writeTree(
  pages: TreePages,
  root: TreeRoot,
  changes: TreeChanges,
  isAppendOnly: boolean,
): number {
  return new TreeWriter(pages, changes, isAppendOnly, NO_REWORK).write(root);
}

/** As `writeTree`, but a small result takes no page: it is returned as a leaf to store inline. */
export function writeBucket(pages: TreePages, root: TreeRoot, changes: TreeChanges): TreeRoot {
  return new TreeWriter(pages, changes, false, NO_REWORK).writeOrInline(root);
}

/** Rewrites the pages of `rework` and their ancestors. Returns the new root page. */
export function reworkTree(pages: TreePages, root: number, rework: Rework): number {
  if (rework.moves(root)) return movePage(pages, root);
  return new TreeWriter(pages, NO_CHANGES, false, rework).write({ page: root });
}

/** Copies a page to another place; returns its new number. */
function movePage(pages: TreePages, id: number): number {
  const from = pages.page(id);
  const { id: to, page } = pages.newPage(from.length);
  // Only the number in the header changes.
  page.set(from.subarray(8), 8);
  pages.free(id, 1 + pageOverflow(from, 0));
  return to;
}

class TreeWriter {
  readonly #pages: TreePages;
  readonly #changes: TreeChanges;
  readonly #rework: Rework;
  readonly #isAppendOnly: boolean;
  readonly #sparseBytes: number;
  #leaf = new LeafBuilder();
  /** The page of the leaf that this writer made last; 0 before the first. */
  #lastWrittenLeaf = 0;
  /** By height, from 1 on. Branches of height h have children of height h - 1. */
  readonly #branches: BranchBuilder[] = [];
  readonly #pair: LeafPair = { keyStart: 0, keyEnd: 0, end: 0, flags: ElementFlag.pair };
  /** The change at #next; meaningless when that is the end. */
  readonly #change: TreeChange;
  readonly #changeKey = newSpan();
  #next = 0;

  constructor(pages: TreePages, changes: TreeChanges, isAppendOnly: boolean, rework: Rework) {
    this.#pages = pages;
    this.#changes = changes;
    this.#rework = rework;
    this.#isAppendOnly = isAppendOnly;
    this.#sparseBytes = Math.floor(pages.pageBytes / SPARSE_PART);
    const none = new Uint8Array(0);
    this.#change = { ...this.#pair, bytes: none, isDelete: false };
  }

  write(root: TreeRoot): number {
    this.#merge(root);
    return this.#finish();
  }

  writeOrInline(root: TreeRoot): TreeRoot {
    this.#merge(root);
    const { pageBytes } = this.#pages;
    const { sizeBytes } = this.#leaf;
    if (this.#hasChildren() || sizeBytes > pageBytes / INLINE_PART) return { page: this.#finish() };
    const bytes = new Uint8Array(sizeBytes);
    this.#leaf.finish({ pageBytes, newPage: () => ({ id: 0, page: bytes }) });
    return { bytes, start: 0 };
  }

  /** True if a finished page is pending at any height. */
  #hasChildren(): boolean {
    return this.#branches.some((branch) => branch.count > 0);
  }

  #merge(root: TreeRoot): void {
    this.#load();
    if ("page" in root) {
      if (this.#keepsDamagedRoot(root.page)) return;
      this.#node(root.page, this.#height(root.page), null);
    } else {
      this.#mergeLeaf(root.bytes, root.start, null);
    }
  }

  /**
   * Avoids rewriting a root that is a damaged long leaf. If all changes are appends, it keeps that
   * leaf, puts the changes into new leaves, and returns true.
   */
  #keepsDamagedRoot(id: number): boolean {
    if (this.#outlineOf(id) === null || !this.#appendsAfter(id)) return false;
    if (this.#mayJoin(id, () => true)) return false;
    const { key } = this.#outlineOf(id)!.changes()[0]!;
    this.#addChild(1, { bytes: key, start: 0, end: key.length, child: id });
    while (this.#hasChange(null)) this.#takeChange();
    return true;
  }

  /** Levels of branches above the leaves. It follows the last path, which appends keep cached. */
  #height(root: number): number {
    let height = 0;
    for (let id = root; this.#outlineOf(id) === null; height++) {
      const page = this.#pages.page(id);
      if (pageFlags(page, 0) !== PageFlag.branch) break;
      id = branchChild(page, elementAt(0, pageCount(page, 0) - 1));
    }
    return height;
  }

  /**
   * Merges the changes below `limit` into the node at page `id`. A null limit means all remaining
   * changes.
   */
  #node(id: number, height: number, limit: Limit | null): void {
    if (height === 0 && this.#dropsLeaf(id, limit)) return;
    const page = this.#pages.page(id);
    this.#pages.free(id, 1 + pageOverflow(page, 0));
    if (height === 0) {
      this.#mergeLeaf(page, 0, limit);
      return;
    }
    const { opens } = this.#rework;
    const count = pageCount(page, 0);
    for (let i = 0; i < count; i++) {
      const element = elementAt(0, i);
      const start = branchKeyStart(page, element);
      const end = start + branchKeyBytes(page, element);
      const below = i + 1 < count ? limitAt(page, i + 1) : limit;
      const old = branchChild(page, element);
      if (height === 1 && below === null && this.#appendsAfter(old)) {
        this.#keep(page, { start, end, child: old, height: 0 });
        while (this.#hasChange(null)) this.#takeChange();
        continue;
      }
      if (this.#hasChange(below) || opens.has(old)) {
        this.#node(old, height - 1, below);
        continue;
      }
      const child = this.#rework.moves(old) ? movePage(this.#pages, old) : old;
      this.#keep(page, { start, end, child, height: height - 1 });
    }
  }

  /** True if the remaining changes are appends that start a new leaf after the last leaf, `id`. */
  #appendsAfter(id: number): boolean {
    if (!this.#isAppendOnly || !this.#hasChange(null) || this.#change.isDelete) return false;
    const addedBytes = LeafBuilder.elementBytes(this.#change.end - this.#change.keyStart);
    if (addedBytes > SHARED_BYTES_MAX) return true;
    const { pageBytes } = this.#pages;
    return !this.#mayJoin(id, (leaf) => {
      if (leaf.sizeBytes > pageBytes && leaf.count >= APPENDED_ELEMENTS_MAX) return false;
      return joinsLeaf(leaf, addedBytes, pageBytes);
    });
  }

  #outlineOf(id: number): LeafOutline | null {
    return this.#pages.longLeaves?.outline(id) ?? null;
  }

  /** The size of page `id`, valid until the next read. A long leaf is not read for this. */
  #sizeOf(id: number): LeafSize {
    const outline = this.#outlineOf(id);
    if (outline !== null) return outline;
    const page = this.#pages.page(id);
    return { count: pageCount(page, 0), sizeBytes: usedBytes(page) };
  }

  /** Frees a long leaf without reading it, if all its elements are deleted. */
  #dropsLeaf(id: number, limit: Limit | null): boolean {
    const outline = this.#changes.deletesOnlyStored === true ? this.#outlineOf(id) : null;
    if (outline === null) return false;
    // Deletions come first, and each names a stored key. So it is enough to look at the last one.
    const first = this.#next;
    this.#next = first + outline.count - 1;
    this.#load();
    if (!this.#hasChange(limit) || !this.#change.isDelete) {
      this.#next = first;
      this.#load();
      return false;
    }
    this.#pages.free(id, outline.pages);
    while (this.#hasChange(limit)) this.#takeChange();
    return true;
  }

  #mergeLeaf(page: Uint8Array, start: number, limit: Limit | null): void {
    const count = pageCount(page, start);
    for (let i = 0; i < count; i++) {
      const element = elementAt(start, i);
      const keyStart = leafKeyStart(page, element);
      const keyBytes = leafKeyBytes(page, element);
      let order = 1;
      while (this.#next < this.#changes.count) {
        order = compareAt(page, keyStart, keyBytes, this.#changeKey);
        if (order <= 0) break;
        this.#takeChange();
      }
      if (order === 0 && this.#next < this.#changes.count) {
        this.#takeChange();
        continue;
      }
      this.#add(page, this.#pairAt(page, element));
    }
    while (this.#hasChange(limit)) this.#takeChange();
  }

  /** The pair of a stored element; valid until the next call. */
  #pairAt(page: Uint8Array, element: number): LeafPair {
    const pair = this.#pair;
    pair.keyStart = leafKeyStart(page, element);
    pair.keyEnd = pair.keyStart + leafKeyBytes(page, element);
    pair.end = pair.keyEnd + leafValueBytes(page, element);
    pair.flags = readU32(page, element);
    return pair;
  }

  #takeChange(): void {
    if (!this.#change.isDelete) this.#add(this.#change.bytes, this.#change);
    this.#next += 1;
    this.#load();
  }

  #load(): void {
    if (this.#next >= this.#changes.count) return;
    const change = this.#change;
    this.#changes.read(this.#next, change);
    this.#changeKey.bytes = change.bytes;
    this.#changeKey.start = change.keyStart;
    this.#changeKey.end = change.keyEnd;
  }

  #hasChange(limit: Limit | null): boolean {
    if (this.#next >= this.#changes.count) return false;
    if (limit === null) return true;
    return compareAt(limit.page, limit.start, limit.bytes, this.#changeKey) > 0;
  }

  #add(bytes: Uint8Array, pair: LeafPair): void {
    const leaf = this.#leaf;
    const size = LeafBuilder.elementBytes(pair.end - pair.keyStart);
    if (!joinsLeaf(leaf, size, this.#pages.pageBytes)) this.#flush(0);
    leaf.add(bytes, pair);
  }

  /**
   * Reuses an unchanged node, unless the pending elements before it are too few for their own page.
   * In that case the node is merged with them.
   */
  #keep(page: Uint8Array, kept: KeptNode): void {
    for (let height = 0; height < kept.height; height++) {
      if (this.#isSparse(height)) {
        this.#open(kept, false);
        return;
      }
      this.#flush(height);
    }
    const mayJoin = kept.height === 0 ? this.#hasRoom() : this.#isSparse(kept.height);
    const isJoining = this.#isLone(kept.height) || (mayJoin && this.#fits(kept));
    if (isJoining) {
      this.#open(kept, true);
      return;
    }
    if (kept.height === 0 && mayJoin) this.#joinLeftSibling();
    this.#flush(kept.height);
    this.#addChild(kept.height + 1, {
      bytes: page,
      start: kept.start,
      end: kept.end,
      child: kept.child,
    });
  }

  /** Puts the elements of the previous leaf before the pending ones, if that saves a page. */
  #joinLeftSibling(): void {
    const parent = this.#branch(1);
    const left = parent.lastChild;
    // A leaf of this writer has already taken all the elements that fit.
    if (left === null || left === this.#lastWrittenLeaf) return;
    const pending = this.#leaf;
    const addedBytes = pending.sizeBytes - PAGE_HEADER_BYTES;
    if (!this.#mayJoin(left, (size) => joinsLeaf(size, addedBytes, this.#pages.pageBytes))) return;
    parent.pop();
    this.#leaf = new LeafBuilder();
    this.#open({ child: left, height: 0 }, true);
    this.#leaf.addAll(pending);
  }

  /** True if the pending leaf wastes so much that its sibling is worth reading. */
  #hasRoom(): boolean {
    const { count, sizeBytes } = this.#leaf;
    const { pageBytes } = this.#pages;
    const paddingBytes = Math.ceil(sizeBytes / pageBytes) * pageBytes - sizeBytes;
    return count > 0 && sizeBytes <= SHARED_BYTES_MAX && paddingBytes >= pageBytes / ROOM_PART;
  }

  #isSparse(height: number): boolean {
    const collected = height === 0 ? this.#leaf : this.#branch(height);
    return this.#isLone(height) || (collected.count > 0 && collected.sizeBytes < this.#sparseBytes);
  }

  /** True if only one child is pending at `height`, which is too few for a branch. */
  #isLone(height: number): boolean {
    return height > 0 && this.#branch(height).count === 1;
  }

  /** Whether the elements of `kept` may share a page with those pending at its height. */
  #fits({ child, height }: KeptNode): boolean {
    const { pageBytes } = this.#pages;
    return this.#mayJoin(child, ({ sizeBytes }) => {
      const addedBytes = sizeBytes - PAGE_HEADER_BYTES;
      if (height === 0) return joinsLeaf(this.#leaf, addedBytes, pageBytes);
      return this.#branch(height).sizeBytes + addedBytes <= pageBytes;
    });
  }

  /** Whether sibling `id` fits and is intact. An optional join must not fail a write. */
  #mayJoin(id: number, fits: (size: LeafSize) => boolean): boolean {
    try {
      if (!fits(this.#sizeOf(id))) return false;
      this.#pages.page(id);
      return true;
    } catch (error) {
      if (!isPageDamage(error)) throw error;
      return false;
    }
  }

  /**
   * Frees a node and adds its elements to the pending ones. If `isJoining`, children are added
   * directly. Otherwise each goes through `#keep`, so it can merge at a lower level.
   */
  #open({ child, height }: Pick<KeptNode, "child" | "height">, isJoining: boolean): void {
    const page = this.#pages.page(child);
    this.#pages.free(child, 1 + pageOverflow(page, 0));
    const count = pageCount(page, 0);
    for (let i = 0; i < count; i++) {
      const element = elementAt(0, i);
      if (height === 0) {
        // The leaf joins as a whole. A remainder would go on to rewrite one sibling after another.
        this.#leaf.add(page, this.#pairAt(page, element));
        continue;
      }
      const start = branchKeyStart(page, element);
      const end = start + branchKeyBytes(page, element);
      const inner = { start, end, child: branchChild(page, element) };
      if (isJoining) this.#addChild(height, { bytes: page, ...inner });
      else this.#keep(page, { ...inner, height: height - 1 });
    }
  }

  /** Makes a page of the elements collected at `height`, and adds it to the level above. */
  #flush(height: number): void {
    const builder = height === 0 ? this.#leaf : this.#branch(height);
    if (builder.count === 0) return;
    const { bytes, start, end } = builder.firstKey();
    const child = builder.finish(this.#pages);
    if (height === 0) this.#lastWrittenLeaf = child;
    this.#addChild(height + 1, { bytes, start, end, child });
  }

  #addChild(height: number, child: BranchChild): void {
    const branch = this.#branch(height);
    if (branch.mustSplit(child, this.#pages.pageBytes)) {
      const last = branch.pop();
      this.#flush(height);
      branch.add(last);
    }
    branch.add(child);
  }

  /** Reopens the last finished branch at `height`. No children may be pending there. */
  #reopen(height: number): void {
    const above = this.#branch(height + 1);
    if (above.count === 0) this.#reopen(height + 1);
    this.#open({ child: above.pop().child, height }, true);
  }

  #branch(height: number): BranchBuilder {
    return (this.#branches[height] ??= new BranchBuilder());
  }

  #finish(): number {
    if (this.#leaf.count === 0 && !this.#hasChildren()) {
      return this.#leaf.finish(this.#pages);
    }
    for (let height = 0; ; height++) {
      if (this.#isLone(height)) {
        const lone = this.#branch(height).pop();
        if (!this.#hasChildren()) return lone.child;
        // A single child with no right sibling joins the branch on its left.
        this.#reopen(height);
        this.#addChild(height, lone);
      }
      this.#flush(height);
    }
  }
}

/** The first key that belongs to the next node. */
interface Limit {
  readonly page: Uint8Array;
  readonly start: number;
  readonly bytes: number;
}

interface KeptNode {
  /** Where its key is in the parent page. */
  readonly start: number;
  readonly end: number;
  readonly child: number;
  readonly height: number;
}

/** Bytes from the page's header to the end of its last element. */
function usedBytes(page: Uint8Array): number {
  const count = pageCount(page, 0);
  if (count === 0) return PAGE_HEADER_BYTES;
  const element = elementAt(0, count - 1);
  return pageFlags(page, 0) === PageFlag.leaf
    ? leafKeyStart(page, element) + leafKeyBytes(page, element) + leafValueBytes(page, element)
    : branchKeyStart(page, element) + branchKeyBytes(page, element);
}

function limitAt(page: Uint8Array, index: number): Limit {
  const element = elementAt(0, index);
  return {
    page,
    start: branchKeyStart(page, element),
    bytes: branchKeyBytes(page, element),
  };
}
