import assert from "node:assert/strict";
import { test } from "node:test";
import { FULL_TIER } from "../../../src/base/testing/tier.ts";
import {
  createRangeRequest,
  decodeLeaseKeepAliveResponse,
  decodeLeaseTimeToLiveResponse,
  decodePutResponse,
  encodeLeaseGrantRequestToBytes,
  encodeLeaseKeepAliveRequestToBytes,
  encodeLeaseTimeToLiveRequestToBytes,
  encodeRangeRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { ClusterWorld, putBytes } from "./world.ts";

test("three members elect a leader; what one takes all have", () => {
  const world = new ClusterWorld(1, 3);
  world.start();
  world.newLeader();
  for (const [at, machine] of world.machines.entries()) {
    assert.ok(world.put(machine, `k${at}`, `v${at}`).ok);
  }
  for (const machine of world.machines) {
    for (const at of world.machines.keys()) assert.equal(world.get(machine, `k${at}`), `v${at}`);
  }
  assert.deepEqual(world.fatal, []);
});

test("the leader dies: the others go on, and it catches up", () => {
  const world = new ClusterWorld(2, 3);
  world.start();
  const old = world.newLeader();
  assert.ok(world.put(old, "before", "1").ok);
  world.kill(old, "power");
  const next = world.newLeader(old);
  assert.equal(world.get(next, "before"), "1");
  assert.ok(world.put(next, "after", "2").ok);
  world.start([old]);
  assert.ok(
    world.clock.runUntil(() => old.member!.replica.store.currentRevision === 3, 10_000),
    "it catches up",
  );
  assert.equal(world.get(old, "after", true), "2");
  assert.deepEqual(world.fatal, []);
});

test("a follower that needs compacted entries receives a Raft snapshot and continues", () => {
  const world = new ClusterWorld(3, 3, { config: { snapshotCatchupEntries: 10 } });
  world.start();
  const leader = world.newLeader();
  const late = world.machines.find((machine) => machine !== leader)!;
  assert.ok(world.put(leader, "first", "1").ok);
  world.kill(late, "kill");
  for (let i = 0; i < 50; i += 1) assert.ok(world.put(leader, `k${i}`, "x".repeat(5000)).ok);
  world.start([late]);
  const isThere = (): boolean => late.member?.replica.store.currentRevision === 52;
  assert.ok(world.clock.runUntil(isThere, 60_000), "it catches up");
  assert.equal(world.replaced, 1);
  assert.equal(world.get(late, "first"), "1");
  assert.ok(world.put(late, "after", "2").ok);
  assert.deepEqual(world.fatal, []);
});

test("under load, too, one Raft snapshot is enough for a lagging member", FULL_TIER, () => {
  const world = new ClusterWorld(6, 3, { config: { snapshotCatchupEntries: 2 } });
  world.start();
  const leader = world.newLeader();
  const late = world.machines.find((machine) => machine !== leader)!;
  const load = (): void => {
    leader.member!.call("Put", putBytes("k", "v"), load);
  };
  load();
  world.kill(late, "kill");
  world.clock.runFor(1000);
  world.start([late]);
  const behind = (): number =>
    leader.member!.replica.group.appliedIndex - (late.member?.replica.group.appliedIndex ?? 0);
  assert.ok(world.clock.runUntil(() => world.replaced > 0, 5000));
  world.clock.runFor(3000);
  assert.ok(behind() < 50, `${behind()} entries are missing`);
  assert.equal(world.replaced, 1);
  assert.deepEqual(world.fatal, []);
});

test("a lease is kept alive through any member, and the cluster agrees on a version", () => {
  const world = new ClusterWorld(4, 3);
  world.start();
  const leader = world.newLeader();
  const follower = world.machines.find((machine) => machine !== leader)!;
  const grant = encodeLeaseGrantRequestToBytes({ id: 7n, ttl: 5 });
  assert.ok(world.call(follower, "Lease/LeaseGrant", grant).ok);
  const ttls: number[] = [];
  const call = follower.member!.open("Lease/LeaseKeepAlive", (bytes) => {
    ttls.push(decodeLeaseKeepAliveResponse(bytes, 0, bytes.length).ttl);
  });
  for (let i = 1; i <= 4; i += 1) {
    world.clock.runFor(3000);
    follower.member!.send(call, encodeLeaseKeepAliveRequestToBytes({ id: 7n }));
    assert.ok(world.clock.runUntil(() => ttls.length === i, 2000));
  }
  assert.deepEqual(ttls, [5, 5, 5, 5]);
  const ask = encodeLeaseTimeToLiveRequestToBytes({ id: 7n, keys: true });
  const left = world.call(follower, "Lease/LeaseTimeToLive", ask);
  assert.ok(
    left.ok && decodeLeaseTimeToLiveResponse(left.message, 0, left.message.length).ttl >= 4,
  );
  world.clock.runFor(10_000);
  for (const { member } of world.machines) {
    assert.equal(member!.replica.lessor.size, 0, "nobody keeps it alive any more");
    assert.equal(member!.replica.membership.clusterVersion, "3.7.0");
  }
});

test("after restarts of all the others a member that is a little behind gets entries", () => {
  const world = new ClusterWorld(5, 3);
  world.start();
  const leader = world.newLeader();
  const late = world.machines.find((machine) => machine !== leader)!;
  world.kill(late, "kill");
  for (let i = 0; i < 20; i += 1) assert.ok(world.put(leader, `k${i}`, "v").ok);
  const others = world.machines.filter((machine) => machine !== late);
  // By now the changes are in the databases, so after the restart the logs have no entries left to
  // apply.
  world.clock.runFor(1000);
  for (const machine of others) world.kill(machine, "power");
  world.start();
  const isThere = (): boolean => late.member?.replica.store.currentRevision === 21;
  assert.ok(world.clock.runUntil(isThere, 30_000), "it catches up");
  assert.equal(world.replaced, 0);
  assert.deepEqual(world.fatal, []);
});

test("after a power loss, a single member serves no read that lacks an acknowledged write", () => {
  const world = new ClusterWorld(91, 1);
  world.start();
  const only = world.newLeader();
  assert.ok(world.put(only, "a", "1").ok);
  world.kill(only, "power");
  world.start();
  // The log does not tell that the write was committed.
  assert.equal(world.get(world.newLeader(), "a"), "1");
});

test("a read that comes while others are in flight does not wait for the next tick", () => {
  const world = new ClusterWorld(92, 3);
  world.start();
  const leader = world.newLeader();
  for (const machine of world.machines) world.publish(machine);
  const { clock } = world;
  const range = encodeRangeRequestToBytes({ ...createRangeRequest(), key: Buffer.from("a") });
  for (const { member, name } of world.machines) {
    clock.runFor(337);
    let answers = 0;
    const read = (): void => void member!.call("Range", range, () => (answers += 1));
    read();
    clock.runFor(0.2);
    read();
    assert.ok(
      clock.runUntil(() => answers === 2, 10),
      `${name} under ${leader.name}`,
    );
  }
});

test("members that are far from each other answer reads", () => {
  const config = { heartbeatIntervalMs: 500, electionTimeoutMs: 5000 };
  const world = new ClusterWorld(94, 3, { config });
  world.network.latencyMs = { min: 260, max: 280 };
  world.start();
  const leader = world.newLeader();
  assert.ok(world.put(leader, "k", "v").ok);
  for (const machine of world.machines) assert.equal(world.get(machine, "k"), "v");
});

test("a member whose clock was set back answers for nothing its process before was asked", () => {
  const world = new ClusterWorld(6, 3);
  const { clock } = world;
  world.start();
  const leader = world.newLeader();
  const follower = world.machines.find((machine) => machine !== leader)!;
  const startAgain = (): void => {
    world.start([follower]);
    assert.ok(clock.runUntil(() => follower.member!.replica.isReady, 10_000));
  };
  world.kill(follower, "kill");
  const wallMs = clock.wallMs();
  startAgain();
  clock.runFor(1000);
  const revision = (): number => leader.member!.replica.store.currentRevision;
  for (let i = 0; i < 20; i += 1) follower.member!.call("Put", putBytes(`old${i}`, ""), () => {});
  assert.ok(clock.runUntil(() => revision() > 1, 10_000));
  world.kill(follower, "power");
  clock.jumpWall(wallMs - clock.wallMs());
  startAgain();
  const told: number[] = [];
  for (let i = 0; i < 20; i += 1) {
    follower.member!.call("Put", putBytes(`new${i}`, ""), (outcome) => {
      assert.ok(outcome.ok);
      told.push(decodePutResponse(outcome.message, 0, outcome.message.length).header!.revision);
    });
  }
  assert.ok(clock.runUntil(() => told.length === 20, 10_000));
  assert.deepEqual(
    told,
    told.map((_, i) => 22 + i),
  );
});
