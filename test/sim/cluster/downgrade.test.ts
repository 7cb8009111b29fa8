import assert from "node:assert/strict";
import { test } from "node:test";
import { DELETE_DENIAL } from "../../../src/proto/features.ts";
import {
  DowngradeRequestDowngradeAction as Action,
  encodeDowngradeRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { encodeDowngradeInfoSetRequestToBytes } from "../../../src/proto/gen/membershippb.ts";
import { encodeFeatureRequestToBytes } from "../../../src/proto/gen/skeinpb.ts";
import { RequestField } from "../../../src/proto/log-request.ts";
import { ClusterWorld } from "./world.ts";

/** Time for an election and two of the leader's version polls. */
const SETTLE_MS = 12_000;

function started(): ClusterWorld {
  const world = new ClusterWorld(7, 3, { config: { maxClusterVersion: "3.7" } });
  world.start();
  assertSettles(world, "3.7.0", null);
  return world;
}

/** Calls a follower. Returns "ok", or the failed outcome as text. */
function call(world: ClusterWorld, method: string, request: Uint8Array): string {
  const follower = world.machines.find((each) => each !== world.leader && each.member !== null)!;
  const outcome = world.call(follower, method, request);
  return outcome.ok ? "ok" : JSON.stringify(outcome);
}

function downgrade(world: ClusterWorld, action: number, version = ""): string {
  return call(world, "Maintenance/Downgrade", encodeDowngradeRequestToBytes({ action, version }));
}

function assertSettles(world: ClusterWorld, version: string, target: string | null): void {
  world.clock.runFor(SETTLE_MS);
  assert.deepEqual(world.fatal, []);
  for (const { member } of world.machines) {
    if (member === null) continue;
    const { membership, storage } = member.replica;
    const found = [membership.clusterVersion, storage.versionText, membership.downgradeTarget];
    assert.deepEqual(found, [version, version, target]);
  }
}

test("a downgrade waits for all members, survives restarts, and can be cancelled", () => {
  const world = started();
  assert.match(downgrade(world, Action.ENABLE, "3"), /wrong downgrade target version format/u);
  for (const version of ["3.5", "3.7", "2.6"]) {
    assert.match(downgrade(world, Action.ENABLE, version), /invalid downgrade target version/u);
  }
  assert.equal(downgrade(world, Action.CANCEL), "ok");
  assert.equal(downgrade(world, Action.VALIDATE, "3.6"), "ok");
  const absent = world.leader!;
  world.kill(absent, "kill");
  assertSettles(world, "3.7.0", null);
  assert.equal(downgrade(world, Action.ENABLE, "3.6.16"), "ok");
  assert.match(downgrade(world, Action.ENABLE, "3.6"), /downgrade job in progress/u);
  assertSettles(world, "3.7.0", "3.6.0");
  world.start([absent]);
  assertSettles(world, "3.6.0", "3.6.0");
  for (const machine of world.machines) world.kill(machine, "kill");
  world.start();
  assertSettles(world, "3.6.0", "3.6.0");
  assert.equal(downgrade(world, Action.CANCEL), "ok");
  assertSettles(world, "3.7.0", null);
});

test("a member reports the lower storage version only once a snapshot covers the change", () => {
  const world = started();
  const machine = world.leader!;
  const { host, replica } = machine.member!;
  assert.equal(downgrade(world, Action.ENABLE, "3.6"), "ok");
  assert.ok(world.clock.runUntil(() => host.versions().cluster === "3.6.0", SETTLE_MS));
  const { lastIndex } = replica.group;
  assert.ok(world.clock.runUntil(() => host.versions().storage === "3.6.0", SETTLE_MS));
  world.kill(machine, "kill");
  world.start([machine]);
  assert.ok(machine.member!.replica.start.snapshotIndex >= lastIndex);
  assertSettles(world, "3.6.0", "3.6.0");
});

test("a downgrade and a Skein feature exclude each other", () => {
  const world = started();
  const feature = encodeFeatureRequestToBytes({ name: DELETE_DENIAL });
  assert.equal(call(world, "skeinpb.Settings/FeatureEnable", feature), "ok");
  assert.match(downgrade(world, Action.VALIDATE, "3.6"), /skeinctl feature disable/u);
  // A request that was validated just before the feature was enabled is refused at apply.
  const late = encodeDowngradeInfoSetRequestToBytes({ enabled: true, ver: "3.6.0" });
  const { proposer } = world.leader!.member!.replica.service;
  proposer.proposeInternal(RequestField.downgradeInfoSet, late, () => {});
  assertSettles(world, "3.7.0", null);
  assert.equal(call(world, "skeinpb.Settings/FeatureDisable", feature), "ok");
  assert.equal(downgrade(world, Action.ENABLE, "3.6"), "ok");
  assert.match(call(world, "skeinpb.Settings/FeatureEnable", feature), /downgrade job/u);
});

test("a downgrade that Skein members cannot carry out is refused", () => {
  const world = new ClusterWorld(7, 3, { config: { maxClusterVersion: "3.6" } });
  world.start();
  assertSettles(world, "3.6.0", null);
  for (const action of [Action.VALIDATE, Action.ENABLE]) {
    assert.match(downgrade(world, action, "3.5"), /replace the members with etcd 3\.6/u);
  }
  assertSettles(world, "3.6.0", null);
});
