/**
 * `npm test [-- --all | PATTERN…]`: runs the checks and the fast `*.test.ts` files, or all of them.
 * With patterns, runs only the test files whose path contains one of them. `--sample SEED` leaves
 * out a third of the slow files. The last line is `N passed, N failed`.
 */
import { availableParallelism } from "node:os";
import path from "node:path";
import { parseArgs } from "node:util";
import { runChecks } from "../check/check.ts";
import { countResults, type JobResult, mapConcurrently, runJob } from "./job.ts";
import { findTests, groupByProcess, sampleTests } from "./test-files.ts";

const ROOT = path.join(import.meta.dirname, "..", "..");
// The cache saves compiling the same modules in each process.
process.env["NODE_COMPILE_CACHE"] ??= path.join(ROOT, "node_modules", ".cache", "skein");

/** Guard against hangs. The slowest process needs less than a minute on an idle machine. */
const PROCESS_TIMEOUT_MS = 600_000;
/** Processes at a time: one more than there are cores, because some tests mostly wait. */
const CONCURRENCY = Math.min(8, availableParallelism() + 1);
/** Number of processes in the list of those that used the most CPU time. */
const HEAVIEST_SHOWN = 15;
const PROGRESS_INTERVAL_MS = 1000;

/** Runs test files in one new process, then kills all processes that it left behind. */
export function runTestFiles(
  files: readonly string[],
  timeoutMs = PROCESS_TIMEOUT_MS,
): Promise<JobResult> {
  const command = [
    process.execPath,
    `--test-reporter=${import.meta.resolve("./test-reporter.ts")}`,
    `--require=${path.join(ROOT, "scripts", "own-modules.cjs")}`,
    path.join(import.meta.dirname, "load-files.ts"),
    ...files,
  ];
  // `node --test` sets this variable, which would replace the reporter.
  return runJob({ command, cwd: ROOT, env: { NODE_TEST_CONTEXT: undefined }, timeoutMs });
}

/** Replaces the last line of a terminal. Writes nothing to a file or a pipe. */
function showProgress(text: string): void {
  if (process.stdout.isTTY) process.stdout.write(`\r\x1b[K${text}`);
}

function print(text: string): void {
  showProgress("");
  console.log(text);
}

async function main(args: readonly string[]): Promise<number> {
  const options = { all: { type: "boolean" }, sample: { type: "string" } } as const;
  const { values, positionals: patterns } = parseArgs({ args, options, allowPositionals: true });
  const found = findTests(patterns, values.all);
  const files = values.sample === undefined ? found : sampleTests(found, Number(values.sample));
  const tally = { files: 0, passed: 0, failed: 0, skipped: 0, cpuSeconds: 0 };
  const progress = setInterval(() => {
    const counts = `${tally.files}/${files.length} test files, ${tally.failed} failures`;
    showProgress(`${counts}, ${process.uptime().toFixed(0)} s`);
  }, PROGRESS_INTERVAL_MS);
  const checks = patterns.length === 0 ? runChecks(print) : [];
  const jobs = await mapConcurrently(groupByProcess(files), CONCURRENCY, async (group) => {
    const result = await runTestFiles(group);
    const { passed, failed, output } = countResults(result);
    const skipped = output.match(/^SKIPPED .*/gm) ?? [];
    if (failed > 0) print(`\nFAILED npm test -- ${group.join(" ")}\n${output}\n`);
    else for (const line of skipped) print(line);
    tally.files += group.length;
    tally.passed += passed;
    tally.failed += failed;
    tally.skipped += skipped.length;
    tally.cpuSeconds += result.cpuSeconds;
    const name = group.length === 1 ? group[0] : `${group[0]} and ${group.length - 1} more`;
    return { name, wall: result.wallSeconds, cpu: result.cpuSeconds };
  });
  for (const check of await checks) tally[check.passed ? "passed" : "failed"] += 1;
  clearInterval(progress);
  showProgress("");
  if (tally.passed + tally.failed === 0) {
    console.log(`no test matches ${patterns.join(" ")}`);
    tally.failed += 1;
  }
  for (const { name, wall, cpu } of jobs.sort((a, b) => b.cpu - a.cpu).slice(0, HEAVIEST_SHOWN)) {
    console.log(`${wall.toFixed(1).padStart(6)} s, CPU ${cpu.toFixed(1).padStart(5)} s  ${name}`);
  }
  if (args.length === 0) console.log("`npm test -- --all` adds the slow tests with real servers");
  const times = `${process.uptime().toFixed(0)} s, CPU ${tally.cpuSeconds.toFixed(0)} s`;
  console.log(`${files.length} test files, ${tally.skipped} tests skipped, ${times}`);
  console.log(`${tally.passed} passed, ${tally.failed} failed`);
  return tally.failed === 0 ? 0 : 1;
}

if (import.meta.main) process.exitCode = await main(process.argv.slice(2));
