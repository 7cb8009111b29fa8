import assert from "node:assert/strict";
import { test } from "node:test";
import {
  decodeLeaseKeepAliveResponse,
  decodeLeaseTimeToLiveResponse,
  encodeLeaseGrantRequestToBytes,
  encodeLeaseKeepAliveRequestToBytes,
  encodeLeaseRevokeRequestToBytes,
  encodeLeaseTimeToLiveRequestToBytes,
  encodeMemberUpdateRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { CHECKPOINT_INTERVAL_MS } from "../../../src/state/lease/lessor.ts";
import { DEFAULT_FEATURE_GATES } from "../../../src/replica/config.ts";
import type { Outcome } from "../sim-member.ts";
import { ClusterWorld, type Machine, peerUrl } from "./world.ts";

const ID = 7n;

/** Asks `machine` to renew the lease. `done` gets the time to live in the answer. */
function keepAlive({ member }: Machine, done: (ttl: number) => void): void {
  const call = member!.open("Lease/LeaseKeepAlive", (bytes) => {
    done(decodeLeaseKeepAliveResponse(bytes, 0, bytes.length).ttl);
  });
  member!.send(call, encodeLeaseKeepAliveRequestToBytes({ id: ID }));
}

function withLease(
  seed: number,
  ttl: number,
  featureGates = DEFAULT_FEATURE_GATES,
): { world: ClusterWorld; leader: Machine } {
  const world = new ClusterWorld(seed, 3, { config: { featureGates } });
  world.start();
  const leader = world.newLeader();
  const grant = encodeLeaseGrantRequestToBytes({ id: ID, ttl });
  assert.ok(world.call(leader, "Lease/LeaseGrant", grant).ok);
  return { world, leader };
}

test("a lease request to a new leader waits until that leader tracks expiry", () => {
  const { world, leader } = withLease(71, 10);
  world.kill(leader, "kill");
  const next = world.newLeader(leader);
  assert.ok(
    !next.member!.replica.lessor.isPrimary,
    "it leads, and has not applied its first entry",
  );
  const ttls: number[] = [];
  keepAlive(next, (ttl) => ttls.push(ttl));
  const ask = encodeLeaseTimeToLiveRequestToBytes({ id: ID, keys: false });
  const left = world.call(next, "Lease/LeaseTimeToLive", ask);
  assert.ok(left.ok);
  assert.ok(decodeLeaseTimeToLiveResponse(left.message, 0, left.message.length).ttl >= 9);
  assert.ok(world.clock.runUntil(() => ttls.length > 0, 1000));
  assert.deepEqual(ttls, [10]);
});

test("a leader that stood still ends no lease that the next one keeps", () => {
  const { world, leader } = withLease(72, 2);
  world.stall(leader);
  const next = world.machines.find((machine) => machine !== leader)!;
  for (let i = 0; i < 5; i += 1) {
    const ttls: number[] = [];
    keepAlive(next, (ttl) => ttls.push(ttl));
    assert.ok(world.clock.runUntil(() => ttls.length > 0, 5000));
    assert.deepEqual(ttls, [2]);
    world.clock.runFor(500);
  }
  world.resume(leader);
  world.clock.runFor(1000);
  for (const { member } of world.machines) assert.equal(member!.replica.lessor.size, 1);
});

test("a leader that stood still promises nothing that the next one does not keep", () => {
  const { world, leader } = withLease(73, 10);
  world.stall(leader);
  world.clock.runFor(9000);
  let ttl = -1;
  // The request has already arrived in its socket while it stands still.
  leader.member!.process.complete(() => keepAlive(leader, (answer) => (ttl = answer)));
  world.resume(leader);
  const askedMs = world.clock.monotonicMs();
  assert.ok(world.clock.runUntil(() => ttl >= 0, 5000));
  const isThere = (): boolean =>
    world.machines.some(({ member }) => member!.replica.lessor.size > 0);
  world.clock.runUntil(() => !isThere(), 30_000);
  const livedMs = world.clock.monotonicMs() - askedMs;
  assert.ok(livedMs >= ttl * 1000, `promised ${ttl} s, lived ${livedMs} ms`);
});

test("each member says of a lease that is gone that it is", () => {
  const { world } = withLease(74, 2);
  const isGone = (): boolean =>
    world.machines.every(({ member }) => member!.replica.lessor.size === 0);
  assert.ok(world.clock.runUntil(isGone, 10_000));
  for (const machine of world.machines) {
    const ttls: number[] = [];
    keepAlive(machine, (ttl) => ttls.push(ttl));
    assert.ok(
      world.clock.runUntil(() => ttls.length > 0, 1000),
      `${machine.name} does not answer`,
    );
    assert.deepEqual(ttls, [0]);
  }
});

test("a lease with a checkpoint is renewed whichever member is asked", () => {
  const gates = { ...DEFAULT_FEATURE_GATES, LeaseCheckpoint: true };
  const { world, leader } = withLease(75, 1000, gates);
  world.clock.runFor(301_000);
  const { lessor } = leader.member!.replica;
  assert.ok(lessor.remainingOf(lessor.find(ID)) > 0, "a checkpoint");
  const follower = world.machines.find((machine) => machine !== leader)!;
  const ttls: number[] = [];
  keepAlive(follower, (ttl) => ttls.push(ttl));
  assert.ok(
    world.clock.runUntil(() => ttls.length > 0, 10_000),
    "no answer",
  );
  assert.deepEqual(ttls, [1000]);
  // What the leader had applied when it answered; followers may hear of it after the client.
  const { appliedIndex } = leader.member!.replica.group;
  assert.equal(lessor.remainingOf(lessor.find(ID)), 0);
  for (const { member } of world.machines) {
    const { lessor: each, group } = member!.replica;
    assert.ok(world.clock.runUntil(() => group.appliedIndex >= appliedIndex, 100));
    assert.equal(each.remainingOf(each.find(ID)), 0);
  }
});

test("a leader that is slow and cut off promises nothing that the next one does not keep", () => {
  for (const stallMs of [50, 150, 400]) {
    const { world, leader } = withLease(76, 10);
    world.clock.runFor(2000);
    const others = world.machines.filter((machine) => machine !== leader);
    world.network.partition([leader.name], [others[0]!.name, others[1]!.name]);
    let promisedMs = 0;
    // It runs for only 2 ms at a time. With so few ticks, it takes long to notice that nobody
    // answers.
    while (leader.member!.replica.group.isLeader) {
      world.stall(leader);
      world.clock.runFor(stallMs);
      world.resume(leader);
      keepAlive(leader, (ttl) => (promisedMs = world.clock.monotonicMs() + ttl * 1000));
      world.clock.runFor(2);
    }
    assert.ok(promisedMs > 0);
    const isThere = (): boolean => others.some(({ member }) => member!.replica.lessor.size > 0);
    assert.ok(world.clock.runUntil(() => !isThere(), 30_000));
    const earlyMs = promisedMs - world.clock.monotonicMs();
    assert.ok(earlyMs <= 0, `stalls of ${stallMs} ms: it ended ${earlyMs} ms early`);
  }
});

test("a change of membership that is refused gives no lease its time anew", () => {
  const { world, leader } = withLease(77, 10);
  const grantedMs = world.clock.monotonicMs();
  world.clock.runFor(7000);
  const member = leader.member!;
  const { lastIndex } = member.replica.group;
  const { memberId } = member.replica.start;
  const peerURLs = [peerUrl(leader.name)];
  const update = encodeMemberUpdateRequestToBytes({ id: memberId, peerURLs });
  // While one change is in flight, the second becomes an empty entry, like the first entry of a
  // term.
  for (let i = 0; i < 2; i += 1) member.call("Cluster/MemberUpdate", update, () => {});
  assert.ok(world.clock.runUntil(() => member.replica.group.appliedIndex === lastIndex + 2, 1000));
  assert.ok(world.clock.runUntil(() => member.replica.lessor.size === 0, 30_000));
  const livedMs = world.clock.monotonicMs() - grantedMs;
  assert.ok(livedMs < 10_500, `a lease of 10 s lived ${livedMs} ms`);
});

test("a call that waits for an expiry is answered if the next leader keeps the lease", () => {
  const { world, leader } = withLease(78, 2);
  world.clock.runFor(1500);
  const others = world.machines.filter((machine) => machine !== leader);
  const { lessor, service } = leader.member!.replica;
  world.network.partition([leader.name], [others[0]!.name, others[1]!.name]);
  const endMs = lessor.expiryMsOf(lessor.find(ID));
  assert.ok(world.clock.runUntil(() => world.clock.monotonicMs() > endMs, 1000));
  const ttls: number[] = [];
  keepAlive(leader, (ttl) => ttls.push(ttl));
  assert.equal(service.leases.keepAlives.awaitingEnd, 1, "its revocation is not agreed on");
  const isReplaced = (): boolean => others.some(({ member }) => member!.replica.lessor.isPrimary);
  assert.ok(world.clock.runUntil(isReplaced, 5000));
  world.network.heal();
  // Another client renews the lease.
  for (let i = 0; i < 10; i += 1) {
    keepAlive(others[0]!, () => {});
    world.clock.runFor(500);
  }
  assert.deepEqual(ttls, [2]);
});

test("a member without a leader says so in response to a lease request", () => {
  const { world, leader } = withLease(79, 60);
  const cutOff = world.machines.find((machine) => machine !== leader)!;
  const others = world.machines.filter((machine) => machine !== cutOff);
  world.network.partition([cutOff.name], [others[0]!.name, others[1]!.name]);
  const { member } = cutOff;
  assert.ok(world.clock.runUntil(() => member!.replica.group.leader === 0n, 5000));
  const ended: Outcome[] = [];
  const done = (outcome: Outcome): void => void ended.push(outcome);
  const call = member!.open("Lease/LeaseKeepAlive", () => {}, done);
  member!.send(call, encodeLeaseKeepAliveRequestToBytes({ id: ID }));
  const ask = encodeLeaseTimeToLiveRequestToBytes({ id: ID, keys: false });
  member!.call("Lease/LeaseTimeToLive", ask, done);
  world.clock.runUntil(() => ended.length === 2, 10_000);
  const error = { ok: false, code: 14, text: "etcdserver: no leader" };
  assert.deepEqual(ended, [error, error]);
});

/**
 * Revokes the lease and grants its id again for an hour. Slow disks keep both in the leader's log,
 * not applied, from before `dueMs` from now until after it.
 */
function grantAgainAround(world: ClusterWorld, leader: Machine, dueMs: number): void {
  world.clock.runFor(dueMs - 100);
  for (const { diskMs } of world.machines) Object.assign(diskMs, { min: 300, max: 300 });
  const follower = world.machines.find((machine) => machine !== leader)!;
  follower.member!.call("Lease/LeaseRevoke", encodeLeaseRevokeRequestToBytes({ id: ID }), () => {});
  const grant = encodeLeaseGrantRequestToBytes({ id: ID, ttl: 3600 });
  assert.ok(world.call(follower, "Lease/LeaseGrant", grant).ok);
  world.clock.runFor(3000);
}

test("the expiry of a lease does not end the next one of the same id", () => {
  const { world, leader } = withLease(80, 5);
  grantAgainAround(world, leader, 5000);
  for (const { member } of world.machines) assert.ok(member!.replica.lessor.has(ID));
});

test("the checkpoint of a lease does not shorten the next one of the same id", () => {
  const { world, leader } = withLease(81, 310, { ...DEFAULT_FEATURE_GATES, LeaseCheckpoint: true });
  grantAgainAround(world, leader, CHECKPOINT_INTERVAL_MS);
  for (const { member } of world.machines) {
    const { lessor } = member!.replica;
    assert.ok(lessor.has(ID));
    assert.equal(lessor.remainingOf(lessor.find(ID)), 0);
  }
});

for (const size of [1, 3]) {
  test(`a pause of ${size} of ${size} members does not count against a lease`, () => {
    const world = new ClusterWorld(74, size);
    world.start();
    const leader = world.newLeader();
    const grant = encodeLeaseGrantRequestToBytes({ id: ID, ttl: 5 });
    assert.ok(world.call(leader, "Lease/LeaseGrant", grant).ok);
    world.clock.runFor(2000);
    for (const machine of world.machines) world.stall(machine);
    world.clock.runFor(60_000);
    for (const machine of world.machines) world.resume(machine);
    world.clock.runFor(2500);
    assert.equal(leader.member!.replica.lessor.size, 1);
    world.clock.runFor(4500);
    assert.equal(leader.member!.replica.lessor.size, 0);
  });
}
