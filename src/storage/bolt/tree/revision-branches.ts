import type { ByteSpan } from "../../../base/span.ts";
import type { ChangeBatch } from "../../backend/backend.ts";
import { branchChild, branchKeyStart, elementAt, pageCount } from "../pages/format.ts";
import { mainAt, subAt } from "../pages/revision-key.ts";

/**
 * Most children of all branches that are cached: enough for a key bucket of 20 GiB. A child takes
 * 40 bytes.
 */
const CHILDREN_MAX = 5_000_000;

/** If the first guess is wrong, the right child is usually next to it. */
const NEIGHBOUR_TRIES = 3;

/** Numbers for each child: its main, then these. */
const CHILD_WORDS = 3;
const SUB = 1;
const PAGE = 2;

/** A branch page of the `key` bucket, decoded: the revisions at which its children begin. */
export class RevisionBranch {
  readonly count: number;
  /** True when its children are leaves; known once one was read. */
  hasLeaves = false;
  /**
   * Its children, as far as lookups have visited them. It is safe to keep them here: the page of a
   * child is never used for anything else before this page is.
   */
  readonly branches: (RevisionBranch | null)[] = [];
  /** Main, sub and page number of each child, side by side: a lookup waits for memory once. */
  readonly #children: Float64Array;
  /** For `#guess`: the part of a main that a sub counts as, the first child's position, */
  readonly #subWeight: number;
  readonly #first: number;
  /** and the children for each main. */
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

  /** Page number of the child at `place`. */
  pageOf(place: number): number {
    return this.#children[CHILD_WORDS * place + PAGE]! >>> 0;
  }

  /** Reads the memory that `placeOf` will probably need; the result means nothing. */
  touch(main: number, sub: number): number {
    const at = CHILD_WORDS * this.#guess(main, sub);
    const children = this.#children;
    return children[at]! + children[Math.min(at + CHILD_WORDS + SUB, children.length - 1)]!;
  }

  /**
   * The first revision of `batch`, from `from` on, that does not belong to the child at `place`;
   * its count when all do. None belongs to the last child, whose end is unknown.
   */
  endOfRun(place: number, { mains, subs, count }: ChangeBatch, from: number): number {
    if (place + 1 >= this.count) return from;
    const children = this.#children;
    const at = CHILD_WORDS * place;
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
  placeOf(main: number, sub: number): number {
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

  #beginsBy(place: number, main: number, sub: number): boolean {
    const there = this.#children[CHILD_WORDS * place]!;
    return there < main || (there === main && this.#children[CHILD_WORDS * place + SUB]! <= sub);
  }

  #positionOf(place: number): number {
    const at = CHILD_WORDS * place;
    return this.#children[at]! + this.#children[at + SUB]! * this.#subWeight;
  }

  /**
   * Where the child for (main, sub) probably is. Revisions have few gaps, so the first look is
   * mostly right, and each look is a wait for memory.
   */
  #guess(main: number, sub: number): number {
    const place = (main + sub * this.#subWeight - this.#first) * this.#density;
    return place <= 0 ? 0 : place >= this.count ? this.count - 1 : place | 0;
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
    // The whole cache is emptied: what is in use comes back with the next lookups.
    if (this.#children > CHILDREN_MAX) this.#branches.clear();
    if (this.#branches.size === 0) this.#children = 0;
    this.#branches.set(id, branch);
    this.#children += branch.count;
    return branch;
  }

  /** To be called when page `id` gets other contents. */
  drop(id: number): void {
    const branch = this.#branches.get(id);
    if (branch === undefined) return;
    this.#branches.delete(id);
    this.#children -= branch.count;
  }
}
