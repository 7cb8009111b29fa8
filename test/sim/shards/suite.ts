import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { CLUSTER_FAULTS } from "../cluster/simulation/faults.ts";
import { runSeeds } from "../seeds/suite.ts";
import { runPlan, TROUBLE_MS } from "./run.ts";

/** Runs sharded clusters of whole members under load and faults, in virtual time. */
export function run(options: LongOptions): Promise<LongResult> {
  const suite = {
    name: "shard-sim",
    worker: path.join(import.meta.dirname, "worker.ts"),
    runPlan,
    seeds: { ci: 4, full: 1000 },
    twiceEvery: { ci: 20, full: 50 },
    troubleMsMax: TROUBLE_MS,
    faults: CLUSTER_FAULTS,
    happenings: [
      ...["put", "create", "swap", "delete", "compact"],
      ...["get", "read", "read stale", "read the past"],
      ...["audit", "transfer", "transfer refused", "attached in time", "attached too late"],
      ...["lease granted", "lease renewed", "lease revoked", "lease expired", "lease looked at"],
      ...["watch events", "watch resumed", "watch compacted", "watch progress"],
      ...["member added", "member drained", "member removed", "replica of a moved shard"],
      ...[
        "early abort",
        "burst write",
        "burst conflict",
        "split",
        "barrier",
        "control snapshot",
        "shard snapshot",
        "stopped by its disk",
        "snapshot saved",
      ],
    ],
  };
  return runSeeds(suite, options);
}
