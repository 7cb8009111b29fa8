/** Medians over several rounds, ratios between servers, and the recorded results. */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { medianSample, type Sample, type ServerRun } from "./round.ts";
import type { ServerName } from "./servers.ts";
import type { RecordedStreams } from "./streams/results.ts";

const FILE = path.join(import.meta.dirname, "results.json");

/**
 * `--short` fails when the CPU time relative to etcd is higher than this factor times the recorded
 * one.
 */
export const WORSE_MAX = 1.25;

/** The medians of one row, by server. */
export type RowMedians = Readonly<Partial<Record<ServerName, Sample>>>;
/** The medians of all rows, by the id of the row. */
export type Medians = Readonly<Record<string, RowMedians>>;

/** The recorded results of one comparison. */
export interface Recorded {
  readonly date: string;
  readonly machine: string;
  readonly versions: Readonly<Record<string, string>>;
  /** The commit of Skein that was measured. */
  readonly commit?: string;
  readonly command: string;
  readonly rounds: number;
  /** Number of preloaded keys. */
  readonly keys: number;
  readonly medians: Medians;
}

/** The content of `bench/results.json`. */
export interface ResultsFile {
  readonly full?: Recorded;
  readonly short?: Recorded;
  readonly streams?: RecordedStreams;
  readonly cluster?: Recorded;
}

/** The median of each figure over all rounds, for every row and server. */
export function mediansOf(runs: readonly ServerRun[]): Medians {
  const found: Record<string, Partial<Record<ServerName, Sample>>> = {};
  const rows = new Set(runs.flatMap((run) => [...run.samples.keys()]));
  for (const row of rows) {
    found[row] = {};
    for (const server of new Set(runs.map((run) => run.server))) {
      const samples = runs
        .filter((run) => run.server === server)
        .flatMap((run) => run.samples.get(row) ?? []);
      if (samples.length === 0) continue;
      found[row][server] = medianSample(samples, round);
    }
  }
  return found;
}

/**
 * Like `mediansOf`, but with the lowest CPU time per operation instead of the median. Other
 * programs and a slow disk can only add to it, and they disturb the servers in different rounds.
 */
export function lowestCpuOf(runs: readonly ServerRun[]): Medians {
  const found: Record<string, Partial<Record<ServerName, Sample>>> = {};
  for (const [row, servers] of Object.entries(mediansOf(runs))) {
    found[row] = {};
    for (const [name, sample] of Object.entries(servers)) {
      const server = name as ServerName;
      const own = runs.filter((run) => run.server === server);
      const all = own.flatMap((run) => run.samples.get(row) ?? []);
      const cpuUsPerOp = Math.min(...all.map((each) => each.cpuUsPerOp));
      found[row][server] = { ...sample, cpuUsPerOp };
    }
  }
  return found;
}

/** Rounds to four significant digits; more would be noise. */
function round(value: number): number {
  return Number(value.toPrecision(4));
}

/** Skein's figure in a row divided by that of `other`; undefined when one is missing. */
export function ratio(
  row: RowMedians | undefined,
  other: ServerName,
  pick: (sample: Sample) => number,
): number | undefined {
  const ours = row?.skein;
  const theirs = row?.[other];
  if (ours === undefined || theirs === undefined || pick(theirs) === 0) return undefined;
  return pick(ours) / pick(theirs);
}

/** Reads the recorded results; empty when there are none. */
export function readResults(): ResultsFile {
  return existsSync(FILE) ? (JSON.parse(readFileSync(FILE, "utf8")) as ResultsFile) : {};
}

/** Replaces the given parts of the recorded results and keeps the others. */
export function writeResults(part: ResultsFile): void {
  writeFileSync(FILE, `${JSON.stringify({ ...readResults(), ...part }, undefined, 2)}\n`);
}

/** One row of the short form beside its recorded figure. */
export interface Regression {
  readonly row: string;
  readonly recorded: number;
  readonly now: number;
  readonly isWorse: boolean;
}

/** Compares the CPU time per operation relative to `other` with the recorded ratio, row by row. */
export function compareCpu(now: Medians, recorded: Medians, other: ServerName): Regression[] {
  const cpu = (sample: Sample) => sample.cpuUsPerOp;
  return Object.keys(now).flatMap((row) => {
    const before = ratio(recorded[row], other, cpu);
    const after = ratio(now[row], other, cpu);
    if (before === undefined || after === undefined) return [];
    return [{ row, recorded: before, now: after, isWorse: after > before * WORSE_MAX }];
  });
}
