import { assert } from "../../../base/assert.ts";

const ALL_FREE = 0xffff_ffff;

/** The freelist, as a bitmap: 256 KiB for an 8 GiB file. */
export class FreePages {
  #isFrontFirst = false;
  #words = new Uint32Array(1024);
  /** Start of the next search (next fit), which keeps consecutive allocations close together. */
  #from = 0;
  /** No page below this one is free. */
  #lowest = 0;
  #end = 0;
  /** The shortest run length for which a search has failed since pages were last freed. */
  #missing = Number.POSITIVE_INFINITY;
  /** The same for a search that stopped at page `end`. */
  #missingBelow = { count: Number.POSITIVE_INFINITY, end: 0 };
  count = 0;

  /** True to take single pages as near to the front as possible, so that the end becomes free. */
  set isFrontFirst(value: boolean) {
    this.#isFrontFirst = value;
    this.#from = 0;
  }

  /** Makes the pages [first, first + count) free; none of them may be free already. */
  add(first: number, count: number): void {
    const end = first + count;
    this.#growTo(end);
    for (let id = first; id < end; id++) {
      assert(!this.has(id), "bolt: a page is freed twice");
      this.#words[id >>> 5]! |= 1 << (id & 31);
    }
    this.count += count;
    this.#missing = Number.POSITIVE_INFINITY;
    this.#missingBelow.end = 0;
    if (first < this.#lowest) this.#lowest = first;
  }

  /** An independent copy. */
  copy(): FreePages {
    const copy = new FreePages();
    copy.#words = this.#words.slice();
    copy.#end = this.#end;
    copy.count = this.count;
    return copy;
  }

  has(id: number): boolean {
    return id < this.#end && (this.#words[id >>> 5]! & (1 << (id & 31))) !== 0;
  }

  /** Allocates `count` contiguous pages and returns the first id; -1 if there is no such run. */
  take(count: number): number {
    if (this.count < count || count >= this.#missing) return -1;
    if (this.#isFrontFirst && count === 1) return this.#takeLowest();
    let first = this.#search(this.#from, this.#end, count);
    if (first < 0) first = this.#search(0, Math.min(this.#end, this.#from + count), count);
    if (first < 0) {
      this.#missing = count;
      return -1;
    }
    for (let id = first; id < first + count; id++) this.#clear(id);
    this.count -= count;
    this.#from = first + count;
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

  /**
   * Whether `count` contiguous pages are free below `end`. If so, and `count` > 1, the next
   * `take(count)` returns the first such run.
   */
  aimBelow(count: number, end: number): boolean {
    const missing = this.#missingBelow;
    if (count >= this.#missing || (count >= missing.count && end <= missing.end)) return false;
    const first = this.#search(this.#lowest, Math.min(end, this.#end), count);
    if (first >= 0) this.#from = first;
    else this.#missingBelow = { count, end };
    return first >= 0;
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

  #takeLowest(): number {
    const first = this.#search(this.#lowest, this.#end, 1);
    this.#lowest = first + 1;
    this.#clear(first);
    this.count -= 1;
    return first;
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
  }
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
