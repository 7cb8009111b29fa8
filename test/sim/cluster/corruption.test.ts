import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import { alarmName } from "../../../src/state/membership/alarms.ts";
import { DEFAULT_FEATURE_GATES, type MemberConfig } from "../../../src/replica/config.ts";
import { serveHash } from "../../../src/edge/peer/hash-route.ts";
import { checkBeforeServing } from "../../../src/member/initial-check.ts";
import { Code } from "../../../src/rpc/rpc.ts";
import {
  encodeAlarmRequestToBytes,
  encodeCompactionRequestToBytes,
  encodeDeleteRangeRequestToBytes,
  encodeLeaseGrantRequestToBytes,
  encodeLeaseRevokeRequestToBytes,
  encodeMemberRemoveRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import type { Exchange } from "../../../src/wire/http1/server.ts";
import { ClusterWorld, type Machine } from "./world.ts";

/** Much longer than the interval between two checks, in ms. */
const LONG_MS = 30_000;
const PERIODIC = { corruptCheckTimeMs: 5000 };
const AT_COMPACTION = {
  compactHashCheckTimeMs: 5000,
  featureGates: { ...DEFAULT_FEATURE_GATES, CompactHashCheck: true },
};
const CORRUPT = { ok: false, code: Code.dataLoss, text: "etcdserver: corrupt cluster" };

/** Three members with ten keys, each written twice, at the revisions 2 to 21. */
function cluster(seed: number, config: Partial<MemberConfig>): ClusterWorld {
  const world = new ClusterWorld(seed, 3, { config });
  world.start();
  const leader = world.newLeader();
  for (let i = 0; i < 20; i += 1) assert.ok(world.put(leader, `k${i % 10}`, `v${i}`).ok);
  world.clock.runFor(1000);
  return world;
}

function followers(world: ClusterWorld): readonly [Machine, Machine] {
  const [first, second] = world.machines.filter((machine) => machine !== world.leader);
  return [first!, second!];
}

/** Deletes a change from the database of this member only. */
function lose({ member }: Machine, revision: number): void {
  assert.ok(member!.replica.storage.backend.deleteChange(revision, 0));
}

function compact(world: ClusterWorld, revision: number): void {
  const request = encodeCompactionRequestToBytes({ revision, physical: true });
  assert.ok(world.call(world.leader!, "Compact", request).ok);
}

function idOf({ member }: Machine): string {
  return member!.replica.start.memberId.toString(16);
}

/** The alarms that `machine` knows. */
function alarms({ member }: Machine): readonly string[] {
  return member!.replica.alarms
    .list(0)
    .map(({ memberId, type }) => `${memberId.toString(16)} ${alarmName(type)}`);
}

/**
 * Waits until there are alarms, or long enough for several checks. Returns the alarms, which all
 * members must agree on.
 */
function alarmsOf(world: ClusterWorld, patienceMs = LONG_MS): readonly string[] {
  const isRaised = (): boolean => world.machines.every((machine) => alarms(machine).length > 0);
  world.clock.runUntil(isRaised, patienceMs);
  const [first, ...others] = world.machines.map(alarms);
  for (const other of others) assert.deepEqual(other, first);
  assert.deepEqual(world.fatal, []);
  return first!;
}

test("a follower that lost a change is named; nobody writes any more, everybody reads", () => {
  const world = cluster(31, PERIODIC);
  assert.deepEqual(alarmsOf(world), []);
  const [damaged, whole] = followers(world);
  lose(damaged, 20);
  assert.deepEqual(alarmsOf(world), [`${idOf(damaged)} CORRUPT`]);
  for (const machine of world.machines) {
    assert.deepEqual(world.put(machine, "a", "b"), CORRUPT);
    const grant = encodeLeaseGrantRequestToBytes({ id: 1n, ttl: 10 });
    assert.deepEqual(world.call(machine, "Lease/LeaseGrant", grant), CORRUPT);
    const revoke = encodeLeaseRevokeRequestToBytes({ id: 1n });
    assert.deepEqual(world.call(machine, "Lease/LeaseRevoke", revoke), CORRUPT);
    const compaction = encodeCompactionRequestToBytes({ revision: 5, physical: false });
    assert.deepEqual(world.call(machine, "Compact", compaction), CORRUPT);
    const deletion = { key: Buffer.from("k1"), rangeEnd: Buffer.alloc(0), prevKv: false };
    const bytes = encodeDeleteRangeRequestToBytes(deletion);
    assert.deepEqual(world.call(machine, "DeleteRange", bytes), CORRUPT);
  }
  assert.equal(world.get(whole, "k8"), "v18");
});

test("a member that missed a compaction is not reported as corrupt", () => {
  const world = cluster(32, { ...PERIODIC, ...AT_COMPACTION });
  const [away] = followers(world);
  world.kill(away, "kill");
  compact(world, 15);
  world.start([away]);
  assert.deepEqual(alarmsOf(world), []);
  for (let i = 0; i < 3; i += 1) assert.ok(world.put(away, "again", `${i}`).ok);
  compact(world, 24);
  // Wait until it has compacted.
  world.clock.runFor(1000);
  world.kill(away, "kill");
  world.start([away]);
  assert.deepEqual(alarmsOf(world), []);
});

test("a compaction shows that the leader lost a change: the majority is right", () => {
  const world = cluster(33, { ...AT_COMPACTION, selfRepair: "off" });
  const leader = world.leader!;
  lose(leader, 15);
  assert.deepEqual(alarmsOf(world), [], "no compaction, no check");
  compact(world, 20);
  assert.deepEqual(alarmsOf(world), [`${idOf(leader)} CORRUPT`]);
});

test("three members, three contents: no majority decides which is right", () => {
  const world = cluster(34, AT_COMPACTION);
  const [one, other] = followers(world);
  lose(one, 15);
  lose(other, 16);
  compact(world, 20);
  assert.deepEqual(alarmsOf(world), ["0 CORRUPT"]);
});

test("a disarmed alarm comes back until the damaged member is removed", () => {
  const world = cluster(35, PERIODIC);
  const [damaged, whole] = followers(world);
  const id = damaged.member!.replica.start.memberId;
  lose(damaged, 20);
  const raised = alarmsOf(world);
  const disarm = encodeAlarmRequestToBytes({ action: 2, memberID: id, alarm: 2 });
  assert.ok(world.call(whole, "Maintenance/Alarm", disarm).ok);
  assert.deepEqual(alarms(whole), []);
  assert.ok(world.put(whole, "a", "b").ok);
  assert.deepEqual(alarmsOf(world), raised);
  const removal = encodeMemberRemoveRequestToBytes({ id });
  assert.ok(world.call(whole, "Cluster/MemberRemove", removal).ok);
  assert.ok(world.call(whole, "Maintenance/Alarm", disarm).ok);
  world.clock.runFor(LONG_MS);
  assert.deepEqual(alarms(whole), []);
  assert.ok(world.put(whole, "a", "c").ok);
});

test("a member with other keys than the others does not begin to serve them", () => {
  const world = cluster(36, { corruptCheckTimeMs: 0 });
  const [damaged, whole] = followers(world);
  // Of a revision that no compaction may have taken, the member would notice the loss by itself.
  compact(world, 20);
  world.clock.runFor(1000);
  assert.equal(restartChecked(world, whole), null);
  lose(damaged, 19);
  assert.ok(world.put(whole, "a", "b").ok);
  // Wait until the change is on the disk.
  world.clock.runFor(1000);
  assert.equal(
    restartChecked(world, damaged),
    `${idOf(damaged)} found data inconsistency with peers`,
  );
  for (const machine of world.machines) if (machine !== damaged) world.kill(machine, "kill");
  assert.equal(restartChecked(world, damaged), null, "nobody can be asked");
});

test("members without any key are not taken for damaged, though their hashes differ", () => {
  const world = cluster(37, { corruptCheckTimeMs: 0 });
  const [away] = followers(world);
  compact(world, 21);
  const all = { key: Buffer.from("k"), rangeEnd: Buffer.from("l"), prevKv: false };
  assert.ok(world.call(away, "DeleteRange", encodeDeleteRangeRequestToBytes(all)).ok);
  // Wait until the change is on the disk.
  world.clock.runFor(1000);
  world.kill(away, "kill");
  compact(world, 22);
  world.clock.runFor(1000);
  assert.equal(restartChecked(world, away), null);
});

test("members that ask for hashes faster than they are computed are refused", () => {
  const world = cluster(38, { corruptCheckTimeMs: 0 });
  const { hashes } = world.leader!.member!.replica.service;
  const statuses: number[] = [];
  const ask = (): void => {
    const head = { method: "GET", headers: new Map() };
    const exchange = {
      request: head,
      reply: ({ status }: { status: number }) => statuses.push(status),
    };
    const request = serveHash(exchange as unknown as Exchange, {
      clusterId: 1n,
      hashes,
      comparing: null,
      isSealed: false,
    });
    request.onBody(Buffer.from("{}"), 0, 2);
    request.onEnd();
  };
  for (let i = 0; i < 10; i += 1) ask();
  world.clock.runFor(100);
  ask();
  world.clock.runFor(100);
  assert.deepEqual(statuses, [503, 503, ...Array(9).fill(200)]);
});

/**
 * Restarts `machine` with the feature InitialCorruptCheck. Returns the error with which it refuses
 * to serve, or null.
 */
function restartChecked(world: ClusterWorld, machine: Machine): string | null {
  let outcome: string | null | undefined;
  world.tuning = {
    beforeRun: (replica, { platform, config }, run) =>
      checkBeforeServing(platform, config, replica, (error) => {
        outcome = error?.message ?? null;
        if (error === null) run();
      }),
  };
  world.kill(machine, "kill");
  world.start([machine]);
  assert.ok(world.clock.runUntil(() => outcome !== undefined, LONG_MS));
  return outcome!;
}

test("whatever is compacted and whoever restarts, only the corrupt member is named", () => {
  for (let seed = 61; seed <= 63; seed += 1) {
    const prng = new Prng(seed);
    const checks = { ...AT_COMPACTION, corruptCheckTimeMs: 170, compactHashCheckTimeMs: 130 };
    const world = cluster(seed, checks);
    for (let i = 0; i < 40; i += 1) {
      const machine = world.machines[prng.below(3)]!;
      const { currentRevision, compactRevision } = world.newLeader().member!.replica.store;
      const revision = compactRevision + 1 + prng.below(currentRevision - compactRevision);
      if (prng.below(4) === 0 && revision > 0) compact(world, revision);
      if (prng.below(6) === 0) {
        world.kill(machine, prng.below(2) === 0 ? "kill" : "power");
        if (prng.below(2) === 0) world.clock.runFor(prng.below(1000));
        world.start([machine]);
      }
      assert.ok(world.put(machine, `k${prng.below(10)}`, `${i}`).ok, `seed ${seed}`);
      world.clock.runFor(prng.below(300));
    }
    assert.deepEqual(alarmsOf(world, 3000), [], `seed ${seed}`);
    const [damaged] = followers(world);
    lose(damaged, damaged.member!.replica.store.currentRevision);
    assert.deepEqual(alarmsOf(world), [`${idOf(damaged)} CORRUPT`], `seed ${seed}`);
  }
});
