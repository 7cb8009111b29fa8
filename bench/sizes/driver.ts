/** Runs the steps of steps.go on a server or a cluster. */
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { buildGenerator } from "../kubernetes/generator.ts";
import type { LoadFlags } from "../loader.ts";

/** Ends a step whose server hangs. The longest steps take a few minutes. */
const STEP_SECONDS_MAX = 900;

export type Step =
  | "warm-up"
  | "create"
  | "put"
  | "update"
  | "update-unwatched"
  | "update-briefly"
  | "list"
  | "list-beside-puts"
  | "catch-up"
  | "compact"
  | "compact-under-load"
  | "defragment"
  | "snapshot"
  | "status";

/** The figures of a step. Those that the step does not measure are NaN. */
export interface StepResult {
  readonly seconds: number;
  /** The requests that failed and were repeated. */
  readonly failures: number;
  /** The rate of updates, or the p99 of puts in ms, before the step's work and during it. */
  readonly before: number;
  readonly during: number;
  /** The size of the leader's database in bytes. */
  readonly dbSize: number;
}

export interface Driver extends Disposable {
  /** @throws Error if the step fails or takes too long. The driver has then ended. */
  run(step: Step, secondsMax?: number): Promise<StepResult>;
}

/** Builds steps.go, and returns the program's path. */
export function buildDriver(): string {
  return buildGenerator("sizes/steps.go");
}

/** Starts the program of `buildDriver`, with flags of steps.go and objects.go. */
export function startDriver(program: string, flags: LoadFlags): Driver {
  const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
  const child = spawn(program, args, { stdio: ["pipe", "pipe", "inherit"] });
  // `run` notices from the output that the program has ended.
  child.stdin.on("error", () => {});
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  return {
    async run(step, secondsMax = STEP_SECONDS_MAX) {
      let problem = "failed";
      using _timer = setTimeout(() => {
        problem = `took more than ${secondsMax} s`;
        child.kill();
      }, secondsMax * 1000);
      child.stdin.write(`${step}\n`);
      const line = await lines.next();
      if (line.done === true) throw new Error(`the step ${step} ${problem}`);
      const found = JSON.parse(line.value) as Partial<StepResult>;
      return { seconds: NaN, failures: 0, before: NaN, during: NaN, dbSize: NaN, ...found };
    },
    [Symbol.dispose]: () => void child.kill(),
  };
}
