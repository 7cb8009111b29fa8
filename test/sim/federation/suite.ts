import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { runSeeds } from "../seeds/suite.ts";
import { FAULTS } from "./faults.ts";
import { runPlan, TROUBLE_MS } from "./run.ts";

/** Fails federations over and back under load; see docs/design/standbys.md. */
export function run(options: LongOptions): Promise<LongResult> {
  const served = ["write", "read", "renewal"].flatMap((kind) => [kind, `${kind} at a standby`]);
  const suite = {
    name: "federation-sim",
    worker: path.join(import.meta.dirname, "worker.ts"),
    runPlan,
    seeds: { ci: 6, full: 1000 },
    twiceEvery: { ci: 20, full: 50 },
    troubleMsMax: TROUBLE_MS,
    faults: Object.keys(FAULTS),
    happenings: [
      ...[...served, "watcher moved", "watcher listed again", "compacted", "seeded again"],
      ...["switched over", "promoted by hand", "mode changed", "witness changed"],
      ...["epoch with a bump", "epoch without loss", "lost write reported", "served on promises"],
      "cut off after a drop",
    ],
  };
  return runSeeds(suite, options);
}
