import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { runMutants } from "../../mutation/mutation-run.ts";
import { TROUBLE_MS } from "./run.ts";

/** Tests mutants of the multi-Raft library. The suite `multiraft-sim` must find each of them. */
export function run(options: LongOptions): Promise<LongResult> {
  const mutation = {
    mutantsDir: path.join(import.meta.dirname, "mutants"),
    worker: "test/sim/multiraft/worker.ts",
    troubleMsMax: TROUBLE_MS,
    seedsMax: { ci: 200, full: 1000 },
  };
  return runMutants(mutation, options);
}
