/** The table in test/RESULTS.md, which `npm run qualify` writes and `npm run release` checks. */
import { existsSync, readFileSync } from "node:fs";
import path from "node:path";
import { countResults, type JobResult } from "./job.ts";
import { type Run, SEED } from "./long-runs.ts";

/** Path from the root. */
export const RESULTS_FILE = "test/RESULTS.md";

const TITLE = "# Test results\n\n";
const FROZEN = "The shipped code was frozen at commit ";
const HEAD = `${TITLE}\
\`npm run qualify\` writes this table. Each row is the latest run of a long suite, on the commit
that it names. To repeat a run, use \`npm run long -- SUITE --seed ${SEED} --size SIZE\`.
A suite without a row has not run since the freeze.

- **Size:** \`full\` is the whole suite, and \`ci\` is a small sample of it. Further arguments
  change that amount.
- **Result:** a row is red if a scenario failed, or if none passed. A person adds \`Reason:\` and
  the cause to a red result.
- **After a failure:** \`no\` means that the run before this one was green, or that there was none.
  Otherwise the cell names the commit of each red run since the last green one. If that is the
  row's own commit, the suite was repeated without a fix.
- **Last full run:** the latest run at the size \`full\`, or \`never\` if there was none since the
  freeze.

| suite | commit | size | time | result | after a failure | last full run |
|---|---|---|---|---|---|---|
`;
/** The result is written by hand in part, and may contain any character. */
const ROW =
  /^\|[^|]*\|(?<commit>[^|]*)\|(?<size>[^|]*)\|[^|]*\|(?<result>.*)\|(?<failures>[^|]*)\|(?<full>[^|]*)\|\s*$/;
type Column = "commit" | "size" | "result" | "failures" | "full";
const REASON = /Reason: *\S.*/;
const THIS_RUN = "this one";

/** The text of the table; empty if there is none. */
export function readResults(root: string): string {
  const file = path.join(root, RESULTS_FILE);
  return existsSync(file) ? readFileSync(file, "utf8") : "";
}

/** The lines of the table, by the name of their run. */
export function rowsOf(text: string): Map<string, string> {
  const rows = text.matchAll(/^\| *`([^`]+)`.*/gm);
  return new Map(Array.from(rows, ([line, name]) => [name!, line]));
}

function cellOf(row: string | undefined, column: Column): string {
  return ROW.exec(row ?? "")?.groups![column]!.trim() ?? "";
}

function sizeCell({ size, amount }: Run, { output }: JobResult): string {
  // A simulation stops early after failures, and adds seeds while a rare event is missing.
  const [, count, from] = /^[\w -]+: (\d+) seeds from (\d+),/m.exec(output)?.map(Number) ?? [];
  const seeds = from === undefined ? `seed ${SEED}` : `seeds ${from} to ${from + count! - 1}`;
  return `\`${`${size} ${amount}`.trim()}\`, ${seeds}`;
}

function resultCell(job: JobResult): string {
  const { passed, failed } = countResults(job);
  const counts = [`${passed} passed`];
  if (failed > 0) counts.push(job.exitCode === null ? "timed out" : `${failed} failed`);
  counts.push(...(/^\d+ skipped or expected to fail$/m.exec(job.output) ?? []));
  const repeated = Number(/^(\d+) repeated$/m.exec(job.output)?.[1] ?? 0);
  if (repeated > 0) counts.push(`${repeated} repeated after a failure`);
  if (passed > 0 && failed === 0) return `green: ${counts.join(", ")}`;
  return `red: ${counts.join(", ")}.`;
}

/** Names the commits of the red runs since the last green one, up to the row `earlier`. */
function failuresCell(earlier: string | undefined): string {
  if (!cellOf(earlier, "result").startsWith("red:")) return "no";
  const before = cellOf(earlier, "failures");
  const commit = cellOf(earlier, "commit");
  return before.startsWith("red on") ? `${before}, ${commit}` : `red on ${commit}`;
}

/** What a small run keeps of the latest full run, so that it cannot hide that run's result. */
function lastFullRun(earlier: string | undefined): string {
  const known = cellOf(earlier, "full");
  if (known !== THIS_RUN) return known || "never";
  const size = /`.*`/.exec(cellOf(earlier, "size"))![0];
  const result = cellOf(earlier, "result").replaceAll("|", "/");
  return `${cellOf(earlier, "commit")}, ${size}, ${result}`;
}

/** The table with a new row for `run`. It has no reason, because a new failure may have another. */
export function withRow(text: string, run: Run, commit: string, job: JobResult): string {
  const rows = rowsOf(text);
  const earlier = rows.get(run.name);
  const cells = [
    `\`${run.name}\``,
    commit,
    sizeCell(run, job),
    `${job.wallSeconds.toFixed(0)} s`,
    resultCell(job),
    failuresCell(earlier),
    run.size === "full" ? THIS_RUN : lastFullRun(earlier),
  ];
  rows.set(run.name, `| ${cells.join(" | ")} |`);
  const names = [...rows.keys()].sort();
  return HEAD + names.map((name) => `${rows.get(name)}\n`).join("");
}

/** The commit at which the qualification began; undefined if the table names none. */
export function frozenCommitOf(text: string): string | undefined {
  return new RegExp(`^${FROZEN}(\\w+)\\.`, "m").exec(text)?.[1];
}

/**
 * The table of `withRow`, with the frozen commit at its top.
 * @param changes A line for each later commit that changes the shipped code, the oldest first.
 */
export function withFreeze(table: string, frozen: string, changes: readonly string[]): string {
  const list = changes.map((change) => `- ${change}\n`).join("");
  const since =
    list === "" ? "No later commit changes it.\n" : `These commits change it:\n\n${list}`;
  return `${TITLE}${FROZEN}${frozen}. ${since}\n${table.slice(TITLE.length)}`;
}

/** Why the table forbids a release: each run needs a green row, or a red one with a reason. */
export function objections(text: string, runs: readonly Run[]): string[] {
  const rows = rowsOf(text);
  return runs.flatMap(({ name }) => {
    if (!rows.has(name)) return `${name} has no row: run \`npm run qualify\``;
    const result = cellOf(rows.get(name), "result");
    if (result.startsWith("green:") || REASON.test(result)) return [];
    return `${name} is red: fix it and qualify it again, or add "Reason: ..." to its result`;
  });
}
