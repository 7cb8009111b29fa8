import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { runMutants } from "../../mutation/mutation-run.ts";
import { TROUBLE_MS_MAX } from "../../sim/raft/run.ts";

/** Tests mutants of the Raft core. The suite `raft-sim` must find each of them. */
export function run(options: LongOptions): Promise<LongResult> {
  const mutation = {
    mutantsDir: path.join(import.meta.dirname, "mutants"),
    worker: "test/sim/raft/worker.ts",
    troubleMsMax: TROUBLE_MS_MAX,
    seedsMax: { ci: 1000, full: 10_000 },
  };
  return runMutants(mutation, options);
}
