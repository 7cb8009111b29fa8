import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { run as runDifferential } from "./suite.ts";

/** Runs `differential --shards 4`. It has a suite of its own so that CI can name it. */
export function run({ args, ...options }: LongOptions): Promise<LongResult> {
  const sample = options.size === "ci" ? ["--programs", "10"] : [];
  return runDifferential({ ...options, args: [...args, "--shards", "4", ...sample] });
}
