import path from "node:path";
import type { LongOptions, LongResult } from "../../../../scripts/test/long.ts";
import { runSeeds } from "../../seeds/suite.ts";
import { CLUSTER_FAULTS } from "./faults.ts";
import { PRIORITY_TROUBLE_MS, runPriorityPlan } from "./run.ts";

/** The cluster simulation with a random --leader-priority for each member. */
export function run(options: LongOptions): Promise<LongResult> {
  const suite = {
    name: "cluster-sim --priorities",
    worker: path.join(import.meta.dirname, "priority-worker.ts"),
    runPlan: runPriorityPlan,
    seeds: { ci: 8, full: 500 },
    twiceEvery: { ci: 20, full: 20 },
    troubleMsMax: PRIORITY_TROUBLE_MS,
    faults: CLUSTER_FAULTS,
    happenings: ["leader of a lower priority"],
  };
  return runSeeds(suite, options);
}
