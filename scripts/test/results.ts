/** test/results.json, which `npm run qualify` writes and `npm run release` checks. */
import { existsSync, readFileSync } from "node:fs";
import path from "node:path";
import { countResults, type JobResult } from "./job.ts";
import { type Run, SEED } from "./long-runs.ts";

/** Path from the root. */
export const RESULTS_FILE = "test/results.json";

/** How one run of a long suite ended. */
export interface Outcome {
  readonly commit: string;
  /** The value of `--size`, and any arguments that change the amount: "full --to 81". */
  readonly size: string;
  /** The seeds that ran: "1", or "1 to 80". */
  readonly seeds: string;
  readonly seconds: number;
  /** False if a scenario failed, or if none passed. */
  readonly isGreen: boolean;
  /** The scenarios: "2 passed, 1 failed". */
  readonly counts: string;
  /** Why a red run does not block the release. This is the only field to edit. */
  readonly reason?: string;
}

/** The latest run of a suite, and what that run must not hide. */
export interface LatestRun extends Outcome {
  /** The commit of each red run between the previous green one and this one. */
  readonly failedBefore: readonly string[];
  /** If this run was only a sample: the latest one at the size `full`, if there was any. */
  readonly lastFull?: Outcome | undefined;
}

/** The contents of the file. */
export interface Results {
  /** The commit at which the qualification began. */
  readonly frozenCommit?: string;
  /** The id and title of each later commit that changes the shipped code, oldest first. */
  readonly shippedChanges?: readonly string[];
  /** By the name of the run. A suite that has not run since the freeze is missing. */
  readonly runs: Readonly<Record<string, LatestRun>>;
}

/** The results before the first run. */
export const NO_RESULTS: Results = { runs: {} };

/** The results of the clone in `root`. @throws SyntaxError if the file is not JSON. */
export function readResults(root: string): Results {
  const file = path.join(root, RESULTS_FILE);
  return existsSync(file) ? (JSON.parse(readFileSync(file, "utf8")) as Results) : NO_RESULTS;
}

function seedsOf({ output }: JobResult): string {
  // A simulation stops early after failures, and adds seeds while a rare event is missing.
  const [, count, from] = /^[\w -]+: (\d+) seeds from (\d+),/m.exec(output)?.map(Number) ?? [];
  return from === undefined ? `${SEED}` : `${from} to ${from + count! - 1}`;
}

function outcomeOf({ size, amount }: Run, commit: string, job: JobResult): Outcome {
  const { passed, failed } = countResults(job);
  const counts = [`${passed} passed`];
  if (failed > 0) counts.push(job.exitCode === null ? "timed out" : `${failed} failed`);
  counts.push(...(/^\d+ skipped or expected to fail$/m.exec(job.output) ?? []));
  const repeated = Number(/^(\d+) repeated$/m.exec(job.output)?.[1] ?? 0);
  if (repeated > 0) counts.push(`${repeated} repeated after a failure`);
  return {
    commit,
    size: `${size} ${amount}`.trim(),
    seeds: seedsOf(job),
    seconds: Math.round(job.wallSeconds),
    isGreen: passed > 0 && failed === 0,
    counts: counts.join(", "),
  };
}

function lastFullOf(earlier: LatestRun | undefined): Outcome | undefined {
  return earlier?.size.startsWith("full") ? earlier : earlier?.lastFull;
}

/** The results with a new run. It has no reason, because a new failure may have another cause. */
export function withRun(results: Results, run: Run, commit: string, job: JobResult): Results {
  const earlier = results.runs[run.name];
  const latest: LatestRun = {
    ...outcomeOf(run, commit, job),
    failedBefore: earlier?.isGreen === false ? [...earlier.failedBefore, earlier.commit] : [],
    lastFull: run.size === "full" ? undefined : lastFullOf(earlier),
  };
  const runs = Object.entries({ ...results.runs, [run.name]: latest });
  return { ...results, runs: Object.fromEntries(runs.sort(([a], [b]) => (a < b ? -1 : 1))) };
}

/** Why the results forbid a release: each run must be green, or red with a reason. */
export function objections(results: Results, runs: readonly Run[]): string[] {
  return runs.flatMap(({ name }) => {
    const latest = results.runs[name];
    if (latest === undefined) return `${name} has no result: run \`npm run qualify\``;
    if (latest.isGreen || latest.reason?.trim()) return [];
    return `${name} is red: fix it and qualify it again, or add a "reason" to its result`;
  });
}
