import assert from "node:assert/strict";
import { test } from "node:test";
import { Calls } from "./calls.ts";
import { started } from "./setup.ts";
import { type Cluster, FederationWorld, serves } from "./world.ts";

function leaderOf({ hosts }: Cluster): string | undefined {
  return hosts.find(({ member }) => member?.replica.group.isLeader)?.name;
}

test("the primary and the standby each follow their own priorities", () => {
  const world = new FederationWorld(1);
  world.leaderPriorityOf = (name) => Number(name.at(-1));
  const calls = new Calls(world);
  const east = world.add("east", 3);
  const west = world.add("west", 3, east);
  // The preferred members start late, so that others lead first.
  world.start(east.hosts.slice(0, 2));
  calls.put(east.hosts[0]!, "before", "1");
  world.start(east.hosts);
  world.start(west.hosts.slice(0, 2));
  world.until("a leader of the standby", () => leaderOf(west) !== undefined);
  world.start(west.hosts);
  world.until("a standby", () => serves(west, "STANDBY") && serves(east, "PRIMARY"));
  world.until("the preferred leader of the primary", () => leaderOf(east) === "east2");
  world.until("the preferred leader of the standby", () => leaderOf(west) === "west2");
  calls.put(west.hosts[0]!, "after", "2");
  assert.equal(calls.get(west.hosts[1]!, "before"), "1");
  assert.equal(calls.get(east.hosts[1]!, "after"), "2");
});

test("the slow leaders of the primary and of the standby give way", () => {
  const { world, calls, east, west, w } = started({ size: 3 });
  world.clock.runFor(4000);
  const slow = [...east.hosts, ...west.hosts].filter(
    ({ member }) => member!.replica.group.isLeader,
  );
  assert.equal(slow.length, 2);
  for (let period = 0; period < 10; period += 1) {
    world.stall(slow);
    world.clock.runFor(450);
    world.resume(slow);
    world.clock.runFor(50);
  }
  for (const { cluster, name } of slow) assert.notEqual(leaderOf(cluster), name);
  calls.put(w, "after", "1");
});
