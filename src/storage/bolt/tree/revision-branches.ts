import type { ByteSpan } from "../../../base/span.ts";
import type { ChangeBatch } from "../../backend/backend.ts";
import { branchChild, branchKeyStart, elementAt, pageCount } from "../pages/format.ts";
import { mainAt, subAt } from "../pages/revision-key.ts";

/** Limit on the children of all cached branches, 40 bytes each. Covers a 20 GiB `key` bucket. */
const CHILDREN_MAX = 5_000_000;

/** If the first guess is wrong, the right child is usually next to it. */
const NEIGHBOUR_TRIES = 3;

/** Each child takes three numbers: main revision, sub revision and page id. */
const CHILD_WORDS = 3;
const SUB = 1;
const PAGE = 2;

/** A branch page of the `key` bucket, decoded: the revisions at which its children begin. */
export class RevisionBranch {
  readonly count: number;
  /** True when its children are leaves; known once one was read. */
  hasLeaves = false;
  /**
   * Child branches that lookups have visited. They cannot go stale, because a child's page is never
   * reused before its parent's.
   */
  readonly branches: (RevisionBranch | null)[] = [];
  /** Main, sub and page id of each child, interleaved so that a lookup has one CPU cache miss. */
  readonly #children: Float64Array;
  /** For interpolation: the weight of a sub revision, and the first child's weighted revision. */
  readonly #subWeight: number;
  readonly #first: number;
  /** Children per main revision. */
  readonly #density: number;

  /** Decodes a branch page that was checked; `start`: where it begins. */
  constructor({ bytes: page, start }: ByteSpan) {
    const count = pageCount(page, start);
    const children = new Float64Array(CHILD_WORDS * count);
    let subMax = 0;
    for (let i = 0; i < count; i++) {
      const element = elementAt(start, i);
      const key = branchKeyStart(page, element);
      children[CHILD_WORDS * i] = mainAt(page, key);
      children[CHILD_WORDS * i + SUB] = subAt(page, key);
      children[CHILD_WORDS * i + PAGE] = branchChild(page, element);
      subMax = Math.max(subMax, subAt(page, key));
      this.branches.push(null);
    }
    this.count = count;
    this.#children = children;
    this.#subWeight = 1 / (subMax + 1);
    this.#first = this.#positionOf(0);
    const width = this.#positionOf(count - 1) - this.#first;
    this.#density = width > 0 ? (count - 1) / width : 0;
  }

  /** Page number of the child at `index`. */
  pageOf(index: number): number {
    return this.#children[CHILD_WORDS * index + PAGE]! >>> 0;
  }

  /** Warms the CPU cache for `indexOf`. The return value is meaningless. */
  touch(main: number, sub: number): number {
    const at = CHILD_WORDS * this.#guess(main, sub);
    const children = this.#children;
    return children[at]! + children[Math.min(at + CHILD_WORDS + SUB, children.length - 1)]!;
  }

  /**
   * Returns the first position ≥ `from` in the batch whose revision is outside child `index`, or
   * the batch's count. Returns `from` for the last child, whose upper bound is unknown.
   */
  endOfRun(index: number, { mains, subs, count }: ChangeBatch, from: number): number {
    if (index + 1 >= this.count) return from;
    const children = this.#children;
    const at = CHILD_WORDS * index;
    const firstMain = children[at]!;
    const firstSub = children[at + SUB]!;
    const endMain = children[at + CHILD_WORDS]!;
    const endSub = children[at + CHILD_WORDS + SUB]!;
    for (let i = from; i < count; i++) {
      const main = mains[i]!;
      if (main < firstMain || (main === firstMain && subs[i]! < firstSub)) return i;
      if (main > endMain || (main === endMain && subs[i]! >= endSub)) return i;
    }
    return count;
  }

  /** Position of the last child that begins at or below (main, sub); 0 when all are above. */
  indexOf(main: number, sub: number): number {
    let low = 0;
    let high = this.count;
    let middle = this.#guess(main, sub);
    for (let tries = 0; low < high; tries++) {
      if (this.#beginsBy(middle, main, sub)) {
        low = middle + 1;
        middle = tries < NEIGHBOUR_TRIES && low < high ? low : (low + high) >>> 1;
      } else {
        high = middle;
        middle = tries < NEIGHBOUR_TRIES && low < high ? high - 1 : (low + high) >>> 1;
      }
    }
    return low > 0 ? low - 1 : 0;
  }

  #beginsBy(index: number, main: number, sub: number): boolean {
    const there = this.#children[CHILD_WORDS * index]!;
    return there < main || (there === main && this.#children[CHILD_WORDS * index + SUB]! <= sub);
  }

  #positionOf(index: number): number {
    const at = CHILD_WORDS * index;
    return this.#children[at]! + this.#children[at + SUB]! * this.#subWeight;
  }

  /**
   * Estimates the child's index by interpolation. Revisions are dense, so the first probe is
   * usually right, which saves CPU cache misses.
   */
  #guess(main: number, sub: number): number {
    const index = (main + sub * this.#subWeight - this.#first) * this.#density;
    return index <= 0 ? 0 : index >= this.count ? this.count - 1 : index | 0;
  }
}

/**
 * A cache of decoded branch pages of the `key` bucket, by page number. Each lookup goes through
 * three or four, and reading them as bytes would take half of its time.
 */
export class RevisionBranches {
  readonly #branches = new Map<number, RevisionBranch>();
  #children = 0;

  get(id: number): RevisionBranch | undefined {
    return this.#branches.get(id);
  }

  /** Decodes and caches branch page `id`. */
  add(id: number, page: ByteSpan): RevisionBranch {
    const branch = new RevisionBranch(page);
    // Evict everything. Later lookups reload the branches that are in use.
    if (this.#children > CHILDREN_MAX) this.#branches.clear();
    if (this.#branches.size === 0) this.#children = 0;
    this.#branches.set(id, branch);
    this.#children += branch.count;
    return branch;
  }

  /** Invalidates page `id`. Call it when the page is reused. */
  drop(id: number): void {
    const branch = this.#branches.get(id);
    if (branch === undefined) return;
    this.#branches.delete(id);
    this.#children -= branch.count;
  }
}
