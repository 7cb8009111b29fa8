import { type ByteSpan, newSpan } from "../../../base/span.ts";
import {
  elementAt,
  leafKeyBytes,
  leafKeyStart,
  leafValueBytes,
  pageCount,
  PageFlag,
  pageFlags,
} from "../pages/format.ts";
import { FRAME_LOADS_MIN } from "../cache/page-frames.ts";
import { LeafWords } from "../pages/leaf-words.ts";
import type { PageSource } from "../pages/page.ts";
import { type ChangeBatch, putFound } from "../../backend/backend.ts";
import type { RevisionBranch, RevisionBranches } from "./revision-branches.ts";
import { mainAt, subAt } from "../pages/revision-key.ts";
import type { LeafOutline } from "../values/leaf-outlines.ts";
import { DEPTH_MAX, ENDLESS } from "./tree-cursor.ts";
import type { TreeRoot } from "./tree-cursor.ts";

/**
 * The last leaf is reused for half of its guaranteed time in the cache, so that values read from it
 * stay valid for the other half.
 */
const LEAF_LOADS_MAX = FRAME_LOADS_MIN / 2;
/** Main revisions this close probably share a page, given values of a few hundred bytes. */
const NEIGHBOURS = 8;
/** A sequential batch of this size is treated as a range scan, and AHEAD_LEAVES are read ahead. */
const LIST_CHANGES_MIN = 32;
const AHEAD_LEAVES = 15;
/** Sentinel page id: the root is the only leaf. It also terminates the read-ahead list. */
const ROOT_LEAF = -1;

/**
 * Looks up revisions in an immutable tree of the `key` bucket. Every value read goes through here,
 * so it compares numbers instead of bytes, does not allocate, and tries the previous leaf first. It
 * requires main < 2^53 and sub < 2^32, which is checked when the index is built.
 */
export class RevisionLookup {
  readonly #source: PageSource;
  readonly #root: TreeRoot;
  readonly #branches: RevisionBranches;
  #leaf: Uint8Array | null = null;
  #leafStart = 0;
  #leafCount = 0;
  /** Position of the element found last. */
  #index = 0;
  /** `loads` of the source when the leaf was read. */
  #loads = 0;
  readonly #page = newSpan();
  readonly #words = new LeafWords();
  /** The root, unless that is a leaf. */
  #top: RevisionBranch | null = null;
  /** Depth of the branches directly above the leaves; -1 until known. */
  #leafParentDepth = -1;
  readonly #found = newSpan();
  /** For each revision of a batch: its leaf's parent branch, and its leaf. */
  readonly #parents: (RevisionBranch | null)[] = [];
  readonly #leaves: number[] = [];
  /** Receives prefetch results, so that V8 does not optimize the reads away. */
  touched = 0;

  constructor(source: PageSource, root: TreeRoot, branches: RevisionBranches) {
    this.#source = source;
    this.#root = root;
    this.#branches = branches;
  }

  /**
   * Sets `out` to the value of revision (main, sub); false and `out` unchanged when there is none.
   */
  find(main: number, sub: number, out: ByteSpan): boolean {
    if (this.#findInLastLeaf(main, sub)) return this.#setSpan(out);
    return this.#findAlone(this.leafOf(main, sub), main, sub, out);
  }

  /** The leaf where revision (main, sub) belongs; negative if the root is the only leaf. */
  leafOf(main: number, sub: number): number {
    const parent = this.#leafParentOf(main, sub);
    return parent === null ? ROOT_LEAF : parent.pageOf(parent.indexOf(main, sub));
  }

  /**
   * Implements `BackendReader.getChanges`. Locates all leaves first. Leaves with several requested
   * revisions are read whole, and adjacent ones in a single call.
   */
  findMany(batch: ChangeBatch): number {
    const { mains, subs, count } = batch;
    const found = this.#found;
    const leaves = this.#leaves;
    this.#findLeaves(batch);
    this.#source.prefetch(leaves, count);
    for (let i = 0; i < count;) {
      const leaf = leaves[i]!;
      let end = i + 1;
      while (end < count && leaves[end] === leaf) end++;
      if (end > i + 1 && this.#outlineOf(leaf) === null) {
        this.#enter(leaf);
        i = this.#findRun(batch, i, end);
        if (i < end) return i;
      } else if (this.#findAlone(leaf, mains[i]!, subs[i]!, found)) putFound(batch, i++, found);
      else return i;
    }
    return count;
  }

  /**
   * Finds revisions [from, to) of the batch in the leaf that was just entered. Returns the first
   * that is missing, or `to`.
   */
  #findRun({ mains, subs, bytes, starts, ends }: ChangeBatch, from: number, to: number): number {
    const leaf = this.#leaf!;
    const words = this.#words;
    words.open(leaf, this.#leafStart);
    let index = -1;
    for (let i = from; i < to; i++) {
      index += 1;
      if (index >= this.#leafCount || !words.isAt(index, mains[i]!, subs[i]!)) {
        index = this.#indexInLeaf(mains[i]!, subs[i]!);
        if (!this.#isAt(index, mains[i]!, subs[i]!)) return i;
      }
      const start = words.valueStart(index);
      bytes[i] = leaf;
      starts[i] = start;
      ends[i] = start + words.valueBytes(index);
    }
    this.#index = index;
    return to;
  }

  /** Fills `#leaves`. Each step is a separate loop, so that its CPU cache misses overlap. */
  #findLeaves(batch: ChangeBatch): void {
    const { mains, subs, count } = batch;
    const parents = this.#parents;
    for (let i = 0; i < count; i++) {
      const isNeighbour = i > 0 && Math.abs(mains[i]! - mains[i - 1]!) <= NEIGHBOURS;
      parents[i] = isNeighbour ? null : this.#leafParentOf(mains[i]!, subs[i]!);
    }
    let touched = 0;
    for (let i = 0; i < count; i++) touched += parents[i]?.touch(mains[i]!, subs[i]!) ?? 0;
    this.touched = touched;
    let parent: RevisionBranch | null = null;
    let index = 0;
    for (let i = 0; i < count;) {
      parent = parents[i] ?? this.#leafParentOf(mains[i]!, subs[i]!);
      index = parent === null ? 0 : parent.indexOf(mains[i]!, subs[i]!);
      const leaf = parent === null ? ROOT_LEAF : parent.pageOf(index);
      const end = parent === null ? count : parent.endOfRun(index, batch, i + 1);
      while (i < end) this.#leaves[i++] = leaf;
    }
    // A long sequential read will probably continue, so add the following leaves.
    let end = count;
    if (parent !== null && count >= LIST_CHANGES_MIN && parents[count - 1] === null) {
      const last = Math.min(parent.count - 1, index + AHEAD_LEAVES);
      while (index < last) this.#leaves[end++] = parent.pageOf(++index);
    }
    this.#leaves[end] = ROOT_LEAF;
  }

  /** Looks up one value, with a partial read of `leaf` if possible. */
  #findAlone(leaf: number, main: number, sub: number, out: ByteSpan): boolean {
    const outline = this.#outlineOf(leaf);
    if (outline !== null) {
      const index = outline.indexOf(main, sub);
      if (index >= 0) this.#source.longLeaves!.read(outline, index, out);
      return index >= 0;
    }
    if (leaf !== ROOT_LEAF && this.#source.readPartial(leaf, main, sub, out)) return true;
    this.#enter(leaf);
    this.#index += 1;
    if (this.#isAt(this.#index, main, sub)) return this.#setSpan(out);
    this.#index = this.#indexInLeaf(main, sub);
    return this.#isAt(this.#index, main, sub) && this.#setSpan(out);
  }

  /** Null unless `leaf` is a long leaf whose values are read one by one. */
  #outlineOf(leaf: number): LeafOutline | null {
    const root = this.#root;
    if (!("page" in root)) return null;
    return this.#source.longLeaves?.outline(leaf === ROOT_LEAF ? root.page : leaf) ?? null;
  }

  /** Sets `out` to the value that was found last. */
  #setSpan(out: ByteSpan): true {
    const bytes = this.#leaf!;
    const element = elementAt(this.#leafStart, this.#index);
    const start = leafKeyStart(bytes, element) + leafKeyBytes(bytes, element);
    out.bytes = bytes;
    out.start = start;
    out.end = start + leafValueBytes(bytes, element);
    return true;
  }

  #findInLastLeaf(main: number, sub: number): boolean {
    if (this.#leaf === null || this.#source.loads - this.#loads > LEAF_LOADS_MAX) return false;
    if (this.#isAt(this.#index + 1, main, sub)) {
      this.#index += 1;
      return true;
    }
    return this.#isAt(this.#index, main, sub);
  }

  #isAt(index: number, main: number, sub: number): boolean {
    if (index >= this.#leafCount) return false;
    const leaf = this.#leaf!;
    const key = leafKeyStart(leaf, elementAt(this.#leafStart, index));
    return compareRevision(leaf, key, main, sub) === 0;
  }

  /** The branch that has the leaf of (main, sub) as a child; null when the root is a leaf. */
  #leafParentOf(main: number, sub: number): RevisionBranch | null {
    const root = this.#root;
    if (!("page" in root)) return null;
    let branch = (this.#top ??= this.#branchAt(root.page));
    if (branch === null) return null;
    for (let depth = 0; depth <= DEPTH_MAX; depth++) {
      // All leaves have the same depth. Checking `hasLeaves` would cost a CPU cache miss.
      if (depth === this.#leafParentDepth) return branch;
      const index = branch.indexOf(main, sub);
      const next: RevisionBranch | null = branch.hasLeaves
        ? null
        : (branch.branches[index] ??= this.#branchAt(branch.pageOf(index)));
      if (next === null) {
        branch.hasLeaves = true;
        this.#leafParentDepth = depth;
        return branch;
      }
      branch = next;
    }
    throw this.#source.damaged(root.page, ENDLESS);
  }

  /** Decodes branch `id`; null when the page is a leaf. */
  #branchAt(id: number): RevisionBranch | null {
    const known = this.#branches.get(id);
    if (known !== undefined) return known;
    if (this.#outlineOf(id) !== null) return null;
    const page = this.#page;
    this.#source.borrow(id, page);
    const isBranch = pageFlags(page.bytes, page.start) === PageFlag.branch;
    return isBranch ? this.#branches.add(id, page) : null;
  }

  /** Reads all of `leaf`, and positions the lookup before its first element. */
  #enter(leaf: number): void {
    const root = this.#root;
    if ("page" in root) this.#source.borrow(leaf === ROOT_LEAF ? root.page : leaf, this.#page);
    const { bytes, start } = "page" in root ? this.#page : root;
    this.#loads = this.#source.loads;
    this.#leaf = bytes;
    this.#leafStart = start;
    this.#leafCount = pageCount(bytes, start);
    this.#index = -1;
  }

  /** Position of the first element ≥ (main, sub). */
  #indexInLeaf(main: number, sub: number): number {
    const leaf = this.#leaf!;
    let low = 0;
    let high = this.#leafCount;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const key = leafKeyStart(leaf, elementAt(this.#leafStart, middle));
      const order = compareRevision(leaf, key, main, sub);
      if (order === 0) return middle;
      if (order < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/** Compares the revision key at `at`, tombstone or not, with (main, sub). */
function compareRevision(bytes: Uint8Array, at: number, main: number, sub: number): number {
  const there = mainAt(bytes, at);
  return there === main ? subAt(bytes, at) - sub : there - main;
}
