import {
  elementAt,
  leafKeyBytes,
  leafKeyStart,
  leafValueBytes,
  pageCount,
  PageFlag,
  pageFlags,
} from "../pages/format.ts";
import { isRevisionKey, mainAt, REVISION_BYTES, subAt } from "../pages/revision-key.ts";
import { copySectorChecksums, SECTOR_BYTES } from "../checksums/page-checksum.ts";

/**
 * Only pages of this size are indexed. It is the usual OS page size, so nearly all files use it.
 */
const PAGE_BYTES = 4096;
const SECTORS = PAGE_BYTES / SECTOR_BYTES;
/** Pages with more elements are not indexed. Their values are small, so caching them whole pays. */
const ELEMENTS_MAX = 14;
/** Set in an element's offset if its key is a tombstone's, which is one byte longer. */
const TOMBSTONE_BIT = 0x8000;

/**
 * Layout of a page's record: sector checksums (32 bits each), element count and offsets (16 bits
 * each), revision fingerprints (8 bits each), and the time of the last `touch` (32 bits).
 */
const BOUNDS_WORD = SECTORS;
const FINGERPRINTS_WORD = BOUNDS_WORD + 8;
const CLOCK_WORD = FINGERPRINTS_WORD + 4;
const RECORD_WORDS = CLOCK_WORD + 1;
const RECORDS_PER_CHUNK = 1024;
/** Caps the index at 42 MiB. Pages beyond the first 2 GiB of a file are always read whole. */
const CHUNKS_MAX = 512;

interface Chunk {
  readonly words: Int32Array;
  readonly halves: Uint16Array;
  readonly bytes: Uint8Array;
}

/** Where an element is in its leaf page. */
export interface LeafPlace {
  /** Offset of its key in the page. */
  start: number;
  /** Length of the key. The value follows it. */
  keyBytes: number;
  /** Offset of the end of the value, exclusive. */
  end: number;
}

/**
 * An in-memory index of the on-disk leaves of the `key` bucket: element offsets and sector
 * checksums, 84 bytes per page. It allows reading and verifying one value without the rest of its
 * page. Pages with many elements, gaps or non-revision keys are not indexed.
 */
export class LeafIndex {
  readonly #chunks: (Chunk | undefined)[] = [];

  /**
   * Indexes page `id`, or drops its record if it does not qualify. The most recent `pageChecksum`
   * call must have been for this page.
   */
  note(id: number, bytes: Uint8Array, start: number, pageBytes: number): void {
    if (pageBytes !== PAGE_BYTES) return;
    const count = pageCount(bytes, start);
    const isFit = pageFlags(bytes, start) === PageFlag.leaf && count > 0 && count <= ELEMENTS_MAX;
    if (!isFit || id >= CHUNKS_MAX * RECORDS_PER_CHUNK) {
      this.forget(id);
      return;
    }
    const chunk = this.#chunkOf(id);
    const at = (id % RECORDS_PER_CHUNK) * RECORD_WORDS;
    const bounds = (at + BOUNDS_WORD) * 2;
    const prints = (at + FINGERPRINTS_WORD) * 4;
    let end = 0;
    for (let i = 0; i < count; i++) {
      const element = elementAt(start, i);
      const key = leafKeyStart(bytes, element);
      const keyBytes = leafKeyBytes(bytes, element);
      const isNext = end === 0 || end === key - start;
      if (!isNext || !isRevisionKey(bytes, key, key + keyBytes)) {
        chunk.halves[bounds] = 0;
        return;
      }
      const mark = keyBytes > REVISION_BYTES ? TOMBSTONE_BIT : 0;
      chunk.halves[bounds + 1 + i] = (key - start) | mark;
      chunk.bytes[prints + i] = fingerprintOf(mainAt(bytes, key), subAt(bytes, key));
      end = key - start + keyBytes + leafValueBytes(bytes, element);
    }
    chunk.halves[bounds + 1 + count] = end;
    chunk.halves[bounds] = count;
    chunk.words[at + CLOCK_WORD] = 0;
    copySectorChecksums(chunk.words, at, SECTORS);
  }

  /** Drops the record of page `id`. Call it when the page is overwritten. */
  forget(id: number): void {
    const chunk = this.#chunks[Math.floor(id / RECORDS_PER_CHUNK)];
    if (chunk === undefined) return;
    chunk.halves[((id % RECORDS_PER_CHUNK) * RECORD_WORDS + BOUNDS_WORD) * 2] = 0;
  }

  /**
   * Sets `place` to the first element of page `id` whose fingerprint matches (main, sub). Returns
   * false if none matches or the page is not indexed.
   */
  find(id: number, main: number, sub: number, place: LeafPlace): boolean {
    const chunk = this.#chunks[Math.floor(id / RECORDS_PER_CHUNK)];
    if (chunk === undefined) return false;
    const at = (id % RECORDS_PER_CHUNK) * RECORD_WORDS;
    const bounds = (at + BOUNDS_WORD) * 2;
    const prints = (at + FINGERPRINTS_WORD) * 4;
    const count = chunk.halves[bounds]!;
    const print = fingerprintOf(main, sub);
    for (let i = 0; i < count; i++) {
      if (chunk.bytes[prints + i] !== print) continue;
      const bound = chunk.halves[bounds + 1 + i]!;
      place.start = bound & ~TOMBSTONE_BIT;
      place.keyBytes = bound < TOMBSTONE_BIT ? REVISION_BYTES : REVISION_BYTES + 1;
      place.end = chunk.halves[bounds + 2 + i]! & ~TOMBSTONE_BIT;
      return true;
    }
    return false;
  }

  /** Pulls the record of page `id` into the CPU cache. The return value is meaningless. */
  prefetch(id: number): number {
    const words = this.#chunks[Math.floor(id / RECORDS_PER_CHUNK)]?.words;
    if (words === undefined) return 0;
    const at = (id % RECORDS_PER_CHUNK) * RECORD_WORDS;
    return words[at]! | words[at + BOUNDS_WORD]! | words[at + CLOCK_WORD]!;
  }

  /** Checksum of a sector of page `id`, for which `find` returned true. */
  sectorChecksum(id: number, sector: number): number {
    const chunk = this.#chunks[Math.floor(id / RECORDS_PER_CHUNK)]!;
    return chunk.words[(id % RECORDS_PER_CHUNK) * RECORD_WORDS + sector]!;
  }

  /** Records `clock` as the time of the page's last partial read, and returns the previous time. */
  touch(id: number, clock: number): number {
    const { words } = this.#chunks[Math.floor(id / RECORDS_PER_CHUNK)]!;
    const at = (id % RECORDS_PER_CHUNK) * RECORD_WORDS + CLOCK_WORD;
    const before = words[at]!;
    words[at] = clock;
    return before;
  }

  #chunkOf(id: number): Chunk {
    const place = Math.floor(id / RECORDS_PER_CHUNK);
    let chunk = this.#chunks[place];
    if (chunk === undefined) {
      const words = new Int32Array(RECORDS_PER_CHUNK * RECORD_WORDS);
      const { buffer } = words;
      chunk = { words, halves: new Uint16Array(buffer), bytes: new Uint8Array(buffer) };
      while (this.#chunks.length < place) this.#chunks.push(undefined);
      this.#chunks[place] = chunk;
    }
    return chunk;
  }
}

/**
 * A fingerprint of 8 bits of a revision. Neighbours in a leaf mostly have different ones, even when
 * a compaction has left large gaps between them.
 */
function fingerprintOf(main: number, sub: number): number {
  return (main ^ (main >>> 8) ^ (main >>> 16) ^ (sub * 37)) & 0xff;
}
