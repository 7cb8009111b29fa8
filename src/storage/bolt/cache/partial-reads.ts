import { type ByteSpan, newSpan } from "../../../base/span.ts";
import { SECTOR_BYTES, sectorChecksum } from "../checksums/page-checksum.ts";
import { CHANGE_READS_MAX } from "../../backend/backend.ts";
import { mainAt, subAt } from "../pages/revision-key.ts";
import type { LeafPlace, LeafIndex } from "./leaf-index.ts";

const PAGE_BYTES = 4096;
/** Half a page. A longer partial read costs as much as reading the whole page. */
const PART_BYTES_MAX = 2048;
/** Result buffers, used round-robin. Several times the CHANGE_READS_MAX that callers rely on. */
const SLOTS = 4 * CHANGE_READS_MAX;
/**
 * A page that is hit twice within this many partial reads is hot, and is cached whole. This also
 * catches range reads, whose values are adjacent.
 */
const DEMAND_READS = 4096;

/** The result of a read; "unknown": the whole page has to be read. */
export type PartialRead = "found" | "unknown" | "damaged";

/**
 * Reads single values from uncached leaves by fetching and verifying only their sectors. For random
 * reads over a large file, copying whole pages would be half of the cost.
 */
export class PartialReads {
  readonly #leafIndex: LeafIndex;
  readonly #readAt: (target: ByteSpan, offset: number) => void;
  /** Allocated by the first read. */
  #bytes = new Uint8Array(0);
  #words = new Int32Array(0);
  readonly #place: LeafPlace = { start: 0, keyBytes: 0, end: 0 };
  readonly #target = newSpan(this.#bytes);
  #slot = 0;
  #clock = 0;

  /** `readAt` fills a span with the bytes at an offset of the file, or throws. */
  constructor(leafIndex: LeafIndex, readAt: (target: ByteSpan, offset: number) => void) {
    this.#leafIndex = leafIndex;
    this.#readAt = readAt;
  }

  /**
   * Reads the value of revision (main, sub) from page `id`. Sets `out` if the result is "found".
   * Errors of `readAt` propagate.
   */
  read(id: number, main: number, sub: number, out: ByteSpan): PartialRead {
    if (!this.#leafIndex.find(id, main, sub, this.#place)) return "unknown";
    const before = this.#leafIndex.touch(id, this.#nextClock());
    if (before !== 0 && ((this.#clock - before) | 0) < DEMAND_READS) return "unknown";
    return this.#readPlace(id, main, sub, out);
  }

  /** Like `read` for a cached `page`. The index saves searching the page. */
  pick(page: ByteSpan, id: number, main: number, sub: number, out: ByteSpan): boolean {
    if (!this.#leafIndex.find(id, main, sub, this.#place)) return false;
    return this.#setSpan(page.bytes, page.start, main, sub, out);
  }

  #readPlace(id: number, main: number, sub: number, out: ByteSpan): PartialRead {
    const { start, end } = this.#place;
    const first = Math.floor(start / SECTOR_BYTES);
    const sectors = Math.ceil(end / SECTOR_BYTES) - first;
    if (sectors * SECTOR_BYTES > PART_BYTES_MAX) return "unknown";
    if (this.#bytes.length === 0) this.#makeSlots();
    const at = this.#slot * PART_BYTES_MAX;
    this.#slot = (this.#slot + 1) % SLOTS;
    this.#target.start = at;
    this.#target.end = at + sectors * SECTOR_BYTES;
    this.#readAt(this.#target, id * PAGE_BYTES + first * SECTOR_BYTES);
    for (let i = 0; i < sectors; i++) {
      const word = (at + i * SECTOR_BYTES) >> 2;
      const sum = sectorChecksum(this.#words, word, word + SECTOR_BYTES / 4);
      if (sum !== this.#leafIndex.sectorChecksum(id, first + i)) return "damaged";
    }
    return this.#setSpan(this.#bytes, at - first * SECTOR_BYTES, main, sub, out)
      ? "found"
      : "unknown";
  }

  /** Sets `out` to the value at `#place` of the page at `pageStart`, if it has that revision. */
  #setSpan(
    bytes: Uint8Array,
    pageStart: number,
    main: number,
    sub: number,
    out: ByteSpan,
  ): boolean {
    const { start, keyBytes, end } = this.#place;
    const key = pageStart + start;
    if (mainAt(bytes, key) !== main || subAt(bytes, key) !== sub) return false;
    out.bytes = bytes;
    out.start = key + keyBytes;
    out.end = pageStart + end;
    return true;
  }

  #makeSlots(): void {
    this.#bytes = new Uint8Array(SLOTS * PART_BYTES_MAX);
    this.#words = new Int32Array(this.#bytes.buffer);
    this.#target.bytes = this.#bytes;
  }

  /** Never 0, which means that no part of the page was read. */
  #nextClock(): number {
    this.#clock = (this.#clock + 1) | 0;
    if (this.#clock === 0) this.#clock = 1;
    return this.#clock;
  }
}
