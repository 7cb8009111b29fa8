import { type ByteSpan, compareSpans, newSpan } from "../../base/span.ts";
import { compareBytes } from "../../base/text.ts";
import {
  type Bounds,
  buildIntervalTree,
  findsInverted,
  type IntervalTree,
} from "./interval-tree.ts";
import { isOpenEnded, isValidRange, type KeyRange } from "./permissions.ts";

/** The keys in [start, end). A null `end` means no upper bound. */
interface Interval {
  readonly start: ByteSpan;
  end: ByteSpan | null;
}

/**
 * The union of some key ranges. For example, [a, c) and [c, e) together contain [b, d).
 *
 * Invariant: the intervals are sorted, and no two of them overlap or touch.
 */
export class KeySet {
  readonly #intervals: Interval[] = [];
  readonly #ranges: readonly KeyRange[];
  /** Built for the first inverted range. */
  #tree: IntervalTree = null;

  /** `ranges` must be in etcd's order: by role name, then as stored in the role. */
  constructor(ranges: readonly KeyRange[]) {
    this.#ranges = ranges;
    for (const range of ranges.toSorted((a, b) => compareBytes(a.key, b.key))) {
      // Old etcd versions stored ranges with an empty key. etcd 3.7 grants nothing for them.
      if (range.key.length === 0) continue;
      const next = { start: newSpan(range.key), end: endOf(range) };
      const last = this.#intervals.at(-1);
      if (last === undefined || !reaches(last, next.start)) this.#intervals.push(next);
      else if (!reaches(last, next.end)) last.end = next.end;
    }
  }

  /** What it was constructed from. */
  get ranges(): readonly KeyRange[] {
    return this.#ranges;
  }

  /** True if the set contains `key`. Allocates nothing. */
  has(key: ByteSpan): boolean {
    return this.#find(key) !== null;
  }

  /** True if the set contains the whole range. For an inverted range, see interval-tree.ts. */
  covers(range: KeyRange): boolean {
    const interval = this.#find(newSpan(range.key));
    if (interval === null) return false;
    if (isValidRange(range)) return range.rangeEnd.length === 0 || reaches(interval, endOf(range));
    this.#tree ??= buildIntervalTree(this.#ranges.map(boundsOf));
    return findsInverted(this.#tree, boundsOf(range));
  }

  /** True if the set contains any key of the range. An inverted range counts as its key. */
  overlaps(range: KeyRange): boolean {
    const start = newSpan(range.key);
    if (this.has(start)) return true;
    const next = this.#intervals[this.#firstAfter(start)];
    const end = endOf(range);
    return next !== undefined && (end === null || compareSpans(next.start, end) < 0);
  }

  /** The position of the first interval that starts after `key`. */
  #firstAfter(key: ByteSpan): number {
    const intervals = this.#intervals;
    let low = 0;
    let high = intervals.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (compareSpans(intervals[middle]!.start, key) <= 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #find(key: ByteSpan): Interval | null {
    const after = this.#firstAfter(key);
    if (after === 0) return null;
    const found = this.#intervals[after - 1]!;
    return found.end === null || compareSpans(key, found.end) < 0 ? found : null;
  }
}

function reaches({ end }: Interval, bound: ByteSpan | null): boolean {
  return end === null || (bound !== null && compareSpans(bound, end) <= 0);
}

/** etcd's tree sorts the empty key last. */
function boundsOf(range: KeyRange): Bounds {
  return { start: range.key.length === 0 ? null : newSpan(range.key), end: endOf(range) };
}

function endOf({ key, rangeEnd }: KeyRange): ByteSpan | null {
  if (rangeEnd.length > 0) return isOpenEnded(rangeEnd) ? null : newSpan(rangeEnd);
  const successor = new Uint8Array(key.length + 1);
  successor.set(key);
  return newSpan(successor);
}
