/** What a put costs, and what a dead group may delay. Counts and times are the simulator's. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import type { MemberConfig } from "../../../src/replica/config.ts";
import { PageStore } from "../../../src/storage/bolt/pages/page-store.ts";
import { type ClusterWorld, type Machine, putBytes } from "../cluster/world.ts";
import type { Outcome } from "../sim-member.ts";
import { isAt, putOp } from "./requests.ts";
import { readSnapshot, saveSnapshot } from "./snapshots.ts";
import { groupsOf, shardedWorld, shardingOf } from "./world.ts";

const LIMIT_MS = 30_000;
const IN_FLIGHT = 512;
const PAGE_BYTES = 4096;
const MIB = 1024 * 1024;
/** Several rounds on the simulated disks, and less than any time-out. */
const PROMPT_MS = 90;
const ALL = { key: utf8("k"), rangeEnd: utf8("l") };

function started(members: number, config: Partial<MemberConfig> = {}): ClusterWorld {
  const shape = { members, config: { shards: 128, ...config }, shardLogTuning: {} };
  const world = shardedWorld(1, { ...shape, diskMs: { min: 0.5, max: 2 } });
  world.start();
  world.newLeader();
  world.clock.runFor(3000);
  return world;
}

/** Keeps IN_FLIGHT puts of 256 bytes in flight on each member, until `count` are done. */
function saturate(world: ClusterWorld, count: number): void {
  let sent = 0;
  let done = 0;
  const put = (machine: Machine): void => {
    if (sent === count) return;
    machine.member!.call("Put", putBytes(`k${sent++}`, "x".repeat(256)), (outcome) => {
      assert.ok(outcome.ok, JSON.stringify(outcome));
      done += 1;
      world.clock.defer(() => put(machine));
    });
  };
  for (const machine of world.machines) for (let at = 0; at < IN_FLIGHT; at += 1) put(machine);
  assert.ok(world.clock.runUntil(() => done === count, LIMIT_MS));
}

/** The committed entries of the control group, and of all groups that `machine` holds. */
function entriesOf({ member }: Machine): number {
  const { raft } = shardingOf(member!.host).node;
  const commits = raft.groups().map((group) => raft.status(group)!.commit);
  return commits.reduce((sum, commit) => sum + commit, member!.replica.group.commitIndex);
}

function elapsedMs({ clock }: ClusterWorld, work: () => void): number {
  const startMs = clock.monotonicMs();
  work();
  return clock.monotonicMs() - startMs;
}

test("under load a put costs 0.05 entries and 0.4 pages on three members, and no timer", (t) => {
  const world = started(3);
  const puts = 20_000;
  const before = entriesOf(world.machines[0]!);
  const pages = t.mock.method(PageStore.prototype, "newPage");
  const timers = world.machines.map(({ member }) =>
    t.mock.method(member!.platform.clock, "startTimer"),
  );
  saturate(world, puts);
  const timerCount = timers.reduce((sum, { mock }) => sum + mock.callCount(), 0);
  world.clock.runFor(300);
  const bytes = pages.mock.calls.reduce((sum, { result }) => sum + result!.page.length, 0);
  const costs = [entriesOf(world.machines[0]!) - before, bytes / PAGE_BYTES, timerCount];
  const [entries, written, timed] = costs.map((cost) => cost / puts) as [number, number, number];
  t.diagnostic(`for each put: ${entries} entries, ${written} pages, ${timed} timers`);
  assert.ok(entries <= 0.05 && written > 0.2 && written <= 0.4 && timed > 0 && timed < 0.02);
});

test("contended compares take one entry, and hold up no other key", () => {
  const world = started(3, { shards: 1 });
  const [machine] = world.machines as [Machine];
  const succeeded: boolean[] = [];
  const race = (compare: pb.Compare): void => {
    const success = [putOp({ key: "hot", value: "v", lease: 0n })];
    const txn = pb.encodeTxnRequestToBytes({ compare: [compare], success, failure: [] });
    for (let at = 0; at < 50; at += 1) {
      machine.member!.call("Txn", txn, (outcome) => {
        assert.ok(outcome.ok);
        succeeded.push(pb.decodeTxnResponse(outcome.message, 0, outcome.message.length).succeeded);
      });
    }
  };
  const before = entriesOf(machine);
  race(isAt("hot", 0));
  assert.ok(world.clock.runUntil(() => succeeded.length === 50, LIMIT_MS));
  assert.equal(succeeded.filter(Boolean).length, 1);
  assert.ok(entriesOf(machine) - before <= 3, "the write, its cut, and perhaps its resolution");
  race({ ...isAt("hot", 0), result: pb.CompareCompareResult.GREATER });
  assert.ok(world.put(machine, "other", "v").ok);
  assert.ok(succeeded.length < 55);
  assert.ok(world.clock.runUntil(() => succeeded.filter(Boolean).length === 51, LIMIT_MS));
});

for (const how of ["kill", "power"] as const) {
  test(`a group without a majority (${how}) delays neither other keys nor a lease's end`, () => {
    const world = started(5, { shards: 16 });
    const up = world.newLeader();
    const { ledger, placement } = shardingOf(up.member!.host);
    const idOf = ({ member }: Machine): bigint => member!.replica.start.memberId;
    const deadGroup = ledger.routing.all.find((group) => !groupsOf(up.member!).has(group))!;
    const deadIds = placement.replicasOf(deadGroup).slice(0, 2);
    const dead = world.machines.filter((machine) => deadIds.includes(idOf(machine)));
    const keys = Array.from({ length: 40 }, (_, at) => `k${at}`);
    const groupOf = (key: string): number => ledger.routing.groupOf(utf8(key));
    const isHealthy = (key: string): boolean =>
      !deadIds.every((id) => placement.replicasOf(groupOf(key)).includes(id));
    const [kept, ...others] = keys.filter(isHealthy) as [string, ...string[]];
    const [lost, replaced] = keys.filter((key) => groupOf(key) === deadGroup) as [string, string];
    for (const [key, lease] of [
      [kept, 1n],
      [lost, 1n],
      [replaced, 2n],
      [replaced, 0n],
    ] as const) {
      if (lease > 0n)
        world.call(
          up,
          "Lease/LeaseGrant",
          pb.encodeLeaseGrantRequestToBytes({ id: lease, ttl: 10 }),
        );
      const put = { ...pb.createPutRequest(), key: utf8(key), value: utf8("v"), lease };
      assert.ok(world.call(up, "Put", pb.encodePutRequestToBytes(put)).ok);
    }
    for (const machine of dead) world.kill(machine, how);
    world.clock.runFor(3000);
    const waiting: Outcome[] = [];
    const deletion = pb.encodeDeleteRangeRequestToBytes({ ...ALL, prevKv: false });
    up.member!.call("DeleteRange", deletion, (outcome) => waiting.push(outcome));
    up.member!.call("Put", putBytes(lost, "w"), (outcome) => waiting.push(outcome));
    for (let at = 0; at < 80; at += 1) {
      const key = others[at % others.length]!;
      assert.ok(elapsedMs(world, () => assert.ok(world.put(up, key, `${at}`).ok)) < PROMPT_MS);
      assert.ok(elapsedMs(world, () => assert.equal(world.get(up, key), `${at}`)) < PROMPT_MS);
      world.clock.runFor(100);
    }
    assert.equal(world.get(up, kept), undefined);
    assert.deepEqual(
      waiting.map(({ ok }) => ok),
      [false, false],
    );
    world.start(dead);
    world.clock.runFor(3000);
    assert.equal(world.get(dead[0]!, lost), undefined);
    assert.equal(world.get(dead[0]!, replaced), "v");
    // The second lease has taken a revision without an event, which must not count as damage.
    const files: (Uint8Array | string)[] = [];
    saveSnapshot(up.member!, (file) => files.push(file));
    assert.ok(world.clock.runUntil(() => files.length > 0, LIMIT_MS));
    assert.equal(readSnapshot(files[0] as Uint8Array).currentRevision, 1 + 4 + 80 + 2);
  });
}

test("a large deletion returns all its values, or is refused before it is applied", () => {
  for (const [memoryLimitBytes, values, deleted] of [
    [4096 * MIB, 17, 17],
    [100 * MIB, 5, 0],
  ] as const) {
    const world = started(2, { shards: 1, shardReplicas: 1, memoryLimitBytes });
    const [holder, other] = world.machines.toSorted(
      (a, b) => groupsOf(b.member!).size - groupsOf(a.member!).size,
    );
    for (let at = 0; at < values; at += 1)
      assert.ok(world.put(holder!, `k${at}`, "x".repeat(MIB)).ok);
    const deletion = pb.encodeDeleteRangeRequestToBytes({ ...ALL, prevKv: true });
    const outcome = world.call(other!, "DeleteRange", deletion);
    if (outcome.ok) assert.ok(outcome.message.length > deleted * MIB);
    else assert.match(outcome.text, /so nothing was written/u);
    assert.equal(outcome.ok, deleted > 0);
    assert.equal(groupsOf(holder!.member!).get(0)!.keys.store.keyCount, values - deleted);
  }
});

test("a lease expires although transactions wait for seconds to freeze its group", () => {
  const world = started(1, { shards: 1 });
  const [machine] = world.machines as [Machine];
  world.call(machine, "Lease/LeaseGrant", pb.encodeLeaseGrantRequestToBytes({ id: 1n, ttl: 3 }));
  const put = { ...pb.createPutRequest(), key: utf8("lock"), value: utf8("v"), lease: 1n };
  assert.ok(world.call(machine, "Put", pb.encodePutRequestToBytes(put)).ok);
  Object.assign(machine.diskMs, { min: 10, max: 10 });
  const compare = [{ ...isAt("k", 0), rangeEnd: ALL.rangeEnd }];
  const success = [putOp({ key: "other", value: "v", lease: 0n })];
  const txn = pb.encodeTxnRequestToBytes({ compare, success, failure: [] });
  let waitedMs = 0;
  const write = (): void => {
    const startMs = world.clock.monotonicMs();
    machine.member!.call("Txn", txn, () => {
      waitedMs = world.clock.monotonicMs() - startMs;
      world.clock.defer(write);
    });
  };
  for (let at = 0; at < 20; at += 1) write();
  world.clock.runFor(15_000);
  assert.ok(waitedMs > 2000 && waitedMs < 4000, `${waitedMs} ms`);
  assert.equal(world.get(machine, "lock"), undefined);
});
