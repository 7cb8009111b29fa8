import { writeFileSync } from "node:fs";
import path from "node:path";
import { chart, CHART_FILE } from "../../scripts/generate/docs-chart.ts";
import { commitLine, machineLine } from "../proc.ts";
import { markdownTable, writeFirstSection } from "../report.ts";
import {
  type Benchmark,
  HEADLINE_FILE,
  isMet,
  keyRatios,
  readRuns,
  type Run,
  tableOf,
  TITLES,
} from "./table.ts";

const ROOT = path.join(import.meta.dirname, "..", "..");
const BENCHMARKS = Object.keys(TITLES) as Benchmark[];

/** Replaces the record of one benchmark, and writes bench/RESULTS.md and the README's chart. */
export function recordHeadline(
  benchmark: Benchmark,
  { argv, dir, about, rows }: Omit<Run, "origin"> & { argv: readonly string[]; dir: string },
): void {
  const date = new Date().toISOString().slice(0, 10);
  const command = `\`npm run bench -- ${argv.join(" ")}\``;
  const origin = `${command}, ${date}, commit ${commitLine(ROOT)}.\nMachine: ${machineLine(dir)}.`;
  const runs = readRuns();
  runs[benchmark] = { origin, about, rows };
  writeFileSync(HEADLINE_FILE, `${JSON.stringify(runs, undefined, 2)}\n`);
  const sections = BENCHMARKS.flatMap((each) => {
    const run = runs[each];
    if (run.rows.length === 0) return [`## ${TITLES[each]}`, "No complete run is recorded yet."];
    const [headings, ...lines] = tableOf(run.rows);
    return [`## ${TITLES[each]}`, run.origin, markdownTable(headings!, lines), run.about];
  });
  writeFirstSection([...summaryOf(runs), ...sections].join("\n\n"));
  writeFileSync(CHART_FILE, chart());
  console.log("\nwritten: bench/RESULTS.md, bench/headline/runs.json, docs/benchmarks.svg");
}

function summaryOf(runs: Record<Benchmark, Run>): string[] {
  const lines = BENCHMARKS.flatMap((each) =>
    keyRatios(runs[each]).map(({ label, oneMember, threeMembers }, at) => [
      at === 0 ? TITLES[each] : "",
      label,
      oneMember?.toFixed(2) ?? "",
      threeMembers?.toFixed(2) ?? "",
    ]),
  );
  const aims = Object.values(runs).flatMap(({ rows }) =>
    rows.filter((row) => row.target !== undefined),
  );
  return [
    "## Summary",
    "Each number is Skein's cost divided by etcd's in the same run. Below 1, Skein is better.",
    markdownTable(["load", "figure", "1 member", "3 members"], lines),
    `The next two sections have the details. They meet ${aims.filter(isMet).length} of our ` +
      `${aims.length} targets.\nThe later sections are older, and partly from other machines.`,
  ];
}
