/**
 * `npm run qualify`: runs the long suites that have no result in test/results.json yet, and records
 * them. Then it sweeps fresh seeds. `npm run qualify -- SUITE...` runs only these suites, even if
 * they have a result. With `--smallest`, they run at the size `ci`, and with `--largest` at the
 * size `full`. See docs/design/releasing.md.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, renameSync, writeFileSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import { ORACLE_MODULES } from "../../test/compat/oracles/oracles.ts";
import { install, PACKAGES } from "../../test/compat/programs/install.ts";
import { mapConcurrently, runJob } from "./job.ts";
import { type Run, RUNS, SEED } from "./long-runs.ts";
import { objections, readResults, type Results, RESULTS_FILE, withRun } from "./results.ts";
import type { Lane } from "./suites.ts";
import { sweep, SWEPT_SUITES } from "./sweep.ts";

const ROOT = path.join(import.meta.dirname, "..", "..");
const LOG_DIR = ".cache/qualify";
/** Suites at a time in the lane `shared`. They wait for about a third of their time. */
const SHARED_JOBS = 3;
/** Enough for several samples of each simulation on two cores. */
const SWEEP_MINUTES = 60;
/** These limits guard against hangs. */
const TIMEOUT_MINUTES: Readonly<Record<Lane, number>> = {
  soak: 140,
  simulation: 10,
  deterministic: 60,
  shared: 45,
  alone: 90,
};
/** What users run, from a package or from a clone, as path patterns of Git. */
const SHIPPED_CODE = [
  "src",
  "console",
  "deploy",
  "proto",
  "package.json",
  "package-lock.json",
  "bin",
  "scripts/package",
  ":(glob)scripts/*.cjs",
  ":!*.test.ts",
  ":!*/testing/*",
  ":!*.md",
];

/** Without names, the runs that have no result. @throws Error for an unknown name. */
export function selectRuns(names: readonly string[], results: Results): Run[] {
  const unknown = names.find((name) => !RUNS.some((run) => run.name === name));
  if (unknown !== undefined) {
    const known = RUNS.map(({ name }) => (name.includes(" ") ? `"${name}"` : name)).sort();
    throw new Error(`there is no suite ${unknown}; there are: ${known.join(", ")}`);
  }
  return RUNS.filter(({ name }) =>
    names.length > 0 ? names.includes(name) : !(name in results.runs),
  );
}

/** The limit of its lane, or more for a run that would come near it. */
export function limitMinutesOf({ lane, minutes }: Run): number {
  return Math.max(TIMEOUT_MINUTES[lane], 2 * minutes);
}

/** The whole suite. A whole simulation does not fit the time limit of its usual lane. */
export function atFullSize(run: Run): Run {
  const lane = run.lane === "simulation" ? "deterministic" : run.lane;
  return { ...run, size: "full", amount: "", lane };
}

/**
 * The soak test comes first, then the suites that share the machine, then those that need it alone.
 * Suites that do not depend on timing use the CPU time that the first two leave. The simulations
 * end before the shared suites begin, which would starve them beyond their time limit.
 */
export async function runLanes(
  runs: readonly Run[],
  start: (run: Run) => Promise<void>,
): Promise<void> {
  const longestFirst = runs.toSorted((a, b) => b.minutes - a.minutes);
  const lanes = Map.groupBy(longestFirst, ({ lane }) => lane);
  const work = (lane: Lane, jobs = 1) => mapConcurrently(lanes.get(lane) ?? [], jobs, start);
  const soak = work("soak");
  const simulations = work("simulation");
  await Promise.all([
    simulations.then(() => work("deterministic")),
    Promise.all([soak, simulations]).then(() => work("shared", SHARED_JOBS)),
  ]);
  await work("alone");
}

function git(root: string, ...args: string[]): string {
  return execFileSync("git", args, { cwd: root, encoding: "utf8" }).trim();
}

/** @throws Error if a tracked file, other than the results, differs from `commit`. */
export function assertUnchanged(root: string, commit: string): void {
  const files = git(root, "diff", "--name-only", commit, "--", `:!${RESULTS_FILE}`);
  if (files !== "") {
    throw new Error(`these files differ from ${commit}; commit them and start again:\n${files}`);
  }
}

/** The commit that is checked out. @throws Error if a file other than the results has changed. */
export function cleanCommit(root: string): string {
  const files = git(root, "status", "--short", "--untracked-files", "--", `:!${RESULTS_FILE}`);
  if (files !== "") throw new Error(`each result names a commit, so commit these first:\n${files}`);
  return git(root, "rev-parse", "--short=8", "HEAD");
}

/** The id and title of each commit after `frozen` that changes the shipped code, oldest first. */
export function shippedChanges(root: string, frozen: string): string[] {
  const format = ["--reverse", "--abbrev=8", "--format=%h: %s"];
  const log = git(root, "log", ...format, `${frozen}..HEAD`, "--", ...SHIPPED_CODE);
  return log === "" ? [] : log.split("\n");
}

async function qualify(run: Run, commit: string): Promise<void> {
  const { name, size, amount, lane } = run;
  const time = new Date().toISOString().slice(0, 19);
  const log = `${LOG_DIR}/${name.replace(/ -*/g, "-")}.${time}.log`;
  console.log(`starting ${name}; its output goes to ${log}`);
  const args = `${name} --seed ${SEED} --size ${size} ${amount}`.trim().split(" ");
  const job = await runJob({
    command: [process.execPath, "scripts/test/long.ts", ...args],
    cwd: ROOT,
    // With `CI`, a suite fails if it lacks a program, instead of skipping scenarios.
    env: { CI: "true" },
    timeoutMs: limitMinutesOf(run) * 60_000,
    isLowPriority: lane === "simulation" || lane === "deterministic",
    outputFile: path.join(ROOT, log),
  });
  assertUnchanged(ROOT, commit);
  // Read again, because the file may have been given a reason meanwhile.
  const earlier = readResults(ROOT);
  const frozenCommit = earlier.frozenCommit ?? commit;
  const { runs } = withRun(earlier, run, commit, job);
  const results: Results = {
    frozenCommit,
    shippedChanges: shippedChanges(ROOT, frozenCommit),
    runs,
  };
  const partial = path.join(ROOT, LOG_DIR, `results-${process.pid}`);
  writeFileSync(partial, `${JSON.stringify(results, null, 2)}\n`);
  renameSync(partial, path.join(ROOT, RESULTS_FILE));
  const { isGreen, counts } = runs[name]!;
  console.log(`${name} is ${isGreen ? "green" : "red"}: ${counts}`);
}

/** Two suites that install the same program at the same time would delete each other's files. */
function installPrograms(): void {
  const build = ["scripts/test/oracles.ts", ...ORACLE_MODULES.map(({ module }) => module)];
  execFileSync(process.execPath, build, { cwd: ROOT, stdio: "inherit" });
  for (const packages of Object.values(PACKAGES)) install(packages);
}

async function main(args: string[]): Promise<number> {
  const options = { smallest: { type: "boolean" }, largest: { type: "boolean" } } as const;
  const { values, positionals: names } = parseArgs({ args, options, allowPositionals: true });
  const runs = selectRuns(names, readResults(ROOT)).map((run): Run => {
    if (values.largest) return atFullSize(run);
    return values.smallest ? { ...run, size: "ci", amount: "" } : run;
  });
  const commit = cleanCommit(ROOT);
  mkdirSync(path.join(ROOT, LOG_DIR), { recursive: true });
  if (names.length === 0) installPrograms();
  await runLanes(runs, (run) => qualify(run, commit));
  // The sweep comes last, because it may change a tracked file.
  const suites = names.length === 0 ? SWEPT_SUITES : [];
  const found = await sweep({ root: ROOT, suites, minutes: SWEEP_MINUTES });
  const problems = objections(readResults(ROOT), names.length === 0 ? RUNS : runs);
  for (const problem of problems) console.log(problem);
  return problems.length === 0 && found.length === 0 ? 0 : 1;
}

if (import.meta.main) {
  process.exitCode = await main(process.argv.slice(2)).catch((error: Error) => {
    console.error(error.message);
    // This also ends the suites that still run.
    process.exit(2);
  });
}
