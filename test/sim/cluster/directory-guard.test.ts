/** A member whose directory is deleted, moved or replaced stops serving, but keeps its data. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import { healthSource } from "../../../src/member/health-source.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { shardedWorld } from "../shards/world.ts";
import type { Outcome } from "../sim-member.ts";
import { ClusterWorld, type Machine } from "./world.ts";

const NO_BYTES = new Uint8Array(0);
const DATA_DIR = "data";
const NOTICE_MS = 1000;

function started(world: ClusterWorld): Machine {
  world.start();
  const machine = world.newLeader();
  assert.ok(world.put(machine, "before", "value before").ok);
  return machine;
}

function refusalsOf({ member }: Machine): string[] {
  return member!.dispatcher.refusals().map(({ name }) => name);
}

function snapshotOf(world: ClusterWorld, machine: Machine): Buffer {
  const blobs: Uint8Array[] = [];
  const outcomes: Outcome[] = [];
  machine.member!.call(
    "Maintenance/Snapshot",
    NO_BYTES,
    (outcome) => outcomes.push(outcome),
    (message) => blobs.push(pb.decodeSnapshotResponse(message, 0, message.length).blob.slice()),
  );
  assert.ok(world.clock.runUntil(() => outcomes.length > 0, 30_000));
  const [outcome] = outcomes;
  assert.ok(outcome!.ok || outcome!.text === "", JSON.stringify(outcome));
  return Buffer.concat(blobs);
}

function assertFrozen(world: ClusterWorld, machine: Machine): void {
  assert.ok(refusalsOf(machine).includes("DIRECTORY_GONE"));
  const range = { ...pb.createRangeRequest(), key: utf8("before"), serializable: true };
  const read = world.call(machine, "Range", pb.encodeRangeRequestToBytes(range));
  for (const outcome of [read, world.put(machine, "after", "")]) {
    assert.match(
      outcome.ok ? "served" : outcome.text,
      /deleted, moved or replaced.*snapshot save/u,
    );
  }
  const { host, dispatcher } = machine.member!;
  assert.equal(healthSource(host, dispatcher).hasLeader(), false);
  assert.ok(world.call(machine, "Maintenance/Status", NO_BYTES).ok);
  assert.ok(snapshotOf(world, machine).includes("value before"));
  assert.deepEqual(world.fatal, []);
}

const plain = (): ClusterWorld => new ClusterWorld(1, 1);
const encrypted = (): ClusterWorld => Object.assign(plain(), { isEncrypted: true });
const sharded = (): ClusterWorld => shardedWorld(1, { members: 1, config: { shards: 2 } });

for (const [newWorld, folder] of [
  [plain, ""],
  [plain, "/member/wal"],
  [plain, "/member/snap"],
  [plain, "/member/snap/db"],
  [encrypted, ""],
  [sharded, ""],
  [sharded, "/shards/log"],
  [sharded, "/shards/groups"],
] as const) {
  test(`a snapshot has all writes after data${folder} is deleted: ${newWorld.name}`, () => {
    const world = newWorld();
    const machine = started(world);
    machine.disk.removeTreeSync(DATA_DIR + folder);
    const endMs = world.clock.monotonicMs() + NOTICE_MS;
    const acknowledged: string[] = [];
    while (world.put(machine, `k${acknowledged.length}`, `(${acknowledged.length})`).ok) {
      acknowledged.push(`(${acknowledged.length})`);
      assert.ok(world.clock.monotonicMs() < endMs, "the member still acknowledges writes");
      world.clock.runFor(20);
    }
    world.clock.runFor(60_000);
    assertFrozen(world, machine);
    const snapshot = snapshotOf(world, machine);
    for (const value of acknowledged) assert.ok(snapshot.includes(value), value);
    world.stop(machine);
  });
}

for (const segmentUse of [0, 40_000]) {
  test(`a WAL that needs its next segment does not end the member: ${segmentUse} bytes`, () => {
    const world = plain();
    world.tuning = { walSegmentBytes: 64 * 1024 };
    const machine = started(world);
    // In the second half of a segment, the next one exists already and only its rename fails.
    assert.ok(world.put(machine, "filler", "x".repeat(segmentUse)).ok);
    machine.disk.removeTreeSync(DATA_DIR);
    world.put(machine, "large", "x".repeat(70_000));
    world.clock.runFor(NOTICE_MS);
    assertFrozen(world, machine);
    world.stop(machine);
  });
}

test("nor does the log of the shards", () => {
  const shardLogTuning = { segmentBytes: 16 * 1024 };
  const world = shardedWorld(1, { members: 1, config: { shards: 2 }, shardLogTuning });
  const machine = started(world);
  machine.disk.removeTreeSync(DATA_DIR);
  world.put(machine, "large", "x".repeat(20_000));
  world.clock.runFor(NOTICE_MS);
  assertFrozen(world, machine);
  world.stop(machine);
});

const three = (): ClusterWorld => new ClusterWorld(1, 3);
const threeSharded = (): ClusterWorld => shardedWorld(1, { members: 3, config: { shards: 2 } });

for (const newWorld of [three, threeSharded]) {
  test(`a member does not vote until its directory is put back: ${newWorld.name}`, () => {
    const world = newWorld();
    const machine = started(world);
    machine.disk.renameSync(DATA_DIR, `${DATA_DIR}.moved`);
    machine.disk.mkdirSync(`${DATA_DIR}/member/snap`);
    machine.disk.closeSync(machine.disk.openSync(`${DATA_DIR}/member/snap/db`, { create: true }));
    world.clock.runFor(NOTICE_MS);
    const leader = world.newLeader(machine);
    world.clock.runFor(5000);
    assert.ok(world.put(leader, "later", "value").ok);
    assertFrozen(world, machine);
    assert.doesNotMatch(JSON.stringify(world.put(machine, "after", "")), /every acknowledged/u);

    const third = world.machines.find((each) => each !== machine && each !== leader)!;
    world.kill(third, "kill");
    assert.equal(world.put(leader, "without a quorum", "").ok, false);

    world.stop(machine);
    assert.deepEqual(machine.disk.listSync(`${DATA_DIR}/member`), ["snap"]);
    assert.deepEqual(machine.disk.listSync(`${DATA_DIR}/member/snap`), ["db"]);
    machine.disk.removeTreeSync(DATA_DIR);
    machine.disk.renameSync(`${DATA_DIR}.moved`, DATA_DIR);
    world.start([machine, third]);
    world.clock.runFor(10_000);
    assert.equal(world.get(machine, "later"), "value");
  });
}

test("a lookup that hangs is no evidence, and is not repeated", (t) => {
  const world = plain();
  const machine = started(world);
  const lookups = t.mock.method(machine.disk, "lookUp", () => {});
  world.clock.runFor(60_000);
  assert.ok(world.put(machine, "later", "").ok);
  assert.deepEqual(refusalsOf(machine), []);
  assert.equal(lookups.mock.callCount(), 1);
});
