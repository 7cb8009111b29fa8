/** The figures of `npm run bench -- sizes`, and their tables. */
import { median } from "../proc.ts";
import { significant } from "../report.ts";

const FIGURES = {
  cpu: "CPU of all threads, ms",
  main: "CPU of the main thread, ms",
  seconds: "wall time, s",
  allocated: "new bytes of buffers per byte",
  copied: "bytes copied per byte",
  collections: "full collections",
  written: "bytes written per byte",
  dirtied: "bytes made dirty per byte",
  memory: "memory without mapped files, MiB",
  database: "database, MB",
  rate: "updates a second",
  keptRate: "part of the rate that is kept",
  failures: "failed and repeated requests",
} as const;
export type Figure = keyof typeof FIGURES;

/** One figure of one row. */
export interface Sample {
  readonly figure: Figure;
  readonly row: string;
  readonly value: number;
}

/** A sample, and the run that it is from. */
export interface RunSample extends Sample {
  readonly server: string;
  readonly size: string;
  readonly round: number;
}

/** Divides each sample of `server` by that of `other` from the same round, if there is one. */
export function ratiosOf(
  samples: readonly RunSample[],
  server: string,
  other: string,
): RunSample[] {
  const keyOf = ({ figure, row, size, round }: RunSample) => [figure, row, size, round].join();
  const theirs = samples.filter((sample) => sample.server === other);
  const divisors = new Map(theirs.map((sample) => [keyOf(sample), sample.value]));
  return samples
    .filter((sample) => sample.server === server)
    .map((sample) => ({ ...sample, value: sample.value / (divisors.get(keyOf(sample)) ?? NaN) }))
    .filter(({ value }) => Number.isFinite(value));
}

function format(value: number): string {
  return value < 10 && !Number.isInteger(value) ? value.toFixed(2) : significant(value);
}

function cellOf(samples: readonly Sample[]): string {
  const values = samples.map(({ value }) => value);
  const middle = format(median(values));
  const least = format(Math.min(...values));
  const most = format(Math.max(...values));
  return values.length === 0 || least === most ? middle : `${middle} (${least} to ${most})`;
}

/** A line for each figure and row, with the median and the range for each of `sizes`. */
export function linesOf(samples: readonly RunSample[], sizes: readonly string[]): string[][] {
  return Object.entries(FIGURES).flatMap(([figure, label]) => {
    const own = samples.filter((sample) => sample.figure === figure);
    return [...Map.groupBy(own, ({ row }) => row)].map(([row, ofRow], at) => [
      at === 0 ? label : "",
      row,
      ...sizes.map((size) => cellOf(ofRow.filter((sample) => sample.size === size))),
    ]);
  });
}
