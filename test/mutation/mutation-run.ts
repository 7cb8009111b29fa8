import { execFile, fork } from "node:child_process";
import path from "node:path";
import type { LongOptions, LongResult, LongSize } from "../../scripts/test/long.ts";
import { type Done, type Job, WORKER_FLAGS } from "../sim/seeds/worker.ts";
import { type Failure, testMutants } from "./kills.ts";
import { readMutants } from "./mutant.ts";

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

/** A seed of the usual worker, a seed of another worker, or the path of a test file. */
type Trial = number | { readonly worker: string; readonly seed: number } | string;

/**
 * Applies each mutant to a copy of the sources, and runs its test file or the simulator there.
 *
 * - `--only PATTERN`: only mutants whose name matches
 * - `--seeds N`: at most this many seeds for each
 */
export function runMutants(
  mutation: MutationRun,
  { seed, size, args }: LongOptions,
): Promise<LongResult> {
  const given = args.includes("--seeds") ? args[args.indexOf("--seeds") + 1] : undefined;
  const length = Number(given ?? mutation.seedsMax[size]);
  const seeds = Array.from({ length }, (_, at) => (seed + at) % 2 ** 32);
  return testMutants(
    {
      mutants: readMutants(mutation.mutantsDir),
      jobs: WORKERS,
      trialsOf: ({ testFile, worker }): Trial[] => {
        if (testFile !== undefined) return [testFile];
        return worker === undefined ? seeds : seeds.map((each) => ({ worker, seed: each }));
      },
      search: (root, trials) =>
        typeof trials[0] === "string"
          ? runTestFile(root, trials[0])
          : searchSeeds(root, mutation, trials),
    },
    args,
  );
}

/** A file that fails without a failed test, because it cannot be loaded, has found nothing. */
export function runTestFile(root: string, file: string): Promise<Failure<string> | null> {
  return new Promise((resolve) => {
    const args = ["--test-reporter=tap", file];
    execFile(process.execPath, args, { cwd: root }, (error, stdout, stderr) => {
      if (error === null) return resolve(null);
      const failed = /^not ok \d+ - (.+)$/mu.exec(stdout)?.[1];
      const text = `${failed ?? "no test has failed"}\n${stdout}${stderr}`;
      resolve({ trial: file, text, isUnrelated: failed === undefined });
    });
  });
}

/** Runs seeds one after another in a worker process, until one fails. All have the same worker. */
function searchSeeds(
  root: string,
  { worker: usual, troubleMsMax }: MutationRun,
  trials: readonly Trial[],
): Promise<Failure<Trial> | null> {
  const module = typeof trials[0] === "object" ? trials[0].worker : usual;
  const seeds = trials.map((trial) => (typeof trial === "object" ? trial.seed : Number(trial)));
  const execArgv = [...process.execArgv, ...WORKER_FLAGS];
  const worker = fork(path.join(root, module), {
    stdio: ["ignore", "ignore", "inherit", "ipc"],
    execArgv,
  });
  return new Promise((resolve, reject) => {
    let at = -1;
    const feed = (): void => {
      at += 1;
      const job: Job = { plan: { seed: seeds[at]!, without: [], troubleMsMax }, isTwice: false };
      worker.send(job);
    };
    worker.on("message", ({ outcome: { wrong, message } }: Done) => {
      if (wrong === null && at + 1 < seeds.length) return feed();
      worker.disconnect();
      resolve(wrong === null ? null : { trial: trials[at]!, text: `${wrong}: ${message}` });
    });
    worker.on("error", reject);
    worker.on("exit", (code, signal) => {
      const text = `the worker ended with ${signal ?? code}`;
      resolve({ trial: trials[at]!, text, isUnrelated: true });
    });
    feed();
  });
}
