import { assert } from "../../../base/assert.ts";

const ALL_FREE = 0xffff_ffff;

/** The pages that can be written, as a bitmap: a quarter of a MiB for a file of 8 GiB. */
export class FreePages {
  #isFrontFirst = false;
  #words = new Uint32Array(1024);
  /**
   * Where the next search begins: pages that are written one after the other get places close to
   * each other.
   */
  #from = 0;
  /** No page below this one is free. */
  #lowest = 0;
  #end = 0;
  /** The least number of pages side by side that was not found since pages last became free. */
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
    this.#reach(end);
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

  /**
   * Takes `count` free pages that lie side by side; returns the first, or -1 when there are none.
   */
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
   * Whether there are `count` free pages side by side below `end`. If so, and `count` is above one,
   * the next `take(count)` takes the first such pages.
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
   * The first of `count` free pages side by side in [from, to), or -1. Looks at 32 pages at a time,
   * as a large value may need a search of the whole file when free pages lie apart.
   */
  #search(from: number, to: number, count: number): number {
    /** Free pages in a row right before the word. */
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

  #reach(end: number): void {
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

/** A word with a bit set wherever `count` set bits of `word` in a row begin. */
function startsOf(word: number, count: number): number {
  let starts = word;
  for (let bits = 1; bits < count && starts !== 0;) {
    const more = Math.min(bits, count - bits);
    starts &= starts >>> more;
    bits += more;
  }
  return starts;
}

/** Pages side by side that the newest trees no longer have. */
export interface FreedRun {
  readonly id: number;
  readonly count: number;
  /** First version of the trees without them. */
  readonly version: number;
  /**
   * Number of the first commit without them; until it is durable a crash brings them back. 0 when
   * they were never in a commit.
   */
  readonly batch: number;
}

/**
 * Pages that are given up but not free yet, because a crash may bring back the tree that has them,
 * or an open root still has them. However long a root stays open, it only holds the pages that
 * existed when it was opened.
 */
export class FreedPages {
  /** Pages in all runs. */
  count = 0;
  /** Runs whose commit is not durable yet, by ascending batch. */
  #pending: FreedRun[] = [];
  /** Runs that no crash needs any more, but perhaps open roots. */
  readonly #due: FreedRun[][] = [];
  /** Runs that an open root has, by the version of that root. */
  readonly #held = new Map<number, FreedRun[]>();
  /** Versions of open roots, ascending, and how many roots have each. */
  readonly #pinned: number[] = [];
  readonly #pinCounts = new Map<number, number>();
  /**
   * By page number: the first version of the trees that has the page; 0 when it was there at the
   * opening.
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
   * Looks at up to `runsMax` runs that a crash can no longer need. Calls `free` for those that no
   * root has either, and `hold` for the others. Returns true when there are more to look at.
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

  /** Whether any page from `id` on is given up and not free yet. */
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

  /** Version of an open root that has the run; -1 when there is none. */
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
