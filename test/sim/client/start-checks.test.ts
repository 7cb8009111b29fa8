import assert from "node:assert/strict";
import { test } from "node:test";
import { DEFAULT_FEATURE_GATES } from "../../../src/replica/config.ts";
import { clusterOf, NAMES, ThreeMembers, url } from "./three-members.ts";

test("--max-learners limits additions; a member with a lower limit does not start", async () => {
  const world = new ThreeMembers();
  const flags = { initialCluster: clusterOf(1), maxLearners: 2 };
  const first = await world.until(world.start("m0", flags));
  const operator = world.connect("m0");
  const add = (name: string): Promise<unknown> =>
    world.until(operator.cluster.memberAdd([url(name, 2380).text], { isLearner: true }));
  await add("m1");
  await add("m2");
  await assert.rejects(add("m3"), /too many learner members/);
  operator.close();
  const joining = world.start("m1", { initialClusterState: "existing" });
  await assert.rejects(world.until(joining), /too many learner members/);
  await world.until(first.close());
  const again = world.start("m0", { ...flags, maxLearners: 1 });
  await assert.rejects(world.until(again), /too many learner members/);
  await world.until((await world.until(world.start("m0", flags))).close());
  const forced = world.start("m0", { ...flags, maxLearners: 1, forceNewCluster: true });
  await world.until((await world.until(forced)).close());
});

test("with InitialCorruptCheck a member whose keys differ does not start", async () => {
  const featureGates = { ...DEFAULT_FEATURE_GATES, InitialCorruptCheck: true };
  const world = new ThreeMembers();
  const write = async (value: string): Promise<void> => {
    const members = await world.until(Promise.all(NAMES.map((name) => world.start(name))));
    const writer = world.connect("m2");
    await world.until(writer.kv.put("k", value));
    writer.close();
    await world.pass(1000);
    await world.until(Promise.all(members.map((member) => member.close())));
  };
  // A disk from an earlier cluster, with the same ids and revisions, and another value.
  await write("old");
  const stale = world.disks.get("m2")!;
  world.disks.clear();
  await write("new");
  world.disks.set("m2", stale);
  const starts = ["m0", "m1"].map((name) => world.start(name, { featureGates }));
  const members = await world.until(Promise.all(starts));
  await assert.rejects(world.until(world.start("m2", { featureGates })), /data inconsistency/);
  await world.until(Promise.all(members.map((member) => member.close())));
});
