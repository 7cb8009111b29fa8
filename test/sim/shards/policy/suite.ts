import path from "node:path";
import type { LongOptions, LongResult } from "../../../../scripts/test/long.ts";
import { runMutants } from "../../../mutation/mutation-run.ts";
import { runSeeds } from "../../seeds/suite.ts";
import { HAPPENINGS } from "./rounds.ts";
import { FAULTS, runPlan, TROUBLE_MS } from "./run.ts";

/** Changes the policy of sharded clusters during writes. `--mutants` tests the mutants instead. */
export function run(options: LongOptions): Promise<LongResult> {
  const troubleMsMax = TROUBLE_MS;
  if (options.args.includes("--mutants")) {
    const mutantsDir = path.join(import.meta.dirname, "mutants");
    const worker = "test/sim/shards/policy/worker.ts";
    return runMutants(
      { mutantsDir, worker, troubleMsMax, seedsMax: { ci: 60, full: 300 } },
      options,
    );
  }
  const suite = {
    name: "shard-policy-sim",
    worker: path.join(import.meta.dirname, "worker.ts"),
    runPlan,
    troubleMsMax,
    faults: FAULTS,
    happenings: HAPPENINGS,
    seeds: { ci: 4, full: 300 },
    twiceEvery: { ci: 20, full: 50 },
  };
  return runSeeds(suite, options);
}
