import { assert } from "../assert.ts";
import { type Cell, CounterCell, GaugeCell, HistogramCell } from "./cells.ts";
import { formatSample } from "./number.ts";
import { escapeHelp, labelText, sampleLine } from "./series.ts";

interface Options {
  readonly name: string;
  readonly help: string;
}

interface SampledOptions extends Options {
  readonly type: "gauge" | "counter";
  /** Continue the count of a released scope. Default: true for counters only. */
  readonly isCumulative?: boolean;
}

type MetricType = "counter" | "gauge" | "histogram";

interface Registration {
  readonly help: string;
  readonly type: MetricType;
  readonly series: Cell;
  /** The scope that registered the metric; null once that scope is released. */
  owner: MetricsRegistry | null;
}

/** Takes one sample of a collected family: its value, then its label values in declared order. */
export type Emit = (value: number, labelValues: readonly string[]) => void;

const NAME_PATTERN = /^[a-zA-Z_:][a-zA-Z0-9_:]*$/;

/** Separates label values in a child's key; cannot occur in valid UTF-8 text. */
const KEY_SEPARATOR = "\u{ffff}";

/**
 * A Prometheus registry: implements the platform's `Metrics` and writes text format 0.0.4. Names
 * are unique; registering one twice throws. A labelled series exists from its first `with` on.
 */
export class MetricsRegistry {
  #parent: MetricsRegistry | null = null;
  #families = new Map<string, Registration>();

  /**
   * A view of this registry for a component that may be replaced while the process runs. After its
   * `release`, a later scope may register the same names, and continues their counts.
   */
  scope(): MetricsRegistry {
    const scope = new MetricsRegistry();
    scope.#families = this.#families;
    scope.#parent = this;
    return scope;
  }

  /** Freezes the metrics of this scope at their current values, and drops their callbacks. */
  release(): void {
    for (const family of this.#families.values()) {
      if (family.owner !== this) continue;
      family.owner = null;
      if (family.series instanceof Collected) family.series.freeze();
    }
  }

  /** Like `release`, also for nested scopes, when their owners have failed: callbacks may throw. */
  abandon(): void {
    for (const family of this.#families.values()) {
      let scope = family.owner;
      while (scope !== null && scope !== this) scope = scope.#parent;
      if (scope === null) continue;
      family.owner = null;
      if (family.series instanceof Collected) family.series.abandon();
    }
  }

  counter(options: Options): CounterCell {
    return this.#register("counter", options, new CounterCell());
  }

  gauge(options: Options): GaugeCell {
    return this.#register("gauge", options, new GaugeCell());
  }

  histogram(options: Options & { readonly buckets: readonly number[] }): HistogramCell {
    return this.#register("histogram", options, new HistogramCell(options.buckets));
  }

  /** A value read when it is scraped. */
  sampled(options: SampledOptions, read: () => number): void {
    this.collected({ ...options, labels: [] }, (emit) => emit(read(), []));
  }

  /**
   * Registers a labelled family that is collected on each scrape, for counts kept in plain arrays.
   * `collect` must emit each label combination at most once.
   */
  collected(
    options: SampledOptions & { readonly labels: readonly string[] },
    collect: (emit: Emit) => void,
  ): void {
    const { type, labels, isCumulative = type === "counter" } = options;
    this.#register(type, options, new Collected(labels)).attach(collect, isCumulative);
  }

  counters(options: Options & { readonly labels: readonly string[] }): Children<CounterCell> {
    return this.#labelled("counter", options, () => new CounterCell());
  }

  gauges(options: Options & { readonly labels: readonly string[] }): Children<GaugeCell> {
    return this.#labelled("gauge", options, () => new GaugeCell());
  }

  histograms(
    options: Options & { readonly labels: readonly string[]; readonly buckets: readonly number[] },
  ): Children<HistogramCell> {
    return this.#labelled("histogram", options, () => new HistogramCell(options.buckets));
  }

  /** All families, or `only` these, sorted by name and label text, in text format 0.0.4. */
  expose(only?: ReadonlySet<string>): string {
    const lines: string[] = [];
    const names = [...this.#families.keys()].filter((name) => only?.has(name) ?? true).sort();
    for (const name of names) {
      const family = this.#families.get(name)!;
      lines.push(`# HELP ${name} ${escapeHelp(family.help)}`, `# TYPE ${name} ${family.type}`);
      const header = lines.length;
      family.series.write(name, "", lines);
      // A labelled family without a series is not shown at all, like the Go client's.
      if (lines.length === header) lines.length -= 2;
    }
    return lines.length === 0 ? "" : `${lines.join("\n")}\n`;
  }

  #labelled<T extends Cell>(
    type: MetricType,
    options: Options & { readonly labels: readonly string[] },
    create: () => T,
  ): Children<T> {
    return this.#register(type, options, new Children(options.labels, create));
  }

  /** Returns `series`, or the series that a released scope left under this name. */
  #register<T extends Cell>(type: MetricType, { name, help }: Options, series: T): T {
    assert(NAME_PATTERN.test(name), `metric name ${name}`);
    const family = this.#families.get(name) ?? { help, type, series, owner: null };
    const isSameKind = family.series.constructor === series.constructor;
    assert(family.owner === null && isSameKind, `metric ${name} registered twice`);
    this.#families.set(name, { ...family, owner: this });
    return family.series as T;
  }
}

/** Series whose values a callback reports at each scrape. */
class Collected implements Cell {
  readonly #names: readonly string[];
  #collect: ((emit: Emit) => void) | null = null;
  /** The last values of earlier callbacks, by label text. Reported values are added to them. */
  #frozen: ReadonlyMap<string, number> | null = null;

  constructor(names: readonly string[]) {
    this.#names = names;
  }

  attach(collect: (emit: Emit) => void, isCumulative: boolean): void {
    this.#collect = collect;
    if (!isCumulative) this.#frozen = null;
  }

  freeze(): void {
    this.#frozen = this.#values();
    this.#collect = null;
  }

  abandon(): void {
    try {
      this.freeze();
    } catch {
      this.#collect = null;
    }
  }

  write(name: string, _labels: string, lines: string[]): void {
    const samples = [...this.#values()].map(([labels, value]) =>
      sampleLine(name, labels, formatSample(value)),
    );
    for (const sample of samples.sort()) lines.push(sample);
  }

  #values(): Map<string, number> {
    const values = new Map(this.#frozen);
    this.#collect?.((value, labelValues) => {
      const labels = labelText(this.#names, labelValues);
      values.set(labels, (values.get(labels) ?? 0) + value);
    });
    return values;
  }
}

/** The children of a labelled metric. */
export class Children<T extends Cell> {
  readonly #names: readonly string[];
  readonly #create: () => T;
  readonly #cells = new Map<string, { readonly labels: string; readonly cell: T }>();

  constructor(names: readonly string[], create: () => T) {
    this.#names = names;
    this.#create = create;
  }

  /** The child of these values, in the order of the label names; made on first use. */
  with(...values: string[]): T {
    assert(values.length === this.#names.length, "one value for each label");
    const key = values.join(KEY_SEPARATOR);
    const known = this.#cells.get(key);
    if (known !== undefined) return known.cell;
    const cell = this.#create();
    this.#cells.set(key, { labels: labelText(this.#names, values), cell });
    return cell;
  }

  write(name: string, _labels: string, lines: string[]): void {
    const entries = [...this.#cells.values()];
    entries.sort((a, b) => (a.labels < b.labels ? -1 : 1));
    for (const entry of entries) entry.cell.write(name, entry.labels, lines);
  }
}
