/** A lease lasts as long as it was promised, and a client can renew it, while members fail. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as etcd from "../../../src/proto/gen/etcdserverpb.ts";
import { Message, MessageType } from "../../../src/raft/message.ts";
import { shardedWorld } from "../shards/world.ts";
import { ClusterWorld, type Machine } from "./world.ts";

const ID = 7n;

/** Makes `machine` campaign at once. The voters do not wait for their election timeouts. */
function campaign({ member }: Machine): void {
  const { group } = member!.replica;
  const fields = { from: group.leader, term: group.term };
  group.receive(Object.assign(new Message(MessageType.timeoutNow, group.id), fields));
}

/** Starts a cluster in which m0 leads. The followers have an election timeout of their own. */
function started(world = new ClusterWorld(1, 3), leaderMs = 1000, followersMs = 1000) {
  const [leader, next, third] = world.machines as [Machine, Machine, Machine];
  for (const machine of world.machines) {
    const electionTimeoutMs = machine === leader ? leaderMs : followersMs;
    world.config = { ...world.config, electionTimeoutMs };
    world.start([machine]);
  }
  leader.member!.replica.group.advanceElection(1000);
  assert.equal(world.newLeader(), leader);
  return { world, leader, next, third };
}

/** Returns the TTL of the answer. */
function grant(world: ClusterWorld, machine: Machine, ttl: number): number {
  const request = etcd.encodeLeaseGrantRequestToBytes({ id: ID, ttl });
  const outcome = world.call(machine, "Lease/LeaseGrant", request);
  assert.ok(outcome.ok);
  return etcd.decodeLeaseGrantResponse(outcome.message, 0, outcome.message.length).ttl;
}

function renew({ member }: Machine, done: (ttl: number) => void): void {
  const call = member!.open("Lease/LeaseKeepAlive", (bytes) => {
    done(etcd.decodeLeaseKeepAliveResponse(bytes, 0, bytes.length).ttl);
  });
  member!.send(call, etcd.encodeLeaseKeepAliveRequestToBytes({ id: ID }));
}

function hasLease({ member }: Machine): boolean {
  return member!.replica.lessor.has(ID);
}

/** Pairs of election timeouts: the leader's, and that of the followers. */
const TIMEOUTS = [
  [1000, 1000],
  [5000, 1000],
  [1000, 500],
  [500, 5000],
] as const;
const WORLDS = {
  "three members": () => new ClusterWorld(1, 3),
  shards: () => shardedWorld(1, { members: 3, config: { shards: 2 } }),
};

for (const [leaderMs, followersMs] of TIMEOUTS) {
  const timeouts = `timeouts of ${leaderMs} and ${followersMs} ms`;
  for (const [name, newWorld] of Object.entries(WORLDS)) {
    test(`${name}, ${timeouts}: an instant election keeps the old leader's promises`, () => {
      const { world, leader, next, third } = started(newWorld(), leaderMs, followersMs);
      const { clock } = world;
      // Members with different timeouts have different minimums for this TTL.
      grant(world, next, 1);
      const { group } = leader.member!.replica;
      const grantedMs = clock.monotonicMs();
      group.readIndex();
      assert.ok(clock.runUntil(() => group.ledMs() >= grantedMs, 100));
      world.network.partition([leader.name], [next.name, third.name]);
      campaign(next);
      assert.ok(clock.runUntil(() => next.member!.replica.lessor.isPrimary, 50));
      let promisedMs = 0;
      while (hasLease(next)) {
        const sentMs = clock.monotonicMs();
        assert.ok(sentMs < 30_000, "the lease never ends");
        if (group.isLeader) renew(leader, (ttl) => (promisedMs = sentMs + ttl * 1000));
        clock.runFor(20);
      }
      assert.ok(promisedMs > 0);
      const earlyMs = promisedMs - clock.monotonicMs();
      assert.ok(earlyMs <= 0, `the lease ended ${earlyMs} ms early`);
    });
  }
}

test("the leader keeps the minimum TTL that a follower with a longer timeout has granted", () => {
  const { world, leader, next } = started(undefined, 1000, 5000);
  assert.equal(grant(world, next, 1), 8);
  world.clock.runFor(7900);
  assert.ok(hasLease(leader));
});

test("requests that were forwarded to a frozen leader go to the next one at once", () => {
  const { world, leader, next, third } = started();
  grant(world, leader, 10);
  world.clock.runFor(100);
  const answers: unknown[] = [];
  // The leader freezes when it has the request for the TTL, which follows a read index.
  leader.member!.replica.service.leases.peers.timeToLive = () => world.stall(leader);
  const request = etcd.encodeLeaseTimeToLiveRequestToBytes({ id: ID, keys: false });
  third.member!.call("Lease/LeaseTimeToLive", request, ({ ok }) => answers.push(ok));
  assert.ok(world.clock.runUntil(() => leader.isStalled, 100));
  for (const machine of [next, third]) renew(machine, (ttl) => answers.push(ttl === 10));
  world.clock.runFor(100);
  campaign(next);
  world.clock.runFor(100);
  assert.deepEqual(answers, [true, true, true]);
});

test("a forwarded renewal survives a reset of its connection at any moment", () => {
  const { world, leader, next } = started();
  grant(world, leader, 10);
  world.network.latencyMs = { min: 1, max: 1 };
  for (let afterMs = 0; afterMs < 5; afterMs += 0.5) {
    const ttls: number[] = [];
    renew(next, (ttl) => ttls.push(ttl));
    world.clock.runFor(afterMs);
    world.network.reset(leader.name, next.name);
    world.clock.runFor(300);
    assert.deepEqual(ttls, [10]);
  }
});

for (const failureMs of [1, 10_000]) {
  test(`renewals are forwarded while each name lookup fails after ${failureMs} ms`, () => {
    const { world, leader, next } = started();
    grant(world, leader, 30);
    world.clock.runFor(5000);
    world.network.connect = (_host, _address, { failed }) => {
      world.clock.startTimer(failureMs, () => failed(new Error("no such host")));
    };
    for (const idleMs of [3300, 10_000, 6000]) {
      world.clock.runFor(idleMs);
      const ttls: number[] = [];
      for (let session = 0; session < 50; session += 1) renew(next, (ttl) => ttls.push(ttl));
      world.clock.runFor(300);
      assert.deepEqual(ttls, new Array(50).fill(30));
    }
  });
}

for (const isAlive of [true, false]) {
  test(`a stuttering leader ${isAlive ? "keeps a live" : "ends a dead"} client's lease`, () => {
    const world = new ClusterWorld(1, 1);
    world.start();
    const leader = world.newLeader();
    grant(world, leader, 5);
    for (let period = 0; period < 7; period += 1) {
      world.stall(leader);
      world.clock.runFor(isAlive && period === 5 ? 60_000 : 700);
      world.resume(leader);
      world.clock.runFor(200);
      if (isAlive && period % 2 === 1) renew(leader, () => {});
    }
    assert.equal(hasLease(leader), isAlive);
  });
}
