import type { BufferPool } from "../../../base/buffer-pool.ts";
import { copyOf } from "../../../base/span.ts";
import { PageArenas } from "../cache/page-arenas.ts";
import { PAGE_HEADER_BYTES, writeU32, writeU64 } from "./format.ts";

/**
 * The memory of the new pages that are not on disk yet, including those that are freed but not yet
 * reusable. Single pages lie in arenas, and each page with overflow has a buffer of the pool.
 *
 * Invariant: readers get only copies of a pooled buffer, because it is reused right after `drop`.
 */
export class UnwrittenPages {
  readonly #pages = new Map<number, Uint8Array>();
  readonly #pageBytes: number;
  readonly #buffers: BufferPool;
  readonly #arenas: PageArenas;

  /** `onIdleArena`: see `PageArenas`. */
  constructor(pageBytes: number, buffers: BufferPool, onIdleArena: () => void) {
    this.#pageBytes = pageBytes;
    this.#buffers = buffers;
    this.#arenas = new PageArenas(onIdleArena);
  }

  /** The pages by their numbers. */
  get pages(): ReadonlyMap<number, Uint8Array> {
    return this.#pages;
  }

  /** The memory that the pages hold, with the unused parts of their arenas and buffers. */
  get heldBytes(): number {
    const buffers = new Set([...this.#pages.values()].map(({ buffer }) => buffer));
    return [...buffers].reduce((sum, { byteLength }) => sum + byteLength, 0);
  }

  /** Makes page `id`, as `PageAllocator.newPage` describes it. */
  add(id: number, usedBytes: number): Uint8Array {
    const count = Math.ceil(usedBytes / this.#pageBytes);
    const length = count * this.#pageBytes;
    let page: Uint8Array;
    if (count === 1) {
      page = this.#arenas.take(length);
    } else {
      page = this.#buffers.take(length);
      page.fill(0, 0, PAGE_HEADER_BYTES);
      page.fill(0, usedBytes);
    }
    writeU64(page, 0, id);
    writeU32(page, 12, count - 1);
    this.#pages.set(id, page);
    return page;
  }

  /** Forgets page `id`, if it is here: it is on the disk, or not needed any more. */
  drop(id: number): void {
    const page = this.#pages.get(id);
    if (page === undefined) return;
    this.#pages.delete(id);
    if (page.length === this.#pageBytes) this.#arenas.release(page);
    else this.#buffers.give(page);
  }

  /** Call if page `id` has to stay for long. It is copied, so that it does not pin its arena. */
  detach(id: number): void {
    const page = this.#pages.get(id);
    const isInArena = page?.length === this.#pageBytes && page.length < page.buffer.byteLength;
    if (!isInArena) return;
    this.#pages.set(id, copyOf(page));
    this.#arenas.release(page);
  }
}
