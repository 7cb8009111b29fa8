import assert from "node:assert/strict";
import { test } from "node:test";
import {
  decodeHashKVResponse,
  encodeCompactionRequestToBytes,
  encodeMoveLeaderRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import {
  decodeStatusesResponse,
  encodeMemberHashRequestToBytes,
} from "../../../src/proto/gen/skeinpb.ts";
import { ClusterWorld, type Machine } from "./world.ts";

const SEED = Number(process.env["SEED"] ?? 43);
const STATUSES = "skeinpb.Members/Statuses";
const MEMBER_HASH = "skeinpb.Members/MemberHash";
const EMPTY = new Uint8Array(0);

function started() {
  const world = new ClusterWorld(SEED, 3);
  world.start();
  const leader = world.newLeader();
  for (const machine of world.machines) world.publish(machine);
  world.clock.runUntil(() => false, 5000);
  const [follower, other] = world.machines.filter((each) => each !== leader) as [Machine, Machine];
  return { world, leader, follower, other };
}

function idOf(machine: Machine): bigint {
  return machine.member!.replica.start.memberId;
}

/** The applied index of each member by name, or "unreachable". */
function appliedIndexes(world: ClusterWorld, at: Machine): Record<string, unknown> {
  const outcome = world.call(at, STATUSES, EMPTY);
  assert.ok(outcome.ok, JSON.stringify(outcome));
  const { members } = decodeStatusesResponse(outcome.message, 0, outcome.message.length);
  return Object.fromEntries(
    members.map(({ member, reachable, status }) => [
      member!.name,
      reachable ? status!.raftAppliedIndex : "unreachable",
    ]),
  );
}

test("a follower reports every member's status, and which members are down", () => {
  const { world, leader, follower, other } = started();
  const index = leader.member!.replica.group.appliedIndex;
  const all = { [leader.name]: index, [follower.name]: index, [other.name]: index };
  assert.deepEqual(appliedIndexes(world, follower), all);
  world.kill(leader, "kill");
  world.stall(other);
  const alone = { ...all, [leader.name]: "unreachable", [other.name]: "unreachable" };
  assert.deepEqual(appliedIndexes(world, follower), alone);
});

test("a call that arrives during a poll is answered by that poll", () => {
  const { world, follower, other } = started();
  world.stall(other);
  const answeredMs: number[] = [];
  const call = (): void =>
    void follower.member!.call(STATUSES, EMPTY, () => answeredMs.push(world.clock.monotonicMs()));
  call();
  world.clock.runUntil(() => false, 1000);
  call();
  assert.ok(world.clock.runUntil(() => answeredMs.length === 2, 10_000));
  assert.equal(answeredMs[0], answeredMs[1]);
});

test("a follower moves the leadership, but only to a voter", () => {
  const { world, follower, other } = started();
  const move = (targetID: bigint) =>
    world.call(
      follower,
      "skeinpb.Members/TransferLeader",
      encodeMoveLeaderRequestToBytes({ targetID }),
    );
  assert.match(JSON.stringify(move(7n)), /bad leader transferee/u);
  for (const target of [other, follower]) {
    assert.ok(move(idOf(target)).ok);
    assert.equal(world.leader, target);
  }
});

function hashRequest(memberId: bigint, revision = 0): Uint8Array {
  return encodeMemberHashRequestToBytes({ memberId, revision });
}

test("a member fetches the hash of any member, or says why there is none", () => {
  const { world, leader, follower, other } = started();
  for (const value of ["1", "2", "3"]) world.put(leader, "key", value);
  const compaction = encodeCompactionRequestToBytes({ revision: 3, physical: true });
  assert.ok(world.call(leader, "etcdserverpb.KV/Compact", compaction).ok);
  world.clock.runFor(1000);
  const hashAt = (machine: Machine, method: string, request: Uint8Array) => {
    const outcome = world.call(machine, method, request);
    if (!outcome.ok) throw new Error(JSON.stringify(outcome));
    return { ...decodeHashKVResponse(outcome.message, 0, outcome.message.length), header: null };
  };
  const fetched = (id: bigint, revision = 0) =>
    hashAt(follower, MEMBER_HASH, hashRequest(id, revision));
  for (const machine of world.machines) {
    const direct = hashAt(machine, "etcdserverpb.Maintenance/HashKV", EMPTY);
    assert.deepEqual(fetched(idOf(machine)), direct);
  }
  const id = idOf(other);
  assert.throws(() => fetched(id, 2), /etcdserver: mvcc: required revision has been compacted/);
  assert.throws(() => fetched(1n), /member not found/);
  world.kill(other, "kill");
  assert.throws(() => fetched(id), /no hash from .*: no answer/);
});

test("a member fetches one hash at a time", () => {
  const { world, leader, follower, other } = started();
  world.stall(other);
  follower.member!.call(MEMBER_HASH, hashRequest(idOf(other)), () => {});
  const second = world.call(follower, MEMBER_HASH, hashRequest(idOf(leader)));
  assert.match(JSON.stringify(second), /an earlier hash is still running/);
});
