/** The rows of the front page's table. */
import { duration } from "../outage/figures.ts";
import { median } from "../proc.ts";
import { significant } from "../report.ts";

interface Figure {
  readonly label: string;
  /** Writes a value with its unit. */
  readonly format: (value: number) => string;
}

const withUnit = (unit: string) => (value: number) => `${significant(value)} ${unit}`;

/** These rows are fixed. They are published whether Skein wins or loses them. */
const FIGURES = {
  killedWaitMs: { label: "The leader is killed: the longest wait", format: duration },
  frozenFailures: { label: "The leader freezes: failed writes", format: withUnit("writes") },
  slowDiskPutMs: { label: "One disk takes 400 ms to sync: a put, mean", format: duration },
  cloudGetMs: { label: "All disks take 10 ms to sync: a get, median", format: duration },
  putRate: { label: "Puts at full load", format: withUnit("a second") },
  getRate: { label: "Gets at full load", format: withUnit("a second") },
  updateCpuUs: { label: "CPU per update of 20 KB, single member", format: withUnit("µs") },
  lightCpuPercent: { label: "CPU at light load, per member", format: withUnit("% of a core") },
  lightMemoryMib: { label: "Memory at light load, per member", format: withUnit("MiB") },
} as const satisfies Record<string, Figure>;

/** Some figures of one run on one server. */
export type Sample = Partial<Record<keyof typeof FIGURES, number>>;

/**
 * A line for each figure that has samples: its label, the medians of Skein and of etcd, and then
 * the range of the runs of each.
 */
export function linesOf(skein: readonly Sample[], etcd: readonly Sample[]): string[][] {
  return (Object.keys(FIGURES) as (keyof Sample)[]).flatMap((id) => {
    const { label, format } = FIGURES[id];
    const runs = [skein, etcd].map((samples) => samples.flatMap((sample) => sample[id] ?? []));
    if (runs.some((values) => values.length === 0)) return [];
    const medians = runs.map((values) => format(median(values)));
    return [[label, ...medians, ...runs.map((values) => rangeOf(values, format))]];
  });
}

function rangeOf(values: readonly number[], format: Figure["format"]): string {
  const least = format(Math.min(...values));
  const most = format(Math.max(...values));
  if (least === most) return most;
  const unit = most.slice(most.indexOf(" "));
  return `${least.replace(unit, "")} to ${most}`;
}
