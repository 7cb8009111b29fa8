/** Writes results as tables, for the terminal and for `bench/RESULTS.md`. */
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { checkTargets, cpu, TARGETS, speed } from "./targets.ts";
import { commitLine, machineLine } from "./proc.ts";
import { ratio } from "./results.ts";
import type { Medians, Recorded } from "./results.ts";
import { SERVER_NAMES } from "./servers.ts";
import type { ServerName } from "./servers.ts";

/** The page in this folder that has the current figures. */
export const RESULTS_PAGE = "RESULTS.md";

const HEADINGS = [
  "workload",
  "server",
  "ops/s",
  "p50 ms",
  "p99 ms",
  "CPU µs/op",
  "RSS MiB",
  "ops/s ÷ 3.7",
  "CPU ÷ 3.7",
  "ops/s ÷ 3.4",
  "CPU ÷ 3.4",
];

function digits(value: number): string {
  if (value >= 100) return Math.round(value).toLocaleString("en-US");
  return value >= 10 ? value.toFixed(1) : value.toFixed(2);
}

function ratioCells(medians: Medians, row: string): readonly string[] {
  return (["etcd-3.7", "etcd-3.4"] as const).flatMap((other) =>
    [speed, cpu].map((pick) => {
      const found = ratio(medians[row], other, pick);
      return found === undefined ? "" : found.toFixed(2);
    }),
  );
}

function sampleCells(medians: Medians, row: string, server: ServerName): readonly string[] {
  const sample = medians[row]?.[server];
  if (sample === undefined) return [];
  const figures = [
    speed(sample),
    sample.p50Us / 1000,
    sample.p99Us / 1000,
    cpu(sample),
    sample.rssMib,
  ].map(digits);
  const ratios = server === "skein" ? ratioCells(medians, row) : ["", "", "", ""];
  return [row, server, ...figures, ...ratios];
}

/** The cells of the table without its headings, in the order of the rows and servers. */
function cells(medians: Medians): readonly (readonly string[])[] {
  return Object.keys(medians).flatMap((row) =>
    SERVER_NAMES.map((server) => sampleCells(medians, row, server)).filter((each) => each.length),
  );
}

/** Joins rows of cells to text with aligned columns. */
export function aligned(rows: readonly (readonly string[])[]): string {
  const widths = rows[0]!.map((_, column) => Math.max(...rows.map((row) => row[column]!.length)));
  return rows
    .map((row) =>
      row
        .map((cell, at) => (at < 2 ? cell.padEnd(widths[at]!) : cell.padStart(widths[at]!)))
        .join("  ")
        .trimEnd(),
    )
    .join("\n");
}

/**
 * The table for the terminal. The name of a row stands in its first line only, and a line separates
 * the rows.
 */
export function terminalTable(medians: Medians): string {
  let last = "";
  const rows = cells(medians).map((row) => {
    const [name, ...rest] = row;
    const shown = name === last ? "" : name!;
    last = name!;
    return [shown, ...rest];
  });
  return aligned([HEADINGS, ...rows]);
}

/** A Markdown table. Its first two columns are text, the others are figures and right-aligned. */
export function markdownTable(
  headings: readonly string[],
  rows: readonly (readonly string[])[],
): string {
  const line = (row: readonly string[]) => `| ${row.join(" | ")} |`;
  const rule = headings.map((_, at) => (at < 2 ? "---" : "---:"));
  return [line(headings), line(rule), ...rows.map(line)].join("\n");
}

/** A number with few significant digits, or nothing if it was not measured. */
export function significant(value: number, maximumSignificantDigits = 3): string {
  return Number.isNaN(value) ? "" : value.toLocaleString("en-US", { maximumSignificantDigits });
}

/** A line of cells for each target: its text, the measured ratio, and whether it was met. */
export function targetLines(medians: Medians, targets = TARGETS): readonly (readonly string[])[] {
  const older = checkTargets(medians, targets, "etcd-3.4");
  return checkTargets(medians, targets).map((target, at) => {
    const both = [target, older[at]!];
    const measured = both.filter((each) => each.ratio !== undefined);
    const verdict = measured.every(({ isMet }) => isMet) ? "met" : "NOT MET";
    const ratios = both.map((each) => each.ratio?.toFixed(3) ?? "–");
    return [target.row, target.what, target.bound, ...ratios, measured.length > 0 ? verdict : "–"];
  });
}

const TARGET_HEADINGS = ["workload", "figure", "target", "÷ 3.7", "÷ 3.4", ""];

/** True when a target was measured and missed. */
export function missesTarget(medians: Medians, targets = TARGETS): boolean {
  return targetLines(medians, targets).some((line) => line.at(-1) === "NOT MET");
}

/** The table as Markdown. */
export function figureTable(medians: Medians): string {
  return markdownTable(HEADINGS, cells(medians));
}

/**
 * Writes the results of a full comparison into `bench/RESULTS.md`. Sections of other commands stay.
 */
export function writeReport(recorded: Recorded): void {
  const versions = Object.entries(recorded.versions).map(([name, text]) => `- ${name}: ${text}`);
  const text = `${recorded.date}, \`${recorded.command}\`.

- Machine: ${recorded.machine}
${versions.join("\n")}

All servers on the same disk, ${recorded.rounds} rounds, each on fresh directories with
${recorded.keys.toLocaleString("en-US")} preloaded keys (values of 256 bytes; insert, query and
delete: UUID keys, 1 KiB); each row on one server after the other (a single client's in ten short
runs, with the medians of their latencies).
The other servers are idle meanwhile. Figures are medians.
Load from the same machine by \`test/compat/load/skein-load.c\`: keys random, values distinct, a
\`grpc-timeout\` that differs from call to call. Only grpc-status 0 with a right answer counts;
after every run the revision must have risen by exactly the writes, and written values are
re-read. CPU is user + system of the server with all its threads and children. A shape is
connections × calls in flight. Skein's
ratios: throughput above 1 and CPU below 1 are better than etcd. etcd 3.4 copies its read buffer,
as large as its largest batch was, for every read: after a
preload its reads cost more than on an empty server.

${figureTable(recorded.medians)}`;
  writeSection("One member, saturated", text);
}

/** The text of a page, whose path starts at this folder. */
export function readPage(page: string): string {
  return readFileSync(path.join(import.meta.dirname, page), "utf8");
}

/** Writes a section of the results, in place of the one that has `title`, or else at the end. */
export function writeSection(title: string, body: string): void {
  const sections = readPage(RESULTS_PAGE).split(/(?=\n## )/);
  const at = sections.findIndex((each) => each.startsWith(`\n## ${title}\n`));
  sections[at < 0 ? sections.length : at] = `\n## ${title}\n\n${body}\n`;
  writeFileSync(path.join(import.meta.dirname, RESULTS_PAGE), sections.join(""));
}

/** The command, the date, the commit and the machine of a run whose data was in `dir`. */
export function originOf(argv: readonly string[], dir: string): string {
  const date = new Date().toISOString().slice(0, 10);
  const commit = commitLine(path.join(import.meta.dirname, ".."));
  return `\`npm run bench -- ${argv.join(" ")}\`, ${date}, commit ${commit}.
Machine: ${machineLine(dir)}.`;
}

/** The targets as text with aligned columns. */
export function targetTable(medians: Medians, targets = TARGETS): string {
  return aligned([TARGET_HEADINGS, ...targetLines(medians, targets)]);
}
