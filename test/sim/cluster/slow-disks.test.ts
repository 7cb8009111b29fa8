/** The WAL and the database of a member have very different speeds. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../src/sim/world/clock.ts";
import { problemsOfFiles } from "./simulation/files-checker.ts";
import { ClusterWorld, type Machine, putBytes } from "./world.ts";

const SEED = Number(process.env["SEED"] ?? 1);
const SLOW_MS = 400;

/** Three members that commit, take snapshots and purge segments every few writes. */
function newWorld(snapshotCatchupEntries = 1000) {
  const config = { snapshotCount: 5, backendBatchLimitOps: 3, maxWals: 1, snapshotCatchupEntries };
  const world = new ClusterWorld(SEED, 3, { config });
  world.tuning = { walSegmentBytes: 4096 };
  world.start();
  const leader = world.newLeader();
  assert.ok(world.put(leader, "first", "v").ok);
  world.clock.runFor(500);
  return { world, leader, follower: world.machines.find((each) => each !== leader)! };
}

/** Checks what a power cut would leave of the files of `machine` now. */
function checkFiles({ clock }: ClusterWorld, { disk }: Machine): void {
  const seed = Math.floor(clock.monotonicMs());
  assert.deepEqual(problemsOfFiles(disk.fork("power", { clock: new VirtualClock(), seed })), []);
}

/** Writes and reads a key through `machine`, and returns how long that took, in virtual ms. */
function roundTripMs(world: ClusterWorld, machine: Machine, key: string): number {
  const beganMs = world.clock.monotonicMs();
  assert.ok(world.put(machine, key, key.repeat(100)).ok);
  assert.equal(world.get(machine, key), key.repeat(100));
  return world.clock.monotonicMs() - beganMs;
}

for (const role of ["leader", "follower"] as const) {
  for (const queue of ["log", "data"] as const) {
    test(`a ${role}'s slow ${queue} queue delays no client, and a power cut loses nothing`, () => {
      const { world, [role]: slow } = newWorld();
      slow.disk.faults.syncDelayMs[queue] = SLOW_MS;
      const keys = Array.from({ length: 50 }, (_, at) => `k${at}`);
      for (const [at, key] of keys.entries()) {
        world.clock.runFor(30);
        assert.ok(roundTripMs(world, slow, key) < SLOW_MS / 4, `${key} has waited for the disk`);
        if (at % 4 === 1) checkFiles(world, slow);
      }
      const { appliedIndex } = slow.member!.replica.group;
      for (const machine of world.machines) world.kill(machine, "power");
      slow.disk.faults.syncDelayMs[queue] = 0;
      world.start();
      const { lastIndex } = slow.member!.replica.group;
      if (queue === "log") assert.ok(lastIndex < appliedIndex, "the WAL lacks an answered write");
      world.publish(slow);
      for (const key of keys) assert.equal(world.get(slow, key), key.repeat(100));
      assert.deepEqual(world.fatal, []);
    });
  }
}

test("slow databases on all members delay no write", () => {
  const { world, leader } = newWorld();
  for (const { disk } of world.machines) disk.faults.syncDelayMs.data = SLOW_MS;
  for (let at = 0; at < 30; at += 1) assert.ok(roundTripMs(world, leader, `k${at}`) < SLOW_MS / 4);
});

test("no file gets ahead of a WAL that still has the entries of an earlier leader", () => {
  const { world, leader: old } = newWorld();
  const others = world.machines.filter((each) => each !== old);
  const ways = others.flatMap(({ name }) => [
    [old.name, name],
    [name, old.name],
  ]);
  for (const [from, to] of ways) world.network.block(from, to);
  for (let at = 0; at < 20; at += 1) old.member!.call("Put", putBytes("late", "v"), () => {});
  world.clock.runFor(50);
  old.disk.faults.syncDelayMs.log = 5 * SLOW_MS;
  const next = world.newLeader(old);
  for (let at = 0; at < 8; at += 1) assert.ok(world.put(next, `k${at}`, "v").ok);
  // Without the delayed messages, one append replaces the old entries with all of the new ones.
  for (const { name } of others) world.network.reset(old.name, name);
  for (const [from, to] of ways) world.network.unblock(from, to);
  const { group } = old.member!.replica;
  let wasAhead = false;
  for (let step = 0; step < 20; step += 1) {
    world.clock.runFor(400);
    wasAhead ||= group.appliedIndex > group.durableIndex && group.appliedTerm === group.term;
    checkFiles(world, old);
  }
  assert.ok(wasAhead);
});

test("a reader of the log gets the applied entries that the WAL lacks", () => {
  const { world, follower: slow } = newWorld(1);
  const { group, service } = slow.member!.replica;
  const after = group.appliedIndex;
  slow.disk.faults.syncDelayMs.log = 5 * SLOW_MS;
  for (let at = 0; at < 10; at += 1) assert.ok(world.put(slow, `k${at}`, "v").ok);
  const cursor = service.shared.log.open();
  Array.from(cursor.seek(after));
  let count = 0;
  while (!cursor.isAtEnd) count += cursor.read().length;
  assert.equal(count, group.appliedIndex - after);
});

test("a commit that waits for a WAL that fails is never written, and the member can close", () => {
  const { world, follower: slow } = newWorld();
  slow.disk.faults.syncDelayMs.log = SLOW_MS;
  slow.disk.faults.add({ op: "sync", path: "/wal/", code: "EIO" });
  for (let at = 0; at < 10; at += 1) assert.ok(world.put(slow, `k${at}`, "v").ok);
  assert.ok(world.clock.runUntil(() => world.fatal.length > 0, 5000));
  let isClosed = false;
  slow.member!.host.close(() => (isClosed = true));
  assert.ok(world.clock.runUntil(() => isClosed, 5000));
  checkFiles(world, slow);
});
