import path from "node:path";
import type { LongOptions, LongResult } from "../../../../scripts/test/long.ts";
import { runSeeds } from "../../seeds/suite.ts";
import { KINDS, runPlan, TROUBLE_MS } from "./run.ts";

/** Lets the participants of federations lose state; see docs/design/standbys.md. */
export function run(options: LongOptions): Promise<LongResult> {
  const suite = {
    name: "federation-events",
    worker: path.join(import.meta.dirname, "worker.ts"),
    runPlan,
    seeds: { ci: 20, full: 1000 },
    twiceEvery: { ci: 20, full: 50 },
    troubleMsMax: TROUBLE_MS,
    faults: KINDS,
    happenings: [
      "fenced",
      "rejoined",
      "standby replaced",
      "healthy",
      "unhealthy",
      "synchronous write kept",
      "lost write reported",
    ],
  };
  return runSeeds(suite, options);
}
