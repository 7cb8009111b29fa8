/** Runs etcd's own black-box tests against this checkout. README.md explains the options. */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import { mapConcurrently } from "../../../scripts/test/job.ts";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import {
  hasLostRace,
  isCutOff,
  isUnexpected,
  type Outcome,
  outcomeOf,
  parseList,
  sample,
} from "./results.ts";
import { listTests, Sandbox } from "./sandbox.ts";

const EXPECTED_FAILURES = path.join(import.meta.dirname, "expected-failures.txt");
const FLAKY_TESTS = path.join(import.meta.dirname, "flaky-tests.txt");
const CI_TESTS = path.join(import.meta.dirname, "ci-tests.txt");
const LOG_DIR = path.join(import.meta.dirname, "../../../.cache/etcd-suites");

/** Tests at a time. Many have a time limit of their own, and can miss it beside another test. */
const JOBS = 1;
/** Time limit of a test. The slowest need 200 s; a wait for a missing log line never ends. */
const TIMEOUT_SECONDS = { ci: 120, full: 400 } as const;
/** Sum of the recorded durations in CI's sample. */
const CI_SAMPLE_SECONDS = 90;
/** A longer test would take too much of the sample, so it is not recorded. */
const CI_TEST_SECONDS_MAX = 30;
/** Tests that assert a latency, or race against a sleep, a TTL or an election. Never in CI. */
const TIMING_SENSITIVE =
  /Delay|Timeout|Expire|Lease|MaxStreams|Graceful|Failover|Corrupt|Recover|Leader|Concurrent|Consisten|NoQuorum|NoErrorLogs|Issue|Reproduce|V3Elect|V3Lock|Campaign|Reconfig|MemberRe|MemberDown|Upgrade|common\/Test(Watch|MemberAdd)/;
/** Lines from the end of a failed test's log that CI prints, as its files are not kept. */
const CI_LOG_LINES = 60;

const OPTIONS = {
  only: { type: "string" },
  jobs: { type: "string" },
  timeout: { type: "string" },
  etcd: { type: "boolean", default: false },
  record: { type: "boolean", default: false },
  "no-retry": { type: "boolean", default: false },
  "skip-expected": { type: "boolean", default: false },
} as const;

interface Result {
  readonly test: string;
  readonly outcome: Outcome;
  readonly seconds: number;
  /** Why a failure may be repeated; null if it may not. */
  readonly excuse: string | null;
}

/** Counts the tests that passed, and as failures those that contradict expected-failures.txt. */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const { values } = parseArgs({ args: [...args], options: OPTIONS });
  const jobs = positiveInteger("--jobs", values.jobs ?? JOBS);
  const timeoutMs = 1000 * positiveInteger("--timeout", values.timeout ?? TIMEOUT_SECONDS[size]);
  if (values.etcd && values.record) throw new Error("--record is for Skein; leave out --etcd");
  const all = listTests();
  const expected = parseList(values.etcd ? "" : readFileSync(EXPECTED_FAILURES, "utf8"), all);
  const races = parseList(readFileSync(FLAKY_TESTS, "utf8"), all);
  const isSample = size === "ci" && values.only === undefined;
  const tests = (isSample ? sample(readDurations(all), CI_SAMPLE_SECONDS, seed) : all)
    .filter((test) => new RegExp(values.only ?? "").test(test))
    .filter((test) => !(values["skip-expected"] && expected.has(test)));
  if (tests.length === 0) throw new Error("no test matches; names look like e2e/TestCtlV3Lock");

  const sandbox = new Sandbox(values.etcd ? "etcd" : "skein");
  try {
    const runOne = (test: string): Promise<Result> =>
      runTest(sandbox, test, timeoutMs, races.get(test));
    const results = await mapConcurrently(tests, jobs, runOne);
    // Before the retries, so that a test which needs one stays out of CI.
    if (values.record) record(readDurations(all), results);
    let repeats = 0;
    for (const [at, { test, outcome, excuse }] of results.entries()) {
      if (outcome !== "failed" || expected.has(test) || values["no-retry"]) continue;
      if (excuse === null) continue;
      console.log(`running ${test} again, alone: ${excuse}`);
      repeats += 1;
      results[at] = await runOne(test);
    }
    return { ...report(results, expected), repeats };
  } finally {
    sandbox.close();
  }
}

function positiveInteger(flag: string, text: string | number): number {
  const value = Number(text);
  if (!Number.isInteger(value) || value < 1) throw new Error(`${flag} needs a positive integer`);
  return value;
}

function logFile(test: string): string {
  return path.join(LOG_DIR, `${test}.log`);
}

async function runTest(
  sandbox: Sandbox,
  test: string,
  timeoutMs: number,
  signOfRace: string | undefined,
): Promise<Result> {
  const { output, exitCode, wallSeconds, cpuSeconds } = await sandbox.run(test, timeoutMs);
  const outcome = outcomeOf(output);
  if (outcome === "failed") {
    mkdirSync(path.dirname(logFile(test)), { recursive: true });
    writeFileSync(logFile(test), output);
  }
  const times = `${wallSeconds.toFixed(1)} s, CPU ${cpuSeconds.toFixed(1)} s`;
  console.log(`${outcome.padEnd(7)} ${test} (${times})`);
  let excuse: string | null = null;
  if (isCutOff(exitCode, output)) excuse = "it ran into the time limit";
  else if (hasLostRace(output, signOfRace)) excuse = `it printed "${signOfRace}"`;
  return { test, outcome, seconds: wallSeconds, excuse };
}

function report(results: readonly Result[], expected: ReadonlyMap<string, string>): LongResult {
  const counts = { passed: 0, failed: 0, skipped: 0 };
  let unexpected = 0;
  for (const { test, outcome } of results) {
    if (!isUnexpected(outcome, expected.has(test))) {
      counts[outcome] += 1;
      continue;
    }
    unexpected += 1;
    const remedy =
      outcome === "failed" ? `see ${logFile(test)}` : "remove it from expected-failures.txt";
    console.log(`UNEXPECTED: ${test} ${outcome}; ${remedy}`);
    if (outcome === "failed" && process.env["CI"]) {
      console.log(readFileSync(logFile(test), "utf8").split("\n").slice(-CI_LOG_LINES).join("\n"));
    }
  }
  const { passed, failed, skipped } = counts;
  console.log(
    `etcd-suites: ${passed} passed, ${failed} failed as expected, ${skipped} skipped, ` +
      `${unexpected} unexpected`,
  );
  return { passed, failed: unexpected, uncounted: failed + skipped };
}

function readDurations(all: readonly string[]): Map<string, number> {
  const entries = [...parseList(readFileSync(CI_TESTS, "utf8"), all)];
  return new Map(entries.map(([test, seconds]) => [test, positiveInteger(test, seconds)]));
}

/** Updates the lines of ci-tests.txt for the tests that ran. */
function record(durations: Map<string, number>, results: readonly Result[]): void {
  for (const { test, outcome, seconds } of results) {
    const isSuitable = seconds <= CI_TEST_SECONDS_MAX && !TIMING_SENSITIVE.test(test);
    if (outcome === "passed" && isSuitable) durations.set(test, Math.ceil(seconds));
    else durations.delete(test);
  }
  const header = "# The tests that CI samples, with their seconds. Written by --record.\n";
  const lines = [...durations].map(([test, seconds]) => `${test} ${seconds}\n`);
  writeFileSync(CI_TESTS, header + lines.sort().join(""));
}
