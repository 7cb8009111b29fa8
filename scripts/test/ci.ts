/**
 * `.ci/run [STEP…] [--skip STEP] [--seed N] [--jobs N]`: runs `npm run check` (the step `check`),
 * `npm test -- --all` (the step `test`), the long suites at CI size and the fixed seeds of
 * test/seeds.json, or only the named steps. Prints a table of times, then `N passed, N failed`.
 */
import { availableParallelism } from "node:os";
import path from "node:path";
import { parseArgs } from "node:util";
import { countResults, mapConcurrently, runJob } from "./job.ts";
import {
  commandOfRun,
  failuresOf,
  isKnown,
  type KeptSeed,
  readSeeds,
  sampleOf,
} from "./kept-seeds.ts";
import { RUNS, SEED, SIMULATIONS } from "./long-runs.ts";
import { EXIT_TIMED_OUT } from "./long.ts";
import { isRunInCi } from "./skipped-in-ci.ts";

const ROOT = path.join(import.meta.dirname, "..", "..");
/**
 * Guards against hangs, several times the usual durations. A shared machine can need two and a half
 * times as long as usual for hours.
 */
const TEST_TIMEOUT_MS = 3_600_000;
const SUITE_TIMEOUT_MS = 1_800_000;
/** Suites at a time: two for each core, because most wait for servers for half of their time. */
const JOBS = Math.min(8, 2 * availableParallelism());
/** Lines shown from the end of a step that passed. A failed step is shown in full. */
const TAIL_LINES = 25;
/** The width of the first column of the table, which fits the step of a kept seed. */
const NAME_COLUMNS = 52;
const KEPT_SEEDS = readSeeds(ROOT);

/** The only suites that CI repeats, and only if all their failures are `LongResult.timedOut`. */
const REPEATED_AFTER_TIME_OUT: Readonly<Partial<Record<string, string>>> = {
  h2spec: "h2spec waits only a few seconds for each frame, which a starved server can miss",
  console: "a starved Chromium can miss the time limit of Playwright",
};

/** The outcome of one step. */
export interface StepResult {
  readonly name: string;
  readonly passed: number;
  readonly failed: number;
  readonly wallSeconds: number;
  readonly cpuSeconds: number;
  /** True if every failure was a time-out. */
  readonly hasTimedOut: boolean;
  /** How often the step, or one of its scenarios, ran again after a failure. */
  readonly repeats: number;
}

/** The steps of a run that names none. They do not depend on the seed of the run. */
export function stepsOf(seeds: readonly KeptSeed[]): string[] {
  const suites = RUNS.map(({ name }) => name).filter(isRunInCi);
  const fixed = seeds.filter(({ state }) => state === "fixed").map(({ run }) => run);
  return ["check", "test", ...suites, ...fixed];
}

function commandOf(step: string, seed: number): string[] {
  if (step === "check") return ["npm", "run", "check"];
  if (step === "test") return ["npm", "test", "--", "--all", "--ci", "--times"];
  const isSuite = RUNS.some(({ name }) => name === step);
  return commandOfRun(isSuite ? sampleOf(step, seed) : step);
}

/** The time limit of a step. One of low priority may get no CPU time until `test` has ended. */
export function timeoutMsOf(name: string, isLowPriority: boolean): number {
  if (name === "test") return TEST_TIMEOUT_MS;
  return isLowPriority ? TEST_TIMEOUT_MS + SUITE_TIMEOUT_MS : SUITE_TIMEOUT_MS;
}

async function runStep(name: string, seed: number, isLowPriority: boolean): Promise<StepResult> {
  const result = await runJob({
    command: commandOf(name, seed),
    cwd: ROOT,
    timeoutMs: timeoutMsOf(name, isLowPriority),
    isLowPriority,
  });
  const { passed, failed: reported, output } = countResults(result);
  const isExpected = failuresOf(name, seed, result).every((each) => isKnown(each, KEPT_SEEDS));
  const failed = isExpected ? 0 : reported;
  const { wallSeconds, cpuSeconds } = result;
  const times = `${wallSeconds.toFixed(0)} s, CPU ${cpuSeconds.toFixed(0)} s`;
  console.log(`== ${name}: ${failed === 0 ? "ok" : "FAILED"} (${times})`);
  console.log(reported === 0 ? output.split("\n").slice(-TAIL_LINES).join("\n") : output);
  const hasTimedOut = result.exitCode === EXIT_TIMED_OUT;
  const repeats = Number(/^(\d+) repeated$/m.exec(output)?.[1] ?? 0);
  return { name, passed, failed, wallSeconds, cpuSeconds, hasTimedOut, repeats };
}

type RunStep = (name: string, isLowPriority?: boolean) => Promise<StepResult>;

/** Runs `test`, and `check` beside it. Until `test` ends, simulations run at low priority. */
async function runTest(names: readonly string[], run: RunStep): Promise<StepResult[]> {
  let hasEnded = false;
  const test = run("test").finally(() => (hasEnded = true));
  const checks = names.includes("check") ? [run("check")] : [];
  const results: StepResult[] = [];
  for (const name of names) {
    if (!hasEnded && SIMULATIONS.includes(name)) results.push(await run(name, true));
  }
  return [...(await Promise.all(checks)), await test, ...results];
}

/** Runs the steps that need the whole machine, then the others, `jobs` at a time, then repeats. */
export async function runSteps(
  names: readonly string[],
  jobs: number,
  run: RunStep,
): Promise<readonly StepResult[]> {
  const results = names.includes("test") ? await runTest(names, run) : [];
  // `abuse` loads a member to its limits, and must see whether root is still served. So no other
  // step may take that member's CPU time.
  if (names.includes("abuse")) results.push(await run("abuse"));
  const others = names.filter((name) => !results.some((result) => result.name === name));
  for (const result of await mapConcurrently(others, jobs, run)) {
    const reason = result.hasTimedOut ? REPEATED_AFTER_TIME_OUT[result.name] : undefined;
    if (reason !== undefined) console.log(`running ${result.name} again, alone: ${reason}`);
    results.push(reason === undefined ? result : { ...(await run(result.name)), repeats: 1 });
  }
  return results;
}

function printRow(name: string, cells: readonly (string | number)[]): void {
  const texts = cells.map((cell) => (typeof cell === "number" ? cell.toFixed(0) : cell));
  console.log(name.padEnd(NAME_COLUMNS) + texts.map((text) => text.padStart(8)).join(""));
}

async function main(): Promise<number> {
  const options = {
    seed: { type: "string" },
    jobs: { type: "string" },
    skip: { type: "string", multiple: true },
  } as const;
  const { values, positionals } = parseArgs({ options, allowPositionals: true });
  const seed = Number(values.seed ?? SEED);
  const all = stepsOf(KEPT_SEEDS);
  const chosen = positionals.length > 0 ? positionals : all;
  const names = chosen.filter((name) => values.skip?.includes(name) !== true);
  const jobs = Number(values.jobs ?? JOBS);
  if (!(jobs >= 1) || names.some((name) => !all.includes(name))) {
    console.error(
      `usage: .ci/run [STEP…] [--skip STEP] [--seed N] [--jobs N]\nsteps: ${all.join(", ")}`,
    );
    return 2;
  }
  const results = await runSteps(names, jobs, (name, isLow = false) => runStep(name, seed, isLow));
  console.log();
  printRow("step", ["wall s", "CPU s", "passed", "failed", "repeats"]);
  for (const { name, wallSeconds, cpuSeconds, passed, failed, repeats } of results) {
    printRow(name, [wallSeconds, cpuSeconds, passed, failed, repeats]);
  }
  const total = (field: "cpuSeconds" | "passed" | "failed" | "repeats"): number =>
    results.reduce((sum, result) => sum + result[field], 0);
  printRow(`total, seed ${seed}`, [process.uptime(), total("cpuSeconds")]);
  for (const { run, state, reason } of KEPT_SEEDS) {
    if (state === "open") console.log(`open seed: ${run}: ${reason}`);
  }
  console.log(`${total("repeats")} repeated`);
  console.log(`${total("passed")} passed, ${total("failed")} failed`);
  return total("failed") === 0 ? 0 : 1;
}

if (import.meta.main) process.exitCode = await main();
