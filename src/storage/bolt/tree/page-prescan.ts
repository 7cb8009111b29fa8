import { copyOf, newSpan } from "../../../base/span.ts";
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

/** Leaves side by side that are checked together for whether they would fit into fewer pages. */
const GROUP_LEAVES = 16;
/**
 * Leaves are joined if that saves at least one page in this many; less is not worth the writing.
 */
const SAVED_PART = 8;

/** Bytes of leaves that one slice reads, about: a single value may be as large as many others. */
const SLICE_BYTES_MAX = 1024 * 1024;

export interface PrescanOptions {
  readonly store: PageStore;
  /** Pages from this one on should move to the front. */
  readonly boundary: number;
  /**
   * The pages to look for. "large": those with overflow pages; "single": the others; "loose": the
   * others, and leaves that can be joined.
   */
  readonly wanted: "large" | "single" | "loose";
  /**
   * True if a large page may go to any place in front of its own, when there is none in front of
   * the boundary.
   */
  readonly isNearEnough: boolean;
  /** Bytes up to which a leaf is filled. */
  readonly fillBytes: number;
  /** About how many pages it may choose, and how many leaves it may look at. */
  readonly pagesMax: number;
  readonly visitsMax: number;
  /** True when the time for the slice is over. */
  readonly isOver: () => boolean;
}

/**
 * Chooses the pages of one tree that the next slice of a defragmentation writes anew: from a key
 * on, as many as fit into the slice.
 */
export class PagePrescan implements Rework {
  readonly opens = new Set<number>();
  readonly moves = new Set<number>();
  /** The leaves that it has read, so that the writer need not read them again. */
  readonly leaves = new Map<number, Uint8Array>();
  /** The key at which the next survey continues; null when the tree is finished. */
  resume: Uint8Array | null = null;
  /** Number of leaves that are chosen, and of their pages. */
  count = 0;
  pages = 0;
  /** Pages of large leaves that were left out, as there are not enough free pages side by side. */
  misfitPages = 0;
  readonly #options: PrescanOptions;
  #visits = 0;
  #bytes = 0;
  #isFull = false;

  constructor(options: PrescanOptions) {
    this.#options = options;
  }

  /**
   * Looks at the tree with root page `root`, from the leaf for key `from` on; null: from the first.
   */
  run(root: number, from: Uint8Array | null): void {
    const { store } = this.#options;
    let height = 0;
    let page = store.page(root);
    for (; pageFlags(page, 0) === PageFlag.branch; height++) {
      page = store.page(branchChild(page, elementAt(0, 0)));
    }
    if (height > 0) this.#branch(root, height, from);
    else if (root >= this.#options.boundary) this.#move(root);
  }

  /** Looks at a branch and all below it; true when the branch has to be written anew. */
  #branch(id: number, height: number, from: Uint8Array | null): boolean {
    const { store, boundary, wanted } = this.#options;
    const page = store.page(id);
    const count = pageCount(page, 0);
    let isOpen = id >= boundary && wanted !== "large";
    let place = from === null ? 0 : childFor(page, count, from);
    let inner = from;
    while (place < count && this.resume === null) {
      if (this.#isEnough()) {
        this.resume = keyAt(page, place);
        break;
      }
      if (height > 1) {
        if (this.#branch(childAt(page, place), height - 1, inner)) isOpen = true;
        inner = null;
        place += 1;
        continue;
      }
      const end = this.#readUpTo(page, place, Math.min(place + GROUP_LEAVES, count));
      if (this.#group(page, place, end)) isOpen = true;
      place = end;
    }
    if (isOpen) this.opens.add(id);
    return isOpen;
  }

  #isEnough(): boolean {
    const { pagesMax, visitsMax, isOver } = this.#options;
    if (this.#visits === 0) return false;
    if (this.#bytes >= SLICE_BYTES_MAX) return true;
    return this.#isFull || this.count >= pagesMax || this.#visits >= visitsMax || isOver();
  }

  /** Reads those of the leaves [from, to) of a branch that matter; returns where it stopped. */
  #readUpTo(branch: Uint8Array, from: number, to: number): number {
    const { boundary, wanted } = this.#options;
    for (let place = from; place < to; place++) {
      const id = childAt(branch, place);
      if (wanted === "loose" || id >= boundary) this.#bytes += this.#leaf(id).length;
      if (this.#bytes >= SLICE_BYTES_MAX) return place + 1;
    }
    return to;
  }

  /** Looks at the leaves [from, to) of a branch; true when one of them is chosen. */
  #group(branch: Uint8Array, from: number, to: number): boolean {
    const { boundary, wanted } = this.#options;
    this.#visits += to - from;
    const before = this.count;
    if (wanted === "loose" && this.#closeUp(branch, from, to)) return true;
    for (let place = from; place < to; place++) {
      const child = childAt(branch, place);
      if (child < boundary) continue;
      // A large page is the first in its slice, so that no other page takes the room found for it.
      if (this.#isFull || (wanted === "large" && this.count > 0)) {
        this.resume = keyAt(branch, place);
        break;
      }
      this.#move(child);
    }
    return this.count > before;
  }

  #move(id: number): void {
    const { store, boundary, wanted, isNearEnough } = this.#options;
    const leaf = this.#leaf(id);
    const pages = 1 + pageOverflow(leaf, 0);
    if (pages > 1 !== (wanted === "large")) return;
    if (pages > 1) {
      if (!store.aimBelow(pages, isNearEnough ? id : boundary)) {
        this.misfitPages += pages;
        return;
      }
      this.#isFull = true;
    }
    this.moves.add(id);
    this.count += 1;
    this.pages += pages;
  }

  /**
   * Whether the leaves [from, to) would fit into fewer pages; if so, all single ones are chosen.
   */
  #closeUp(branch: Uint8Array, from: number, to: number): boolean {
    const { fillBytes } = this.#options;
    const single: number[] = [];
    let needed = 0;
    let bytes = fillBytes;
    for (let place = from; place < to; place++) {
      const id = childAt(branch, place);
      const leaf = this.#leaf(id);
      if (pageOverflow(leaf, 0) > 0) {
        bytes = fillBytes;
        continue;
      }
      single.push(id);
      for (let i = 0; i < pageCount(leaf, 0); i++) {
        const element = elementAt(0, i);
        const pairBytes = leafKeyBytes(leaf, element) + leafValueBytes(leaf, element);
        const size = LeafBuilder.elementBytes(pairBytes);
        if (bytes + size > fillBytes) {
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
      leaf = copyOf(this.#options.store.once(id));
      this.leaves.set(id, leaf);
    }
    return leaf;
  }
}

function childAt(branch: Uint8Array, place: number): number {
  return branchChild(branch, elementAt(0, place));
}

function keyAt(branch: Uint8Array, place: number): Uint8Array {
  const element = elementAt(0, place);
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
