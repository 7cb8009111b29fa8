import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageType } from "../../raft/message.ts";
import { TestCluster } from "./testing/cluster.ts";

for (const [role, id] of [
  ["leader", 1n],
  ["follower", 3n],
] as const) {
  test(`a ${role} that is cut off holds its proposals, and then has a lasting obstacle`, () => {
    const cluster = new TestCluster();
    const member = cluster.member(id);
    const { availability } = member.group;
    cluster.isolate(id);
    cluster.clock.runFor(200);
    member.propose(1);
    cluster.clock.runFor(200);
    member.propose(2);
    cluster.clock.runFor(900);
    assert.deepEqual(
      member.group.withdraw(() => true),
      [2],
    );
    assert.equal(availability.lasting, null);
    cluster.clock.runFor(200);
    assert.equal(availability.lasting, "no-quorum");
    cluster.isolate();
    cluster.clock.runFor(200);
    assert.equal(availability.obstacle, null);
  });
}

test("a leader needs answers from a quorum, and from no more", () => {
  const cluster = new TestCluster({ size: 5 });
  const { availability } = cluster.member(1).group;
  cluster.isolate(4n, 5n);
  cluster.clock.runFor(600);
  assert.equal(availability.obstacle, null);
  cluster.isolate(3n, 4n, 5n);
  cluster.clock.runFor(600);
  assert.equal(availability.obstacle, "no-quorum");
});

test("a follower that hears its leader and cannot send to it has no quorum", () => {
  const cluster = new TestCluster();
  cluster.member(3).canReach = false;
  cluster.clock.runFor(1600);
  assert.equal(cluster.member(3).group.availability.lasting, "no-quorum");
});

for (const appliesUnsynced of [true, false]) {
  test(`a slow disk is an obstacle only if apply waits for it: ${!appliesUnsynced}`, () => {
    const cluster = new TestCluster();
    const member = cluster.member(3);
    member.appliesUnsynced = appliesUnsynced;
    member.syncMs = 3000;
    cluster.member(1).propose(1);
    cluster.clock.runFor(2000);
    assert.equal(member.group.availability.lasting, appliesUnsynced ? null : "own-disk");
    cluster.clock.runFor(1200);
    assert.equal(member.group.availability.obstacle, null);
  });
}

test("a member that lags for another reason does not blame its disk", () => {
  const cluster = new TestCluster();
  const { availability } = cluster.member(3).group;
  cluster.drops = ({ type, from, to, entries }) =>
    (to === 3n && entries.length > 0) || (from === 3n && type === MessageType.appResp);
  cluster.member(1).propose(1);
  cluster.clock.runFor(2000);
  assert.equal(availability.isLagging, true);
  assert.equal(availability.obstacle, null);
});
