import { type ByteSpan, newSpan } from "../../../base/span.ts";
import {
  branchChild,
  branchKeyBytes,
  branchKeyStart,
  BUCKET_HEADER_BYTES,
  compareAt,
  ELEMENT_BYTES,
  ElementFlag,
  elementAt,
  KEY_BYTES_MAX,
  leafKeyBytes,
  leafKeyStart,
  leafValueBytes,
  META_PAGES,
  PAGE_HEADER_BYTES,
  pageCount,
  PageFlag,
  pageFlags,
  pageId,
  readU32,
} from "./format.ts";
import type { ScanBuffer } from "./scan-buffer.ts";
import type { LongLeaves } from "../values/long-leaves.ts";

/** Reads the pages of a database. */
export interface PageSource {
  readonly pageBytes: number;
  /** Null in offline tools, which read long leaves whole, like other pages. */
  readonly longLeaves: LongLeaves | null;
  /**
   * Branch or leaf page `id` with its overflow pages, checked by `pageProblem`. Its bytes never
   * change.
   * @throws BoltError when it is damaged.
   */
  page(id: number): Uint8Array;
  /**
   * As `page`, but a leaf of the `key` bucket may be read into `buffer`, and is valid until the
   * next call with that buffer. A leaf that `longLeaves` knows comes without its values.
   */
  pageForScan(id: number, buffer: ScanBuffer): Uint8Array;
  /**
   * Points `out` at the page without copying it. The bytes are valid until `loads` has grown by
   * FRAME_LOADS_MIN.
   * @throws BoltError if the page is corrupt.
   */
  borrow(id: number, out: ByteSpan): void;
  /**
   * Sets `out` to the value of revision (main, sub) in leaf `id` of the `key` bucket, without
   * reading the whole page; false if the caller must use `borrow` instead. The bytes stay valid
   * for CHANGE_READS_MAX further reads of this kind.
   * @throws BoltError when what was read is damaged.
   */
  readPartial(id: number, main: number, sub: number, out: ByteSpan): boolean;
  /**
   * Hints that values will be read from the first `count` of `leaves`, in order, and perhaps from
   * the rest later. Negative ids are skipped. Corruption is left for the actual reads to report.
   * @throws DiskError.
   */
  prefetch(leaves: readonly number[], count: number): void;
  /** Reads nothing, but gives up as a read of page `id` from the file would. @throws DiskWait */
  admit(id: number): void;
  /** Counts the pages that were read. */
  readonly loads: number;
  /** Makes the error for a damaged page `id`. */
  damaged(id: number, message: string): Error;
}

/** What `pageProblem` has to know about a page. */
export interface PagePlace {
  /** The page's number; 0 for a leaf inside a bucket's value. */
  readonly id: number;
  /** First page number that does not exist. */
  readonly endPage: number;
}

/**
 * Validates the branch or leaf page in `bytes[start, end)`: header, element bounds, key order and
 * child ids. Returns the problem, or null. A valid page can be read without bounds checks.
 */
export function pageProblem(
  bytes: Uint8Array,
  start: number,
  end: number,
  place: PagePlace,
): string | null {
  if (end - start < PAGE_HEADER_BYTES) return "page is cut off";
  const id = pageId(bytes, start);
  if (id !== place.id) return `page says it is page ${id}`;
  const flags = pageFlags(bytes, start);
  const count = pageCount(bytes, start);
  if (elementAt(start, count) > end) return `${count} elements do not fit into the page`;
  if (flags === PageFlag.leaf) return leafProblem(bytes, start, end, place.endPage);
  if (flags !== PageFlag.branch) return `page has type 0x${flags.toString(16)}`;
  return place.id === 0
    ? "a bucket's own page is not a leaf"
    : branchProblem(bytes, start, end, place.endPage);
}

function leafProblem(
  bytes: Uint8Array,
  start: number,
  end: number,
  endPage: number,
): string | null {
  const order = new KeyOrder(bytes, start, end);
  for (let i = 0; i < order.count; i++) {
    const element = elementAt(start, i);
    const keyStart = leafKeyStart(bytes, element);
    const keyBytes = leafKeyBytes(bytes, element);
    const problem = order.add(i, keyStart, keyBytes);
    if (problem !== null) return problem;
    const valueStart = keyStart + keyBytes;
    const valueBytes = leafValueBytes(bytes, element);
    order.next = valueStart + valueBytes;
    if (valueStart + valueBytes > end) return `value of element ${i} is beyond the page`;
    const flags = readU32(bytes, element);
    if (flags === ElementFlag.pair) continue;
    if (flags !== ElementFlag.bucket) return `element ${i} has flags ${flags}`;
    const bucketProblem = bucketValueProblem(bytes, valueStart, valueStart + valueBytes, endPage);
    if (bucketProblem !== null) return `bucket in element ${i}: ${bucketProblem}`;
  }
  return isBlank(bytes, order.next, end) ? null : "there is more behind its last pair";
}

/**
 * Checks for the zeros that every known writer leaves after a leaf's last pair. This is the only
 * way to detect a count corrupted to 0 or a shortened last value.
 */
function isBlank(bytes: Uint8Array, at: number, end: number): boolean {
  const stop = Math.min(at + ELEMENT_BYTES, end);
  for (let i = at; i < stop; i++) if (bytes[i] !== 0) return false;
  return true;
}

/** Checks a bucket's value: a root page, or 0 and an inline leaf. */
function bucketValueProblem(
  bytes: Uint8Array,
  start: number,
  end: number,
  endPage: number,
): string | null {
  if (end - start < BUCKET_HEADER_BYTES) return "its header is cut off";
  const root = pageId(bytes, start);
  if (root !== 0) return isTreePage(root, endPage) ? null : `root page ${root} does not exist`;
  return pageProblem(bytes, start + BUCKET_HEADER_BYTES, end, { id: 0, endPage });
}

function branchProblem(
  bytes: Uint8Array,
  start: number,
  end: number,
  endPage: number,
): string | null {
  const order = new KeyOrder(bytes, start, end);
  if (order.count === 0) return "branch page without elements";
  for (let i = 0; i < order.count; i++) {
    const element = elementAt(start, i);
    const problem = order.add(i, branchKeyStart(bytes, element), branchKeyBytes(bytes, element));
    if (problem !== null) return problem;
    const child = branchChild(bytes, element);
    if (!isTreePage(child, endPage)) return `element ${i} leads to page ${child}`;
  }
  return null;
}

function isTreePage(id: number, endPage: number): boolean {
  return id >= META_PAGES && id < endPage;
}

/** Checks the keys of a page one after the other. */
class KeyOrder {
  readonly count: number;
  /** Where the next key must begin: every known writer packs pairs without gaps. */
  next: number;
  readonly #bytes: Uint8Array;
  readonly #end: number;
  readonly #last = newSpan();

  constructor(bytes: Uint8Array, start: number, end: number) {
    this.count = pageCount(bytes, start);
    this.#bytes = bytes;
    this.next = elementAt(start, this.count);
    this.#end = end;
    this.#last.bytes = bytes;
  }

  add(place: number, keyStart: number, keyBytes: number): string | null {
    if (keyBytes === 0 || keyBytes > KEY_BYTES_MAX) {
      return `key of element ${place} has ${keyBytes} bytes`;
    }
    if (keyStart + keyBytes > this.#end) return `key of element ${place} is not within the page`;
    const last = this.#last;
    if (place > 0 && compareAt(this.#bytes, keyStart, keyBytes, last) <= 0) {
      return `key of element ${place} is not above the one before it`;
    }
    if (keyStart !== this.next) return `key of element ${place} is not where it should begin`;
    this.next = keyStart + keyBytes;
    last.start = keyStart;
    last.end = keyStart + keyBytes;
    return null;
  }
}
