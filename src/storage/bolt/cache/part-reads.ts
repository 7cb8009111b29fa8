import { type ByteSpan, newSpan } from "../../../base/span.ts";
import { SECTOR_BYTES, sectorChecksum } from "../checksums/page-checksum.ts";
import { CHANGE_READS_MAX } from "../../backend/backend.ts";
import { mainAt, subAt } from "../pages/revision-key.ts";
import type { LeafPlace, LeafPlaces } from "./leaf-places.ts";

const PAGE_BYTES = 4096;
/** Half a page: reading more of it takes as long as reading all. */
const PART_BYTES_MAX = 2048;
/** Results are kept in this many slots in turn: a few times more than CHANGE_READS_MAX asks for. */
const SLOTS = 4 * CHANGE_READS_MAX;
/**
 * If another part of a page is read within this many reads of parts, the page is in demand, and it
 * is better to keep it whole. This also finds the pages of a list, whose values lie side by side.
 */
const DEMAND_READS = 4096;

/** The result of a read; "unknown": the whole page has to be read. */
export type PartRead = "found" | "unknown" | "damaged";

/**
 * Reads single values from leaves that are not in memory: a sector or two instead of a page,
 * checked by the checksums of the sectors. When values all over a large file are read these are
 * most reads, and copying whole pages that nobody else asks for would be half of their cost.
 */
export class PartReads {
  readonly #places: LeafPlaces;
  readonly #readAt: (target: ByteSpan, offset: number) => void;
  /** Allocated by the first read. */
  #bytes = new Uint8Array(0);
  #words = new Int32Array(0);
  readonly #place: LeafPlace = { start: 0, keyBytes: 0, end: 0 };
  readonly #target = newSpan(this.#bytes);
  #slot = 0;
  #clock = 0;

  /** `readAt` fills a span with the bytes at an offset of the file, or throws. */
  constructor(places: LeafPlaces, readAt: (target: ByteSpan, offset: number) => void) {
    this.#places = places;
    this.#readAt = readAt;
  }

  /**
   * Sets `out` to the value of revision (main, sub) in page `id`, if it returns "found".
   * @throws what `readAt` does.
   */
  read(id: number, main: number, sub: number, out: ByteSpan): PartRead {
    if (!this.#places.find(id, main, sub, this.#place)) return "unknown";
    const before = this.#places.touch(id, this.#nextClock());
    if (before !== 0 && ((this.#clock - before) | 0) < DEMAND_READS) return "unknown";
    return this.#readPlace(id, main, sub, out);
  }

  /** As `read`, from `page`, which is in memory: this spares the search through it. */
  pick(page: ByteSpan, id: number, main: number, sub: number, out: ByteSpan): boolean {
    if (!this.#places.find(id, main, sub, this.#place)) return false;
    return this.#show(page.bytes, page.start, main, sub, out);
  }

  #readPlace(id: number, main: number, sub: number, out: ByteSpan): PartRead {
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
      if (sum !== this.#places.sectorChecksum(id, first + i)) return "damaged";
    }
    return this.#show(this.#bytes, at - first * SECTOR_BYTES, main, sub, out) ? "found" : "unknown";
  }

  /** Sets `out` to the value at `#place` of the page at `pageStart`, if it has that revision. */
  #show(bytes: Uint8Array, pageStart: number, main: number, sub: number, out: ByteSpan): boolean {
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
