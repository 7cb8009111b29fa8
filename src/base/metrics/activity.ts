/** The last minutes of a member's metrics, for the charts of the web console. */
import { increase, type Metrics, parseMetrics, quantile, total } from "./scrape.ts";

/** How often a recorder should get a scrape while no console is open. */
export const ACTIVITY_INTERVAL_MS = 5000;
/** The time that the charts cover. */
const HISTORY_MS = 300_000;
/** Bounds the number of points, and the work that requests can cause. */
const STEP_MIN_MS = 1500;

const GAUGES = {
  keys: "etcd_debugging_mvcc_keys_total",
  watchers: "etcd_debugging_mvcc_watcher_total",
  memoryBytes: "process_resident_memory_bytes",
} as const;

/** How a line of a chart is computed from what its metrics have gained in `seconds`. */
interface LineRule {
  readonly names: readonly string[];
  value(gain: Metrics, seconds: number): number | null;
}

function rate(...names: string[]): LineRule {
  const series = new RegExp(`^(${names.join("|")})`);
  return { names, value: (gain, seconds) => total(gain, series) / seconds };
}

function p99(name: string, labels = ""): LineRule {
  const buckets = new RegExp(`^${name}_bucket.*${labels}`);
  return { names: [name], value: (gain) => quantile(gain, buckets, 0.99) };
}

const LINES = {
  reads: rate("etcd_mvcc_range_total"),
  writes: rate("etcd_mvcc_put_total", "etcd_mvcc_delete_total"),
  readSeconds: p99("etcd_server_request_duration_seconds", '"(Range|ReadonlyTxn)"'),
  writeSeconds: p99("etcd_server_request_duration_seconds", '"(Put|Txn|DeleteRange)"'),
  syncSeconds: p99("etcd_disk_wal_fsync_duration_seconds"),
  commitSeconds: p99("etcd_disk_backend_commit_duration_seconds"),
  sentBytes: rate("etcd_network_client_grpc_sent_bytes_total"),
  receivedBytes: rate("etcd_network_client_grpc_received_bytes_total"),
} as const;

/** The metrics that a recorder reads. */
export const ACTIVITY_METRICS: ReadonlySet<string> = new Set([
  ...Object.values(GAUGES),
  ...Object.values(LINES).flatMap(({ names }) => names),
]);

/** What a member has done. A gauge or a line is absent if the member does not report its metric. */
export interface Activity {
  readonly gauges: Partial<Record<keyof typeof GAUGES, number>>;
  /** The age of each point, oldest first. Unlike times, ages need no synchronized clocks. */
  readonly agesMs: readonly number[];
  /** Rates per second, or 99th percentiles. A percentile is null if nothing was observed. */
  readonly lines: Partial<Record<keyof typeof LINES, readonly (number | null)[]>>;
}

/** Turns the scrapes of one member into points. All times are monotonic ms. */
export class ActivityRecorder {
  #points: { readonly timeMs: number; readonly values: readonly (number | null)[] }[] = [];
  #metrics: Metrics = new Map();
  #timeMs = -Infinity;

  /** Adds a point, unless the last one is recent. `scrape` returns Prometheus' text format. */
  record(timeMs: number, scrape: () => string): void {
    const elapsedMs = timeMs - this.#timeMs;
    if (elapsedMs < STEP_MIN_MS) return;
    const metrics = parseMetrics(scrape());
    this.#points = this.#points.filter((point) => point.timeMs > timeMs - HISTORY_MS);
    if (elapsedMs < HISTORY_MS) {
      const gain = increase(this.#metrics, metrics);
      const values = Object.values(LINES).map((line) => line.value(gain, elapsedMs / 1000));
      this.#points.push({ timeMs, values });
    }
    this.#metrics = metrics;
    this.#timeMs = timeMs;
  }

  /** The recorded points, and the gauges of the last scrape. */
  report(nowMs: number): Activity {
    const series = [...this.#metrics.keys()];
    const gauges = Object.entries(GAUGES).map(([gauge, name]) => [gauge, this.#metrics.get(name)]);
    const lines = Object.entries(LINES).flatMap(([line, { names }], at) => {
      const isReported = series.some((each) => each.startsWith(names[0]!));
      return isReported ? [[line, this.#points.map(({ values }) => values[at]!)] as const] : [];
    });
    return {
      gauges: Object.fromEntries(gauges) as Activity["gauges"],
      agesMs: this.#points.map(({ timeMs }) => Math.round(nowMs - timeMs)),
      lines: Object.fromEntries(lines),
    };
  }
}
