/** New pages are allocated from arenas of this size. */
export const ARENA_BYTES = 256 * 1024;
/**
 * An idle arena is reused only after this many others have become idle, because a reader may still
 * hold one of its pages. Idle arenas beyond IDLE_ARENAS_MAX are garbage-collected.
 */
const IDLE_ARENAS_MIN = 4;
const IDLE_ARENAS_MAX = 20;

interface Arena {
  readonly bytes: Uint8Array;
  /** Number of live pages in this arena. */
  pages: number;
}

/**
 * Memory for pages that are not yet on disk. Arenas are reused, because heavy writes would
 * otherwise produce hundreds of megabytes of garbage that V8 is slow to collect.
 */
export class PageArenas {
  readonly #arenas = new Map<ArrayBufferLike, Arena>();
  readonly #idle: Arena[] = [];
  readonly #onIdle: () => void;
  #current: Arena | null = null;
  #at = 0;

  /** `onIdle` is called when an arena becomes unused: from then on its bytes may change. */
  constructor(onIdle: () => void) {
    this.#onIdle = onIdle;
  }

  /** Returns `bytes` zeros; `bytes` is a multiple of eight, and at most ARENA_BYTES. */
  take(bytes: number): Uint8Array {
    if (this.#current === null || this.#at + bytes > ARENA_BYTES) this.#next();
    const arena = this.#current!;
    const page = arena.bytes.subarray(this.#at, this.#at + bytes);
    this.#at += bytes;
    arena.pages += 1;
    return page;
  }

  /** Releases `page`. Its memory is reused once all pages of its arena are released. */
  release(page: Uint8Array): void {
    const arena = this.#arenas.get(page.buffer);
    if (arena === undefined) return;
    arena.pages -= 1;
    if (arena.pages === 0 && arena !== this.#current) this.#retire(arena);
  }

  #retire(arena: Arena): void {
    this.#onIdle();
    if (this.#idle.length < IDLE_ARENAS_MAX) this.#idle.push(arena);
    else this.#arenas.delete(arena.bytes.buffer);
  }

  #next(): void {
    const before = this.#current;
    if (before !== null && before.pages === 0) this.#retire(before);
    let arena = this.#idle.length > IDLE_ARENAS_MIN ? this.#idle.shift() : undefined;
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
