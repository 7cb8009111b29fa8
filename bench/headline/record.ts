import { writeFileSync } from "node:fs";
import path from "node:path";
import { anchorOf } from "../../scripts/check/tidy/markdown.ts";
import { commitLine, machineLine } from "../proc.ts";
import { markdownTable, ownSections, writeFirstSection } from "../report.ts";
import { versionOf } from "../servers.ts";
import { chart } from "./chart.ts";
import { type Comparison, comparisonsOf, extremesOf, verdictOf } from "./comparisons.ts";
import { type Benchmark, HEADLINE_FILE, readRuns, type Run, tableOf, TITLES } from "./table.ts";

const ROOT = path.join(import.meta.dirname, "..", "..");
const BENCHMARKS = Object.keys(TITLES) as Benchmark[];
/** Where the README's chart is stored. */
export const CHART_FILE = path.join(ROOT, "docs/benchmarks.svg");

interface Recording extends Pick<Run, "about" | "rows"> {
  readonly argv: readonly string[];
  readonly dir: string;
}

/** Replaces the record of one benchmark, and writes bench/RESULTS.md and the README's chart. */
export function recordHeadline(benchmark: Benchmark, { argv, dir, about, rows }: Recording): void {
  const date = new Date().toISOString().slice(0, 10);
  const command = `\`npm run bench -- ${argv.join(" ")}\``;
  const origin = `${command}, ${date}, commit ${commitLine(ROOT)}.\nMachine: ${machineLine(dir)}.`;
  const runs = readRuns();
  const etcdVersion = /\d+\.\d+\.\d+/.exec(versionOf("etcd-3.7"))![0];
  runs[benchmark] = { origin, etcdVersion, about, rows };
  writeFileSync(HEADLINE_FILE, `${JSON.stringify(runs, undefined, 2)}\n`);
  writeSummary();
}

/** `npm run bench -- summary`: writes the summary and the chart from what is recorded. */
export function writeSummary(): void {
  const { markdown, bars } = headline();
  writeFirstSection(markdown);
  writeFileSync(CHART_FILE, chart(bars));
  console.log("\nwritten: bench/RESULTS.md, docs/benchmarks.svg");
}

/** The Markdown with which bench/RESULTS.md opens, and the bars of the chart. */
export function headline(): { markdown: string; bars: Comparison[] } {
  const runs = readRuns();
  const sections = BENCHMARKS.map((each) => sectionOf(TITLES[each], runs[each])).join("\n\n");
  const bars = extremesOf(comparisonsOf(sections + ownSections()));
  return { markdown: `${summaryOf(bars)}\n\n${sections}`, bars };
}

function sectionOf(title: string, run: Run): string {
  const [headings, ...lines] = tableOf(run.rows, `etcd ${run.etcdVersion}`);
  return [`## ${title}`, run.origin, markdownTable(headings!, lines), run.about].join("\n\n");
}

function summaryOf(bars: readonly Comparison[]): string {
  const lines = bars.map(({ topic, label, section, ratio }, at) => [
    topic === bars[at - 1]?.topic ? "" : topic,
    `[${label}](#${anchorOf(section)})`,
    verdictOf(ratio),
  ]);
  return `## Summary

These are Skein's best and worst measurement of each kind, each against etcd in the same run.
They are extremes. For the load of most clusters, see [Everyday load](#everyday-load).

${markdownTable(["kind", "measurement", "Skein is"], lines)}

Each section names its commit and its machine, which the members shared with the load generator.
RSS includes etcd's mapped database file, which the kernel can take back. The summary leaves out
the use of the disk, and the [figures for eight cores](#on-eight-cores-calculated),
which are calculated.`;
}
