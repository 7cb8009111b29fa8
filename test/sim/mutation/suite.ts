import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { runMutants } from "../../mutation/mutation-run.ts";
import { TROUBLE_MS } from "../cluster/simulation/run.ts";

/** Tests mutants of whole members. The suite `cluster-sim` must find each of them. */
export function run(options: LongOptions): Promise<LongResult> {
  const mutation = {
    mutantsDir: path.join(import.meta.dirname, "mutants"),
    worker: "test/sim/cluster/simulation/worker.ts",
    troubleMsMax: TROUBLE_MS,
    seedsMax: { ci: 100, full: 1000 },
  };
  return runMutants(mutation, options);
}
