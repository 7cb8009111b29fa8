import path from "node:path";
import type { Harness } from "./harness.ts";

/** OpenStack's tooz holds locks and group memberships over the gateway, through a leader kill. */
export async function tooz(harness: Harness): Promise<void> {
  // tooz takes one endpoint and has no failover, so each coordinator uses a follower.
  const [, ...followers] = await harness.startCluster();
  harness.start("tooz", [
    "python",
    "-u",
    path.join(import.meta.dirname, "coordinators.py"),
    ...followers,
  ]);
  await harness.until("tooz to take its lock", () => /^ready$/m.test(harness.read("tooz.log")));
  await harness.killLeader();
  harness.write("leader-killed", "");
  await harness.until("tooz to finish", () => /^done$/m.test(harness.read("tooz.log")));
}
