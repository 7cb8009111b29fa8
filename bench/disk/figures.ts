/** What the benchmarks of the disk have in common: their options, and how they report. */
import { mkdirSync } from "node:fs";
import { parseArgs } from "node:util";
import { chooseDir } from "../compare.ts";
import { machineLine, median } from "../proc.ts";
import { aligned, markdownTable, originOf, writeSection } from "../report.ts";
import { type ServerName, titleOf } from "../servers.ts";

/** Options of a benchmark. */
export interface DiskOptions {
  /** Number of keys, with values of 256 bytes unless the benchmark says otherwise. */
  readonly keys: number;
  readonly rounds: number;
  /** Where data directories are made. */
  readonly baseDir: string;
}

/** What a benchmark has measured. */
export interface Figures {
  readonly title: string;
  /** What was done, in a few sentences. */
  readonly about: string;
  readonly headings: readonly string[];
  readonly rows: readonly { readonly cells: readonly string[]; readonly isMet?: boolean }[];
}

/**
 * Runs `measure` with the options that follow its name in `argv`, and prints the figures. Returns
 * the exit code: 1 when a target was missed.
 */
export async function runDisk(
  measure: (options: DiskOptions) => Promise<Figures>,
  argv: readonly string[],
): Promise<number> {
  const { values } = parseArgs({
    args: argv.slice(1),
    options: {
      keys: { type: "string", default: "1000000" },
      rounds: { type: "string", default: "5" },
      dir: { type: "string", default: chooseDir() },
      record: { type: "boolean", default: false },
    },
  });
  const keys = Number(values.keys);
  const rounds = Number(values.rounds);
  if (!(keys >= 1 && rounds >= 1)) throw new Error("--keys, --rounds: numbers from 1 up");
  mkdirSync(values.dir, { recursive: true });
  const figures = await measure({ keys, rounds, baseDir: values.dir });
  const title = `${figures.title}, ${keys.toLocaleString("en-US")} keys`;
  const run = { argv, rounds, baseDir: values.dir, isRecording: values.record };
  return reportFigures({ ...figures, title }, run);
}

/** Prints the figures, and records them on request. Returns 1 when a target was missed, else 0. */
export function reportFigures(
  figures: Figures,
  run: { argv: readonly string[]; rounds: number; baseDir: string; isRecording: boolean },
): number {
  const { argv, rounds, baseDir, isRecording } = run;
  const headings = [...figures.headings, ""];
  const rows = figures.rows.map(({ cells, isMet }) => [...cells, verdict(isMet)]);
  const machine = machineLine(baseDir);
  console.log(`\n${machine}\n\n${aligned([headings, ...rows])}`);
  if (isRecording) {
    const parts = [
      originOf(argv, baseDir),
      `${figures.about} ${rounds === 1 ? "One run." : `Medians of ${rounds} rounds.`}`,
      ...(figures.headings.some((heading) => heading.includes("etcd"))
        ? [`The other server is ${titleOf("etcd-3.7")}.`]
        : []),
      markdownTable(
        figures.headings,
        figures.rows.map(({ cells }) => cells),
      ),
    ];
    writeSection(figures.title, parts.join("\n\n"));
  }
  return figures.rows.some(({ isMet }) => isMet === false) ? 1 : 0;
}

/** Measures both servers in turn; returns their medians for each figure that `measure` finds. */
export async function mediansOfBoth(
  options: DiskOptions,
  measure: (name: ServerName, options: DiskOptions) => Promise<readonly number[]>,
): Promise<readonly { readonly skein: number; readonly etcd: number }[]> {
  const ours: (readonly number[])[] = [];
  const theirs: (readonly number[])[] = [];
  for (let round = 0; round < options.rounds; round++) {
    ours.push(await measure("skein", options));
    theirs.push(await measure("etcd-3.7", options));
  }
  return ours[0]!.map((_, at) => ({
    skein: median(ours.map((each) => each[at]!)),
    etcd: median(theirs.map((each) => each[at]!)),
  }));
}

function verdict(isMet: boolean | undefined): string {
  if (isMet === undefined) return "";
  return isMet ? "met" : "NOT MET";
}
