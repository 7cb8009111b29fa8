/**
 * `.ci/run [STEP…] [--skip STEP] [--seed N] [--jobs N]`: runs `npm test -- --all` (the step `test`)
 * and the long suites at CI size, or only the named steps. Prints a table of times, then `N passed,
 * N failed`.
 */
import { spawnSync } from "node:child_process";
import { availableParallelism } from "node:os";
import path from "node:path";
import { parseArgs } from "node:util";
import { countResults, mapConcurrently, runJob } from "./job.ts";
import { LONG_SUITES } from "./long-suites.ts";
import { EXIT_TIMED_OUT } from "./time-outs.ts";

const ROOT = path.join(import.meta.dirname, "..", "..");
/** Guards against hangs, several times the usual durations. */
const TEST_TIMEOUT_MS = 1_500_000;
const SUITE_TIMEOUT_MS = 900_000;
/** Suites at a time: two for each core, because most wait for servers for half of their time. */
const JOBS = Math.min(8, 2 * availableParallelism());
/** Lines shown from the end of a step that passed. A failed step is shown in full. */
const TAIL_LINES = 25;

/** The outcome of one step. */
export interface StepResult {
  readonly name: string;
  readonly passed: number;
  readonly failed: number;
  readonly wallSeconds: number;
  readonly cpuSeconds: number;
  /** True if every failure was a time-out. */
  readonly hasTimedOut: boolean;
  /** True when the step failed beside other steps, and this is the result of running it alone. */
  readonly isRetry?: boolean;
}

/**
 * The seed is the hash of the committed `src`. A failed run can be repeated, and a commit that only
 * repairs a test or a page is judged by the same sample.
 */
function seedOfSource(): number {
  const git = spawnSync("git", ["rev-parse", "HEAD:src"], { cwd: ROOT, encoding: "utf8" });
  return git.status === 0 ? Number.parseInt(git.stdout.slice(0, 8), 16) : 1;
}

/** The steps of a run that names none: all, but only half of the suites that alternate. */
export function stepsOf(seed: number): string[] {
  let turn = seed;
  const suites = Object.keys(LONG_SUITES).filter((name) => {
    const { inCi } = LONG_SUITES[name]!;
    return inCi === "alternate" ? turn++ % 2 === 0 : inCi;
  });
  return ["test", ...suites];
}

async function runStep(name: string, seed: string): Promise<StepResult> {
  const suite = [process.execPath, "scripts/test/long.ts", name, "--seed", seed, "--size", "ci"];
  const result = await runJob({
    command: name === "test" ? ["npm", "test", "--", "--all"] : suite,
    cwd: ROOT,
    timeoutMs: name === "test" ? TEST_TIMEOUT_MS : SUITE_TIMEOUT_MS,
  });
  const { passed, failed, output } = countResults(result);
  const { wallSeconds, cpuSeconds } = result;
  const times = `${wallSeconds.toFixed(0)} s, CPU ${cpuSeconds.toFixed(0)} s`;
  console.log(`== ${name}: ${failed === 0 ? "ok" : "FAILED"} (${times})`);
  console.log(failed === 0 ? output.split("\n").slice(-TAIL_LINES).join("\n") : output);
  const hasTimedOut = result.exitCode === EXIT_TIMED_OUT;
  return { name, passed, failed, wallSeconds, cpuSeconds, hasTimedOut };
}

/**
 * Runs `test` alone, as it uses all cores, and then the suites, `jobs` at a time. A load-sensitive
 * suite that has only timed out runs once more at the end, alone. Every other failure is final.
 */
export async function runSteps(
  names: readonly string[],
  jobs: number,
  run: (name: string) => Promise<StepResult>,
): Promise<readonly StepResult[]> {
  const results = names.includes("test") ? [await run("test")] : [];
  const suites = names.filter((name) => name !== "test");
  for (const result of await mapConcurrently(suites, jobs, run)) {
    const isRetry = result.hasTimedOut && LONG_SUITES[result.name]?.isLoadSensitive === true;
    results.push(isRetry ? { ...(await run(result.name)), isRetry } : result);
  }
  return results;
}

function printRow(name: string, cells: readonly (string | number)[], note = ""): void {
  const texts = cells.map((cell) => (typeof cell === "number" ? cell.toFixed(0) : cell));
  console.log(name.padEnd(22) + texts.map((text) => text.padStart(8)).join("") + note);
}

async function main(): Promise<number> {
  const options = {
    seed: { type: "string" },
    jobs: { type: "string" },
    skip: { type: "string", multiple: true },
  } as const;
  const { values, positionals } = parseArgs({ options, allowPositionals: true });
  const seed = values.seed ?? String(seedOfSource());
  const all = [...new Set([...stepsOf(0), ...stepsOf(1)])];
  const chosen = positionals.length > 0 ? positionals : stepsOf(Number(seed));
  const names = chosen.filter((name) => values.skip?.includes(name) !== true);
  const jobs = Number(values.jobs ?? JOBS);
  if (!(jobs >= 1) || names.some((name) => !all.includes(name))) {
    console.error(
      `usage: .ci/run [STEP…] [--skip STEP] [--seed N] [--jobs N]\nsteps: ${all.join(" ")}`,
    );
    return 2;
  }
  const results = await runSteps(names, jobs, (name) => runStep(name, seed));
  console.log();
  printRow("step", ["wall s", "CPU s", "passed", "failed"]);
  for (const { name, wallSeconds, cpuSeconds, passed, failed, isRetry } of results) {
    const note = isRetry === true ? "  RETRIED alone; its first failure is above" : "";
    printRow(name, [wallSeconds, cpuSeconds, passed, failed], note);
  }
  const total = (field: "cpuSeconds" | "passed" | "failed"): number =>
    results.reduce((sum, result) => sum + result[field], 0);
  printRow(`total, seed ${seed}`, [process.uptime(), total("cpuSeconds")]);
  console.log(`${total("passed")} passed, ${total("failed")} failed`);
  return total("failed") === 0 ? 0 : 1;
}

if (import.meta.main) process.exitCode = await main();
