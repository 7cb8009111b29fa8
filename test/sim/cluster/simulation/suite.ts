import path from "node:path";
import type { LongOptions, LongResult } from "../../../../scripts/test/long.ts";
import { runSeeds } from "../../seeds/suite.ts";
import { CONSUMER_FAULTS } from "./consumers/faults.ts";
import { CLUSTER_FAULTS } from "./faults.ts";
import { LONG_OUTAGES } from "./long-outages.ts";
import { SICKNESSES } from "./sick-member.ts";
import { MINORITY_FAULTS } from "./sick-minority.ts";
import { runPlan, TROUBLE_MS } from "./run.ts";

/**
 * Runs clusters of whole members under load and faults, in virtual time; see
 * docs/concepts/failures.md.
 */
export function run(options: LongOptions): Promise<LongResult> {
  const suite = {
    name: "cluster-sim",
    worker: path.join(import.meta.dirname, "worker.ts"),
    runPlan,
    seeds: { ci: 80, full: 5000 },
    twiceEvery: { ci: 20, full: 20 },
    troubleMsMax: TROUBLE_MS,
    faults: [
      ...CLUSTER_FAULTS,
      ...MINORITY_FAULTS,
      ...LONG_OUTAGES,
      ...SICKNESSES,
      ...Object.keys(CONSUMER_FAULTS),
    ],
    happenings: [
      ...["put", "create", "swap", "delete", "compact"],
      ...["get", "read", "read stale", "read the past"],
      ...["lease granted", "lease renewed", "lease revoked", "lease expired", "lease looked at"],
      ...["watch events", "watch resumed", "watch compacted", "watch progress"],
      ...["member added", "learner promoted", "member removed", "machine lost", "leader moved"],
      ...["proposal repeated", "leader refused", "leader silent", "mixed timeouts"],
      ...["mixed disks", "applied ahead of the disk", "call repeated"],
      ...["stream moved", "stream without a leader", "notified of a move"],
      ...["Raft snapshot", "stopped by its disk", "stopped when removed"],
    ],
  };
  return runSeeds(suite, options);
}
