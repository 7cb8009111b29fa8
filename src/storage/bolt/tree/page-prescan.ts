import { newSpan } from "../../../base/span.ts";
import {
  branchChild,
  branchKeyBytes,
  branchKeyStart,
  compareAt,
  elementAt,
  leafKeyBytes,
  leafValueBytes,
  PAGE_HEADER_BYTES,
  pageCount,
  PageFlag,
  pageFlags,
  pageOverflow,
} from "../pages/format.ts";
import { LeafBuilder } from "../pages/page-builder.ts";
import type { PageStore } from "../pages/page-store.ts";
import type { Rework } from "./tree-writer.ts";

/** The number of adjacent leaves that are considered together for merging. */
const GROUP_LEAVES = 16;
/** Leaves are merged only if that saves at least one page in this many. */
const SAVED_PART = 8;

/** Approximate limit on bytes moved per slice. A leaf count alone would not bound large values. */
const SLICE_BYTES_MAX = 512 * 1024;

/** The pages [start, end) of the file. */
export interface PageRange {
  readonly start: number;
  readonly end: number;
}

export interface PrescanOptions {
  readonly store: PageStore;
  /** Pages from this one on should move to the front. */
  readonly boundary: number;
  /** If set, these pages move instead, to wherever there is room. */
  readonly evicted: PageRange | null;
  /**
   * The pages to select from the boundary on. "large": only long leaves of changes. "loose": all
   * pages, plus leaves that can be merged, wherever they are.
   */
  readonly wanted: "large" | "all" | "loose";
  /** If true, a large page may move to any lower position, even one above the boundary. */
  readonly isNearEnough: boolean;
  /** Approximate limits on the pages selected and the leaves visited. */
  readonly pagesMax: number;
  readonly visitsMax: number;
  /** Buffers of one page, which each prescan overwrites with its `leaves`. It adds missing ones. */
  readonly buffers: Uint8Array[];
  /** True when the time for the slice is over. */
  readonly isOver: () => boolean;
}

/** Selects the pages of one tree that the next defragmentation slice rewrites, in key order. */
export class PagePrescan implements Rework {
  readonly opens = new Set<number>();
  /** The leaves that it has read, so that the writer need not read them again. */
  readonly leaves = new Map<number, Uint8Array>();
  /** The key where the next prescan resumes; null when the tree is finished. */
  resume: Uint8Array | null = null;
  /** Number of leaves that are chosen, and of their pages. */
  count = 0;
  pages = 0;
  /** Pages of large leaves that were skipped for lack of contiguous free space. */
  misfitPages = 0;
  readonly #options: PrescanOptions;
  #visits = 0;
  /** The leaves to move, with their numbers of pages. */
  readonly #moves = new Map<number, number>();

  constructor(options: PrescanOptions) {
    this.#options = options;
  }

  /**
   * Scans the tree at page `root`, starting at the leaf of key `from`, or at the first leaf if
   * `from` is null.
   */
  run(root: number, from: Uint8Array | null): void {
    const { store } = this.#options;
    let height = 0;
    for (let id = root; store.longLeaves.outline(id) === null; height++) {
      const page = store.page(id);
      if (pageFlags(page, 0) !== PageFlag.branch) break;
      id = childAt(page, 0);
    }
    if (height > 0) this.#branch(root, height, from);
    else if (this.#isMisplaced(root)) this.#move(root);
  }

  moves(id: number): boolean {
    const pages = this.#moves.get(id);
    // An earlier leaf of this slice may have taken the run that was found for this one.
    return pages !== undefined && this.#findsRoom(id, pages);
  }

  /** Scans a subtree. Returns true if its root branch must be rewritten. */
  #branch(id: number, height: number, from: Uint8Array | null): boolean {
    const { store, wanted } = this.#options;
    const page = store.page(id);
    const count = pageCount(page, 0);
    let isOpen = this.#isMisplaced(id) && wanted !== "large";
    let index = from === null ? 0 : childFor(page, count, from);
    let inner = from;
    while (index < count && this.resume === null) {
      if (this.#isEnough()) {
        this.resume = keyAt(page, index);
        break;
      }
      if (height > 1) {
        if (this.#branch(childAt(page, index), height - 1, inner)) isOpen = true;
        inner = null;
        index += 1;
        continue;
      }
      const end = Math.min(index + GROUP_LEAVES, count);
      if (this.#group(page, index, end)) isOpen = true;
      index = end;
    }
    if (isOpen) this.opens.add(id);
    return isOpen;
  }

  #isMisplaced(id: number): boolean {
    const { boundary, evicted } = this.#options;
    return evicted === null ? id >= boundary : id >= evicted.start && id < evicted.end;
  }

  #isEnough(): boolean {
    const { pagesMax, visitsMax, isOver } = this.#options;
    if (this.#visits === 0) return false;
    return this.#isFull || this.count >= pagesMax || this.#visits >= visitsMax || isOver();
  }

  get #isFull(): boolean {
    return this.pages * this.#options.store.pageBytes >= SLICE_BYTES_MAX;
  }

  /** Scans the leaves [from, to) of a branch. Returns true if it selects any. */
  #group(branch: Uint8Array, from: number, to: number): boolean {
    const { wanted } = this.#options;
    this.#visits += to - from;
    const before = this.count;
    if (wanted === "loose" && this.#selectForMerge(branch, from, to)) return true;
    for (let index = from; index < to; index++) {
      const child = childAt(branch, index);
      if (!this.#isMisplaced(child)) continue;
      if (this.#isFull) {
        this.resume = keyAt(branch, index);
        break;
      }
      this.#move(child);
    }
    return this.count > before;
  }

  #move(id: number): void {
    const { store, wanted } = this.#options;
    if (wanted === "large" && store.longLeaves.outline(id) === null) return;
    const pages = this.#pagesOf(id);
    if (!this.#findsRoom(id, pages)) return;
    // If the leaf is not cached, the slice gives up now, before it has copied anything.
    if (pages > 1) store.admit(id);
    this.#moves.set(id, pages);
    this.count += 1;
    this.pages += pages;
  }

  /** Whether a copy of leaf `id` would lie far enough forward. If not, it counts as a misfit. */
  #findsRoom(id: number, pages: number): boolean {
    const { store, boundary, isNearEnough, evicted } = this.#options;
    if (evicted !== null) return true;
    if (pages === 1 || store.fitsBelow(pages, isNearEnough ? id : boundary)) return true;
    this.misfitPages += pages;
    return false;
  }

  /** The length of leaf `id`. A long leaf is not read for this. */
  #pagesOf(id: number): number {
    return this.#options.store.longLeaves.outline(id)?.pages ?? 1 + pageOverflow(this.#leaf(id), 0);
  }

  /** If leaves [from, to) fit in fewer pages, selects those without overflow and returns true. */
  #selectForMerge(branch: Uint8Array, from: number, to: number): boolean {
    const { pageBytes } = this.#options.store;
    const single: number[] = [];
    let needed = 0;
    let bytes = pageBytes;
    for (let index = from; index < to; index++) {
      const id = childAt(branch, index);
      if (this.#pagesOf(id) > 1) {
        bytes = pageBytes;
        continue;
      }
      const leaf = this.#leaf(id);
      single.push(id);
      for (let i = 0; i < pageCount(leaf, 0); i++) {
        const element = elementAt(0, i);
        const pairBytes = leafKeyBytes(leaf, element) + leafValueBytes(leaf, element);
        const size = LeafBuilder.elementBytes(pairBytes);
        if (bytes + size > pageBytes) {
          needed += 1;
          bytes = PAGE_HEADER_BYTES;
        }
        bytes += size;
      }
    }
    const saved = single.length - needed;
    if (saved < 1 || saved * SAVED_PART < single.length) return false;
    for (const id of single) this.opens.add(id);
    this.count += single.length;
    this.pages += single.length;
    return true;
  }

  #leaf(id: number): Uint8Array {
    let leaf = this.leaves.get(id);
    if (leaf === undefined) {
      const { store, buffers } = this.#options;
      leaf = store.readUncached(id);
      // A single page is valid only until the next read.
      if (leaf.length === store.pageBytes) {
        const copy = (buffers[this.leaves.size] ??= new Uint8Array(store.pageBytes));
        copy.set(leaf);
        leaf = copy;
      }
      this.leaves.set(id, leaf);
    }
    return leaf;
  }
}

function childAt(branch: Uint8Array, index: number): number {
  return branchChild(branch, elementAt(0, index));
}

function keyAt(branch: Uint8Array, index: number): Uint8Array {
  const element = elementAt(0, index);
  const start = branchKeyStart(branch, element);
  return branch.slice(start, start + branchKeyBytes(branch, element));
}

/** Position of the last child whose key is not above `key`; 0 when all are above. */
function childFor(branch: Uint8Array, count: number, key: Uint8Array): number {
  const wanted = newSpan(key);
  let low = 0;
  let high = count;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const element = elementAt(0, middle);
    const start = branchKeyStart(branch, element);
    if (compareAt(branch, start, branchKeyBytes(branch, element), wanted) <= 0) low = middle + 1;
    else high = middle;
  }
  return Math.max(0, low - 1);
}
