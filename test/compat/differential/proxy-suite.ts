import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { run as runDifferential } from "./suite.ts";

/** Runs `differential --proxy`. It has a suite of its own so that CI can name it. */
export function run({ args, ...options }: LongOptions): Promise<LongResult> {
  return runDifferential({ ...options, args: ["--proxy", ...args] });
}
