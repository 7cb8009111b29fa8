import path from "node:path";
import type { LongOptions, LongResult } from "../../../../scripts/test/long.ts";
import { runSeeds } from "../../seeds/suite.ts";
import { CLUSTER_FAULTS } from "./faults.ts";
import { runReadReplicaPlan } from "./run.ts";

/** The many gets make a virtual second dear. This time has room for about six faults. */
const TROUBLE_MS = 7000;

/** The cluster simulation for the read rounds of docs/design/consensus.md#read-rounds. */
export function run(options: LongOptions): Promise<LongResult> {
  const suite = {
    name: "cluster-sim --read-replicas",
    worker: path.join(import.meta.dirname, "read-replica-worker.ts"),
    runPlan: runReadReplicaPlan,
    seeds: { ci: 4, full: 500 },
    twiceEvery: { ci: 20, full: 50 },
    troubleMsMax: TROUBLE_MS,
    faults: [...CLUSTER_FAULTS, "unnoticed successor"],
    happenings: ["member demoted", "leader moved", "read on a learner"],
  };
  return runSeeds(suite, options);
}
