import { copyBytes } from "../../../base/byte-writer.ts";
import {
  ELEMENT_BYTES,
  elementAt,
  PAGE_HEADER_BYTES,
  PageFlag,
  writeU32,
  writeU64,
} from "./format.ts";
import type { LongLeaves } from "../values/long-leaves.ts";

/** Provides new pages. */
export interface PageAllocator {
  readonly pageBytes: number;
  /**
   * Returns memory for a new page of `bytes` with its overflow pages. The header has the page's
   * number and overflow, and the padding is zeros. The caller must write all bytes in between.
   */
  newPage(bytes: number): { readonly id: number; readonly page: Uint8Array };
}

/** Reads, allocates and frees the pages of a tree that is being written. */
export interface TreePages extends PageAllocator {
  page(id: number): Uint8Array;
  /** Knows the sizes of long leaves without reading them. */
  readonly longLeaves?: LongLeaves | undefined;
  /** Frees `count` pages from `id` on, which the current tree no longer references. */
  free(id: number, count: number): void;
}

/** The largest number of elements that a page may have; bbolt stores the count in 16 bits. */
const ELEMENTS_MAX = 65_534;

/**
 * A longer element stays alone in its leaf, so that deleting it rewrites nothing. Sharing its last
 * page with a second one would save 3 % at most.
 */
export const SHARED_BYTES_MAX = 64 * 1024;
/** A leaf of several elements grows up to this many pages, which are cheap to read and rewrite. */
const SHORT_LEAF_PAGES = 4;

/** The number of elements of a leaf, and its bytes without the padding of its last page. */
export interface LeafSize {
  readonly count: number;
  readonly sizeBytes: number;
}

/**
 * Whether elements of `addedBytes` join `leaf`, instead of starting the next leaf. They do only if
 * that saves a page, because a change of one element rewrites the whole leaf. For the same reason
 * a long leaf of two elements takes only what fits in its last page.
 *
 * Three values of 4 KiB share 4 pages instead of taking 6. Two values of 21 KB share 11 pages
 * instead of taking 12. A value of 20 KB nearly fills its 5 pages, and stays alone.
 */
export function joinsLeaf(leaf: LeafSize, addedBytes: number, pageBytes: number): boolean {
  const { count, sizeBytes } = leaf;
  if (count === 0) return true;
  if (count >= ELEMENTS_MAX) return false;
  if (sizeBytes + addedBytes <= pageBytes) return true;
  const nextBytes = PAGE_HEADER_BYTES + addedBytes;
  if (Math.max(sizeBytes, nextBytes) > SHARED_BYTES_MAX) return false;
  const pages = Math.ceil(sizeBytes / pageBytes);
  const joinedPages = Math.ceil((sizeBytes + addedBytes) / pageBytes);
  if (joinedPages === pages + Math.ceil(nextBytes / pageBytes)) return false;
  return count === 1 || pages === 1 || joinedPages <= Math.max(pages, SHORT_LEAF_PAGES);
}

/**
 * Collects the elements of one page. Their bytes are copied only when the page is made, so they
 * must not change until then. Uses growing arrays instead of objects, as a commit has ten thousand
 * elements.
 */
abstract class PageBuilder {
  count = 0;
  /** Bytes of the page with the elements collected so far. */
  sizeBytes = PAGE_HEADER_BYTES;
  protected readonly sources: Uint8Array[] = [];
  protected readonly keyStarts: number[] = [];
  protected readonly keyEnds: number[] = [];

  /** True when one more element of `elementBytes` would make the page longer than `limitBytes`. */
  isFull(elementBytes: number, limitBytes: number): boolean {
    return this.count >= ELEMENTS_MAX || this.sizeBytes + elementBytes > limitBytes;
  }

  /** The first key, which is also the key of this page in its parent. */
  firstKey(): { readonly bytes: Uint8Array; readonly start: number; readonly end: number } {
    return { bytes: this.sources[0]!, start: this.keyStarts[0]!, end: this.keyEnds[0]! };
  }

  protected reset(): void {
    this.count = 0;
    this.sizeBytes = PAGE_HEADER_BYTES;
  }

  protected header(page: Uint8Array, flag: number): void {
    page[8] = flag;
    page[10] = this.count;
    page[11] = this.count >> 8;
  }
}

/** Collects the pairs of a leaf; in memory a value follows its key, as it does in the page. */
export class LeafBuilder extends PageBuilder {
  readonly #ends: number[] = [];
  readonly #flags: number[] = [];

  static elementBytes(pairBytes: number): number {
    return ELEMENT_BYTES + pairBytes;
  }

  /** Adds the pair in `bytes`; its value begins at `pair.keyEnd`. */
  add(bytes: Uint8Array, pair: LeafPair): void {
    const { count } = this;
    this.sources[count] = bytes;
    this.keyStarts[count] = pair.keyStart;
    this.keyEnds[count] = pair.keyEnd;
    this.#ends[count] = pair.end;
    this.#flags[count] = pair.flags;
    this.count = count + 1;
    this.sizeBytes += ELEMENT_BYTES + pair.end - pair.keyStart;
  }

  /** Adds the pairs that `other` has collected. */
  addAll(other: LeafBuilder): void {
    for (let i = 0; i < other.count; i++) {
      this.add(other.sources[i]!, {
        keyStart: other.keyStarts[i]!,
        keyEnd: other.keyEnds[i]!,
        end: other.#ends[i]!,
        flags: other.#flags[i]!,
      });
    }
  }

  /** Makes the page, returns its number, and starts the next page. */
  finish(pages: PageAllocator): number {
    const { id, page } = pages.newPage(this.sizeBytes);
    this.header(page, PageFlag.leaf);
    const { count, sources, keyStarts, keyEnds } = this;
    let at = elementAt(0, count);
    // Pairs that were appended together are contiguous, so one copy moves them all.
    let runStart = 0;
    let runBytes = 0;
    for (let i = 0; i < count; i++) {
      const element = elementAt(0, i);
      const start = keyStarts[i]!;
      const keyEnd = keyEnds[i]!;
      const end = this.#ends[i]!;
      writeU32(page, element, this.#flags[i]!);
      writeU32(page, element + 4, at + runBytes - element);
      writeU32(page, element + 8, keyEnd - start);
      writeU32(page, element + 12, end - keyEnd);
      if (runBytes === 0) runStart = start;
      runBytes += end - start;
      const source = sources[i]!;
      if (i + 1 < count && sources[i + 1] === source && keyStarts[i + 1] === end) continue;
      copyBytes(source, runStart, end, page, at);
      at += runBytes;
      runBytes = 0;
    }
    this.reset();
    return id;
  }
}

/** Where key and value of a pair are in their bytes; `flags`: one of ElementFlag. */
export interface LeafPair {
  keyStart: number;
  keyEnd: number;
  end: number;
  flags: number;
}

/** A child of a branch: its page, and its first key `bytes[start, end)`. */
export interface BranchChild {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly child: number;
}

/**
 * Collects the children of a branch with their first keys. A branch needs two: bbolt's check
 * accepts one with a single child, but bbolt panics when a deletion leaves that child sparse.
 */
export class BranchBuilder extends PageBuilder {
  readonly #children: number[] = [];

  /** The page of the last child; null if there is none. */
  get lastChild(): number | null {
    return this.count === 0 ? null : this.#children[this.count - 1]!;
  }

  add({ bytes, start, end, child }: BranchChild): void {
    const { count } = this;
    this.sources[count] = bytes;
    this.keyStarts[count] = start;
    this.keyEnds[count] = end;
    this.#children[count] = child;
    this.count = count + 1;
    this.sizeBytes += ELEMENT_BYTES + end - start;
  }

  /**
   * True if the page must be finished before `next` is added. The caller then moves the last child
   * to the next page with `pop`, so that both have at least two children.
   */
  mustSplit(next: BranchChild, pageBytes: number): boolean {
    return this.count > 2 && this.isFull(ELEMENT_BYTES + next.end - next.start, pageBytes);
  }

  /** Takes the last child out again. */
  pop(): BranchChild {
    const last = (this.count -= 1);
    const start = this.keyStarts[last]!;
    const end = this.keyEnds[last]!;
    this.sizeBytes -= ELEMENT_BYTES + end - start;
    return { bytes: this.sources[last]!, start, end, child: this.#children[last]! };
  }

  /** Makes the page, returns its number, and starts the next page. */
  finish(pages: PageAllocator): number {
    const { id, page } = pages.newPage(this.sizeBytes);
    this.header(page, PageFlag.branch);
    let at = elementAt(0, this.count);
    for (let i = 0; i < this.count; i++) {
      const element = elementAt(0, i);
      const start = this.keyStarts[i]!;
      const end = this.keyEnds[i]!;
      writeU32(page, element, at - element);
      writeU32(page, element + 4, end - start);
      writeU64(page, element + 8, this.#children[i]!);
      copyBytes(this.sources[i]!, start, end, page, at);
      at += end - start;
    }
    this.reset();
    return id;
  }
}
