import assert from "node:assert/strict";
import { test } from "node:test";
import {
  createRangeRequest,
  encodeMemberAddRequestToBytes,
  encodeMemberPromoteRequestToBytes,
  encodeMemberRemoveRequestToBytes,
  encodeRangeRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { encodeClusterVersionSetRequestToBytes } from "../../../src/proto/gen/membershippb.ts";
import { RequestField } from "../../../src/proto/log-request.ts";
import { ConfChangeType } from "../../../src/raft/conf-change.ts";
import { NO_DATA } from "../../../src/raft/types.ts";
import type { Outcome } from "../sim-member.ts";
import { ClusterWorld, type Machine, peerUrl } from "./world.ts";

/** Time after which a connected member counts as healthy, in ms. */
const HEALTHY_MS = 6000;

function idOf({ member }: Machine): bigint {
  return member!.replica.start.memberId;
}

function change(world: ClusterWorld, at: Machine, method: string, request: Uint8Array): void {
  const outcome = world.call(at, `Cluster/${method}`, request);
  assert.ok(outcome.ok, `${method}: ${JSON.stringify(outcome)}`);
}

/** Three voters, and a learner, `fresh`, that is to replace `old`. */
function beforeReplacement() {
  const world = new ClusterWorld(30, 3);
  world.start();
  const leader = world.newLeader();
  const [slow, old] = world.machines.filter((machine) => machine !== leader);
  world.clock.runFor(HEALTHY_MS);
  const fresh = world.newMachine();
  const peerURLs = [peerUrl(fresh.name)];
  const adding = encodeMemberAddRequestToBytes({ peerURLs, isLearner: true });
  change(world, leader, "MemberAdd", adding);
  const hasAll = ({ member }: Machine): boolean => member!.replica.membership.list().length === 4;
  // The newcomer may ask any of them who is a member.
  assert.ok(world.clock.runUntil(() => [leader, slow!, old!].every(hasAll), HEALTHY_MS));
  assert.equal(world.join(fresh), undefined);
  world.publish(fresh);
  world.clock.runFor(HEALTHY_MS);
  return { world, leader, slow, old, fresh };
}

test("a member is replaced; who acknowledged that and lost power does not vote as before", () => {
  const { world, leader, slow, old, fresh } = beforeReplacement();
  // A slow disk: the member learns that the promotion is committed before it is on its disk.
  Object.assign(slow!.diskMs, { min: 20, max: 20 });
  const promoting = encodeMemberPromoteRequestToBytes({ id: idOf(fresh) });
  change(world, leader, "MemberPromote", promoting);
  world.network.partition([old!.name], [leader.name, slow!.name, fresh.name]);
  const removing = encodeMemberRemoveRequestToBytes({ id: idOf(old!) });
  change(world, leader, "MemberRemove", removing);
  world.kill(slow!, "power");
  // One side has two of the three current voters, the other has two of the three previous ones.
  world.network.heal();
  world.network.partition([old!.name, slow!.name], [leader.name, fresh.name]);
  assert.ok(world.put(leader, "a", "1").ok);
  world.start([slow!]);
  world.clock.runFor(5000);
  assert.equal(slow!.member!.replica.group.isLeader, false);
  assert.equal(
    slow!.member!.replica.group.term,
    leader.member!.replica.group.term,
    "none was elected",
  );
  world.network.heal();
  world.clock.runFor(1000);
  assert.equal(world.get(slow!, "a"), "1");
  assert.equal(world.get(fresh, "a"), "1");
});

for (const afterMs of [30, 40, 50, 60, 70, 90]) {
  test(`who lost power ${afterMs} ms into catching up on two changes is not elected`, () => {
    const { world, leader, slow, old, fresh } = beforeReplacement();
    const { network, clock } = world;
    network.partition([slow.name], [leader.name, old.name, fresh.name]);
    change(world, leader, "MemberPromote", encodeMemberPromoteRequestToBytes({ id: idOf(fresh) }));
    // `old` is cut off before it hears that its removal is committed.
    let isRemoved = false;
    const removing = encodeMemberRemoveRequestToBytes({ id: idOf(old) });
    leader.member!.call("Cluster/MemberRemove", removing, ({ ok }) => (isRemoved = ok));
    for (const { diskMs } of [old, slow]) Object.assign(diskMs, { min: 20, max: 20 });
    clock.runFor(10);
    network.block(leader.name, old.name);
    assert.ok(clock.runUntil(() => isRemoved, 500));
    network.heal();
    network.partition([old.name], [leader.name, slow.name, fresh.name]);
    clock.runFor(afterMs);
    world.kill(slow, "power");
    // One side has two of the three current voters, the other has two of the three previous ones.
    network.heal();
    network.partition([old.name, slow.name], [leader.name, fresh.name]);
    assert.ok(world.put(leader, "a", "1").ok);
    world.start([slow]);
    assert.ok(!clock.runUntil(() => slow.member!.replica.group.isLeader, 5000), "a second leader");
    network.heal();
    clock.runFor(3000);
    assert.equal(world.get(slow, "a"), "1");
  });
}

test("a removed leader that stood still answers no read as if it decided alone", () => {
  const world = new ClusterWorld(31, 2);
  world.start();
  const old = world.newLeader();
  const other = world.machines.find((machine) => machine !== old)!;
  world.clock.runFor(HEALTHY_MS);
  // Proposes the removal directly, as etcd does. Skein would first hand over the leadership.
  const removal = { type: ConfChangeType.removeNode, nodeId: idOf(old), context: NO_DATA };
  other.member!.replica.service.proposer.proposeChange(removal, () => {});
  const knows = ({ member }: Machine): boolean => member!.replica.membership.list().length === 1;
  assert.ok(world.clock.runUntil(() => knows(old) && knows(other), 5000));
  world.stall(old);
  assert.ok(world.clock.runUntil(() => other.member!.replica.group.isLeader, 5000));
  assert.ok(world.put(other, "a", "1").ok);
  world.resume(old);
  const request = encodeRangeRequestToBytes({ ...createRangeRequest(), key: Buffer.from("a") });
  const answers: Outcome[] = [];
  old.member!.call("Range", request, (outcome) => answers.push(outcome));
  world.clock.runFor(5000);
  assert.match(String(world.fatal[0]), /permanently removed/);
  assert.deepEqual(answers, []);
});

test("who is the only one left leads also when it dies right after the other one's removal", () => {
  for (const mode of ["kill", "power"] as const) {
    const world = new ClusterWorld(32, 2);
    world.start();
    const leader = world.newLeader();
    const removed = world.machines.find((machine) => machine !== leader)!;
    world.clock.runFor(HEALTHY_MS);
    const request = encodeMemberRemoveRequestToBytes({ id: idOf(removed) });
    change(world, leader, "MemberRemove", request);
    // An operator may delete a member as soon as it is removed.
    world.kill(removed, "kill");
    world.kill(leader, mode);
    world.start([leader]);
    assert.ok(
      world.clock.runUntil(() => leader.member!.replica.isReady, 10_000),
      mode,
    );
    assert.ok(world.put(leader, "a", "1").ok);
  }
});

test("of two removals at once, the one that would cost the quorum is refused", () => {
  for (const { size, down } of [
    { size: 2, down: 0 },
    { size: 4, down: 1 },
  ]) {
    const world = new ClusterWorld(34, size);
    world.start();
    for (const machine of world.machines) world.publish(machine);
    const leader = world.newLeader();
    const others = world.machines.filter((machine) => machine !== leader);
    for (const machine of others.slice(0, down)) world.kill(machine, "kill");
    world.clock.runFor(HEALTHY_MS);
    const outcomes: Outcome[] = [];
    // The leader hands over before its own removal; the other one is carried out meanwhile.
    for (const machine of [others.at(-1)!, leader]) {
      const request = encodeMemberRemoveRequestToBytes({ id: idOf(machine) });
      leader.member!.call("Cluster/MemberRemove", request, (outcome) => outcomes.push(outcome));
    }
    world.clock.runFor(10_000);
    assert.equal(outcomes.length, 2, `${size} members`);
    assert.equal(outcomes.filter(({ ok }) => ok).length, 1, `${size} members`);
    assert.ok(world.put(leader, "a", "1").ok);
  }
});

test("a single member adds another", () => {
  const world = new ClusterWorld(35, 1);
  world.start();
  const single = world.newLeader();
  world.publish(single);
  // As a single member does at its start: nobody joins a cluster without a version.
  const version = encodeClusterVersionSetRequestToBytes({ ver: "3.7.0" });
  const { proposer } = single.member!.replica.service;
  proposer.proposeInternal(RequestField.clusterVersionSet, version, () => {});
  const fresh = world.newMachine();
  const peerURLs = [peerUrl(fresh.name)];
  const adding = encodeMemberAddRequestToBytes({ peerURLs, isLearner: false });
  assert.ok(world.put(single, "a", "1").ok);
  change(world, single, "MemberAdd", adding);
  assert.equal(world.join(fresh), undefined);
  world.publish(fresh);
  assert.equal(world.get(fresh, "a"), "1");
});
