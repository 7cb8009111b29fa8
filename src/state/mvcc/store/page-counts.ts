import { type ByteSpan, compareSpans, copyOfSpan, newSpan } from "../../../base/span.ts";

/** Each list in progress needs one count. Together with `END_BYTES_MAX`, this is about 1 MiB. */
export const PAGE_COUNTS_MAX = 1024;
/** The end of a range can be a megabyte long. Real prefixes are far shorter than this. */
export const END_BYTES_MAX = 1024;

/**
 * Each page of a list reports how many keys the rest of the range has. Counting them for every page
 * would make a list quadratic, so a page leaves the count for the next one here.
 *
 * A count belongs to a revision, the range's end, and the index record of its first key at that
 * revision. It stays true: a published revision never changes, and a key keeps its record for as
 * long as a revision at which it exists can be read.
 */
export class PageCounts {
  readonly #counts = new Map<string, { end: ByteSpan; count: number }>();

  /** The number of keys from `record` to `end`, or 0 if it is not known. */
  get(revision: number, record: number, end: ByteSpan): number {
    const found = this.#counts.get(`${revision} ${record}`);
    return found !== undefined && compareSpans(found.end, end) === 0 ? found.count : 0;
  }

  /** Remembers a count, and forgets the oldest one if there are too many. */
  set(revision: number, record: number, end: ByteSpan, count: number): void {
    if (end.end - end.start > END_BYTES_MAX) return;
    const counts = this.#counts;
    counts.set(`${revision} ${record}`, { end: newSpan(copyOfSpan(end)), count });
    if (counts.size > PAGE_COUNTS_MAX) counts.delete(counts.keys().next().value!);
  }

  /** Forgets all counts. */
  clear(): void {
    if (this.#counts.size > 0) this.#counts.clear();
  }
}
