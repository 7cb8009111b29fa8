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
import { DEPTH_MAX, ENDLESS } from "./tree-cursor.ts";
import type { TreeRoot } from "./tree-cursor.ts";

/**
 * The last leaf is used again only for this many loads: a value read from it then has to stay valid
 * for as long again.
 */
const LEAF_LOADS_MAX = FRAME_LOADS_MIN / 2;
/**
 * Changes whose mains are this close are probably on one page, if values have some hundred bytes.
 */
const NEIGHBOURS = 8;
/** A batch of this many neighbours counts as a part of a list; so many leaves are read ahead. */
const LIST_CHANGES_MIN = 32;
const AHEAD_LEAVES = 15;
/** In place of a page number: the root is the only leaf. Also ends the leaves to read ahead. */
const ROOT_LEAF = -1;

/**
 * Finds changes in one tree of the `key` bucket that does not change; every read of a value does
 * this. It compares numbers instead of bytes, makes no objects, and begins at the leaf of the last
 * call, since neighbours are often read together. It relies on keys being revisions below 2^53 with
 * subs below 2^32, which is checked when the index is built.
 */
export class RevisionLookup {
  readonly #source: PageSource;
  readonly #root: TreeRoot;
  readonly #branches: RevisionBranches;
  #leaf: Uint8Array | null = null;
  #leafStart = 0;
  #leafCount = 0;
  /** Position of the element found last. */
  #place = 0;
  /** `loads` of the source when the leaf was read. */
  #loads = 0;
  readonly #page = newSpan();
  readonly #words = new LeafWords();
  /** The root, unless that is a leaf. */
  #top: RevisionBranch | null = null;
  /** How far below the root the lowest branches (twigs) are; -1 while that is not known. */
  #twigDepth = -1;
  readonly #found = newSpan();
  /** By revision of a batch: its twig, and its leaf. */
  readonly #twigs: (RevisionBranch | null)[] = [];
  readonly #leaves: number[] = [];
  /** What was read only to have it in the processor's cache; kept, or it would not be read. */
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
    if (this.#findInLastLeaf(main, sub)) return this.#show(out);
    const twig = this.#twigOf(main, sub);
    const leaf = twig === null ? ROOT_LEAF : twig.pageOf(twig.placeOf(main, sub));
    return this.#findAlone(leaf, main, sub, out);
  }

  /**
   * As `BackendReader.getChanges`. Finds all leaves first. Those that several revisions share, as
   * in a list, are read whole, and with one call where they lie side by side.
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
      if (end > i + 1) {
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
    let place = -1;
    for (let i = from; i < to; i++) {
      place += 1;
      if (place >= this.#leafCount || !words.isAt(place, mains[i]!, subs[i]!)) {
        place = this.#placeInLeaf(mains[i]!, subs[i]!);
        if (!this.#isAt(place, mains[i]!, subs[i]!)) return i;
      }
      const start = words.valueStart(place);
      bytes[i] = leaf;
      starts[i] = start;
      ends[i] = start + words.valueBytes(place);
    }
    this.#place = place;
    return to;
  }

  /** Fills `#leaves`. Each step is a loop of its own, so that its waits for memory overlap. */
  #findLeaves(batch: ChangeBatch): void {
    const { mains, subs, count } = batch;
    const twigs = this.#twigs;
    for (let i = 0; i < count; i++) {
      const isNeighbour = i > 0 && Math.abs(mains[i]! - mains[i - 1]!) <= NEIGHBOURS;
      twigs[i] = isNeighbour ? null : this.#twigOf(mains[i]!, subs[i]!);
    }
    let touched = 0;
    for (let i = 0; i < count; i++) touched += twigs[i]?.touch(mains[i]!, subs[i]!) ?? 0;
    this.touched = touched;
    let twig: RevisionBranch | null = null;
    let place = 0;
    for (let i = 0; i < count;) {
      twig = twigs[i] ?? this.#twigOf(mains[i]!, subs[i]!);
      place = twig === null ? 0 : twig.placeOf(mains[i]!, subs[i]!);
      const leaf = twig === null ? ROOT_LEAF : twig.pageOf(place);
      const end = twig === null ? count : twig.endOfRun(place, batch, i + 1);
      while (i < end) this.#leaves[i++] = leaf;
    }
    // A long list that goes through the leaves in order will probably go on so.
    let end = count;
    if (twig !== null && count >= LIST_CHANGES_MIN && twigs[count - 1] === null) {
      const last = Math.min(twig.count - 1, place + AHEAD_LEAVES);
      while (place < last) this.#leaves[end++] = twig.pageOf(++place);
    }
    this.#leaves[end] = ROOT_LEAF;
  }

  /** Reads no more of `leaf` than the one value needs, if that can be done. */
  #findAlone(leaf: number, main: number, sub: number, out: ByteSpan): boolean {
    if (leaf !== ROOT_LEAF && this.#source.glimpse(leaf, main, sub, out)) return true;
    this.#enter(leaf);
    this.#place += 1;
    if (this.#isAt(this.#place, main, sub)) return this.#show(out);
    this.#place = this.#placeInLeaf(main, sub);
    return this.#isAt(this.#place, main, sub) && this.#show(out);
  }

  /** Sets `out` to the value that was found last. */
  #show(out: ByteSpan): true {
    const bytes = this.#leaf!;
    const element = elementAt(this.#leafStart, this.#place);
    const start = leafKeyStart(bytes, element) + leafKeyBytes(bytes, element);
    out.bytes = bytes;
    out.start = start;
    out.end = start + leafValueBytes(bytes, element);
    return true;
  }

  #findInLastLeaf(main: number, sub: number): boolean {
    if (this.#leaf === null || this.#source.loads - this.#loads > LEAF_LOADS_MAX) return false;
    if (this.#isAt(this.#place + 1, main, sub)) {
      this.#place += 1;
      return true;
    }
    return this.#isAt(this.#place, main, sub);
  }

  #isAt(place: number, main: number, sub: number): boolean {
    if (place >= this.#leafCount) return false;
    const leaf = this.#leaf!;
    const key = leafKeyStart(leaf, elementAt(this.#leafStart, place));
    return compareRevision(leaf, key, main, sub) === 0;
  }

  /** The branch that has the leaf of (main, sub) as a child; null when the root is a leaf. */
  #twigOf(main: number, sub: number): RevisionBranch | null {
    const root = this.#root;
    if (!("page" in root)) return null;
    let branch = (this.#top ??= this.#branchAt(root.page));
    if (branch === null) return null;
    for (let depth = 0; depth <= DEPTH_MAX; depth++) {
      // All leaves are equally deep: to ask the branch would be a wait for memory.
      if (depth === this.#twigDepth) return branch;
      const place = branch.placeOf(main, sub);
      const next: RevisionBranch | null = branch.hasLeaves
        ? null
        : (branch.branches[place] ??= this.#branchAt(branch.pageOf(place)));
      if (next === null) {
        branch.hasLeaves = true;
        this.#twigDepth = depth;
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
    const page = this.#page;
    this.#source.brief(id, page);
    const isBranch = pageFlags(page.bytes, page.start) === PageFlag.branch;
    return isBranch ? this.#branches.add(id, page) : null;
  }

  /** Reads `leaf` whole, and goes before its first element. */
  #enter(leaf: number): void {
    const root = this.#root;
    if ("page" in root) this.#source.brief(leaf === ROOT_LEAF ? root.page : leaf, this.#page);
    const { bytes, start } = "page" in root ? this.#page : root;
    this.#loads = this.#source.loads;
    this.#leaf = bytes;
    this.#leafStart = start;
    this.#leafCount = pageCount(bytes, start);
    this.#place = -1;
  }

  /** Position of the first element ≥ (main, sub). */
  #placeInLeaf(main: number, sub: number): number {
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
