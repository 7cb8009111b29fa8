/**
 * `npm test [-- PATTERN…]`: runs the checks and every `*.test.ts`. With patterns, runs only the
 * test files whose path contains one of them. The last line is `N passed, N failed`.
 */
import { globSync } from "node:fs";
import { availableParallelism } from "node:os";
import path from "node:path";
import { runChecks } from "../check/check.ts";
import { countResults, type JobResult, mapConcurrently, runJob } from "./job.ts";

const ROOT = path.join(import.meta.dirname, "..", "..");
// Each test file is a process of its own; the cache saves compiling the same modules in each.
process.env["NODE_COMPILE_CACHE"] ??= path.join(ROOT, "node_modules", ".cache", "skein");

/** Guard against hangs. The slowest file needs less than a minute on an idle machine. */
const FILE_TIMEOUT_MS = 300_000;
/** Test files at a time: one more than there are cores, because some files mostly wait. */
const CONCURRENCY = Math.min(8, availableParallelism() + 1);
/** Number of files in the list of those that used the most CPU time. */
const HEAVIEST_SHOWN = 15;

function findTests(patterns: readonly string[]): string[] {
  return globSync("{src,test,bench,scripts}/**/*.test.ts", {
    cwd: ROOT,
    exclude: ["**/node_modules/**"],
  })
    .filter((file) => patterns.length === 0 || patterns.some((each) => file.includes(each)))
    .sort();
}

/** Runs one test file in a new process, then kills all processes that it left behind. */
export function runTestFile(file: string, timeoutMs = FILE_TIMEOUT_MS): Promise<JobResult> {
  const reporter = `--test-reporter=${import.meta.resolve("./test-reporter.ts")}`;
  // `node --test` sets this variable, which would replace the reporter.
  const env = { NODE_TEST_CONTEXT: undefined };
  return runJob({ command: [process.execPath, reporter, file], cwd: ROOT, env, timeoutMs });
}

async function main(patterns: readonly string[]): Promise<number> {
  const tally = { passed: 0, failed: 0, skipped: 0, cpuSeconds: 0 };
  if (patterns.length === 0) {
    for (const check of await runChecks()) tally[check.passed ? "passed" : "failed"] += 1;
  }
  const files = await mapConcurrently(findTests(patterns), CONCURRENCY, async (file) => {
    const result = await runTestFile(file);
    const { passed, failed, output } = countResults(result);
    const skipped = output.match(/^SKIPPED .*/gm) ?? [];
    if (failed > 0) console.log(`\nFAILED ${file}\n${output}\n`);
    else for (const line of skipped) console.log(`${line} (${file})`);
    tally.passed += passed;
    tally.failed += failed;
    tally.skipped += skipped.length;
    tally.cpuSeconds += result.cpuSeconds;
    return { file, wall: result.wallSeconds, cpu: result.cpuSeconds };
  });
  if (tally.passed + tally.failed === 0) {
    console.log(`no test matches ${patterns.join(" ")}`);
    tally.failed += 1;
  }
  for (const { file, wall, cpu } of files.sort((a, b) => b.cpu - a.cpu).slice(0, HEAVIEST_SHOWN)) {
    console.log(`${wall.toFixed(1).padStart(6)} s, CPU ${cpu.toFixed(1).padStart(5)} s  ${file}`);
  }
  const times = `${process.uptime().toFixed(0)} s, CPU ${tally.cpuSeconds.toFixed(0)} s`;
  console.log(`${files.length} test files, ${tally.skipped} tests skipped, ${times}`);
  console.log(`${tally.passed} passed, ${tally.failed} failed`);
  return tally.failed === 0 ? 0 : 1;
}

if (import.meta.main) process.exitCode = await main(process.argv.slice(2));
