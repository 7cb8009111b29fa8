import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../sim/world/clock.ts";
import { VirtualDisk } from "../../sim/world/disk.ts";
import { Directory } from "./files.ts";
import { firstMembership } from "./membership.ts";
import { SharedLog } from "./shared-log.ts";

const GROUPS = 200;

test("what a failed sync left in the page cache is durable once it was read", () => {
  const clock = new VirtualClock();
  const open = (disk: VirtualDisk): SharedLog =>
    new SharedLog(new Directory(disk, "log", () => {}), clock, 1024 * 1024);
  const failing = new VirtualDisk({ clock, seed: 1 });
  const log = open(failing);
  failing.faults.add({ op: "sync", code: "EIO" });
  const membership = firstMembership([1n, 2n, 3n]);
  for (let group = 0; group < GROUPS; group += 1) log.put({ group, replicaId: 1n, membership });
  clock.runFor(1000);

  const restarted = failing.crash("kill");
  assert.equal(open(restarted).states().length, GROUPS);
  assert.equal(open(restarted.crash("power")).states().length, GROUPS);
});
