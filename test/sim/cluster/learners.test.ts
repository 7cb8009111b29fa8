import assert from "node:assert/strict";
import { test } from "node:test";
import { MEMBER_DEMOTION } from "../../../src/proto/features.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { encodeFeatureRequestToBytes } from "../../../src/proto/gen/skeinpb.ts";
import { encodeLockRequestToBytes } from "../../../src/proto/gen/v3lockpb.ts";
import { ConfChangeType } from "../../../src/raft/conf-change.ts";
import type { MemberConfig } from "../../../src/replica/config.ts";
import { encodeDemoteContext } from "../../../src/state/membership/membership.ts";
import type { Outcome } from "../sim-member.ts";
import { ClusterWorld, type Machine, peerUrl } from "./world.ts";

const SEED = Number(process.env["SEED"] ?? 36);
/** Longer than the strict checks need to see a member as healthy. */
const SETTLE_MS = 6000;
const REFUSED = /rpc not supported for learner/u;

const textOf = (outcome: Outcome): string => (outcome.ok ? "ok" : outcome.text);
const idOf = ({ member }: Machine): bigint => member!.replica.start.memberId;
const isLearner = ({ member }: Machine): boolean => member!.replica.service.cluster.isLearner;

/** A cluster of three voters, with the feature member-demotion on. */
function started(config: Partial<MemberConfig> = {}) {
  const world = new ClusterWorld(SEED, 3, { config });
  world.start();
  const leader = world.newLeader();
  for (const machine of world.machines) world.publish(machine);
  const settle = (): void => {
    world.clock.runFor(SETTLE_MS);
    assert.deepEqual(world.fatal, []);
  };
  const feature = (verb: string): void => {
    const request = encodeFeatureRequestToBytes({ name: MEMBER_DEMOTION });
    assert.equal(textOf(world.call(leader, `skeinpb.Settings/Feature${verb}`, request)), "ok");
  };
  const change = (method: string) => (at: Machine, id: bigint) =>
    textOf(world.call(at, method, pb.encodeMemberPromoteRequestToBytes({ id })));
  const demote = change("skeinpb.Members/Demote");
  const promote = change("Cluster/MemberPromote");
  settle();
  feature("Enable");
  const [first, second] = world.machines.filter((each) => each !== leader) as [Machine, Machine];
  return { world, leader, first, second, settle, feature, demote, promote };
}

function addLearner(world: ClusterWorld, at: Machine): Machine {
  const learner = world.newMachine();
  const request = pb.encodeMemberAddRequestToBytes({
    peerURLs: [peerUrl(learner.name)],
    isLearner: true,
  });
  assert.equal(textOf(world.call(at, "Cluster/MemberAdd", request)), "ok");
  assert.equal(world.join(learner), undefined);
  return learner;
}

/** Proposes a demotion without the checks of the service. Returns the result of apply. */
function proposeDemotion(world: ClusterWorld, at: Machine, nodeId: bigint): unknown {
  const context = encodeDemoteContext(nodeId, 1);
  const results: unknown[] = [];
  const change = { type: ConfChangeType.addLearnerNode, nodeId, context };
  at.member!.replica.service.proposer.proposeChange(change, (error) => results.push(error));
  assert.ok(world.clock.runUntil(() => results.length > 0, SETTLE_MS));
  return results[0];
}

function txn(request: pb.RequestOp["request"]): Uint8Array {
  return pb.encodeTxnRequestToBytes({ compare: [], success: [], failure: [{ request }] });
}

for (const learnerReads of [false, true]) {
  test(`the calls that a learner serves (--learner-reads=${learnerReads})`, () => {
    const { world, leader } = started({ learnerReads });
    const learner = addLearner(world, leader);
    world.publish(learner);
    const key = Buffer.from("k");
    const range = { ...pb.createRangeRequest(), key };
    const put = { ...pb.createPutRequest(), key };
    const none = new Uint8Array(0);
    for (const [method, request] of [
      ["Range", pb.encodeRangeRequestToBytes(range)],
      ["RangeStream", pb.encodeRangeRequestToBytes(range)],
      ["Txn", txn({ case: "requestRange", value: range })],
      ["Lease/LeaseTimeToLive", none],
      ["Cluster/MemberList", none],
      ["Maintenance/Alarm", none],
      ["Maintenance/Defragment", none],
      ["Auth/AuthStatus", none],
      ["grpc.health.v1.Health/Check", none],
    ] as const) {
      const text = textOf(world.call(learner, method, request));
      assert.match(text, learnerReads ? /^(ok)?$/u : REFUSED, method);
    }
    for (const [method, request] of [
      ["Put", pb.encodePutRequestToBytes(put)],
      ["Txn", txn({ case: "requestPut", value: put })],
      ["Lease/LeaseGrant", none],
      ["Maintenance/Alarm", pb.encodeAlarmRequestToBytes({ action: 1, memberID: 0n, alarm: 1 })],
      ["Auth/UserAdd", none],
      ["v3lockpb.Lock/Lock", none],
    ] as const) {
      assert.match(textOf(world.call(learner, method, request)), REFUSED, method);
    }
    assert.ok(isLearner(learner), "nobody promotes it");
  });
}

test("a learner that is cut off returns no stale value, and ends its watches", () => {
  const { world, leader, first, second } = started({ learnerReads: true });
  const learner = addLearner(world, leader);
  world.publish(learner);
  assert.ok(world.put(leader, "k", "old").ok);
  assert.equal(world.get(learner, "k"), "old");
  const ends: string[] = [];
  const onEnd = (outcome: Outcome): void => void ends.push(textOf(outcome));
  learner.member!.open("Watch/Watch", () => {}, onEnd, new Map([["hasleader", "true"]]));
  world.network.partition([learner.name], [leader.name, first.name, second.name]);
  assert.ok(world.put(leader, "k", "new").ok);
  assert.throws(() => world.get(learner, "k"), /timed out/u);
  assert.deepEqual(ends, ["etcdserver: no leader"]);
  assert.equal(world.get(learner, "k", true), "old");
  world.network.heal();
  assert.equal(world.get(learner, "k"), "new");
});

test("a learner promotes itself only when it keeps up", () => {
  const { world, leader, settle } = started({ learnerAutoPromote: true });
  world.network.slow(leader.name, "m3", 1200);
  const learner = addLearner(world, leader);
  world.publish(learner);
  settle();
  assert.ok(isLearner(learner));
  world.network.slow(leader.name, "m3", 0);
  settle();
  assert.equal(leader.member!.replica.membership.confState().voters.length, 4);
});

test("a demoted member stays a learner through a snapshot and restarts", () => {
  const config = { learnerAutoPromote: true, snapshotCount: 5, snapshotCatchupEntries: 1 };
  const { world, leader, first, settle, feature, demote, promote } = started(config);
  const id = idOf(first);
  world.kill(first, "power");
  assert.equal(demote(leader, id), "ok");
  feature("Disable");
  world.start([first]);
  settle();
  assert.equal(world.replaced, 1);
  for (const machine of world.machines) world.kill(machine, "power");
  world.start();
  settle();
  for (const { member } of world.machines) {
    assert.deepEqual(member!.replica.membership.confState().learners, [id]);
  }
  assert.equal(promote(leader, id), "ok");
  settle();
  assert.ok(!isLearner(first));
  assert.equal(first.member!.replica.membership.get(id)!.isDemoted, undefined);
});

test("the leader can be demoted, down to the last voter, which then commits alone", () => {
  const { world, leader, demote } = started({ maxLearners: 3 });
  assert.equal(demote(leader, idOf(leader)), "ok");
  const next = world.leader!;
  assert.ok(isLearner(leader) && next !== leader);
  assert.match(demote(next, idOf(leader)), /is a learner already/u);
  assert.match(demote(leader, idOf(next)), REFUSED);
  const last = world.machines.find((each) => each !== leader && each !== next)!;
  assert.equal(demote(last, idOf(next)), "ok");
  assert.match(demote(last, idOf(last)), /cannot demote the last voter/u);
  assert.equal(proposeDemotion(world, last, idOf(last)), "lastVoter");
  for (const machine of [leader, next]) world.kill(machine, "power");
  assert.ok(world.put(last, "k", "v").ok);
});

test("refused demotions do not reach the log", () => {
  const { world, leader, first, second, settle, feature, demote } = started();
  const { group } = leader.member!.replica;
  const isRefused = (id: bigint, reason: RegExp): void => {
    const before = group.lastIndex;
    assert.match(demote(leader, id), reason);
    assert.equal(group.lastIndex, before);
    assert.ok(group.isLeader);
  };
  isRefused(1n, /member not found/u);
  feature("Disable");
  isRefused(idOf(leader), /feature enable member-demotion/u);
  assert.equal(proposeDemotion(world, first, idOf(first)), "demotionDisabled");
  feature("Enable");
  world.kill(second, "kill");
  settle();
  isRefused(idOf(first), /unhealthy cluster/u);
  world.start([second]);
  settle();
  assert.equal(demote(leader, idOf(second)), "ok");
  isRefused(idOf(first), /too many learner members/u);
});

test("members with different --max-learners agree on a demotion", () => {
  const { world, leader, first, second, settle, demote } = started({ maxLearners: 2 });
  world.config = { maxLearners: 1 };
  world.kill(first, "kill");
  world.start([first]);
  settle();
  for (const each of [second, first]) assert.equal(demote(leader, idOf(each)), "ok");
  settle();
  assert.deepEqual(first.member!.replica.membership.confState().voters, [idOf(leader)]);
});

test("a leader that applies its own demotion hands over", () => {
  const { world, leader, settle } = started();
  assert.equal(proposeDemotion(world, leader, idOf(leader)), null);
  settle();
  assert.ok(world.put(world.newLeader(leader), "k", "v").ok);
  assert.ok(isLearner(leader));
});

test("a lock request from before a demotion still gets its lock", () => {
  const { world, leader, first, settle, demote } = started();
  const request = (lease: bigint): Uint8Array => {
    const grant = pb.encodeLeaseGrantRequestToBytes({ id: lease, ttl: 600 });
    assert.ok(world.call(leader, "Lease/LeaseGrant", grant).ok);
    return encodeLockRequestToBytes({ name: Buffer.from("lock"), lease });
  };
  assert.ok(world.call(leader, "v3lockpb.Lock/Lock", request(1n)).ok);
  const results: string[] = [];
  const waiter = first.member!.call("v3lockpb.Lock/Lock", request(2n), () => {});
  first.member!.call("v3lockpb.Lock/Lock", request(3n), (got) => results.push(textOf(got)));
  settle();
  assert.equal(demote(leader, idOf(first)), "ok");
  settle();
  first.member!.cancel(waiter);
  assert.ok(
    world.call(leader, "Lease/LeaseRevoke", pb.encodeLeaseRevokeRequestToBytes({ id: 1n })).ok,
  );
  settle();
  assert.deepEqual(results, ["ok"]);
});

test("--force-new-cluster works on a member whose demotion is only in its log", () => {
  const { world, leader, first, demote } = started({ backendBatchIntervalMs: 60_000 });
  first.diskMs.min = first.diskMs.max = 0.01;
  assert.equal(demote(leader, idOf(first)), "ok");
  for (const machine of world.machines) world.kill(machine, "kill");
  world.config = { forceNewCluster: true };
  world.start([first]);
  assert.ok(world.put(world.newLeader(), "k", "v").ok);
  assert.equal(first.member!.replica.membership.list().length, 1);
});
