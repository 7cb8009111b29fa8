import assert from "node:assert/strict";
import { test } from "node:test";
import {
  createPutRequest,
  encodeLeaseGrantRequestToBytes,
  encodePutRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { ClusterWorld, putBytes } from "./world.ts";

test("who is elected while its disk writes the term does not lead that term twice", () => {
  const world = new ClusterWorld(110, 3);
  world.start();
  const old = world.newLeader();
  const [next, third] = world.machines.filter((machine) => machine !== old);
  world.clock.runFor(1000);
  // A slow disk: the others answer long before this one has written anything.
  Object.assign(next!.diskMs, { min: 50, max: 50 });
  old.member!.replica.group.transferLeadership(next!.member!.replica.start.memberId);
  assert.equal(world.newLeader(old), next);
  const { term } = next!.member!.replica.group;
  // The new leader can reach only one of the others.
  world.network.partition([old.name, next!.name], [third!.name]);
  next!.member!.call("Put", putBytes("a", "1"), () => {});
  const { group } = old.member!.replica;
  const last = group.lastIndex;
  assert.ok(world.clock.runUntil(() => group.lastIndex >= last + 2, 1000));
  world.kill(next!, "power");
  world.network.heal();
  world.network.partition([old.name], [next!.name, third!.name]);
  // A slow clock, so that the other member campaigns first.
  third!.member!.process.setRate(0.1);
  world.start([next!]);
  assert.equal(world.newLeader(), next);
  assert.ok(next!.member!.replica.group.term > term, "a term is led once");
  assert.ok(world.put(next!, "a", "2").ok);
  world.network.heal();
  for (const machine of world.machines) assert.equal(world.get(machine, "a"), "2", machine.name);
});

test("a leader whose disk stands still leads no longer: leases go on", () => {
  const world = new ClusterWorld(111, 3);
  world.start();
  const old = world.newLeader();
  const other = world.machines.find((machine) => machine !== old)!;
  world.clock.runFor(1000);
  Object.assign(old.diskMs, { min: 1e9, max: 1e9 });
  assert.ok(world.put(other, "a", "1").ok);
  const grant = encodeLeaseGrantRequestToBytes({ id: 1n, ttl: 5 });
  assert.ok(world.call(other, "Lease/LeaseGrant", grant).ok);
  const put = { ...createPutRequest(), key: Buffer.from("b"), lease: 1n };
  assert.ok(world.call(other, "KV/Put", encodePutRequestToBytes(put)).ok);
  world.clock.runFor(20_000);
  assert.equal(world.get(other, "b"), undefined, "a lease that nobody renews ends");
  assert.notEqual(world.leader, old);
});

test("where each write takes longer than an election timeout, one leader goes on", () => {
  // The database is not written meanwhile: it is on the same disks.
  const world = new ClusterWorld(112, 3, { config: { backendBatchIntervalMs: 600_000 } });
  world.start();
  const leader = world.newLeader();
  world.clock.runFor(1000);
  for (const { diskMs } of world.machines) Object.assign(diskMs, { min: 600, max: 900 });
  const { term } = leader.member!.replica.group;
  for (let i = 0; i < 10; i += 1) {
    for (const machine of world.machines) machine.member!.call("Put", putBytes("b", "1"), () => {});
    assert.ok(world.put(leader, "a", `${i}`).ok);
  }
  assert.equal(leader.member!.replica.group.term, term);
});

test("members that start together skip most of the first election timeout, if they may", () => {
  const config = { electionTimeoutMs: 5000 };
  const firstLeadersMs = (initialElectionTickAdvance: boolean): number[] =>
    [120, 121, 122, 123, 124].map((seed) => {
      const world = new ClusterWorld(seed, 3, {
        config: { ...config, initialElectionTickAdvance },
      });
      const beganMs = world.clock.monotonicMs();
      world.start();
      world.newLeader();
      return world.clock.monotonicMs() - beganMs;
    });
  assert.ok(Math.max(...firstLeadersMs(true)) < config.electionTimeoutMs);
  assert.ok(Math.min(...firstLeadersMs(false)) >= config.electionTimeoutMs);
});

test("a member that knows of a leader does not hasten the election", () => {
  const world = new ClusterWorld(125, 3, { config: { preVote: false } });
  world.start();
  const leader = world.newLeader();
  world.clock.runFor(1000);
  const follower = world.machines.find((machine) => machine !== leader)!;
  const { group } = follower.member!.replica;
  const { term } = group;
  world.stall(leader);
  world.clock.runFor(100);
  group.advanceElection(20);
  world.clock.runFor(300);
  assert.equal(group.term, term);
});
