/**
 * `npm test` runs the quick tier, and `npm test -- --all` runs every test file at full size. The
 * last line is `N passed, N failed`.
 *
 * - `PATTERN…` runs the files whose path contains a pattern, at full size or with `--quick`.
 * - `--properties` runs only the property tests, at full size.
 * - `--seed N` replaces the constant seeds of the tests, as the variable `SEED` does.
 * - `--ci` leaves out the files that only the nightly workflow runs.
 * - `--times` lists the processes that used the most CPU time.
 */
import { availableParallelism } from "node:os";
import path from "node:path";
import { parseArgs } from "node:util";
import { withSlashes } from "../../src/platform/node/system.ts";
import { WORKER_FLAGS } from "../../test/sim/seeds/worker.ts";
import { countResults, type JobResult, mapConcurrently, runJob } from "./job.ts";
import { isFileInCi } from "./skipped-in-ci.ts";
import { areaOf, findTests, groupByProcess, isPropertyTest } from "./test-files.ts";

const ROOT = path.join(import.meta.dirname, "..", "..");
// The cache saves compiling the same modules in each process.
process.env["NODE_COMPILE_CACHE"] ??= path.join(ROOT, "node_modules", ".cache", "skein");

/** Guard against hangs. The slowest process needs three minutes on an idle machine. */
const PROCESS_TIMEOUT_MS = 900_000;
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
  // The options save a fifth of the CPU time. A file that measures its heap never shares a process.
  const areSimulations = files.length > 1 && areaOf(files[0]!) === "test/sim";
  const command = [
    process.execPath,
    ...(areSimulations ? WORKER_FLAGS : []),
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

/** What one process, or the sum of several, has run. */
interface Tally {
  files: number;
  passed: number;
  failed: number;
  skipped: number;
  cpuSeconds: number;
}

function sumOf(tallies: readonly Tally[]): Tally {
  const sum: Tally = { files: 0, passed: 0, failed: 0, skipped: 0, cpuSeconds: 0 };
  for (const field of Object.keys(sum) as (keyof Tally)[]) {
    for (const tally of tallies) sum[field] += tally[field];
  }
  return sum;
}

/** The tally of one process, which is named by its first file. */
type Finished = Tally & { readonly file: string };

/** Runs the files of one process, and prints its failed and skipped tests. */
async function runGroup(group: readonly string[], isQuick: boolean): Promise<Finished> {
  const result = await runTestFiles(group);
  const { passed, failed, output } = countResults(result);
  const skips = output.match(/^SKIPPED .*/gm) ?? [];
  const seed = process.env["SEED"] === undefined ? "" : `--seed ${process.env["SEED"]} `;
  const replay = `npm test -- ${seed}${isQuick ? "--quick " : ""}${group.join(" ")}`;
  if (failed > 0) print(`\nFAILED ${replay}\n${output}\n`);
  else for (const line of skips) print(line);
  const { cpuSeconds } = result;
  return {
    file: group[0]!,
    files: group.length,
    passed,
    failed,
    skipped: skips.length,
    cpuSeconds,
  };
}

/** Runs `files`, and prints a line as soon as all files of an area have ended. */
async function runAreas(files: readonly string[], isQuick: boolean): Promise<Finished[]> {
  const areas = Map.groupBy(files, areaOf);
  const finished: Finished[] = [];
  const progress = (): string =>
    `${sumOf(finished).files}/${files.length} test files, ${process.uptime().toFixed(0)} s`;
  const timer = setInterval(() => showProgress(progress()), PROGRESS_INTERVAL_MS);
  await mapConcurrently(groupByProcess(files), CONCURRENCY, async (group) => {
    finished.push(await runGroup(group, isQuick));
    const area = areaOf(group[0]!);
    const sum = sumOf(finished.filter(({ file }) => areaOf(file) === area));
    if (sum.files < areas.get(area)!.length) return;
    const word = sum.failed === 0 ? "ok    " : "FAILED";
    const tests = String(sum.passed + sum.failed).padStart(4);
    print(`${word} ${area.padEnd(16)} ${tests} tests   (${progress()})`);
  });
  clearInterval(timer);
  showProgress("");
  return finished;
}

function printHeaviest(finished: readonly Finished[]): void {
  const heaviest = finished.toSorted((a, b) => b.cpuSeconds - a.cpuSeconds);
  for (const { file, files, cpuSeconds } of heaviest.slice(0, HEAVIEST_SHOWN)) {
    const name = files === 1 ? file : `${file} and ${files - 1} more`;
    console.log(`CPU ${cpuSeconds.toFixed(1).padStart(5)} s  ${name}`);
  }
}

async function main(args: readonly string[]): Promise<number> {
  const options = {
    all: { type: "boolean" },
    ci: { type: "boolean" },
    quick: { type: "boolean" },
    properties: { type: "boolean" },
    seed: { type: "string" },
    times: { type: "boolean" },
  } as const;
  const { values, positionals: patterns } = parseArgs({ args, options, allowPositionals: true });
  const wantsAll = values.all ?? values.properties ?? false;
  const isQuick = values.quick ?? (patterns.length === 0 && !wantsAll);
  process.env["SKEIN_TEST_TIER"] = isQuick ? "quick" : "full";
  if (values.seed !== undefined) process.env["SEED"] = values.seed;
  const wanted = patterns.map(withSlashes);
  const found = findTests(wanted, wantsAll).filter((file) => !values.ci || isFileInCi(file));
  const files = values.properties ? found.filter(isPropertyTest) : found;
  console.log(
    `Running ${files.length} test files ${isQuick ? "in the quick tier" : "at full size"}.`,
  );
  const finished = await runAreas(files, isQuick);
  const tally = sumOf(finished);
  if (tally.passed + tally.failed === 0) {
    console.log(`no test matches ${patterns.join(" ")}`);
    tally.failed += 1;
  }
  if (values.times) printHeaviest(finished);
  if (isQuick) console.log("To run every test at full size: npm test -- --all");
  const cpu = tally.cpuSeconds > 0 ? `, CPU ${tally.cpuSeconds.toFixed(0)} s` : "";
  const times = `${process.uptime().toFixed(0)} s${cpu}`;
  console.log(`${files.length} test files, ${tally.skipped} tests skipped, ${times}`);
  console.log(`${tally.passed} passed, ${tally.failed} failed`);
  return tally.failed === 0 ? 0 : 1;
}

if (import.meta.main) process.exitCode = await main(process.argv.slice(2));
