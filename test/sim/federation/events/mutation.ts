import path from "node:path";
import type { LongOptions, LongResult } from "../../../../scripts/test/long.ts";
import { runMutants } from "../../../mutation/mutation-run.ts";
import { TROUBLE_MS } from "./run.ts";

/** Tests mutants of fencing. The suite `federation-events` must find each of them. */
export function run(options: LongOptions): Promise<LongResult> {
  const mutation = {
    mutantsDir: path.join(import.meta.dirname, "mutants"),
    worker: "test/sim/federation/events/worker.ts",
    troubleMsMax: TROUBLE_MS,
    seedsMax: { ci: 200, full: 1000 },
  };
  return runMutants(mutation, options);
}
