import { CUT_BYTES_MAX } from "../pages/file-length.ts";
import type { TreePages } from "../pages/page-builder.ts";
import type { PageStore } from "../pages/page-store.ts";
import { PagePrescan, type PrescanOptions } from "./page-prescan.ts";
import { fillOf, type Rework } from "./tree-writer.ts";

/** Pages that one commit moves: a MiB, which the disk can write between two syncs of the log. */
const COMMIT_PAGES_MAX = 256;
/**
 * Pages that one slice writes anew, and leaves that it looks at: below half a millisecond. A small
 * database gets smaller slices, as the room that they need stays free in the end.
 */
const SLICE_PAGES = { min: 4, max: 32, part: 8 } as const;
const SLICE_VISITS_MAX = 256;
/**
 * Free pages that a slice does not use: for the branches above its leaves, and for other writes.
 */
const RESERVE_PAGES = { min: 8, max: 48, part: 4 } as const;
/** One in this many of the pages in use is left free: the next commits need room. */
const SPARE_PART = 128;
/**
 * Commits after the last move: one that frees the end, one for each of the two meta pages, and one
 * that cuts the file.
 */
const SETTLE_COMMITS = 4;
/** Some more commits, as other writes may make the file grow meanwhile. */
const SETTLE_COMMITS_MORE = 4;

/**
 * The passes, in order. The boundary is where the pages should end. Large values are moved first,
 * while there are long runs of free pages. If some find none, single pages in front of the boundary
 * are moved away to make room; values that still do not fit go as near as possible. The last pass
 * moves what other writes have put behind the boundary meanwhile.
 */
const PASSES = ["large", "loose", "large", "room", "fill", "single", "fill", "single"] as const;
type Pass = (typeof PASSES)[number];
/** The kind of pages that each pass writes anew. */
const WANTED: Readonly<Record<Pass, PrescanOptions["wanted"]>> = {
  large: "large",
  loose: "loose",
  room: "single",
  fill: "large",
  single: "single",
};

/** What the caller of `step` has to do before the next call. */
export type DefragmentationState =
  /** Nothing. */
  | "working"
  /** Commit, and wait until that is durable. */
  | "commit"
  /** Wait: a reader still needs pages at the end of the file. */
  | "held"
  | "done";

/** The trees of a database, for moving their pages. */
export interface MovableTrees {
  readonly names: readonly string[];
  /** Root page of a tree; null for one that is stored within its parent's page. */
  rootPage(name: string): number | null;
  /** True for the tree whose new keys are always the highest. */
  isRising(name: string): boolean;
  rework(name: string, rework: Rework, pages: TreePages): void;
  /** Makes the next commit write a meta page even when nothing else changes. */
  touch(): void;
}

/**
 * Makes a database file shorter while it is in use, without a second copy. Pages at its end are
 * written anew to free places nearer to its front. That is a change like any other: it becomes
 * durable with its commit, and the old pages stay until then. Leaves with much free room are
 * joined. In the end the last pages are free, and cut off.
 */
export class Defragmentation {
  readonly #store: PageStore;
  readonly #trees: MovableTrees;
  #pass = -1;
  /** Where the pass is: the tree, and the key from which it continues. */
  #tree = 0;
  #from: Uint8Array | null = null;
  #boundary = 0;
  /** Most pages that were in use during this pass, and where the file ended at its beginning. */
  #usedMax = 0;
  #endBefore = 0;
  #slicePages = 0;
  /** Free pages in front of the boundary that a slice needs. */
  #capacityPages = 0;
  readonly #fillBytes: { readonly rising: number; readonly other: number };
  /** Pages of large values for which the last pass "large" found no room. */
  #misfitPages = 0;
  /** Pages moved since the last commit. */
  #moved = 0;
  /** True after a commit that was to free room for the next slice. */
  #isStuck = false;
  #settled = 0;
  #settleMax = 0;
  #isEnded = false;

  constructor(store: PageStore, trees: MovableTrees) {
    this.#store = store;
    this.#trees = trees;
    const { pageBytes } = store;
    const fillBytes = (isRising: boolean): number => Math.floor(pageBytes * fillOf(isRising));
    this.#fillBytes = { rising: fillBytes(true), other: fillBytes(false) };
    store.isFrontFirst = true;
  }

  /**
   * Does a slice of the work, to be called between entries; it stops when `isOver` returns true.
   * After "done" there is nothing more to do.
   */
  step(isOver: () => boolean): DefragmentationState {
    if (this.#isEnded) return "done";
    if (this.#pass < 0 && !this.#nextPass()) return this.#settle();
    this.#followGrowth();
    if (this.#pass >= PASSES.length) return this.#settle();
    return this.#slice(isOver);
  }

  /** Ends the work early; pages that were moved stay where they are. May be called twice. */
  end(): void {
    this.#isEnded = true;
    this.#store.isFrontFirst = false;
    this.#store.isTight = false;
  }

  /**
   * Moves the boundary back by what other writes have added. They take the free pages at the front,
   * and none would be left for the last pages, which keep the file long. Never beyond the file's
   * former end, so that a pass ends however fast they come.
   */
  #followGrowth(): void {
    const grown = this.#store.usedPages - this.#usedMax;
    if (grown <= 0 || this.#boundary >= this.#endBefore) return;
    this.#usedMax += grown;
    this.#boundary = Math.min(this.#boundary + grown, this.#endBefore);
  }

  #slice(isOver: () => boolean): DefragmentationState {
    const trees = this.#trees;
    const name = trees.names[this.#tree];
    if (name === undefined) return this.#endPass();
    const room = this.#store.freeBelow(this.#boundary, this.#capacityPages);
    if (room < this.#capacityPages) return this.#awaitCapacity();
    this.#isStuck = false;
    const root = trees.rootPage(name);
    if (root === null) {
      this.#nextTree();
      return "working";
    }
    const prescan = new PagePrescan(this.#prescanOptions(name, isOver));
    prescan.run(root, this.#from);
    this.#misfitPages += prescan.misfitPages;
    if (prescan.opens.size > 0 || prescan.moves.size > 0) {
      trees.rework(name, prescan, this.#pagesOf(prescan));
      this.#moved += prescan.pages + prescan.opens.size;
    }
    if (prescan.resume === null) this.#nextTree();
    else this.#from = prescan.resume;
    if (this.#moved < COMMIT_PAGES_MAX) return "working";
    this.#moved = 0;
    return "commit";
  }

  #prescanOptions(name: string, isOver: () => boolean): PrescanOptions {
    const { rising, other } = this.#fillBytes;
    return {
      store: this.#store,
      boundary: this.#boundary,
      wanted: WANTED[PASSES[this.#pass]!],
      isNearEnough: PASSES[this.#pass] === "fill",
      fillBytes: this.#trees.isRising(name) ? rising : other,
      pagesMax: this.#slicePages,
      visitsMax: SLICE_VISITS_MAX,
      isOver,
    };
  }

  /**
   * The pages for the tree writer. It uses the leaves that the survey has read, and caches none.
   */
  #pagesOf({ leaves }: PagePrescan): TreePages {
    const store = this.#store;
    return {
      pageBytes: store.pageBytes,
      page: (id) => leaves.get(id) ?? store.page(id),
      newPage: (bytes) => store.newPage(bytes),
      free: (id, count) => store.free(id, count),
    };
  }

  /**
   * Moved pages free their old places when the commit is durable, so this asks for one. If that did
   * not help, a reader still needs them, and the pass ends.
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
    // The pages that this pass has freed are room for the next one.
    return "commit";
  }

  /** Begins the next pass that has something to do; false when there is none. */
  #nextPass(): boolean {
    const store = this.#store;
    this.#tree = 0;
    this.#from = null;
    while (++this.#pass < PASSES.length) {
      const used = store.usedPages;
      this.#usedMax = used;
      this.#endBefore = store.endPage;
      this.#slicePages = partOf(used, SLICE_PAGES);
      this.#capacityPages = this.#slicePages + partOf(used, RESERVE_PAGES);
      this.#boundary = used + Math.ceil(used / SPARE_PART) + this.#capacityPages;
      if (this.#isWanted(PASSES[this.#pass]!)) return true;
    }
    return false;
  }

  /** Whether the pass has something to do. */
  #isWanted(pass: Pass): boolean {
    if (pass === "loose") return true;
    if (pass === "large") this.#misfitPages = 0;
    if ((pass === "room" || pass === "fill") && this.#misfitPages === 0) return false;
    // There must be room for a slice in front of the part that is to become free.
    if (pass === "room") this.#boundary += this.#capacityPages - this.#misfitPages;
    return this.#store.endPage > this.#boundary;
  }

  /** Commits until the end of the file is cut off. */
  #settle(): DefragmentationState {
    const store = this.#store;
    const excess = store.fileBytes - store.endPage * store.pageBytes;
    if (this.#settled === 0) store.isTight = true;
    if (this.#settled >= SETTLE_COMMITS) {
      if (store.isHeldFrom(this.#boundary)) return "held";
      this.#settleMax ||= this.#settled + Math.ceil(excess / CUT_BYTES_MAX) + SETTLE_COMMITS_MORE;
      if (excess <= 0 || this.#settled >= this.#settleMax) {
        this.end();
        return "done";
      }
    }
    this.#settled += 1;
    this.#trees.touch();
    return "commit";
  }
}

function partOf(
  pages: number,
  { min, max, part }: { readonly min: number; readonly max: number; readonly part: number },
): number {
  return Math.min(max, Math.max(min, Math.ceil(pages / part)));
}
