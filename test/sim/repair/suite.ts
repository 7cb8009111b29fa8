import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { runSeeds } from "../seeds/suite.ts";
import { REPAIR_FAULTS } from "./faults.ts";
import { OPERATOR_EVENTS } from "./operator-run.ts";
import { runPlan, TROUBLE_MS } from "./run.ts";

/** Damages members of simulated clusters under load; see docs/design/damage.md#self-repair. */
export function run(options: LongOptions): Promise<LongResult> {
  const suite = {
    name: "repair-sim",
    worker: path.join(import.meta.dirname, "worker.ts"),
    runPlan,
    seeds: { ci: 8, full: 1000 },
    twiceEvery: { ci: 19, full: 49 },
    troubleMsMax: TROUBLE_MS,
    faults: [...REPAIR_FAULTS, ...OPERATOR_EVENTS],
    happenings: [
      ...["put", "read", "read stale", "compact", "found while running", "segment scrubbed"],
      ...["database replaced", "log kept", "rejoined", "repair cut off", "repair refused"],
      ...["whole again", "left to the operator"],
      "event during a repair",
      "remedy followed",
      "other history refused",
      "grown from one member",
      "majority kept serving",
      "wiped in turn",
      "damaged witness kept",
      "force refused",
      "refusal outlasted silence",
      "one side of a force serves",
    ],
  };
  return runSeeds(suite, options);
}
