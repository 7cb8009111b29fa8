import { type ChildProcess, fork } from "node:child_process";
import type { LongOptions, LongResult, LongSize } from "../../../scripts/test/long.ts";
import { commandOf, minimise } from "./minimise.ts";
import type { Outcome, Plan, RunPlan } from "./plan.ts";
import { Tally } from "./tally.ts";
import { EXIT_CODES, type ViolationKind } from "./violation.ts";
import { type Done, type Job, WORKER_FLAGS } from "./worker.ts";

const WORKERS = 2;
const SEED_MAX = 2 ** 32;
/**
 * Number of seeds between two progress reports. A run that was interrupted can be continued with
 * `--from`.
 */
const TOLD_EVERY = 1000;
/** The run ends after this many failures. */
const FAILURES_MAX = 5;
/** A small sample can miss a rare event by chance. Up to this many more seeds then look for it. */
const EXTRA_SEEDS_MAX = 200;
/** Fewer seeds need not show every event: the search for rare ones would cost more than they do. */
const COVERAGE_SEEDS_MIN = 20;

/** A suite that runs a simulation for many seeds. */
export interface SeedSuite {
  /** Name of the suite for `npm run long`. */
  readonly name: string;
  /** Path of the worker module, which serves `runPlan`. */
  readonly worker: string;
  readonly runPlan: RunPlan;
  /** Number of seeds for each size. */
  readonly seeds: Readonly<Record<LongSize, number>>;
  /** One seed in this many runs twice, to check that both runs are equal. */
  readonly twiceEvery: Readonly<Record<LongSize, number>>;
  readonly troubleMsMax: number;
  /** The kinds of faults. Each can be left out. */
  readonly faults: readonly string[];
  /** Other events that must happen in a run of many seeds. */
  readonly happenings: readonly string[];
}

interface Range {
  readonly from: number;
  readonly to: number;
  readonly twiceEvery: number;
  readonly without: readonly string[];
  readonly troubleMsMax: number;
}

/**
 * Reads the arguments: `--from N --to M` (exclusive) instead of seed and size; `--without KINDS`
 * leaves out faults, `--ms N` shortens the time of faults.
 */
function rangeOf(suite: SeedSuite, { seed, size, args }: LongOptions): Range {
  const given = new Map<string, string>();
  for (let at = 0; at < args.length; at += 2) given.set(args[at]!, args[at + 1] ?? "");
  const number = (name: string, otherwise: number): number => {
    const value = Number(given.get(name) ?? otherwise);
    if (!Number.isInteger(value) || value < 0) throw new Error(`${name}: a whole number`);
    return value;
  };
  const from = number("--from", seed);
  const without = given.get("--without")?.split(",") ?? [];
  const to = number("--to", from + suite.seeds[size]);
  const twiceEvery = suite.twiceEvery[size];
  return { from, to, twiceEvery, without, troubleMsMax: number("--ms", suite.troubleMsMax) };
}

/**
 * Runs the seeds in several processes and prints all failures; see
 * docs/design/testing.md#simulator.
 */
export async function runSeeds(suite: SeedSuite, options: LongOptions): Promise<LongResult> {
  const range = rangeOf(suite, options);
  const tally = new Tally();
  const failures: Done[] = [];
  let passed = 0;
  const startMs = performance.now();
  const isDone = (done: Done): boolean => {
    tally.add(done.outcome.counts);
    if (done.outcome.wrong === null) passed += 1;
    else {
      failures.push(done);
      // A run that is interrupted must have printed its failures.
      console.log(failureLine(done.plan.seed, done.outcome));
    }
    const count = passed + failures.length;
    if (count % TOLD_EVERY === 0) {
      const failed = failures.map(({ plan }) => plan.seed).join(", ") || "none";
      console.log(`${count} seeds from ${range.from} on; failed: ${failed}`);
    }
    return failures.length >= FAILURES_MAX;
  };
  await workOff(suite.worker, range, isDone);
  const needsCoverage = range.to - range.from >= Math.max(suite.seeds.ci, COVERAGE_SEEDS_MIN);
  const isCovered = (): boolean => missingIn(suite, tally).length === 0;
  if (needsCoverage && failures.length < FAILURES_MAX && !isCovered()) {
    const extra = { ...range, from: range.to, to: range.to + EXTRA_SEEDS_MAX };
    await workOff(suite.worker, extra, (done) => isDone(done) || isCovered());
  }
  for (const failure of failures) await tell(suite, failure);
  const total = passed + failures.length;
  const seconds = ((performance.now() - startMs) / 1000).toFixed(0);
  console.log(`${suite.name}: ${total} seeds from ${range.from}, ${seconds} s: ${tally}`);
  const missing = needsCoverage ? missingIn(suite, tally) : [];
  if (missing.length > 0) console.log(`FAILED: never happened: ${missing.join(", ")}`);
  const wrong: ViolationKind | undefined = failures[0]?.outcome.wrong ?? undefined;
  const failed = failures.length + missing.length;
  return { passed, failed, ...(wrong === undefined ? {} : { exitCode: EXIT_CODES[wrong] }) };
}

function missingIn({ faults, happenings }: SeedSuite, { counts }: Tally): readonly string[] {
  return [...faults, ...happenings].filter((what) => (counts.get(what) ?? 0) === 0);
}

/** The report of a failed seed, which scripts/test/kept-seeds.ts parses. */
export function failureLine(
  seed: number,
  { wrong, atMs, message }: Pick<Outcome, "wrong" | "atMs" | "message">,
): string {
  return `FAILED seed ${seed}: ${wrong} at ${(atMs / 1000).toFixed(1)} s: ${message}`;
}

/** Prints a command that repeats a failure, reduced as far as possible. */
async function tell({ name, runPlan, faults }: SeedSuite, { plan, outcome }: Done): Promise<void> {
  const smallest = await minimise(runPlan, { plan, outcome }, new Set(faults));
  console.log(`  again: ${commandOf(name, smallest)}`);
}

/** Gives the seeds to the workers in order, until all have run or `isDone` returns true. */
async function workOff(
  module: string,
  range: Range,
  isDone: (done: Done) => boolean,
): Promise<void> {
  const { from, to, twiceEvery, without, troubleMsMax } = range;
  let next = from;
  const jobOf = (seed: number): Job => {
    const plan: Plan = { seed: seed % SEED_MAX, without, troubleMsMax };
    return { plan, isTwice: seed % twiceEvery === 0 || to - from === 1 };
  };
  const work = (worker: ChildProcess): Promise<void> =>
    new Promise((resolve, reject) => {
      const feed = (): void => {
        if (next < to) worker.send(jobOf(next++));
        else worker.disconnect();
      };
      worker.on("message", (done: Done) => {
        if (isDone(done)) next = to;
        feed();
      });
      worker.on("error", reject);
      worker.on("exit", (code) => (code === 0 ? resolve() : reject(new Error(`worker: ${code}`))));
      feed();
    });
  const count = Math.min(WORKERS, to - from);
  const execArgv = [...process.execArgv, ...WORKER_FLAGS];
  const workers = Array.from({ length: count }, () => fork(module, { execArgv }));
  await Promise.all(workers.map(work));
}
