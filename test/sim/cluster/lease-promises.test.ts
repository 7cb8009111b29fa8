/** A lease lasts as long as it was promised, and a client can renew it, while members fail. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import { sized } from "../../../src/base/testing/tier.ts";
import * as etcd from "../../../src/proto/gen/etcdserverpb.ts";
import { Message, MessageType } from "../../../src/raft/message.ts";
import { shardedWorld } from "../shards/world.ts";
import { LeaseChecker } from "./simulation/lease-checker.ts";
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

/** A cluster with `count` leases of 10 s, whose messages take `oneWayMs` from now on. */
function distant(count: number, oneWayMs: number) {
  const cluster = started();
  const { world, leader } = cluster;
  // The first probe of a peer opens the connection that forwarded renewals use.
  world.clock.runFor(4100);
  const ids = Array.from({ length: count }, (_, at) => BigInt(at + 1));
  for (const id of ids) {
    const request = etcd.encodeLeaseGrantRequestToBytes({ id, ttl: 10 });
    assert.ok(world.call(leader, "Lease/LeaseGrant", request).ok);
  }
  // A sudden delay would look like a lost leader.
  for (let step = 1; step <= 10; step += 1) {
    world.network.latencyMs = { min: (oneWayMs * step) / 10, max: (oneWayMs * step) / 10 };
    world.clock.runFor(200);
  }
  return { ...cluster, ids };
}

for (const [at, count, oneWayMs] of [
  ["leader", 30, 550],
  ["leader", 30, 900],
  ["next", 30, 550],
  ["next", 100, 550],
  ["next", 30, 700],
  ["next", 1, 750],
] as const) {
  test(`${count} leases on one stream at ${at} survive round trips of ${2 * oneWayMs} ms`, () => {
    const cluster = distant(count, oneWayMs);
    const { world, leader, ids } = cluster;
    const member = cluster[at].member!;
    const ttls: number[] = [];
    const call = member.open("Lease/LeaseKeepAlive", (bytes) => {
      ttls.push(etcd.decodeLeaseKeepAliveResponse(bytes, 0, bytes.length).ttl);
    });
    for (let period = 1; period <= 4; period += 1) {
      for (const id of ids) member.send(call, etcd.encodeLeaseKeepAliveRequestToBytes({ id }));
      world.clock.runFor(7000);
      assert.deepEqual(ttls.splice(0), new Array(count).fill(10), `answers in period ${period}`);
    }
    assert.equal(leader.member!.replica.lessor.size, count);
  });
}

test("etcd's forwarded renewal gets the confirmed part of the TTL at once", () => {
  const { world, next } = distant(Number(ID), 700);
  // The leader tells etcd by the missing history.
  next.member!.replica.forks.historyFields = () => [];
  const ttls: number[] = [];
  renew(next, (ttl) => ttls.push(ttl));
  world.clock.runFor(1401);
  assert.deepEqual(ttls, [9]);
});

for (const method of [null, "renew", "renewForEtcd"] as const) {
  test(`a distant leader's last promises are kept (${method ?? "not forwarded"})`, () => {
    const { world, leader, next, third } = distant(Number(ID), 550);
    const { clock } = world;
    const member = leader.member!;
    const sentMs: number[] = [];
    let promisedMs = 0;
    const call = member.open("Lease/LeaseKeepAlive", (bytes) => {
      const { ttl } = etcd.decodeLeaseKeepAliveResponse(bytes, 0, bytes.length);
      promisedMs = Math.max(promisedMs, sentMs.shift()! + ttl * 1000);
    });
    const renewFor = (durationMs: number): void => {
      for (let left = durationMs; left > 0 && member.replica.group.isLeader; left -= 50) {
        const nowMs = clock.monotonicMs();
        sentMs.push(nowMs);
        if (method === null) member.send(call, etcd.encodeLeaseKeepAliveRequestToBytes({ id: ID }));
        else {
          member.replica.service.leases.peers[method](ID, (ttl) => {
            if (typeof ttl === "number") promisedMs = Math.max(promisedMs, nowMs + ttl * 1000);
          });
        }
        clock.runFor(50);
      }
    };
    renewFor(3000);
    world.network.partition([leader.name], [next.name, third.name]);
    const cutMs = clock.monotonicMs();
    renewFor(5000);
    assert.ok(promisedMs > 0);
    // The next leader may be promoted at the cut. It adds 1 s to the TTL.
    assert.ok(
      promisedMs <= cutMs + 11_000,
      `promised until ${promisedMs - cutMs} ms after the cut`,
    );
  });
}

/** Opens a stream whose answers must come in order. Returns the function that renews a lease. */
function checkedStream(world: ClusterWorld, { member }: Machine, checker: LeaseChecker) {
  const { clock } = world;
  let sent: { id: bigint; atMs: number }[] = [];
  let call: number | null = null;
  const take = (bytes: Uint8Array): void => {
    const { id, ttl } = etcd.decodeLeaseKeepAliveResponse(bytes, 0, bytes.length);
    const request = sent.shift()!;
    assert.equal(id, request.id);
    if (ttl > 0) checker.promised(id, request.atMs, ttl);
    else checker.missed(id, clock.monotonicMs());
  };
  return (id: bigint): void => {
    if (call === null) sent = [];
    call ??= member!.open("Lease/LeaseKeepAlive", take, () => (call = null));
    sent.push({ id, atMs: clock.monotonicMs() });
    member!.send(call, etcd.encodeLeaseKeepAliveRequestToBytes({ id }));
  };
}

const SEEDS = sized({ quick: 2, full: 12 });

test(`forwarded promises hold on slow links, and under a deposed leader (${SEEDS} seeds)`, () => {
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    const prng = new Prng(seed);
    const { world, leader, next, third, ids } = distant(40, 300 + prng.below(500));
    const { clock, network } = world;
    const checker = new LeaseChecker();
    if (seed % 2 === 0) next.member!.replica.forks.historyFields = () => [];
    const streams = [next, next, third].map((each) => checkedStream(world, each, checker));
    network.latencyMs = { min: network.latencyMs.min / 2, max: network.latencyMs.max };
    const cutStep = 60 + prng.below(100);
    for (let step = 0; step < 800; step += 1) {
      if (step === cutStep) {
        // The old leader hears no Raft message any more, and one follower goes on asking it.
        leader.member!.replica.group.receive = () => {};
        const { group } = next.member!.replica;
        Object.defineProperty(group, "leader", { value: leader.member!.replica.group.id });
        network.latencyMs = { min: 1, max: 1 };
        campaign(third);
      }
      for (let left = step < cutStep + 40 ? prng.below(4) : 0; left > 0; left -= 1) {
        streams[prng.below(streams.length)]!(ids[prng.below(ids.length)]!);
      }
      clock.runFor(50);
      const { lessor } = third.member!.replica;
      for (const id of ids) if (!lessor.has(id)) checker.ended(id, clock.monotonicMs());
    }
    assert.equal(third.member!.replica.lessor.size, 0, `seed ${seed}: all leases end`);
    assert.deepEqual(checker.check().slice(0, 3), [], `seed ${seed}`);
  }
});
