import { createHistogram } from "node:perf_hooks";

const US_PER_MS = 1000;
/** Upper bounds of the histogram's buckets in ms: 0.1, 0.2, 0.5, 1, … 50,000, and no bound. */
const BOUNDS_MS = [
  ...[0.1, 1, 10, 100, 1000, 10_000].flatMap((decade) => [decade, 2 * decade, 5 * decade]),
  Infinity,
];

/** The number of samples above the previous bucket's bound and up to `upToMs`. */
export interface Bucket {
  readonly upToMs: number;
  readonly count: number;
}

/** Latencies in constant memory, to three significant digits. Without samples, all are 0. */
export class Latencies {
  readonly #histogram = createHistogram();
  readonly #counts = BOUNDS_MS.map(() => 0);

  record(latencyMs: number): void {
    this.#histogram.record(Math.max(1, Math.round(latencyMs * US_PER_MS)));
    this.#counts[BOUNDS_MS.findIndex((boundMs) => latencyMs <= boundMs)]! += 1;
  }

  get count(): number {
    return this.#histogram.count;
  }

  get meanMs(): number {
    return this.#toMs(this.#histogram.mean);
  }

  get stddevMs(): number {
    return this.#toMs(this.#histogram.stddev);
  }

  /** `percent` is in (0, 100]; 100 gives the slowest sample. */
  percentileMs(percent: number): number {
    return this.#toMs(this.#histogram.percentile(percent));
  }

  /** The buckets from the first to the last that has samples. */
  buckets(): readonly Bucket[] {
    const all = BOUNDS_MS.map((upToMs, at) => ({ upToMs, count: this.#counts[at]! }));
    const isUsed = ({ count }: Bucket): boolean => count > 0;
    return all.slice(all.findIndex(isUsed), all.findLastIndex(isUsed) + 1);
  }

  #toMs(microseconds: number): number {
    return this.count === 0 ? 0 : microseconds / US_PER_MS;
  }
}
