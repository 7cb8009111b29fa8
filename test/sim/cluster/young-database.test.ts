// etcd's tests TestEtctlutlMigrate and TestHTTPLivezReadyzHandler open the database of a member
// that has run for less than a second. They depend on timing, so these tests guard them in CI.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ClusterWorld } from "./world.ts";

function withVersion() {
  const world = new ClusterWorld(1, 3, { config: { backendBatchIntervalMs: 0 } });
  world.start();
  const [machine] = world.machines;
  const { membership, storage } = machine.member!.replica;
  world.clock.runUntil(() => membership.clusterVersion === "3.7.0");
  return { world, machine, storage };
}

test("the storage version enters the same batch as the cluster version", () => {
  assert.equal(withVersion().storage.versionText, "3.7.0");
});

test("the first writes after a start reach the database as soon as in etcd", () => {
  const { world, machine, storage } = withVersion();
  world.clock.runFor(300);
  const before = storage.committer.consistentIndex;
  for (let count = 0; count < 10; count += 1) {
    assert.ok(world.put(machine, "k", "v").ok);
    world.clock.runFor(20);
  }
  assert.ok(storage.committer.durable.index > before);
});
