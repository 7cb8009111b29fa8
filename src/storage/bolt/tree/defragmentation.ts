import { CUT_BYTES_MAX } from "../pages/file-length.ts";
import type { TreePages } from "../pages/page-builder.ts";
import type { PageStore } from "../pages/page-store.ts";
import { PagePrescan, type PageRange, type PrescanOptions } from "./page-prescan.ts";
import type { Rework } from "./tree-writer.ts";

/** Pages that one commit moves: a MiB, which the disk can write between two syncs of the log. */
const COMMIT_PAGES_MAX = 256;
/** The same in a hurry. The syncs take most of the time of a smaller commit. */
const HURRIED_COMMIT_PAGES_MAX = 1024;
/**
 * Pages rewritten and leaves visited per slice: under half a millisecond. A small database uses
 * smaller slices, because a slice's working space remains in the file at the end.
 */
const SLICE_PAGES = { min: 4, max: 32, part: 8 } as const;
const SLICE_VISITS_MAX = 256;
/** Each slice rewrites its branches, so in a hurry it moves up to this many pages more: 2 ms. */
const HURRIED_PAGES_MORE = 96;
/**
 * Free pages that a slice does not use: for the branches above its leaves, and for other writes.
 */
const RESERVE_PAGES = { min: 8, max: 48, part: 4 } as const;
/** One page per this many used pages is left free for later commits. */
const SPARE_PART = 128;
/** Up to this many used pages, the working space is a large part of the file and is reclaimed. */
const PACKED_PAGES_MAX = 64;
/** Free pages that packing leaves: for new copies of a branch and of the root bucket. */
const PACKED_SPARE_PAGES = 2;
/** Commits after the last move: one frees the tail, two update the meta pages, one truncates. */
const SETTLE_COMMITS = 4;
/** Extra commits allowed because concurrent writes may grow the file. */
const SETTLE_COMMITS_MORE = 4;

/**
 * The passes, in order. The boundary is the target end of the file.
 * - "large" moves multi-page leaves below the boundary, while long free runs still exist.
 * - "loose" moves the other pages and merges underfull leaves.
 * - "vacate" clears the area just below the boundary for large leaves that did not fit.
 * - "fill" moves those leaves as far forward as possible.
 * - "single" moves the remaining pages, including those that concurrent writes added.
 * - "packLarge" and "packSingle" reclaim the working space of those passes, in a small database.
 */
const PASSES = [
  "large",
  "loose",
  "large",
  "vacate",
  "fill",
  "single",
  "fill",
  "single",
  "packLarge",
  "packSingle",
  "packLarge",
  "packSingle",
] as const;
/**
 * Gaps that are shorter than the leaves behind them survive those passes. The file is then repacked
 * from the front, one window at a time: "evict" moves all pages out of the window, which joins its
 * gaps, and the other two passes fill it from the end of the file.
 */
const REPACKING_PASSES = ["evict", "refill", "single"] as const;
/** The file is repacked while its gaps exceed one page in this many, beyond the working space. */
const GAPS_PART = 20;
/** The pages of a window, usually 16 MiB. The file may grow by that much meanwhile. */
const WINDOW_PAGES = 4096;
type Pass = (typeof PASSES)[number] | (typeof REPACKING_PASSES)[number];
/** The kind of pages that each pass rewrites. */
const WANTED: Readonly<Record<Pass, PrescanOptions["wanted"]>> = {
  large: "large",
  loose: "loose",
  vacate: "all",
  fill: "large",
  single: "all",
  packLarge: "large",
  packSingle: "all",
  evict: "all",
  refill: "large",
};
/** In these passes, a long leaf may move to any lower place, even one above the boundary. */
const NEARING_PASSES: readonly Pass[] = ["fill", "packLarge", "refill"];

/** What the caller of `step` has to do before the next call. */
export type DefragmentationState =
  /** Nothing. */
  | "working"
  /** Commit, and wait until that is durable. */
  | "commit"
  /** Wait: a reader still needs pages at the end of the file, or pages that are to be erased. */
  | "held"
  | "done";

/** The trees of a database, for moving their pages. */
export interface MovableTrees {
  readonly names: readonly string[];
  /** A tree's root page; null for an inline bucket. */
  rootPage(name: string): number | null;
  rework(name: string, rework: Rework, pages: TreePages): void;
  /** Makes the next commit write a meta page even when nothing else changes. */
  touch(): void;
}

/**
 * Shrinks the database file online, without a second copy. Pages near the end are copied to free
 * pages near the front, and underfull leaves are merged. These are ordinary copy-on-write changes
 * that become durable with a commit. Finally the free tail of the file is truncated.
 */
export class Defragmentation {
  /** True to work in larger slices and commits. It may be set at any time. */
  isHurried = false;
  /** True to leave no deleted data in the file. Set it before the first step. */
  erases = false;
  /** Multiplies the number of pages that one commit moves. It may be set at any time. */
  commitScale = 1;
  /** Whether the file may grow by so much. Repacking asks before each window. */
  mayGrow: (bytes: number) => boolean = () => true;
  readonly #store: PageStore;
  readonly #trees: MovableTrees;
  readonly #buffers: Uint8Array[] = [];
  #passes: readonly Pass[] = PASSES;
  #pass = -1;
  /** The window that is being repacked, or that was repacked last. */
  #window: PageRange = { start: 0, end: 0 };
  /** The end of the file when the work began. No window starts behind it, so repacking ends. */
  readonly #firstEnd: number;
  /** Where the pass is: the tree, and the key from which it continues. */
  #tree = 0;
  #from: Uint8Array | null = null;
  #boundary = 0;
  /** The boundary with working space. Only pinned pages beyond it are worth waiting for. */
  #tailStart = 0;
  /** Peak number of used pages in this pass, and the end page when the pass began. */
  #usedMax = 0;
  #endBefore = 0;
  #slicePages = 0;
  /** Free pages in front of the boundary that a slice needs. */
  #capacityPages = 0;
  /** Pages of large values that did not fit in the last "large" pass. */
  #misfitPages = 0;
  /** Pages moved since the last commit. */
  #moved = 0;
  /** True if a commit was already requested to free space for the next slice. */
  #isStuck = false;
  #settled = 0;
  #settleMax = 0;
  #isEnded = false;

  constructor(store: PageStore, trees: MovableTrees) {
    this.#store = store;
    this.#trees = trees;
    this.#firstEnd = store.endPage;
  }

  /** Does one slice of work, until `isOver` returns true. Call it between applied entries. */
  step(isOver: () => boolean): DefragmentationState {
    if (this.#isEnded) return "done";
    // A commit releases the pages that it has freed a little after it is durable.
    if (this.#store.release()) return "working";
    if (this.#pass < 0 && !this.#nextPass()) return this.#settle();
    this.#followGrowth();
    if (this.#pass >= this.#passes.length && !this.#nextWindow()) return this.#settle();
    // The commit after an eviction must stay out of the window too, so the floor falls only now.
    this.#store.floor = this.#passes[this.#pass] === "evict" ? this.#window.end : 0;
    return this.#slice(isOver);
  }

  /** Ends the work early; pages that were moved stay where they are. May be called twice. */
  end(): void {
    this.#isEnded = true;
    this.#store.floor = 0;
    this.#store.borrowedFrom = Infinity;
    this.#store.isShrinking = false;
    this.#store.stale = null;
  }

  /**
   * Raises the boundary by the pages that concurrent writes have added. Otherwise those writes
   * would use up the free pages needed to empty the tail. The boundary never passes the file's
   * former end, so the pass terminates at any write rate.
   */
  #followGrowth(): void {
    const grown = this.#store.usedPages - this.#usedMax;
    if (grown <= 0 || this.#boundary >= this.#endBefore) return;
    this.#usedMax += grown;
    this.#boundary = Math.min(this.#boundary + grown, this.#endBefore);
    this.#tailStart = Math.max(this.#tailStart, this.#boundary);
  }

  #slice(isOver: () => boolean): DefragmentationState {
    const trees = this.#trees;
    const name = trees.names[this.#tree];
    if (name === undefined) return this.#endPass();
    const wantedPages = this.#capacityPages + (this.isHurried ? HURRIED_PAGES_MORE : 0);
    const freePages = this.#store.freeBelow(this.#boundary, wantedPages);
    if (freePages < this.#capacityPages) return this.#awaitCapacity();
    this.#isStuck = false;
    const root = trees.rootPage(name);
    if (root === null) {
      this.#nextTree();
      return "working";
    }
    const pagesMax = this.#slicePages + freePages - this.#capacityPages;
    const prescan = new PagePrescan(this.#prescanOptions(pagesMax, isOver));
    prescan.run(root, this.#from);
    if (prescan.opens.size > 0 || prescan.count > 0) {
      trees.rework(name, prescan, this.#pagesOf(prescan));
      this.#moved += prescan.pages + prescan.opens.size;
    }
    this.#misfitPages += prescan.misfitPages;
    if (prescan.resume === null) this.#nextTree();
    else this.#from = prescan.resume;
    if (this.#moved < this.#commitPagesMax) return "working";
    this.#moved = 0;
    return "commit";
  }

  #prescanOptions(pagesMax: number, isOver: () => boolean): PrescanOptions {
    const pass = this.#passes[this.#pass]!;
    return {
      store: this.#store,
      boundary: this.#boundary,
      evicted: pass === "evict" ? this.#window : null,
      wanted: WANTED[pass],
      isNearEnough: NEARING_PASSES.includes(pass),
      pagesMax,
      buffers: this.#buffers,
      visitsMax: SLICE_VISITS_MAX,
      isOver: () => !this.isHurried && isOver(),
    };
  }

  /** Page access for the tree writer that reuses the leaves read by the prescan. */
  #pagesOf({ leaves }: PagePrescan): TreePages {
    const store = this.#store;
    return {
      pageBytes: store.pageBytes,
      longLeaves: store.longLeaves,
      page: (id) => leaves.get(id) ?? store.page(id),
      newPage: (bytes) => store.newPage(bytes),
      free: (id, count) => store.free(id, count),
    };
  }

  /**
   * Requests a commit, which makes the old copies of moved pages reusable. If the previous commit
   * did not help, a reader pins them, and the pass ends.
   */
  #awaitCapacity(): DefragmentationState {
    if (this.#isStuck) {
      this.#isStuck = false;
      return this.#endPass();
    }
    this.#isStuck = true;
    this.#moved = 0;
    return "commit";
  }

  #nextTree(): void {
    this.#tree += 1;
    this.#from = null;
  }

  #endPass(): DefragmentationState {
    this.#moved = 0;
    this.#nextPass();
    // Commit, so that the next pass can use the pages freed by this one.
    return "commit";
  }

  /** Begins the next pass that has something to do; false when there is none. */
  #nextPass(): boolean {
    const store = this.#store;
    this.#tree = 0;
    this.#from = null;
    while (++this.#pass < this.#passes.length) {
      const used = store.usedPages;
      this.#usedMax = used;
      this.#endBefore = store.endPage;
      this.#slicePages = partOf(used, SLICE_PAGES);
      this.#capacityPages = this.#slicePages + partOf(used, RESERVE_PAGES);
      this.#boundary = used + Math.ceil(used / SPARE_PART) + this.#capacityPages;
      this.#tailStart = this.#boundary;
      if (this.#isWanted(this.#passes[this.#pass]!)) return true;
    }
    return false;
  }

  /** Begins to repack the next window. Returns false if that is not needed, or not possible. */
  #nextWindow(): boolean {
    const store = this.#store;
    // Under a reader, the evicted pages would not become free.
    if (this.#settled > 0 || store.isPinned) return false;
    const usedEnd = store.startOfFreeRun(store.endPage);
    const gapsMax = this.#tailStart - this.#usedMax + store.usedPages / GAPS_PART;
    if (store.freeBelow(usedEnd, gapsMax + 1) <= gapsMax) return false;
    const doneEnd = this.#window.end;
    if (doneEnd >= Math.min(usedEnd, this.#firstEnd)) return false;
    const end = Math.min(doneEnd + WINDOW_PAGES, usedEnd);
    // Beside the evicted pages, concurrent writes go behind the window, so ask for twice its size.
    if (!this.mayGrow(2 * (end - doneEnd) * store.pageBytes)) return false;
    store.borrowedFrom = Math.min(store.borrowedFrom, store.endPage);
    this.#window = { start: doneEnd, end };
    this.#passes = REPACKING_PASSES;
    this.#pass = -1;
    return this.#nextPass();
  }

  /** Whether the pass has something to do. */
  #isWanted(pass: Pass): boolean {
    if (pass === "loose" || pass === "refill") return true;
    if (pass === "packLarge" || pass === "packSingle") {
      if (this.#usedMax > PACKED_PAGES_MAX) return false;
      this.#capacityPages = PACKED_SPARE_PAGES;
      this.#boundary = this.#usedMax + PACKED_SPARE_PAGES;
    }
    if (pass === "large") this.#misfitPages = 0;
    if ((pass === "vacate" || pass === "fill") && this.#misfitPages === 0) return false;
    // Leave one slice's working space below the area to be vacated.
    if (pass === "vacate") this.#boundary += this.#capacityPages - this.#misfitPages;
    return this.#store.endPage > this.#boundary;
  }

  /** Commits until the end of the file is cut off. */
  #settle(): DefragmentationState {
    const store = this.#store;
    const excess = store.fileBytes - store.endPage * store.pageBytes;
    if (this.#settled === 0) store.isShrinking = true;
    // The commits that follow replace both meta pages, so neither leads to a page that is zeroed.
    if (this.#settled === 0 && this.erases) store.markStale();
    if (this.#settled >= SETTLE_COMMITS) {
      if (store.isHeldFrom(this.#tailStart)) return "held";
      this.#settleMax ||= this.#settled + Math.ceil(excess / CUT_BYTES_MAX) + SETTLE_COMMITS_MORE;
      if (excess <= 0 || this.#settled >= this.#settleMax) return this.#erase();
    }
    this.#settled += 1;
    this.#trees.touch();
    return "commit";
  }

  /** Zeroes the stale pages as they become free, and then ends the work. */
  #erase(): DefragmentationState {
    const store = this.#store;
    if (store.stale === null) {
      this.end();
      return "done";
    }
    // Another writer may have overwritten the last one, so one more commit has to be durable.
    if (store.stale.isEmpty) store.stale = null;
    else if (!store.zeroStale(this.#commitPagesMax) && store.isPinned) return "held";
    this.#trees.touch();
    return "commit";
  }

  get #commitPagesMax(): number {
    return (this.isHurried ? HURRIED_COMMIT_PAGES_MAX : COMMIT_PAGES_MAX) * this.commitScale;
  }
}

function partOf(
  pages: number,
  { min, max, part }: { readonly min: number; readonly max: number; readonly part: number },
): number {
  return Math.min(max, Math.max(min, Math.ceil(pages / part)));
}
