import { inOneGo, type Sliced } from "../../../base/sliced.ts";
import type { ByteSpan } from "../../../base/span.ts";
import { byteText } from "../../../base/text.ts";
import { BoltError, unlessDamaged } from "./error.ts";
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
  META_PAGES,
  NO_PAGE,
  pageCount,
  PageFlag,
  pageFlags,
  pageId,
  pageOverflow,
  readU32,
} from "./format.ts";
import { readFreeList } from "./free-list.ts";
import type { PageFile } from "./page-file.ts";

/** Pages that are checked between two pauses: about half a millisecond. */
const PAUSE_PAGES = 64;
/** Maximum number of problems reported, to keep the output readable. */
const PROBLEMS_MAX = 100;

/** What a page is used for. */
const Use = { none: 0, tree: 1, free: 2, own: 3 } as const;

/** What a check found. */
export interface CheckReport {
  /** Empty if the file is intact. */
  readonly problems: readonly string[];
  /** The page of the first problem; NO_PAGE when there is none. */
  readonly problemPage: number;
  /** Page counts: total, in trees (including overflow pages), and reusable. */
  readonly pages: number;
  readonly treePages: number;
  readonly freePages: number;
  /** Key-value pairs in all buckets. */
  readonly pairs: number;
  /** Whether a page belongs to a tree. */
  readonly isTreePage: (id: number) => boolean;
}

/** Gets the leaves of one bucket during a check. */
export interface LeafVisitor {
  readonly bucket: string;
  /**
   * Called in key order with each validated leaf, which begins at `bytes[start]` and is valid only
   * during the call. Returns a problem with its contents, or null.
   */
  leaf(bytes: Uint8Array, start: number): string | null;
}

/** Keys that a subtree may have: from `low` (inclusive) to `high` (exclusive); null: no limit. */
interface Bounds {
  readonly low: ByteSpan | null;
  readonly high: ByteSpan | null;
}

const NO_BOUNDS: Bounds = { low: null, high: null };

/**
 * Performs bbolt's consistency check, reading each page once. Every tree page must be well-formed,
 * reachable exactly once, within its parent's key range, and not free. If a freelist is stored, it
 * and the trees must cover the file. In addition, all leaves of a tree must have the same depth,
 * which our lookups and writer rely on.
 */
export function checkDatabase(file: PageFile): CheckReport {
  return inOneGo(checkingDatabase(file, null));
}

/** The sliced form of `checkDatabase`. `visitor` receives leaves until the first problem. */
export function checkingDatabase(file: PageFile, visitor: LeafVisitor | null): Sliced<CheckReport> {
  return new Check(file, visitor).run();
}

class Check {
  readonly #file: PageFile;
  readonly #buffer = { bytes: new Uint8Array(0) };
  readonly #visitor: LeafVisitor | null;
  readonly #uses: Uint8Array;
  readonly #problems: string[] = [];
  /** True within the bucket of the visitor. */
  #isVisited = false;
  /** How many buckets the present page is nested in. */
  #depth = 0;
  #pagesUntilPause = PAUSE_PAGES;
  #problemPage = NO_PAGE;
  #treePages = 0;
  #pairs = 0;

  constructor(file: PageFile, visitor: LeafVisitor | null) {
    this.#file = file;
    this.#visitor = visitor;
    this.#uses = new Uint8Array(file.meta.endPage);
    this.#uses.fill(Use.own, 0, META_PAGES);
  }

  *run(): Sliced<CheckReport> {
    const { rootPage, freeListPage, endPage } = this.#file.meta;
    const hasList = freeListPage !== NO_PAGE;
    if (hasList) this.#readFreeList(freeListPage);
    yield* this.#tree(rootPage);
    let freePages = 0;
    for (let id = 0; id < endPage; id++) {
      const use = this.#uses[id];
      if (use === Use.free || (use === Use.none && !hasList)) freePages += 1;
      else if (use === Use.none) this.#report(id, "is neither reachable nor free");
    }
    return {
      problems: this.#problems,
      problemPage: this.#problemPage,
      pages: endPage,
      treePages: this.#treePages,
      freePages,
      pairs: this.#pairs,
      isTreePage: (id) => this.#uses[id] === Use.tree,
    };
  }

  #readFreeList(page: number): void {
    const bytes = this.#file.readRaw(page);
    if (pageFlags(bytes, 0) !== PageFlag.freeList) {
      this.#report(page, "is not the list of free pages that it should be");
      return;
    }
    for (let i = 0; i <= pageOverflow(bytes, 0); i++) this.#uses[page + i] = Use.own;
    const free = readFreeList(bytes);
    if (free === null) this.#report(page, "is a list of free pages out of order");
    for (const id of free ?? []) {
      if (id >= this.#uses.length) this.#report(id, "is listed as free and does not exist");
      else if (this.#uses[id] === Use.own) this.#report(id, "is listed as free and in use");
      else this.#uses[id] = Use.free;
    }
  }

  /** Reads and validates tree page `id`. Reports a problem and returns null if it is invalid. */
  #enter(id: number): Uint8Array | null {
    if (this.#problems.length >= PROBLEMS_MAX) return null;
    const use = this.#uses[id];
    if (use === Use.tree) this.#report(id, "is reached twice");
    else if (use === Use.free) this.#report(id, "is reached and free");
    else if (use !== Use.none) this.#report(id, "is no page of a tree");
    if (use !== Use.none) return null;
    const bytes = this.#read(id);
    if (bytes === null) return null;
    for (let i = 0; i <= pageOverflow(bytes, 0); i++) this.#take(id + i);
    return bytes;
  }

  #read(id: number): Uint8Array | null {
    // Only a checkpoint can have brought this outline. The values are verified when they are read.
    const outline = this.#file.outlines?.get(id) ?? null;
    if (outline?.hasChecksums === true) {
      // The file reports the leaf again if it is still damaged. The outline has its keys.
      if (outline.isSuspect) unlessDamaged(() => this.#file.readUncached(id, this.#buffer));
      return outline.keysPage(this.#buffer);
    }
    try {
      const bytes = this.#file.viewRaw(id, this.#buffer);
      const problem = this.#file.problem(id, bytes);
      if (problem === null) return isPlainLeaf(bytes) ? bytes : bytes.slice();
      if (this.#file.acceptKeys(id, bytes)) return bytes;
      this.#report(id, problem);
    } catch (error) {
      if (!(error instanceof BoltError)) throw error;
      this.#report(id, error.message);
    }
    return null;
  }

  #take(id: number): void {
    if (this.#uses[id] !== Use.none) this.#report(id, "belongs to two pages, or is free");
    this.#uses[id] = Use.tree;
    this.#treePages += 1;
  }

  *#tree(root: number): Sliced<void> {
    const bytes = this.#enter(root);
    if (bytes !== null) yield* this.#page(root, bytes, NO_BOUNDS);
  }

  /** Returns the height of the page: 0 for a leaf. */
  *#page(id: number, bytes: Uint8Array, bounds: Bounds): Sliced<number> {
    if (pageFlags(bytes, 0) === PageFlag.branch) return yield* this.#branch(id, bytes, bounds);
    yield* this.#leafOfAny(id, bytes, 0, bounds);
    return 0;
  }

  *#branch(id: number, bytes: Uint8Array, bounds: Bounds): Sliced<number> {
    const count = pageCount(bytes, 0);
    const keyAt = (index: number): ByteSpan => {
      const element = elementAt(0, index);
      const start = branchKeyStart(bytes, element);
      return { bytes, start, end: start + branchKeyBytes(bytes, element) };
    };
    this.#bounds(id, keyAt(0), keyAt(count - 1), bounds);
    let low = keyAt(0);
    let firstHeight = 0;
    for (let i = 0; i < count; i++) {
      const next = i + 1 < count ? keyAt(i + 1) : null;
      const childId = branchChild(bytes, elementAt(0, i));
      const child = this.#enter(childId);
      const within = { low, high: next ?? bounds.high };
      let height = 0;
      // Most leaves are plain; without a generator they are checked faster.
      if (child !== null && isPlainLeaf(child)) this.#leaf(childId, child, 0, within);
      else if (child !== null) height = yield* this.#page(childId, child, within);
      if (i === 0) firstHeight = height;
      // After an earlier problem, pages were skipped and heights are unreliable.
      if (height !== firstHeight && this.#problems.length === 0) {
        this.#report(id, "has leaves at different depths");
      }
      if (next !== null) low = next;
      this.#pagesUntilPause -= Math.ceil((child?.length ?? 1) / this.#file.pageBytes);
      if (this.#pagesUntilPause > 0) continue;
      this.#pagesUntilPause = PAUSE_PAGES;
      yield;
    }
    return firstHeight + 1;
  }

  /**
   * Checks a leaf without buckets. `start`: where the page begins, which for an inline bucket is
   * not its first byte.
   */
  #leaf(id: number, bytes: Uint8Array, start: number, bounds: Bounds): void {
    const count = pageCount(bytes, start);
    this.#pairs += count;
    if (count > 0) this.#leafBounds(id, bytes, start, bounds);
    if (!this.#isVisited || this.#problems.length > 0) return;
    const problem = this.#visitor!.leaf(bytes, start);
    if (problem !== null) this.#report(id, problem);
  }

  /** Checks a leaf that may have buckets among its pairs. */
  *#leafOfAny(id: number, bytes: Uint8Array, start: number, bounds: Bounds): Sliced<void> {
    const count = pageCount(bytes, start);
    for (let i = 0; i < count; i++) {
      const element = elementAt(start, i);
      if (readU32(bytes, element) === ElementFlag.pair) continue;
      this.#pairs -= 1;
      yield* this.#bucket(id, bytes, element);
    }
    this.#leaf(id, bytes, start, bounds);
  }

  *#bucket(id: number, bytes: Uint8Array, element: number): Sliced<void> {
    const nameStart = leafKeyStart(bytes, element);
    const valueStart = nameStart + leafKeyBytes(bytes, element);
    const wasVisited = this.#isVisited;
    this.#isVisited = this.#depth === 0 && this.#isWanted(bytes, nameStart, valueStart);
    this.#depth += 1;
    const root = pageId(bytes, valueStart);
    if (root !== 0) yield* this.#tree(root);
    else yield* this.#leafOfAny(id, bytes, valueStart + BUCKET_HEADER_BYTES, NO_BOUNDS);
    this.#depth -= 1;
    this.#isVisited = wasVisited;
  }

  #isWanted(bytes: Uint8Array, start: number, end: number): boolean {
    if (this.#visitor === null) return false;
    return byteText(bytes.subarray(start, end)) === this.#visitor.bucket;
  }

  #leafBounds(id: number, bytes: Uint8Array, start: number, bounds: Bounds): void {
    const first = elementAt(start, 0);
    const last = elementAt(start, pageCount(bytes, start) - 1);
    this.#bounds(id, leafKey(bytes, first), leafKey(bytes, last), bounds);
  }

  #bounds(id: number, first: ByteSpan, last: ByteSpan, { low, high }: Bounds): void {
    const compare = (key: ByteSpan, other: ByteSpan): number =>
      compareAt(key.bytes, key.start, key.end - key.start, other);
    if (low !== null && compare(first, low) < 0) this.#report(id, "has a key below its parent's");
    if (high !== null && compare(last, high) >= 0) {
      this.#report(id, "has a key that belongs to the next page");
    }
  }

  #report(id: number, problem: string): void {
    if (this.#problems.length >= PROBLEMS_MAX) return;
    if (this.#problems.length === 0) this.#problemPage = id;
    const offset = id * this.#file.pageBytes;
    this.#problems.push(`page ${id} at byte ${offset}: ${problem}`);
  }
}

function leafKey(bytes: Uint8Array, element: number): ByteSpan {
  const start = leafKeyStart(bytes, element);
  return { bytes, start, end: start + leafKeyBytes(bytes, element) };
}

/**
 * True for a leaf without buckets. The check is done with such a leaf before it reads the next
 * page, so its bytes need not be copied.
 */
function isPlainLeaf(page: Uint8Array): boolean {
  if (pageFlags(page, 0) !== PageFlag.leaf) return false;
  for (let i = pageCount(page, 0) - 1; i >= 0; i--) {
    if (readU32(page, elementAt(0, i)) !== ElementFlag.pair) return false;
  }
  return true;
}
