import { DiskError } from "../../../platform/disk.ts";

/** Most pages of one read: a quarter of a MiB, which takes a fraction of a millisecond. */
const AHEAD_PAGES_MAX = 64;
/** Access still counts as sequential after skipping this many pages (branches or free pages). */
const GAP_PAGES_MAX = 16;

/** Fills `target` from page `id` on. @throws DiskError, also when the file is too short. */
type ReadPages = (target: Uint8Array, id: number) => void;

/**
 * Adaptive read-ahead. While access is sequential, each read fetches twice as many pages as the
 * last, up to AHEAD_PAGES_MAX. A jump resets the size to one page.
 */
export class ReadAhead {
  readonly #read: ReadPages;
  readonly #pageBytes: number;
  #window: Uint8Array;
  /** Cached views of the window's pages, so that a long scan creates no garbage. */
  #views: (Uint8Array | undefined)[] = [];
  /** The window holds the pages [#from, #to). */
  #from = 0;
  #to = 0;
  /** The page asked for last, and how many pages the last read took. */
  #last = -1;
  #pages = 1;

  constructor(pageBytes: number, read: ReadPages) {
    this.#pageBytes = pageBytes;
    this.#read = read;
    this.#window = new Uint8Array(pageBytes);
  }

  /** The bytes of page `id`, which must be below `endPage`; the next call may change them. */
  view(id: number, endPage: number): Uint8Array {
    if (id < this.#from || id >= this.#to) this.#load(id, endPage);
    this.#last = id;
    const index = id - this.#from;
    const at = index * this.#pageBytes;
    return (this.#views[index] ??= this.#window.subarray(at, at + this.#pageBytes));
  }

  /** Invalidates the window if it holds page `id`, which is about to be overwritten. */
  forget(id: number): void {
    if (id >= this.#from && id < this.#to) this.#to = this.#from;
  }

  #load(id: number, endPage: number): void {
    const isWalk = id > this.#last && id <= this.#last + GAP_PAGES_MAX;
    this.#pages = isWalk ? Math.min(this.#pages * 2, AHEAD_PAGES_MAX) : 1;
    const count = Math.min(this.#pages, endPage - id);
    this.#from = id;
    this.#to = id;
    try {
      this.#fill(id, count);
    } catch (error) {
      if (count === 1 || !(error instanceof DiskError)) throw error;
      // Perhaps only one of the later pages cannot be read.
      this.#fill(id, 1);
    }
  }

  #fill(id: number, count: number): void {
    const bytes = count * this.#pageBytes;
    if (this.#window.length < bytes) {
      this.#window = new Uint8Array(bytes);
      this.#views = [];
    }
    this.#read(this.#window.subarray(0, bytes), id);
    this.#to = id + count;
  }
}
