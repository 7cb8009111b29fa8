/** The table of the latency benchmark. */
import { duration, failedOf } from "../outage/figures.ts";
import type { Request } from "../outage/load.ts";
import { significant } from "../report.ts";

/** What happened in the measured time of one row, on one server. */
export interface Measurement {
  readonly requests: readonly Request[];
  /** The duration of the row's operation, if it has one. */
  readonly operationMs: number | undefined;
  /** The file of each sync of one member. */
  readonly syncs: readonly string[];
}

/** The headings of the row's title, the server's name and `cellsOf`. */
export const HEADINGS = ["situation", "server", "put, ms", "get, ms", "failed", "time", "syncs"];

/** The median and the p99 of the waits in ms, by nearest rank. Failed requests count too. */
export function medianAndP99(requests: readonly Request[]): string {
  if (requests.length === 0) return "";
  const waits = requests.map(({ waitMs }) => waitMs).toSorted((a, b) => a - b);
  return [0.5, 0.99]
    .map((part) => significant(waits[Math.ceil(part * waits.length) - 1]!))
    .join(" / ");
}

/** Counts the syncs of each file, most first. Names that differ only in a number count together. */
export function countSyncs(files: readonly string[]): string {
  const kindOf = (file: string) =>
    file.replace(/^member\//, "").replaceAll(/[\da-f]{16}(-[\da-f]{16})?|\d+/g, "N");
  return [...Map.groupBy(files, kindOf)]
    .toSorted(([, a], [, b]) => b.length - a.length)
    .map(([kind, syncs]) => `${syncs.length} ${kind}`)
    .join(", ");
}

/** The figures of one measurement, as text. */
export function cellsOf({ requests, operationMs, syncs }: Measurement): string[] {
  return [
    medianAndP99(requests.filter(({ key }) => key !== undefined)),
    medianAndP99(requests.filter(({ key }) => key === undefined)),
    requests.length === 0 ? "" : `${failedOf(requests).length} of ${requests.length}`,
    operationMs === undefined ? "" : duration(operationMs),
    countSyncs(syncs),
  ];
}
