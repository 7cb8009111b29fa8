import type { Block, ReadDevice } from "../../../platform/disk-reads.ts";

const BLOCK_BYTES = 4096;

export interface VirtualReadCacheOptions {
  readonly monotonicMs: () => number;
  /** Calls back after the time that an operation of the disk takes. */
  readonly later: (callback: () => void) => void;
}

/** Which blocks of a `VirtualDisk` can be read without waiting. At first, all of them can. */
export class VirtualReadCache implements ReadDevice {
  readonly blockBytes = BLOCK_BYTES;
  readonly monotonicMs: () => number;
  /** Called for each read that would have stopped the event loop. */
  onBlocked: (path: string) => void = () => {};
  /** Everything is evicted whenever nothing was fetched for this long, as under memory pressure. */
  evictsAfterMs = Infinity;
  #activeMs = 0;
  readonly #later: VirtualReadCacheOptions["later"];
  /** The blocks that were used since the last `drop`; null before the first. */
  #cached: Set<string> | null = null;
  /** The fetches that continue when the stall ends; null without a stall. */
  #held: (() => void)[] | null = null;

  constructor({ monotonicMs, later }: VirtualReadCacheOptions) {
    this.monotonicMs = monotonicMs;
    this.#later = later;
  }

  /** Evicts everything. */
  drop(): void {
    this.#cached = new Set();
    this.#activeMs = this.monotonicMs();
  }

  /** No fetch completes until the returned function is called. Writes still work. */
  stall(): () => void {
    const held = (this.#held ??= []);
    return () => {
      this.#held = null;
      for (const complete of held.splice(0)) this.#later(complete);
    };
  }

  isCached(file: number, offset: number, bytes: number): boolean {
    const evicts = this.evictsAfterMs < Infinity;
    if (evicts && this.monotonicMs() - this.#activeMs > this.evictsAfterMs) this.drop();
    const cached = this.#cached;
    return cached === null || keysOf(file, offset, bytes).every((key) => cached.has(key));
  }

  fetch(blocks: readonly Block[], done: () => void): void {
    const complete = (): void => {
      for (const { file, offset } of blocks) this.add(file, offset, BLOCK_BYTES);
      this.#activeMs = this.monotonicMs();
      done();
    };
    this.#activeMs = Infinity;
    if (this.#held === null) this.#later(complete);
    else this.#held.push(complete);
  }

  /** Call for bytes that were read or written. */
  add(file: number, offset: number, bytes: number): void {
    if (this.#cached === null) return;
    for (const key of keysOf(file, offset, bytes)) this.#cached.add(key);
  }
}

function keysOf(file: number, offset: number, bytes: number): string[] {
  const first = Math.floor(offset / BLOCK_BYTES);
  const length = Math.ceil((offset + bytes) / BLOCK_BYTES) - first;
  return Array.from({ length }, (_, at) => `${file}/${first + at}`);
}
