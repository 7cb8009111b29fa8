/** New pages are cut from pieces of memory (arenas) of this many bytes. */
export const ARENA_BYTES = 256 * 1024;
/** Pages larger than this part of an arena get memory of their own. */
const CUT_PART = 1 / 4;
/**
 * An arena is used again only after this many others became unused, as somebody may still be
 * reading a page in it. Unused arenas beyond the second number are left to the garbage collector.
 */
const RESTING_MIN = 4;
const RESTING_MAX = 32;

interface Arena {
  readonly bytes: Uint8Array;
  /** Pages that were cut from it and are in use. */
  pages: number;
}

/**
 * Memory for pages that are not on the disk yet. Arenas are used again: otherwise a load that
 * writes hundreds of megabytes would leave them all to the garbage collector, which takes its time.
 */
export class PageArenas {
  readonly #arenas = new Map<ArrayBufferLike, Arena>();
  readonly #resting: Arena[] = [];
  readonly #onRest: () => void;
  #current: Arena | null = null;
  #at = 0;

  /** `onRest` is called when an arena becomes unused: from then on its bytes may change. */
  constructor(onRest: () => void) {
    this.#onRest = onRest;
  }

  /** Returns `bytes` zeros; `bytes` is a multiple of eight. */
  take(bytes: number): Uint8Array {
    if (bytes > ARENA_BYTES * CUT_PART) return new Uint8Array(bytes);
    if (this.#current === null || this.#at + bytes > ARENA_BYTES) this.#next();
    const arena = this.#current!;
    const page = arena.bytes.subarray(this.#at, this.#at + bytes);
    this.#at += bytes;
    arena.pages += 1;
    return page;
  }

  /**
   * `page` is not needed any more. Its memory is used again once all pages of its arena are unused.
   */
  give(page: Uint8Array): void {
    const arena = this.#arenas.get(page.buffer);
    if (arena === undefined) return;
    arena.pages -= 1;
    if (arena.pages === 0 && arena !== this.#current) this.#rest(arena);
  }

  #rest(arena: Arena): void {
    this.#onRest();
    if (this.#resting.length < RESTING_MAX) this.#resting.push(arena);
    else this.#arenas.delete(arena.bytes.buffer);
  }

  #next(): void {
    const before = this.#current;
    if (before !== null && before.pages === 0) this.#rest(before);
    let arena = this.#resting.length > RESTING_MIN ? this.#resting.shift() : undefined;
    if (arena === undefined) {
      arena = { bytes: new Uint8Array(ARENA_BYTES), pages: 0 };
      this.#arenas.set(arena.bytes.buffer, arena);
    } else {
      arena.bytes.fill(0);
    }
    this.#current = arena;
    this.#at = 0;
  }
}
