import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { runSeeds } from "../seeds/suite.ts";
import { FAULTS, HAPPENINGS, runPlan, TROUBLE_MS } from "./run.ts";

/** Runs the multi-Raft library under faults; see src/consensus/multi/README.md. */
export function run(options: LongOptions): Promise<LongResult> {
  const suite = {
    name: "multiraft-sim",
    worker: path.join(import.meta.dirname, "worker.ts"),
    runPlan,
    seeds: { ci: 14, full: 1000 },
    twiceEvery: { ci: 20, full: 50 },
    troubleMsMax: TROUBLE_MS,
    faults: FAULTS,
    happenings: HAPPENINGS,
  };
  return runSeeds(suite, options);
}
