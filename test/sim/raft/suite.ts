import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { RAFT_VARIANTS } from "../../../src/consensus/raft-variants.ts";
import { FAULT_KINDS } from "../../../src/sim/workload/all-faults.ts";
import { runSeeds } from "../seeds/suite.ts";
import { CRASH_AHEAD } from "./crash-ahead.ts";
import { DRIVER_CALLS } from "./driver-calls.ts";
import { runPlan, TROUBLE_MS_MAX } from "./run.ts";

/**
 * Runs a Raft group with all kinds of faults for each seed; see docs/design/testing.md#simulator.
 */
export function run(options: LongOptions): Promise<LongResult> {
  const suite = {
    name: "raft-sim",
    worker: path.join(import.meta.dirname, "worker.ts"),
    runPlan,
    seeds: { ci: 120, full: 100_000 },
    twiceEvery: { ci: 10, full: 20 },
    troubleMsMax: TROUBLE_MS_MAX,
    faults: [...FAULT_KINDS, DRIVER_CALLS, CRASH_AHEAD],
    happenings: [
      ...["leader changes", "snapshots restored", "transfers asked", "learner added", "added"],
      ...["removed", "joint entered", "joint left"],
      ...["library", ...Object.keys(RAFT_VARIANTS)],
      ...["applied ahead of the disk", "applies held for the disk"],
      ...["shared read rounds", "reads at learners", "paced repetitions"],
    ],
  };
  return runSeeds(suite, options);
}
