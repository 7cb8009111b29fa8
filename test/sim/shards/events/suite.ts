import path from "node:path";
import type { LongOptions, LongResult } from "../../../../scripts/test/long.ts";
import { runSeeds } from "../../seeds/suite.ts";
import { OPERATOR_EVENTS, runPlan, TROUBLE_MS } from "./run.ts";

/** Runs sharded clusters in which the majority of a group comes back with less. */
export function run(options: LongOptions): Promise<LongResult> {
  const suite = {
    name: "shard-events",
    worker: path.join(import.meta.dirname, "worker.ts"),
    runPlan,
    seeds: { ci: 4, full: 300 },
    twiceEvery: { ci: 20, full: 50 },
    troubleMsMax: TROUBLE_MS,
    faults: OPERATOR_EVENTS,
    happenings: [
      "serves",
      "stopped",
      "grown from one member",
      "majority kept serving",
      "wiped in turn",
    ],
  };
  return runSeeds(suite, options);
}
