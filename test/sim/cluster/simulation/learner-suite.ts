import path from "node:path";
import type { LongOptions, LongResult } from "../../../../scripts/test/long.ts";
import { runSeeds } from "../../seeds/suite.ts";
import { CLUSTER_FAULTS } from "./faults.ts";
import { runLearnerPlan, TROUBLE_MS } from "./run.ts";

/** The cluster simulation for the options of docs/guides/learners.md. */
export function run(options: LongOptions): Promise<LongResult> {
  const suite = {
    name: "cluster-sim --learners",
    worker: path.join(import.meta.dirname, "learner-worker.ts"),
    runPlan: runLearnerPlan,
    seeds: { ci: 8, full: 1000 },
    twiceEvery: { ci: 20, full: 20 },
    troubleMsMax: TROUBLE_MS,
    faults: CLUSTER_FAULTS,
    happenings: ["member demoted", "leader demoted", "promoted by itself", "read on a learner"],
  };
  return runSeeds(suite, options);
}
