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
 * Only pages of this size are noted. Nearly all files have it, as it is the page size of memory.
 */
const PAGE_BYTES = 4096;
const SECTORS = PAGE_BYTES / SECTOR_BYTES;
/**
 * Only pages with at most this many elements are noted. Where there are more, values are small, and
 * whole pages are worth keeping in memory.
 */
const ELEMENTS_MAX = 14;
/** Set in a bound when the key is that of a tombstone, which is a byte longer. */
const TOMBSTONE_BIT = 0x8000;

/**
 * Layout of the note of a page, in words: checksums of its sectors, then bounds of elements (half
 * words), then fingerprints of revisions (bytes), then the clock of `touch`.
 */
const BOUNDS_WORD = SECTORS;
const PRINTS_WORD = BOUNDS_WORD + 8;
const CLOCK_WORD = PRINTS_WORD + 4;
const NOTE_WORDS = CLOCK_WORD + 1;
const NOTES_PER_CHUNK = 1024;
/**
 * Pages beyond the first 2 GiB of a file are not noted, but always read whole. So notes take at
 * most 42 MiB.
 */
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
  /** Length of the key; the value begins behind it. */
  keyBytes: number;
  /** Offset of the end of the value, exclusive. */
  end: number;
}

/**
 * Remembers where the elements of leaves of the `key` bucket are in their pages, and the checksums
 * of the pages' sectors. With these 84 bytes for a page, one value can be read and checked without
 * the rest of its page. They are about the page on the disk. Pages with many elements, other keys,
 * or gaps are left out.
 */
export class LeafPlaces {
  readonly #chunks: (Chunk | undefined)[] = [];

  /**
   * Notes page `id`; `pageChecksum` must have been called for it last. Forgets it when it cannot be
   * noted.
   */
  note(id: number, bytes: Uint8Array, start: number, pageBytes: number): void {
    if (pageBytes !== PAGE_BYTES) return;
    const count = pageCount(bytes, start);
    const isFit = pageFlags(bytes, start) === PageFlag.leaf && count > 0 && count <= ELEMENTS_MAX;
    if (!isFit || id >= CHUNKS_MAX * NOTES_PER_CHUNK) {
      this.forget(id);
      return;
    }
    const chunk = this.#chunkOf(id);
    const at = (id % NOTES_PER_CHUNK) * NOTE_WORDS;
    const bounds = (at + BOUNDS_WORD) * 2;
    const prints = (at + PRINTS_WORD) * 4;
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
      chunk.bytes[prints + i] = printOf(mainAt(bytes, key), subAt(bytes, key));
      end = key - start + keyBytes + leafValueBytes(bytes, element);
    }
    chunk.halves[bounds + 1 + count] = end;
    chunk.halves[bounds] = count;
    chunk.words[at + CLOCK_WORD] = 0;
    copySectorChecksums(chunk.words, at, SECTORS);
  }

  /** To be called when page `id` gets other contents. */
  forget(id: number): void {
    const chunk = this.#chunks[Math.floor(id / NOTES_PER_CHUNK)];
    if (chunk === undefined) return;
    chunk.halves[((id % NOTES_PER_CHUNK) * NOTE_WORDS + BOUNDS_WORD) * 2] = 0;
  }

  /**
   * Sets `place` to that of the first element in page `id` that may have revision (main, sub);
   * false when there is none, or the page is not noted.
   */
  find(id: number, main: number, sub: number, place: LeafPlace): boolean {
    const chunk = this.#chunks[Math.floor(id / NOTES_PER_CHUNK)];
    if (chunk === undefined) return false;
    const at = (id % NOTES_PER_CHUNK) * NOTE_WORDS;
    const bounds = (at + BOUNDS_WORD) * 2;
    const prints = (at + PRINTS_WORD) * 4;
    const count = chunk.halves[bounds]!;
    const print = printOf(main, sub);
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

  /** Reads the memory of the note of page `id`; the result means nothing. */
  prefetch(id: number): number {
    const words = this.#chunks[Math.floor(id / NOTES_PER_CHUNK)]?.words;
    if (words === undefined) return 0;
    const at = (id % NOTES_PER_CHUNK) * NOTE_WORDS;
    return words[at]! | words[at + BOUNDS_WORD]! | words[at + CLOCK_WORD]!;
  }

  /** Checksum of a sector of page `id`, for which `find` returned true. */
  sectorChecksum(id: number, sector: number): number {
    const chunk = this.#chunks[Math.floor(id / NOTES_PER_CHUNK)]!;
    return chunk.words[(id % NOTES_PER_CHUNK) * NOTE_WORDS + sector]!;
  }

  /**
   * Sets when parts of page `id` were last read (`clock` counts reads), and returns the earlier
   * value.
   */
  touch(id: number, clock: number): number {
    const { words } = this.#chunks[Math.floor(id / NOTES_PER_CHUNK)]!;
    const at = (id % NOTES_PER_CHUNK) * NOTE_WORDS + CLOCK_WORD;
    const before = words[at]!;
    words[at] = clock;
    return before;
  }

  #chunkOf(id: number): Chunk {
    const place = Math.floor(id / NOTES_PER_CHUNK);
    let chunk = this.#chunks[place];
    if (chunk === undefined) {
      const words = new Int32Array(NOTES_PER_CHUNK * NOTE_WORDS);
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
function printOf(main: number, sub: number): number {
  return (main ^ (main >>> 8) ^ (main >>> 16) ^ (sub * 37)) & 0xff;
}
