import { assert } from "../../../base/assert.ts";

const ALL_FREE = 0xffff_ffff;
/** A search skips blocks of this many pages. A file of 30 GB has 2,000 of them. */
const BLOCK_PAGES = 4096;

/**
 * The freelist, as a bitmap: 256 KiB for an 8 GiB file. An allocation takes the first run that is
 * long enough (first fit). So short runs fill the gaps at the front, and long runs stay whole.
 */
export class FreePages {
  #words = new Uint32Array(1024);
  /**
   * By block: the shortest run that a search has not found there; 0 if that is unknown.
   * Invariant: no free run of that length starts in the block.
   */
  #missing = new Uint16Array((this.#words.length * 32) / BLOCK_PAGES);
  /** No page below this one is free. */
  #lowest = 0;
  #end = 0;
  count = 0;
  /** No page below this one is allocated. */
  floor = 0;

  /** Makes the pages [first, first + count) free; none of them may be free already. */
  add(first: number, count: number): void {
    const end = first + count;
    this.#growTo(end);
    for (let id = first; id < end; id++) {
      assert(!this.has(id), "bolt: a page is freed twice");
      this.#words[id >>> 5]! |= 1 << (id & 31);
    }
    this.count += count;
    // The pages may also complete a run that starts in the block before them.
    const lastBlock = blockOf(end - 1);
    for (let block = Math.max(0, blockOf(first) - 1); block <= lastBlock; block++) {
      this.#missing[block] = 0;
    }
    if (first < this.#lowest) this.#lowest = first;
  }

  /** An independent copy. */
  copy(): FreePages {
    const copy = new FreePages();
    copy.#words = this.#words.slice();
    copy.#missing = this.#missing.slice();
    copy.#end = this.#end;
    copy.count = this.count;
    return copy;
  }

  has(id: number): boolean {
    return id < this.#end && (this.#words[id >>> 5]! & (1 << (id & 31))) !== 0;
  }

  /** Allocates `count` contiguous pages and returns the first id; -1 if there is no such run. */
  take(count: number): number {
    const first = this.#firstFit(count);
    if (first < 0) return -1;
    for (let id = first; id < first + count; id++) this.#clear(id);
    this.count -= count;
    const wasLowest = first === this.#lowest || (count === 1 && this.floor === 0);
    if (wasLowest) this.#lowest = first + count;
    return first;
  }

  /** The number of free pages below `end`; counts no further than `enough`. */
  countBelow(end: number, enough: number): number {
    let found = 0;
    const stop = Math.min(end, this.#end);
    for (let id = this.#lowest; id < stop && found < enough; id++) {
      if ((id & 31) === 0 && this.#words[id >>> 5] === 0) id += 31;
      else if (this.has(id)) found += 1;
    }
    return found;
  }

  /** Whether the next `take(count)` returns pages that all lie below `end`. */
  fitsBelow(count: number, end: number): boolean {
    const first = this.#firstFit(count);
    return first >= 0 && first + count <= end;
  }

  /** The first of the free pages right below `end`; `end` if there is none. */
  startOfRun(end: number): number {
    let start = end;
    while (this.has(start - 1)) {
      const isWord = (start & 31) === 0 && this.#words[(start >>> 5) - 1] === ALL_FREE;
      start -= isWord ? 32 : 1;
    }
    return start;
  }

  /** Removes the free pages right below `end`, as the file becomes shorter; returns the new end. */
  trim(end: number): number {
    let left = end;
    while (this.has(left - 1)) {
      const isWord = (left & 31) === 0 && this.#words[(left >>> 5) - 1] === ALL_FREE;
      const pages = isWord ? 32 : 1;
      left -= pages;
      if (isWord) this.#words[left >>> 5] = 0;
      else this.#clear(left);
      this.count -= pages;
    }
    return left;
  }

  #firstFit(count: number): number {
    if (this.count < count) return -1;
    const start = Math.max(this.#lowest, this.floor);
    for (let block = blockOf(start); block * BLOCK_PAGES < this.#end; block++) {
      const missing = this.#missing[block]!;
      if (missing !== 0 && count >= missing) continue;
      const from = Math.max(start, block * BLOCK_PAGES);
      const to = Math.min(this.#end, (block + 1) * BLOCK_PAGES + count - 1);
      const first = this.#search(from, to, count);
      if (first >= 0) return first;
      // `add` looks back by only one block, so it could complete a longer run unnoticed.
      if (count <= BLOCK_PAGES && this.floor <= block * BLOCK_PAGES) this.#missing[block] = count;
    }
    return -1;
  }

  #clear(id: number): void {
    this.#words[id >>> 5]! &= ~(1 << (id & 31));
  }

  /**
   * Finds `count` contiguous free pages in [from, to); -1 if there are none. Tests 32 pages at a
   * time, because a large value may require searching all of a fragmented file.
   */
  #search(from: number, to: number, count: number): number {
    /** Length of the free run that ends just before this word. */
    let run = 0;
    for (let at = from >>> 5; at * 32 < to; at++) {
      let word = this.#words[at]!;
      if (at * 32 < from) word &= -1 << (from & 31);
      if (at * 32 + 32 > to) word &= ~(-1 << (to & 31));
      if (word === 0) {
        run = 0;
        continue;
      }
      const low = word === -1 || word === ALL_FREE ? 32 : lowestBit(~word);
      if (run + low >= count) return at * 32 - run;
      const starts = count < 32 ? startsOf(word, count) : 0;
      if (starts !== 0) return at * 32 + lowestBit(starts);
      run = low === 32 ? run + 32 : Math.clz32(~word);
    }
    return -1;
  }

  #growTo(end: number): void {
    if (end > this.#end) this.#end = end;
    const words = (end + 31) >>> 5;
    if (words <= this.#words.length) return;
    const grown = new Uint32Array(Math.max(words, this.#words.length * 2));
    grown.set(this.#words);
    this.#words = grown;
    this.#missing = new Uint16Array(Math.ceil((grown.length * 32) / BLOCK_PAGES));
  }
}

function blockOf(id: number): number {
  return Math.floor(id / BLOCK_PAGES);
}

/** The position of the lowest set bit; there must be one. */
function lowestBit(word: number): number {
  return 31 - Math.clz32(word & -word);
}

/** A mask of the positions in `word` where a run of `count` set bits starts. */
function startsOf(word: number, count: number): number {
  let starts = word;
  for (let bits = 1; bits < count && starts !== 0;) {
    const more = Math.min(bits, count - bits);
    starts &= starts >>> more;
    bits += more;
  }
  return starts;
}

/** Contiguous pages that the current trees no longer reference. */
export interface FreedRun {
  readonly id: number;
  readonly count: number;
  /** The first tree version without these pages. */
  readonly version: number;
  /**
   * The first batch without these pages. Crash recovery needs them until that batch is durable. 0
   * if they were never committed.
   */
  readonly batch: number;
}

/**
 * Pages that are freed but not yet reusable (bbolt's pending pages), because crash recovery or an
 * open root may still need them. A root pins only the pages that existed when it was opened.
 */
export class FreedPages {
  /** Pages in all runs. */
  count = 0;
  /** Runs whose commit is not durable yet, by ascending batch. */
  #pending: FreedRun[] = [];
  /** Runs that crash recovery no longer needs. Open roots may still pin them. */
  readonly #due: FreedRun[][] = [];
  /** Pinned runs, by the version of the root that pins them. */
  readonly #held = new Map<number, FreedRun[]>();
  /** Versions of open roots, ascending, and how many roots have each. */
  readonly #pinned: number[] = [];
  readonly #pinCounts = new Map<number, number>();
  /**
   * By page id: the tree version that allocated the page; 0 if it existed when the file was opened.
   */
  #born = new Uint32Array(1024);

  /** Page `id` is in the trees from `version` on. */
  made(id: number, version: number): void {
    if (id >= this.#born.length) {
      const grown = new Uint32Array(Math.max(id + 1, this.#born.length * 2));
      grown.set(this.#born);
      this.#born = grown;
    }
    this.#born[id] = version;
  }

  add(run: FreedRun): void {
    this.count += run.count;
    if (run.batch === 0) this.#due.push([run]);
    else this.#pending.push(run);
  }

  /** Notes that a root was opened at `version`, which is the newest. */
  pin(version: number): void {
    const count = this.#pinCounts.get(version) ?? 0;
    if (count === 0) this.#pinned.push(version);
    this.#pinCounts.set(version, count + 1);
  }

  unpin(version: number): void {
    const count = this.#pinCounts.get(version)! - 1;
    this.#pinCounts.set(version, count);
    if (count > 0) return;
    this.#pinCounts.delete(version);
    this.#pinned.splice(this.#pinned.indexOf(version), 1);
    const held = this.#held.get(version);
    if (held !== undefined) this.#due.push(held);
    this.#held.delete(version);
  }

  /**
   * Examines up to `runsMax` runs that crash recovery no longer needs. Calls `hold` for those
   * pinned by a root and `free` for the rest. Returns true if more runs remain.
   */
  release(
    durableBatch: number,
    runsMax: number,
    { free, hold }: Record<"free" | "hold", (run: FreedRun) => void>,
  ): boolean {
    const pending = this.#pending.findIndex(({ batch }) => batch > durableBatch);
    if (this.#pending.length > 0 && pending !== 0) {
      this.#due.push(this.#pending.splice(0, pending < 0 ? Infinity : pending));
    }
    for (let left = runsMax; left > 0 && this.#due.length > 0; left--) {
      const run = this.#due.at(-1)!.pop();
      if (run === undefined) {
        this.#due.pop();
        continue;
      }
      const pin = this.#holderOf(run);
      if (pin < 0) {
        this.count -= run.count;
        free(run);
      } else {
        const held = this.#held.get(pin);
        if (held === undefined) this.#held.set(pin, [run]);
        else held.push(run);
        hold(run);
      }
    }
    return this.#due.length > 0;
  }

  /** Whether any page at or above `id` is freed but not yet reusable. */
  reaches(id: number): boolean {
    for (const runs of this.#lists()) {
      if (runs.some((run) => run.id + run.count > id)) return true;
    }
    return false;
  }

  forEach(callback: (run: FreedRun) => void): void {
    for (const runs of this.#lists()) runs.forEach(callback);
  }

  *#lists(): Generator<readonly FreedRun[]> {
    yield this.#pending;
    yield* this.#due;
    yield* this.#held.values();
  }

  /** The version of an open root that pins the run; -1 if there is none. */
  #holderOf({ id, version }: FreedRun): number {
    const pinned = this.#pinned;
    const born = id < this.#born.length ? this.#born[id]! : 0;
    let low = 0;
    let high = pinned.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (pinned[middle]! < born) low = middle + 1;
      else high = middle;
    }
    return low < pinned.length && pinned[low]! < version ? pinned[low]! : -1;
  }
}
