/** Reads Prometheus' text format. */

/** Values by series, such as `name{label="value"}`. */
export type Metrics = ReadonlyMap<string, number>;

/** Reads the samples of a scrape. They must have no timestamps. */
export function parseMetrics(text: string): Metrics {
  const lines = text.matchAll(/(?<![^\n])([^#\n][^\n]*) ([^ \n]+)$/gm);
  return new Map(Array.from(lines, ([, series, value]) => [series!, Number(value)]));
}

/** The sum of the series that match `pattern`. */
export function total(metrics: Metrics, pattern: RegExp): number {
  let sum = 0;
  for (const [series, value] of metrics) if (pattern.test(series)) sum += value;
  return sum;
}

/** What each counter gained between two scrapes. A counter that fell was reset by a restart. */
export function increase(before: Metrics, after: Metrics): Metrics {
  const gain = (value: number, old = 0): number => (value >= old ? value - old : value);
  return new Map(Array.from(after, ([series, value]) => [series, gain(value, before.get(series))]));
}

/** Like PromQL's `histogram_quantile`, over the buckets that match. Null without observations. */
export function quantile(metrics: Metrics, buckets: RegExp, fraction: number): number | null {
  const counts = new Map<number, number>();
  for (const [series, value] of metrics) {
    if (!buckets.test(series)) continue;
    const bound = Number(/le="(.*?)"/.exec(series)?.[1]?.replace("Inf", "Infinity"));
    counts.set(bound, (counts.get(bound) ?? 0) + value);
  }
  const rank = (counts.get(Infinity) ?? 0) * fraction;
  if (rank === 0) return null;
  let lower = 0;
  let below = 0;
  for (const [bound, count] of [...counts].sort(([a], [b]) => a - b)) {
    if (bound === Infinity) break;
    if (count >= rank) return lower + ((bound - lower) * (rank - below)) / (count - below);
    lower = bound;
    below = count;
  }
  return lower;
}
