import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeMemberRemoveRequestToBytes } from "../../../src/proto/gen/etcdserverpb.ts";
import { encodeLeaderRequestToBytes } from "../../../src/proto/gen/v3electionpb.ts";
import type { Outcome } from "../sim-member.ts";
import { ClusterWorld, type Machine, putBytes } from "./world.ts";

/** Longest duration of an election in ms: two election timeouts of a second. */
const ELECTION_MS = 2000;
/** Time after which a connected member counts as healthy, in ms. */
const HEALTHY_MS = 6000;
/**
 * Limits for the time that clients wait while the leadership is handed over, in ms: with fast and
 * with slow disks. An election would take longer.
 */
const HAND_OVER_MS = 200;
const SLOW_HAND_OVER_MS = 500;

/** Starts a write. Its outcome is filled in later. */
function ask({ member }: Machine, key: string): { outcome: Outcome | null } {
  const asked: { outcome: Outcome | null } = { outcome: null };
  member!.call("Put", putBytes(key, "v"), (outcome) => {
    asked.outcome = outcome;
  });
  return asked;
}

/** Starts three members. `diskMs`: longest time of a disk operation. */
function start(
  seed: number,
  diskMs = 1,
): { world: ClusterWorld; leader: Machine; others: Machine[] } {
  const world = new ClusterWorld(seed, 3, { diskMs: { min: diskMs / 10, max: diskMs } });
  world.start();
  const leader = world.newLeader();
  assert.ok(world.put(leader, "before", "1").ok);
  world.clock.runFor(HEALTHY_MS);
  return { world, leader, others: world.machines.filter((machine) => machine !== leader) };
}

test("a leader dies: its pending writes and new ones succeed without delay, and only once", () => {
  const { world, leader, others } = start(31);
  const lost = others.map((machine) => ask(machine, "lost"));
  // The writes are on their way to the leader.
  world.clock.runFor(0.05);
  world.kill(leader, "kill");
  world.clock.runFor(10);
  const late = others.map((machine) => ask(machine, "late"));
  const all = [...lost, ...late];
  const isOver = (): boolean => all.every(({ outcome }) => outcome !== null);
  assert.ok(world.clock.runUntil(isOver, 50), "nobody waits for an election timeout");
  for (const { outcome } of all) assert.equal(outcome!.ok, true);
  world.clock.runFor(HEALTHY_MS);
  assert.equal(others[0]!.member!.replica.store.currentRevision, 2 + all.length);
});

test("a member does not propose again what was lost during its own pause", () => {
  const { world, leader, others } = start(31);
  const [paused, other] = others as [Machine, Machine];
  const abandoned = ask(paused, "key");
  world.clock.runFor(0.05);
  world.kill(leader, "kill");
  world.stall(paused);
  world.clock.runFor(1000);
  world.resume(paused);
  world.clock.runFor(HEALTHY_MS);
  assert.equal(abandoned.outcome?.ok, false);
  assert.equal(world.get(other, "key"), undefined);
});

test("a member does not send again what a connection has lost before its own pause", () => {
  const { world, leader, others } = start(31);
  const [paused, other] = others as [Machine, Machine];
  world.network.block(paused.name, leader.name);
  ask(paused, "key");
  world.clock.runFor(0.05);
  world.stall(paused);
  world.network.reset(paused.name, leader.name);
  world.network.heal();
  world.clock.runFor(ELECTION_MS);
  assert.ok(world.put(other, "key", "newer").ok);
  world.resume(paused);
  world.clock.runFor(HEALTHY_MS);
  assert.equal(world.get(other, "key"), "newer");
  assert.ok(world.put(paused, "later", "v").ok);
});

test("a call that requires a leader waits through an early election", () => {
  const { world, leader, others } = start(34);
  const { member } = others[0]!;
  world.kill(leader, "kill");
  assert.ok(world.clock.runUntil(() => member!.replica.group.leader === 0n, 50));
  const outcomes: boolean[] = [];
  const metadata = new Map([["hasleader", "true"]]);
  member!.call(
    "Put",
    putBytes("k", "v"),
    ({ ok }) => void outcomes.push(ok),
    () => {},
    metadata,
  );
  world.clock.runFor(HAND_OVER_MS);
  assert.deepEqual(outcomes, [true]);
});

test("a write that may be inside a Raft snapshot fails, and is not proposed again", () => {
  const world = new ClusterWorld(35, 3, {
    config: { snapshotCount: 5, snapshotCatchupEntries: 1 },
  });
  world.start();
  const leader = world.newLeader();
  const [behind, next] = world.machines.filter((machine) => machine !== leader);
  assert.ok(world.put(behind!, "before", "1").ok);
  world.clock.runFor(HEALTHY_MS);
  for (const { name } of [leader, next!]) world.network.block(name, behind!.name);
  const asked = ask(behind!, "once");
  for (let at = 0; at < 30; at += 1) assert.ok(world.put(leader, "other", `${at}`).ok);
  leader.member!.replica.group.transferLeadership(next!.member!.replica.group.id);
  world.clock.runFor(HAND_OVER_MS);
  world.kill(leader, "kill");
  world.network.heal();
  world.clock.runFor(HEALTHY_MS);
  assert.equal(world.replaced, 1);
  assert.equal(asked.outcome?.ok, false);
  assert.equal(world.get(next!, "once"), "v");
  assert.equal(next!.member!.replica.store.currentRevision, 33);
});

test("a write that times out says so, unless there never was a leader to give it to", () => {
  const { world, leader, others } = start(32);
  for (const machine of others) world.kill(machine, "kill");
  const timedOut = { ok: false, code: 14, text: "etcdserver: request timed out" };
  assert.deepEqual(world.put(leader, "led", "v"), timedOut);
  const leaderless = { ok: false, code: 4, text: "context deadline exceeded" };
  assert.deepEqual(world.put(leader, "not led", "v"), leaderless);
});

test("a write that times out names connections that were lost meanwhile", () => {
  for (const isLost of [false, true]) {
    const { world, leader, others } = start(33);
    for (const { diskMs } of world.machines) Object.assign(diskMs, { min: 20_000, max: 20_000 });
    const asked = [leader, ...others].map((machine) => ask(machine, "late"));
    world.clock.runFor(500);
    if (isLost) for (const { name } of others) world.network.reset(leader.name, name);
    world.clock.runFor(7000);
    const why = isLost ? ", possibly due to connection lost" : "";
    const text = `etcdserver: request timed out${why}`;
    for (const { outcome } of asked) assert.deepEqual(outcome, { ok: false, code: 14, text });
  }
});

/**
 * Stops the leader while clients write through the others, which have a delay of `apartMs` between
 * them. No write may fail or take longer than `limitMs`.
 */
function stopLeader(diskMs: number, limitMs: number, apartMs = 0): void {
  for (let seed = 40; seed < 50; seed += 1) {
    const { world, leader, others } = start(seed, diskMs);
    const [one, other] = others.map(({ name }) => name);
    world.network.slow(one!, other!, apartMs);
    world.network.slow(other!, one!, apartMs);
    const asked: { outcome: Outcome | null }[] = [];
    for (let ms = 0; ms < 100; ms += 1) {
      if (ms === 20) leader.member!.replica.close(() => {});
      for (const machine of others) asked.push(ask(machine, `k${ms}`));
      world.clock.runFor(1);
    }
    const isOver = (): boolean => asked.every(({ outcome }) => outcome !== null);
    assert.ok(world.clock.runUntil(isOver, limitMs), `seed ${seed}: somebody waits`);
    const failed = asked.filter(({ outcome }) => outcome?.ok !== true);
    assert.deepEqual(failed, [], `seed ${seed}`);
  }
}

test("a leader stops: no write through the others fails, or waits for an election", () => {
  stopLeader(1, HAND_OVER_MS);
});

test("the same with slow disks, which apply what is passed on well after the first entry", () => {
  stopLeader(20, SLOW_HAND_OVER_MS);
});

test("the same while one of the others does not know the next leader yet", () => {
  stopLeader(1, SLOW_HAND_OVER_MS, 50);
});

test("the leader is removed, through any member: another one leads before", () => {
  for (const at of [0, 1, 2]) {
    const { world, leader, others } = start(50 + at);
    const machine = [leader, ...others][at]!;
    const request = encodeMemberRemoveRequestToBytes({ id: leader.member!.replica.start.memberId });
    const beginMs = world.clock.monotonicMs();
    assert.ok(world.call(machine, "Cluster/MemberRemove", request).ok);
    assert.ok(others.includes(world.leader!));
    assert.ok(world.put(others[0]!, "after", "1").ok);
    assert.ok(world.clock.monotonicMs() - beginMs < HAND_OVER_MS, "nobody waits for an election");
  }
});

test("the leader is removed while clients write and disks are slow: that does not fail", () => {
  for (const at of [0, 1, 2]) {
    const { world, leader, others } = start(50 + at, 20);
    const { member } = [leader, ...others][at]!;
    const request = encodeMemberRemoveRequestToBytes({ id: leader.member!.replica.start.memberId });
    const asked: { outcome: Outcome | null }[] = [{ outcome: null }];
    for (let ms = 0; ms < 100; ms += 1) {
      const removed = (outcome: Outcome): void => void (asked[0]!.outcome = outcome);
      if (ms === 50) member!.call("Cluster/MemberRemove", request, removed);
      asked.push(ask(others[0]!, `k${ms}`));
      world.clock.runFor(1);
    }
    const isOver = (): boolean => asked.every(({ outcome }) => outcome !== null);
    assert.ok(world.clock.runUntil(isOver, SLOW_HAND_OVER_MS), `member ${at}: somebody waits`);
    assert.ok(asked.every(({ outcome }) => outcome!.ok));
  }
});

test("a dead leader can be removed right after the election, without a retry", () => {
  for (const at of [0, 1]) {
    const { world, leader, others } = start(55, 20);
    const request = encodeMemberRemoveRequestToBytes({ id: leader.member!.replica.start.memberId });
    for (let ms = 0; ms < 50; ms += 1) {
      ask(others[0]!, `k${ms}`);
      world.clock.runFor(1);
    }
    world.kill(leader, "kill");
    const next = world.newLeader(leader);
    const isKnown = (): boolean =>
      others.every(({ member }) => member!.replica.group.leader === next.member!.replica.group.id);
    assert.ok(world.clock.runUntil(isKnown, HAND_OVER_MS));
    assert.ok(world.call(others[at]!, "Cluster/MemberRemove", request).ok, `member ${at}`);
  }
});

test("all members stop at once: the leader does not wait for a successor that is gone", () => {
  for (let seed = 60; seed < 65; seed += 1) {
    const { world } = start(seed);
    const closed = new Set<Machine>();
    for (const machine of world.machines) {
      machine.member!.replica.close(() => {
        closed.add(machine);
        world.kill(machine, "kill");
      });
    }
    const isOver = (): boolean => closed.size === world.machines.length;
    assert.ok(world.clock.runUntil(isOver, SLOW_HAND_OVER_MS), `seed ${seed}: nobody waits`);
  }
});

test("a leader stops while one of the others is behind: the one that is not leads at once", () => {
  for (const at of [0, 1]) {
    const { world, leader, others } = start(70);
    const [behind, next] = at === 0 ? others : others.toReversed();
    Object.assign(behind!.diskMs, { min: 3000, max: 3000 });
    assert.ok(world.put(leader, "a", "1").ok);
    leader.member!.replica.close(() => world.kill(leader, "kill"));
    world.clock.runUntil(() => next!.member!.replica.group.isLeader, HAND_OVER_MS);
    assert.ok(next!.member!.replica.group.isLeader, `${next!.name} leads`);
  }
});

test("a leader stops while one of the others stands still: the one that does not leads", () => {
  for (const how of ["disk", "process"] as const) {
    for (const at of [0, 1]) {
      const { world, leader, others } = start(75);
      const [still, next] = at === 0 ? others : others.toReversed();
      if (how === "disk") Object.assign(still!.diskMs, { min: 60_000, max: 60_000 });
      else world.stall(still!);
      leader.member!.replica.close(() => world.kill(leader, "kill"));
      const isOver = (): boolean => leader.member === null;
      assert.ok(world.clock.runUntil(isOver, ELECTION_MS), `${how} ${at}: it stops`);
      assert.ok(next!.member!.replica.group.isLeader, `${how} ${at}: ${next!.name} leads`);
    }
  }
});

test("the leader is removed while one of the others stands still: another one leads before", () => {
  for (const at of [0, 1, 2, 3]) {
    const world = new ClusterWorld(76, 5);
    world.start();
    for (const machine of world.machines) world.publish(machine);
    const leader = world.newLeader();
    world.clock.runFor(HEALTHY_MS);
    const others = world.machines.filter((machine) => machine !== leader);
    world.stall(others[at]!);
    const request = encodeMemberRemoveRequestToBytes({ id: leader.member!.replica.start.memberId });
    assert.ok(world.call(leader, "Cluster/MemberRemove", request).ok);
    assert.ok(others.includes(world.leader!), `member ${at} stands still`);
  }
});

test("a member that is cut off ends the streams of clients that want a leader, no others", () => {
  const { world, leader, others } = start(80);
  const { member } = others[0]!;
  const methods = ["Watch/Watch", "Lease/LeaseKeepAlive"];
  const open = (metadata: ReadonlyMap<string, string>): Outcome[] => {
    const ended: Outcome[] = [];
    const done = (outcome: Outcome): void => void ended.push(outcome);
    for (const method of methods) member!.open(method, () => {}, done, metadata);
    const name = encodeLeaderRequestToBytes({ name: Buffer.from("election") });
    member!.call("v3electionpb.Election/Observe", name, done, () => {}, metadata);
    return ended;
  };
  const strict = open(new Map([["hasleader", "true"]]));
  const plain = open(new Map());
  world.kill(leader, "kill");
  world.newLeader(leader);
  world.clock.runFor(HEALTHY_MS);
  assert.deepEqual(strict, [], "an election ends none");
  world.network.partition([others[0]!.name], [others[1]!.name]);
  world.clock.runFor(HEALTHY_MS);
  const error = { ok: false, code: 14, text: "etcdserver: no leader" };
  assert.deepEqual(strict, [error, error, error]);
  assert.deepEqual(plain, []);
});
