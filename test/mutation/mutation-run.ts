import { execFile, fork } from "node:child_process";
import path from "node:path";
import type { LongOptions, LongResult, LongSize } from "../../scripts/test/long.ts";
import { type Done, type Job, WORKER_FLAGS } from "../sim/seeds/worker.ts";
import { type Mutant, readMutants, withMutant } from "./mutant.ts";

/** Number of mutants that are tested at the same time. */
const WORKERS = 2;

/** Which mutants to test, and which simulator must find them. */
export interface MutationRun {
  readonly mutantsDir: string;
  /** Path of the worker process, relative to the root of the clone. */
  readonly worker: string;
  readonly troubleMsMax: number;
  /** A mutant that this many seeds do not find shows a gap in the tests. */
  readonly seedsMax: Readonly<Record<LongSize, number>>;
}

interface Found {
  readonly seeds: number;
  readonly seconds: number;
  readonly done: Done | null;
}

/**
 * Applies each mutant to a copy of the sources and runs the simulator there until a seed fails.
 *
 * - `--only PATTERN`: only mutants whose name matches
 * - `--seeds N`: at most this many seeds for each
 */
export async function runMutants(
  mutation: MutationRun,
  { seed, size, args }: LongOptions,
): Promise<LongResult> {
  const given = (flag: string): string | undefined =>
    args.includes(flag) ? args[args.indexOf(flag) + 1] : undefined;
  const only = new RegExp(given("--only") ?? "");
  const seedsMax = Number(given("--seeds") ?? mutation.seedsMax[size]);
  const mutants = readMutants(mutation.mutantsDir).filter(({ name }) => only.test(name));
  let passed = 0;
  const left = [...mutants];
  const work = async (): Promise<void> => {
    for (let next = left.shift(); next !== undefined; next = left.shift()) {
      const mutant = next;
      if (mutant.testFile !== undefined) {
        if (await withMutant(mutant, (root) => failsTest(root, mutant))) passed += 1;
        continue;
      }
      const found = await withMutant(mutant, (root) => search(root, mutation, { seed, seedsMax }));
      if (found.done !== null) passed += 1;
      console.log(describe(mutant, found));
    }
  };
  await Promise.all(Array.from({ length: WORKERS }, work));
  return { passed, failed: mutants.length - passed };
}

/** Runs the mutant's test file in the copy. A file that cannot be loaded has found nothing. */
async function failsTest(root: string, { name, what, testFile }: Mutant): Promise<boolean> {
  const output = await new Promise<string>((resolve) => {
    const args = ["--test-reporter=tap", testFile!];
    execFile(process.execPath, args, { cwd: root }, (_error, stdout) => resolve(stdout));
  });
  const failed = /^not ok \d+ - (.+)$/mu.exec(output)?.[1];
  console.log(failed === undefined ? `NOT FOUND  ${name}: ${what}` : `found  ${name}: ${failed}`);
  return failed !== undefined;
}

function describe({ name, what }: Mutant, { seeds, seconds, done }: Found): string {
  const cost = `${seeds} seeds, ${seconds.toFixed(0)} s`;
  if (done === null) return `NOT FOUND  ${name}: ${cost}. ${what}`;
  const { wrong, message } = done.outcome;
  const [first] = message.split("\n");
  return `found  ${name}: seed ${done.plan.seed}, ${cost}, ${wrong}: ${first}`;
}

/** Runs seeds one after another in a worker process of the copy, until one fails. */
function search(
  root: string,
  { worker: module, troubleMsMax }: MutationRun,
  { seed, seedsMax }: { readonly seed: number; readonly seedsMax: number },
): Promise<Found> {
  const execArgv = [...process.execArgv, ...WORKER_FLAGS];
  const worker = fork(path.join(root, module), { stdio: "ignore", execArgv });
  const startMs = performance.now();
  return new Promise((resolve, reject) => {
    let seeds = 0;
    const feed = (): void => {
      const plan = { seed: seed + seeds, without: [], troubleMsMax };
      const job: Job = { plan, isTwice: false };
      seeds += 1;
      worker.send(job);
    };
    worker.on("message", (done: Done) => {
      const isFound = done.outcome.wrong !== null;
      if (!isFound && seeds < seedsMax) return feed();
      worker.disconnect();
      const seconds = (performance.now() - startMs) / 1000;
      resolve({ seeds, seconds, done: isFound ? done : null });
    });
    worker.on("error", reject);
    worker.on("exit", (code) => {
      if (code !== 0) reject(new Error(`the worker ended with ${code}`));
    });
    feed();
  });
}
