import assert from "node:assert/strict";
import { test } from "node:test";
import { FULL_TIER } from "../../../src/base/testing/tier.ts";
import {
  decodeMemberAddResponse,
  decodeMemberListResponse,
  encodeMemberAddRequestToBytes,
  encodeMemberListRequestToBytes,
  encodeMemberPromoteRequestToBytes,
  encodeMemberRemoveRequestToBytes,
  encodeMemberUpdateRequestToBytes,
  encodeMoveLeaderRequestToBytes,
  type Member,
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

function add(world: ClusterWorld, at: Machine, name: string, isLearner = false): Outcome {
  const request = encodeMemberAddRequestToBytes({ peerURLs: [peerUrl(name)], isLearner });
  return world.call(at, "Cluster/MemberAdd", request);
}

function remove(world: ClusterWorld, at: Machine, id: bigint): Outcome {
  return world.call(at, "Cluster/MemberRemove", encodeMemberRemoveRequestToBytes({ id }));
}

function promote(world: ClusterWorld, at: Machine, id: bigint): Outcome {
  return world.call(at, "Cluster/MemberPromote", encodeMemberPromoteRequestToBytes({ id }));
}

function list(world: ClusterWorld, at: Machine): Member[] {
  const request = encodeMemberListRequestToBytes({ linearizable: true });
  const outcome = world.call(at, "Cluster/MemberList", request);
  assert.ok(outcome.ok, JSON.stringify(outcome));
  return decodeMemberListResponse(outcome.message, 0, outcome.message.length).members;
}

function textOf(outcome: Outcome): string {
  return outcome.ok ? "" : outcome.text;
}

/** Adds a member, starts it, and waits until it counts as healthy. */
function grow(world: ClusterWorld, at: Machine, isLearner = false): Machine {
  const machine = world.newMachine();
  const added = add(world, at, machine.name, isLearner);
  assert.ok(added.ok, textOf(added));
  // The member that the newcomer asks must have applied the addition.
  world.clock.runFor(50);
  assert.equal(world.join(machine), undefined);
  world.publish(machine);
  world.clock.runFor(HEALTHY_MS);
  return machine;
}

/** A cluster of one member that leads and has decided on the cluster's version. */
function alone(seed: number): { readonly world: ClusterWorld; readonly first: Machine } {
  const world = new ClusterWorld(seed, 1);
  world.start();
  const first = world.newLeader();
  const { service, membership } = first.member!.replica;
  const version = encodeClusterVersionSetRequestToBytes({ ver: "3.7.0" });
  service.proposer.proposeInternal(RequestField.clusterVersionSet, version, () => {});
  assert.ok(world.clock.runUntil(() => membership.clusterVersion !== null, 5000));
  return { world, first };
}

test("a cluster grows from one member to three; then one may fail", () => {
  const { world, first } = alone(11);
  assert.ok(world.put(first, "before", "1").ok);
  const second = grow(world, first);
  assert.equal(world.get(second, "before"), "1");
  assert.ok(world.put(second, "between", "2").ok);
  const third = grow(world, second);
  assert.deepEqual(
    list(world, third)
      .map(({ name }) => name)
      .sort(),
    ["m0", "m1", "m2"],
  );
  const leader = world.leader!;
  world.kill(leader, "power");
  const next = world.newLeader(leader);
  assert.equal(world.get(next, "between"), "2");
  assert.ok(world.put(next, "after", "3").ok);
  assert.deepEqual(world.fatal, []);
});

test("a member that is gone is replaced; it is told so when it comes back", () => {
  const world = new ClusterWorld(12, 3);
  world.start();
  const leader = world.newLeader();
  assert.ok(world.put(leader, "a", "1").ok);
  const lost = world.machines.find((machine) => machine !== leader)!;
  const lostId = idOf(lost);
  world.kill(lost, "power");
  world.clock.runFor(HEALTHY_MS);
  const removed = remove(world, leader, lostId);
  assert.ok(removed.ok, textOf(removed));
  const fresh = grow(world, leader);
  assert.equal(world.get(fresh, "a"), "1");
  assert.ok(!list(world, fresh).some(({ id }) => id === lostId));
  world.start([lost]);
  assert.ok(
    world.clock.runUntil(() => world.fatal.length > 0, 30_000),
    "it stops",
  );
  assert.match(world.fatal[0]!.message, /permanently removed from the cluster/);
  assert.equal(textOf(remove(world, leader, lostId)), "etcdserver: member not found");
});

test("the last remaining member tells the removed member, also after a start", () => {
  const world = new ClusterWorld(13, 2);
  world.start();
  const leader = world.newLeader();
  const lost = world.machines.find((machine) => machine !== leader)!;
  const lostId = idOf(lost);
  world.clock.runFor(HEALTHY_MS);
  // The other member has to agree to its own removal. It is killed before it learns that the
  // removal is committed.
  const removing = remove(world, leader, lostId);
  assert.ok(removing.ok, textOf(removing));
  world.kill(lost, "kill");
  world.clock.runFor(HEALTHY_MS);
  world.kill(leader, "kill");
  world.start();
  assert.ok(
    world.clock.runUntil(() => world.fatal.length > 0, 30_000),
    "it stops",
  );
  assert.match(world.fatal[0]!.message, /permanently removed from the cluster/);
  assert.ok(world.put(leader, "a", "1").ok);
});

test("a member that lost its disk does not begin anew: what it acknowledged counts", () => {
  const world = new ClusterWorld(20, 3);
  for (const machine of world.machines) assert.equal(world.join(machine, "new"), undefined);
  const leader = world.newLeader();
  for (const machine of world.machines) world.publish(machine);
  const [wiped, late] = world.machines.filter((machine) => machine !== leader);
  world.kill(late!, "kill");
  assert.ok(world.put(leader, "a", "1").ok);
  const id = idOf(wiped!).toString(16);
  world.loseDisk(wiped!);
  assert.equal(world.join(wiped!, "new"), `member ${id} has already been bootstrapped`);
  // Otherwise the leader would elect a member that lacks the write.
  world.kill(leader, "kill");
  world.start([late!]);
  world.clock.runFor(30_000);
  assert.equal(world.leader, undefined);
  world.start([leader]);
  assert.equal(world.get(world.newLeader(), "a"), "1");
  assert.deepEqual(world.fatal, []);
});

test("the leader is removed: it stops, and the others choose another one", () => {
  const world = new ClusterWorld(13, 3);
  world.start();
  const old = world.newLeader();
  world.clock.runFor(HEALTHY_MS);
  assert.ok(remove(world, old, idOf(old)).ok);
  assert.ok(
    world.clock.runUntil(() => world.fatal.length > 0, 5000),
    "it stops",
  );
  world.kill(old, "kill");
  const next = world.newLeader(old);
  assert.equal(list(world, next).length, 2);
  assert.ok(world.put(next, "a", "1").ok);
});

test("a member that joins after log compaction receives a Raft snapshot", () => {
  const { world, first } = alone(14);
  for (let i = 0; i < 30; i += 1) assert.ok(world.put(first, `k${i}`, String(i)).ok);
  world.kill(first, "kill");
  world.start([first]);
  assert.ok(world.clock.runUntil(() => first.member!.replica.isReady, 5000));
  const second = grow(world, first);
  assert.equal(world.replaced, 1);
  assert.equal(world.get(second, "k29", true), "29");
  // Now it knows its cluster from its own data.
  world.kill(second, "power");
  world.start([second], "existing");
  assert.ok(world.put(second, "after", "1").ok);
  assert.deepEqual(world.fatal, []);
});

test("a newcomer that dies at any moment goes on where it was", FULL_TIER, () => {
  for (let ms = 20; ms <= 1500; ms += 74) {
    const { world, first } = alone(15);
    assert.ok(world.put(first, "a", "1").ok);
    const second = world.newMachine();
    assert.ok(add(world, first, second.name).ok);
    assert.equal(world.join(second), undefined);
    world.clock.runFor(ms);
    world.kill(second, "power");
    world.start([second], "existing");
    world.publish(second);
    assert.equal(world.get(second, "a"), "1", `killed after ${ms} ms`);
    assert.deepEqual(world.fatal, []);
  }
});

test("a first member that joins late, and keeps a part of the first entries, is not alone", () => {
  // Only for the member with the lowest id is a part a cluster of its own.
  for (const at of [0, 1, 2]) {
    const world = new ClusterWorld(39, 3);
    const late = world.machines[at]!;
    const others = world.machines.filter((machine) => machine !== late);
    world.start(others);
    const leader = world.newLeader();
    world.clock.runFor(HEALTHY_MS);
    assert.equal(world.join(late), undefined);
    const names = others.map(({ name }) => name);
    world.network.partition([late.name], names);
    const { wal } = late.member!.replica.storage;
    wal.save({ term: 0, vote: 0n, commit: 0 }, leader.member!.replica.start.entries.slice(0, 2));
    wal.flush();
    world.clock.runFor(100);
    world.kill(late, "power");
    world.start([late]);
    world.clock.runFor(HEALTHY_MS);
    assert.equal(late.member!.replica.group.lastIndex, 2, `${late.name} made entries of its own`);
    world.network.heal();
    assert.ok(world.put(leader, "a", "1").ok);
    world.publish(late);
    assert.equal(world.get(late, "a"), "1");
    assert.deepEqual(world.fatal, []);
  }
});

test("a learner serves stale reads only, until it is promoted through any member", () => {
  const world = new ClusterWorld(16, 2);
  world.start();
  const leader = world.newLeader();
  assert.ok(world.put(leader, "a", "1").ok);
  world.clock.runFor(HEALTHY_MS);
  const learner = grow(world, leader, true);
  const follower = world.machines.find((each) => each !== leader && each !== learner)!;
  const unsupported = "etcdserver: rpc not supported for learner";
  assert.equal(world.get(learner, "a", true), "1");
  assert.equal(textOf(world.put(learner, "a", "2")), unsupported);
  assert.equal(textOf(world.call(learner, "Cluster/MemberList", new Uint8Array(0))), unsupported);
  assert.equal(
    textOf(add(world, leader, "m9", true)),
    "etcdserver: too many learner members in cluster",
  );
  const promoted = promote(world, follower, idOf(learner));
  assert.ok(promoted.ok, textOf(promoted));
  assert.ok(list(world, follower).every(({ isLearner }) => !isLearner));
  assert.ok(world.clock.runUntil(() => world.put(learner, "a", "2").ok, 5000));
  // Until the leader hears that it has the last entry, it is behind by a tenth of this short log.
  world.clock.runFor(100);
  const again = "etcdserver: can only promote a learner member";
  for (const at of [leader, follower]) {
    assert.equal(textOf(promote(world, at, idOf(learner))), again);
    assert.equal(textOf(promote(world, at, 5n)), "etcdserver: member not found");
  }
  assert.deepEqual(world.fatal, []);
});

test("changes that could cost the quorum, or cannot be, are refused", () => {
  const { world, first } = alone(17);
  const request = (peerURLs: string[]): Uint8Array =>
    encodeMemberAddRequestToBytes({ peerURLs, isLearner: false });
  const update = (id: bigint, peerURLs: string[]): string =>
    textOf(
      world.call(first, "Cluster/MemberUpdate", encodeMemberUpdateRequestToBytes({ id, peerURLs })),
    );
  for (const urls of [[], ["m1:2380"], ["http://m1"], ["http://m1:1/a"], ["ftp://m1:1"]]) {
    const outcome = world.call(first, "Cluster/MemberAdd", request(urls));
    assert.deepEqual(outcome, {
      ok: false,
      code: 3,
      text: "etcdserver: given member URLs are invalid",
    });
  }
  assert.equal(textOf(add(world, first, "m0")), "etcdserver: Peer URLs already exists");
  assert.equal(textOf(remove(world, first, 5n)), "etcdserver: member not found");
  assert.equal(update(5n, [peerUrl("m5")]), "etcdserver: member not found");
  const notEnough = "etcdserver: re-configuration failed due to not enough started members";
  assert.deepEqual(remove(world, first, idOf(first)), { ok: false, code: 2, text: notEnough });
  const second = world.newMachine();
  const added = add(world, first, second.name);
  assert.ok(added.ok);
  const { member, members } = decodeMemberAddResponse(added.message, 0, added.message.length);
  assert.equal(member!.name, "");
  assert.equal(members.length, 2);
  assert.equal(world.join(second), undefined);
  world.publish(second);
  // A new member counts as healthy only after some seconds.
  assert.deepEqual(add(world, first, "m2"), {
    ok: false,
    code: 14,
    text: "etcdserver: unhealthy cluster",
  });
  assert.equal(update(idOf(second), [peerUrl("m0")]), "etcdserver: Peer URLs already exists");
  assert.equal(update(idOf(second), [peerUrl("m1"), "http://also:1"]), "");
  assert.deepEqual(list(world, second).find(({ name }) => name === "m1")!.peerURLs, [
    "http://m1:2380",
    "http://also:1",
  ]);
});

test("the last voter stays, also without strict checks and when two removals race", () => {
  const world = new ClusterWorld(18, 2, { config: { strictReconfigCheck: false } });
  world.start();
  const leader = world.newLeader();
  const other = world.machines.find((machine) => machine !== leader)!;
  assert.ok(remove(world, leader, idOf(other)).ok);
  const { group, service } = leader.member!.replica;
  const { lastIndex } = group;
  assert.match(textOf(remove(world, leader, idOf(leader))), /not enough started members/);
  assert.equal(group.lastIndex, lastIndex, "an etcd among the learners could not apply it");
  // As if it had been checked while there were two.
  const change = { type: ConfChangeType.removeNode, nodeId: idOf(leader), context: NO_DATA };
  const errors: unknown[] = [];
  service.proposer.proposeChange(change, (error) => errors.push(error));
  world.clock.runFor(100);
  assert.deepEqual(errors, ["notEnoughStarted"]);
  world.kill(leader, "power");
  world.start([leader]);
  assert.ok(world.put(leader, "a", "1").ok);
});

test("a member that was not added, or names another cluster, cannot join", () => {
  const world = new ClusterWorld(18, 2);
  world.start();
  const leader = world.newLeader();
  assert.match(world.join(world.newMachine())!, /member count is unequal/);
  world.clock.runFor(HEALTHY_MS);
  assert.ok(add(world, leader, "m9").ok);
  assert.match(world.join(world.newMachine())!, /no match found for existing member/);
  assert.match(world.join(world.newMachine(["m8", "m2"]))!, /cannot fetch cluster info/);
});

test("leadership is handed over when asked, and by a leader that stops", () => {
  const world = new ClusterWorld(19, 3);
  world.start();
  const first = world.newLeader();
  const [second, third] = world.machines.filter((machine) => machine !== first);
  const move = (at: Machine, targetID: bigint): string => {
    const request = encodeMoveLeaderRequestToBytes({ targetID });
    return textOf(world.call(at, "Maintenance/MoveLeader", request));
  };
  assert.equal(move(second!, idOf(third!)), "etcdserver: not leader");
  assert.equal(move(first, 5n), "etcdserver: bad leader transferee");
  assert.equal(move(first, idOf(third!)), "");
  assert.equal(world.leader, third);
  const beginMs = world.clock.monotonicMs();
  third!.member!.replica.close(() => {});
  world.newLeader(third);
  assert.ok(world.clock.monotonicMs() - beginMs < 200, "nobody waits for an election");
  assert.ok(world.put(world.leader!, "a", "1").ok);
});

test("a newcomer with a lower --max-learners stops before it counts another majority", () => {
  const world = new ClusterWorld(19, 3, { config: { maxLearners: 2 } });
  world.start();
  const leader = world.newLeader();
  for (const machine of world.machines) world.publish(machine);
  world.clock.runFor(HEALTHY_MS);
  const learners = [grow(world, leader, true), grow(world, leader, true)];
  for (const learner of learners) assert.ok(promote(world, leader, idOf(learner)).ok);
  world.config = { maxLearners: 1 };
  const newcomer = world.newMachine();
  assert.ok(add(world, leader, newcomer.name).ok);
  world.clock.runFor(200);
  assert.equal(world.join(newcomer), undefined);
  for (const life of ["first", "second"]) {
    world.clock.runFor(HEALTHY_MS);
    assert.match(world.fatal.pop()?.message ?? "", /its --max-learners \(1\)/, life);
    world.kill(newcomer, "kill");
    world.start([newcomer]);
  }
});

test("a newcomer with a higher --max-learners does not take a learner that was refused", () => {
  const world = new ClusterWorld(20, 2);
  world.start();
  const first = world.newLeader();
  world.clock.runFor(HEALTHY_MS);
  const learner = grow(world, first, true);
  assert.match(textOf(add(world, first, "m3", true)), /too many learner/);
  world.clock.runFor(HEALTHY_MS);
  world.config = { maxLearners: 2 };
  assert.ok(promote(world, first, idOf(learner)).ok);
  world.clock.runFor(HEALTHY_MS);
  const second = grow(world, first, true);
  assert.equal(world.replaced, 0, "it has read the log from its beginning");
  assert.deepEqual(
    second.member!.replica.membership.confState(),
    first.member!.replica.membership.confState(),
  );
});

test("a member that lost its disk and joins with its old id stops, and says what to do", () => {
  const world = new ClusterWorld(21, 3);
  world.start();
  const leader = world.newLeader();
  world.clock.runFor(HEALTHY_MS);
  const wiped = world.machines.find((machine) => machine !== leader)!;
  world.loseDisk(wiped);
  assert.equal(world.join(wiped), undefined);
  world.clock.runFor(1000);
  assert.match(world.fatal[0]!.message, /has acknowledged entries .*its log ends before/);
});
