import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { runMutants } from "../../mutation/mutation-run.ts";
import { TROUBLE_MS } from "./run.ts";

/** Tests mutants of the ordering and commit protocols. The suite `shard-sim` must find each. */
export function run(options: LongOptions): Promise<LongResult> {
  const mutation = {
    mutantsDir: path.join(import.meta.dirname, "mutants"),
    worker: "test/sim/shards/worker.ts",
    troubleMsMax: TROUBLE_MS,
    seedsMax: { ci: 60, full: 500 },
  };
  return runMutants(mutation, options);
}
