/**
 * `npm run sweep -- [--minutes N] [SUITE…]`: runs samples of suites with fresh seeds, and adds each
 * failure to test/seeds.json. Without names, it sweeps the simulations and the property tests.
 */
import { randomInt } from "node:crypto";
import path from "node:path";
import { parseArgs } from "node:util";
import { isBuilt, ORACLE_MODULES } from "../../test/compat/oracles/oracles.ts";
import { countResults, type JobResult, runJob } from "./job.ts";
import {
  commandOfRun,
  type Failure,
  failuresOf,
  keepSeed,
  PROPERTIES,
  sampleOf,
  SEEDS_FILE,
} from "./kept-seeds.ts";
import { RUNS, SEED_MAX, SIMULATIONS } from "./long-runs.ts";

const ROOT = path.join(import.meta.dirname, "..", "..");
/** A sample takes a few minutes at most, so one that takes this long hangs. */
const SAMPLE_TIMEOUT_MS = 1_800_000;
/** Enough for one sample of each suite in `SWEPT_SUITES` on two cores. */
const DEFAULT_MINUTES = 15;

/** The suites in which the seed alone decides the outcome. */
export const SWEPT_SUITES: readonly string[] = [...SIMULATIONS, PROPERTIES];

/** What a sweep runs, and for how long. */
export interface SweepOptions {
  /** The repository whose list gets the failures. */
  readonly root: string;
  readonly suites: readonly string[];
  /** No sample starts after this time. The last one runs to its end. */
  readonly minutes: number;
}

function runSample(run: string): Promise<JobResult> {
  return runJob({ command: commandOfRun(run), cwd: ROOT, timeoutMs: SAMPLE_TIMEOUT_MS });
}

/**
 * Gives each suite an equal share of the time, and returns the failures that it has added to the
 * list. A suite that has failed is not run again, so that one bug does not fill the list.
 */
export async function sweep(options: SweepOptions, start = runSample): Promise<Failure[]> {
  const found: Failure[] = [];
  const queue = options.suites.map((suite) => ({ suite, spentSeconds: 0 }));
  let leftSeconds = options.minutes * 60;
  while (leftSeconds > 0 && queue.length > 0) {
    const { suite, spentSeconds } = queue.shift()!;
    const seed = randomInt(SEED_MAX);
    const run = sampleOf(suite, seed);
    const job = await start(run);
    leftSeconds -= job.wallSeconds;
    const { passed, failed, output } = countResults(job);
    console.log(`${run}: ${passed} passed, ${failed} failed`);
    if (failed > 0) console.log(output);
    else queue.push({ suite, spentSeconds: spentSeconds + job.wallSeconds });
    queue.sort((a, b) => a.spentSeconds - b.spentSeconds);
    for (const failure of failuresOf(suite, seed, job)) {
      keepSeed(options.root, failure);
      found.push(failure);
    }
  }
  const missed = queue.filter(({ spentSeconds }) => spentSeconds === 0).map(({ suite }) => suite);
  if (missed.length > 0) console.log(`The time did not suffice for: ${missed.join(", ")}`);
  for (const { run } of found) console.log(`FAILED ${run}: write its reason into ${SEEDS_FILE}`);
  return found;
}

/** The suites that would fail with every seed if `npm run oracles` has not run. */
function suitesWithoutOracles(suites: readonly string[]): string[] {
  if (ORACLE_MODULES.every((oracle) => oracle.isOptional || isBuilt(oracle))) return [];
  return RUNS.filter(({ name, needs }) => suites.includes(name) && needs.includes("oracles")).map(
    ({ name }) => name,
  );
}

async function main(): Promise<number> {
  const options = { minutes: { type: "string" } } as const;
  const { values, positionals } = parseArgs({ options, allowPositionals: true });
  const minutes = Number(values.minutes ?? DEFAULT_MINUTES);
  const suites = positionals.length > 0 ? positionals : SWEPT_SUITES;
  const known = [PROPERTIES, ...RUNS.map(({ name }) => name)];
  if (!(minutes > 0) || suites.some((suite) => !known.includes(suite))) {
    console.error(`usage: npm run sweep -- [--minutes N] [SUITE…]\nsuites: ${known.join(", ")}`);
    return 2;
  }
  const blocked = suitesWithoutOracles(suites);
  if (blocked.length > 0) {
    console.error(`The oracles are needed for: ${blocked.join(", ")}`);
    console.error("Build them with `npm run oracles`, or name the suites to sweep.");
    return 2;
  }
  const found = await sweep({ root: ROOT, suites, minutes });
  return found.length === 0 ? 0 : 1;
}

if (import.meta.main) process.exitCode = await main();
