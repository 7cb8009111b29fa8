import path from "node:path";
import type { LongOptions, LongResult } from "../../../../scripts/test/long.ts";
import { runSeeds } from "../../seeds/suite.ts";
import { DAMAGE_FAULTS } from "./nemesis.ts";
import { runPlan, TROUBLE_MS } from "./run.ts";

/** Runs sharded clusters under load, and damages the files of their groups and members. */
export function run(options: LongOptions): Promise<LongResult> {
  const suite = {
    name: "shard-repair-sim",
    worker: path.join(import.meta.dirname, "worker.ts"),
    runPlan,
    seeds: { ci: 3, full: 300 },
    twiceEvery: { ci: 20, full: 50 },
    troubleMsMax: TROUBLE_MS,
    faults: DAMAGE_FAULTS,
    happenings: ["put", "get", "transfer", "split", "drain", "power", "rejoined"],
  };
  return runSeeds(suite, options);
}
