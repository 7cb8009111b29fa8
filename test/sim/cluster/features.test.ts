import assert from "node:assert/strict";
import { test } from "node:test";
import { DELETE_DENIAL } from "../../../src/proto/features.ts";
import { encodeMemberAddRequestToBytes } from "../../../src/proto/gen/etcdserverpb.ts";
import * as pb from "../../../src/proto/gen/skeinpb.ts";
import { RequestField } from "../../../src/proto/log-request.ts";
import { ConfChangeType } from "../../../src/raft/conf-change.ts";
import { NO_DATA } from "../../../src/raft/types.ts";
import { ownReport } from "../../../src/service/settings/member-reports.ts";
import { hasSettingsRecord, writeSettings } from "../../../src/storage/schema/settings.ts";
import { ClusterWorld, type Machine, peerUrl } from "./world.ts";

const SEED = Number(process.env["SEED"] ?? 25);

function started(size = 3): { world: ClusterWorld; leader: Machine; follower: Machine } {
  const world = new ClusterWorld(SEED, size, { config: { strictReconfigCheck: false } });
  world.start();
  const leader = world.newLeader();
  for (const machine of world.machines) world.publish(machine);
  pass(world, 5000);
  return { world, leader, follower: world.machines.find((each) => each !== leader)! };
}

function pass(world: ClusterWorld, ms: number): void {
  world.clock.runUntil(() => false, ms);
}

/** Returns "ok", or the failed outcome as text. */
function call(world: ClusterWorld, at: Machine, method: string, request: Uint8Array): string {
  const outcome = world.call(at, method, request);
  return outcome.ok ? "ok" : JSON.stringify(outcome);
}

function feature(world: ClusterWorld, at: Machine, verb: string, name = DELETE_DENIAL): string {
  const request = pb.encodeFeatureRequestToBytes({ name });
  return call(world, at, `skeinpb.Settings/Feature${verb}`, request);
}

function addLearner(world: ClusterWorld, at: Machine): Machine {
  const learner = world.newMachine();
  const request = { peerURLs: [peerUrl(learner.name)], isLearner: true };
  assert.equal(call(world, at, "Cluster/MemberAdd", encodeMemberAddRequestToBytes(request)), "ok");
  return learner;
}

function assertFeatures(world: ClusterWorld, expected: readonly string[]): void {
  pass(world, 2000);
  assert.deepEqual(world.fatal, []);
  for (const { member, name } of world.machines) {
    if (member !== null) assert.deepEqual(member.replica.membership.features, expected, name);
  }
}

/** Proposes without the checks of the service. Returns the result of apply. */
function propose(world: ClusterWorld, at: Machine, value: pb.Enable): string | null | undefined {
  const bytes = pb.encodeSettingsChangeToBytes({ change: { case: "enable", value } });
  let result: string | null | undefined;
  const { proposer } = at.member!.replica.service;
  proposer.proposeInternal(RequestField.settingsChange, bytes, (error) => void (result = error));
  pass(world, 1000);
  return result;
}

test("refused and redundant changes never reach the log", () => {
  const { world, leader, follower } = started();
  const learner = addLearner(world, leader);
  const { group } = leader.member!.replica;
  const before = group.lastIndex;
  assert.match(feature(world, follower, "Enable"), /\(unstarted\) is not reachable/u);
  assert.match(feature(world, follower, "Enable", "other"), /unknown feature/u);
  assert.equal(feature(world, follower, "Disable"), "ok");
  const denial = pb.encodeDeleteDenialToBytes({ ...pb.createDeleteDenial(), role: "app" });
  assert.match(call(world, follower, "skeinpb.Settings/RoleDenyDelete", denial), /denial is off/u);
  assert.match(call(world, follower, "skeinpb.Settings/RoleAllowDelete", denial), /no denial/u);
  assert.equal(group.lastIndex, before);

  assert.equal(world.join(learner), undefined);
  world.publish(learner);
  assert.equal(feature(world, follower, "Enable"), "ok");
  assertFeatures(world, [DELETE_DENIAL]);
});

test("a stopped member blocks enabling, because it may restart as etcd", () => {
  const { world, leader, follower } = started();
  world.kill(follower, "kill");
  assert.ok(feature(world, leader, "Enable").includes(`(${follower.name}) is not reachable`));
  assertFeatures(world, []);
});

test("a member added after the poll fails the entry, and is not sent it", () => {
  const { world, leader } = started();
  const { membership } = leader.member!.replica;
  const members = membership.list().map(({ id }) => ownReport(id, membership));
  const learner = addLearner(world, leader);
  assert.equal(propose(world, leader, { name: DELETE_DENIAL, members }), "membersChanged");
  assert.equal(world.join(learner), undefined);
  assertFeatures(world, []);
  assert.equal(world.replaced, 1);
});

test("a feature survives power loss, and a Skein member can join", () => {
  const { world, follower } = started();
  assert.equal(feature(world, follower, "Enable"), "ok");
  // The first restart replays the entry, and the second reads the database.
  for (let round = 0; round < 2; round++) {
    for (const machine of world.machines) world.kill(machine, "power");
    world.start();
    world.newLeader();
    assertFeatures(world, [DELETE_DENIAL]);
  }
  assert.equal(world.join(addLearner(world, follower)), undefined);
  assertFeatures(world, [DELETE_DENIAL]);
});

for (const restarts of [false, true]) {
  test(`after disabling, a new member gets a Raft snapshot (restart: ${restarts})`, () => {
    const { world, leader, follower } = started();
    assert.equal(feature(world, leader, "Enable"), "ok");
    assert.equal(feature(world, leader, "Disable"), "ok");
    const { lastIndex } = leader.member!.replica.group;
    assertFeatures(world, []);
    if (restarts) {
      for (const machine of world.machines) world.kill(machine, "power");
      world.start();
      world.newLeader();
      assert.ok(follower.member!.replica.start.snapshotIndex >= lastIndex, "a log snapshot");
    }
    assert.equal(world.leader!.member!.replica.membership.replayBarrier, lastIndex);
    assert.equal(world.join(addLearner(world, world.leader!)), undefined);
    assertFeatures(world, []);
    assert.equal(world.replaced, 1);
  });
}

/** Restarts the machine. Returns whether etcd could open its directory, after checking the log. */
function admitsEtcd(world: ClusterWorld, machine: Machine, barrier: number): boolean {
  world.start([machine]);
  const { storage, start } = machine.member!.replica;
  if (hasSettingsRecord(storage.backend)) return false;
  assert.ok(start.snapshotIndex >= barrier, "etcd would replay an entry that it cannot apply");
  return true;
}

/** Each leaves an entry that etcd cannot replay at the end of the log, and no feature enabled. */
const UNREPLAYABLE: Record<string, (world: ClusterWorld, at: Machine) => void> = {
  "feature disable": (world, at) => {
    assert.equal(feature(world, at, "Enable"), "ok");
    pass(world, 2000);
    assert.equal(feature(world, at, "Disable"), "ok");
  },
  "a refused removal of the last voter": (world, at) => {
    const { service, start } = at.member!.replica;
    const change = { type: ConfChangeType.removeNode, nodeId: start.memberId, context: NO_DATA };
    let isRefused = false;
    service.proposer.proposeChange(change, (error) => void (isRefused = error !== null));
    assert.ok(world.clock.runUntil(() => isRefused, 1000));
  },
};

for (const [name, write] of Object.entries(UNREPLAYABLE)) {
  test(`a shutdown right after ${name} leaves a directory for etcd`, () => {
    const { world, leader } = started(1);
    write(world, leader);
    const { lastIndex } = leader.member!.replica.group;
    let isClosed = false;
    leader.member!.host.close(() => void (isClosed = true));
    assert.ok(world.clock.runUntil(() => isClosed, 2000));
    world.kill(leader, "power");
    assert.ok(admitsEtcd(world, leader, lastIndex));
  });
}

test("a crash after feature disable keeps etcd out until a snapshot covers the entry", () => {
  const outcomes = new Set<boolean>();
  for (let ms = 0; ms <= 1000; ms += 50) {
    const { world, leader } = started(1);
    UNREPLAYABLE["feature disable"]!(world, leader);
    const { lastIndex } = leader.member!.replica.group;
    pass(world, ms);
    world.kill(leader, ms % 100 === 0 ? "kill" : "power");
    outcomes.add(admitsEtcd(world, leader, lastIndex));
    pass(world, 3000);
    world.kill(leader, "power");
    assert.ok(admitsEtcd(world, leader, lastIndex), `the next start, after ${ms} ms`);
  }
  assert.equal(outcomes.size, 2, "crashes before and after the snapshot");
});

for (const crash of ["kill", "power"] as const) {
  test(`etcd can take over from a ${crash} as soon as a member reports that`, () => {
    const { world, leader } = started(3);
    UNREPLAYABLE["feature disable"]!(world, leader);
    const { replica } = leader.member!;
    const { lastIndex } = replica.group;
    assert.ok(replica.keepsEtcdOut);
    assert.ok(world.clock.runUntil(() => !replica.keepsEtcdOut, 2000));
    world.kill(leader, crash);
    assert.ok(admitsEtcd(world, leader, lastIndex));
  });
}

test("an unknown feature in the log stops the member", () => {
  const { world, leader } = started(1);
  propose(world, leader, { name: "later", members: [] });
  assert.match(String(world.fatal[0]), /newer version of Skein/u);
});

test("an unknown feature in the database prevents the start", () => {
  const { world, leader } = started(1);
  writeSettings(leader.member!.replica.storage.backend, { features: ["later"], deleteDenials: [] });
  pass(world, 1000);
  world.kill(leader, "kill");
  assert.throws(() => world.start(), /feature "later" is enabled/u);
});
