import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../src/sim/world/clock.ts";
import type { VirtualDisk } from "../../../src/sim/world/disk.ts";
import { PageFile } from "../../../src/storage/bolt/pages/page-file.ts";
import { writeMeta } from "../../../src/storage/bolt/pages/meta.ts";
import { bytesOf, writeFile } from "../../../src/storage/restore/testing/rig.ts";
import { ClusterWorld, type Machine, putBytes } from "./world.ts";

const SNAP = "data/member/snap";
const DB = `${SNAP}/db`;
/** Time in which messages arrive and the database is committed, ms. */
const SETTLE_MS = 2000;

function started(seed: number, size = 3): ClusterWorld {
  const world = new ClusterWorld(seed, size, { config: { snapshotCatchupEntries: 8 } });
  world.start();
  assert.ok(world.put(world.newLeader(), "first", "1").ok);
  world.clock.runFor(SETTLE_MS);
  return world;
}

/** Lets `work` go on, kills the member, and leaves it the database of then and the log of now. */
function leaveLogBehind(world: ClusterWorld, machine: Machine, work: () => void): void {
  const before = machine.disk.fork("kill", { clock: new VirtualClock(), seed: 1 });
  work();
  world.clock.runFor(SETTLE_MS);
  world.kill(machine, "kill");
  const { disk } = machine;
  for (const name of disk.listSync(SNAP)) if (name !== "db") disk.unlinkSync(`${SNAP}/${name}`);
  const dir = "data/member/wal";
  for (const name of before.listSync(dir)) {
    writeFile(disk, `${dir}/${name}`, bytesOf(before, `${dir}/${name}`));
  }
  for (const each of [SNAP, dir]) disk.syncDirSync(each);
}

/** Writes the newest meta page as etcd does: without Skein's mark. */
function passAsEtcds(disk: VirtualDisk): void {
  const file = disk.openSync(DB, { write: true });
  const { meta, pageBytes } = new PageFile(disk, file, DB);
  const page = new Uint8Array(pageBytes);
  writeMeta(page, meta.txid % 2, meta);
  disk.writeSync(file, page, (meta.txid % 2) * pageBytes);
  disk.syncSync(file);
  disk.closeSync(file);
}

function putSome(world: ClusterWorld, leader: Machine): void {
  for (let at = 0; at < 5; at += 1) assert.ok(world.put(leader, `k${at}`, "acknowledged").ok);
}

/** The member serves all, takes part in writes without which there is no quorum, and restarts. */
function assertTakesPart(world: ClusterWorld, machine: Machine): void {
  world.kill(
    world.machines.find((each) => each !== machine)!,
    "power",
  );
  for (const value of ["1", "2"]) {
    world.clock.runFor(5 * SETTLE_MS);
    assert.ok(world.put(machine, "later", value).ok);
    assert.equal(world.get(machine, "k4"), "acknowledged");
    world.kill(machine, "power");
    world.start([machine]);
  }
  assert.deepEqual(world.fatal, []);
  assert.equal(world.replaced, 1);
}

/**
 * Leaves a follower that has just installed a Raft snapshot, whose database has some entries more.
 */
function withLaterState(world: ClusterWorld): Machine {
  const leader = world.leader!;
  const late = world.machines.find((each) => each !== leader)!;
  world.kill(late, "kill");
  for (let at = 0; at < 30; at += 1) assert.ok(world.put(leader, "missed", "x").ok);
  world.clock.runFor(SETTLE_MS);
  world.stopsAtSnapshot = true;
  world.start([late]);
  assert.ok(world.clock.runUntil(() => late.member === null, 10 * SETTLE_MS));
  leaveLogBehind(world, late, () => {
    world.start([late]);
    putSome(world, leader);
  });
  return late;
}

test("a member continues from a snapshot with more entries than etcd said, crash or not", () => {
  for (let lifeMs = 0; lifeMs < 8; lifeMs += 0.5) {
    const world = started(lifeMs * 2 + 1);
    const late = withLaterState(world);
    passAsEtcds(late.disk);
    world.start([late]);
    world.clock.runFor(lifeMs);
    world.kill(late, "power");
    world.start([late]);
    assertTakesPart(world, late);
  }
});

test("not if Skein has written since: then the log has lost entries", () => {
  const world = started(19);
  const late = withLaterState(world);
  assert.throws(() => world.start([late]), /has entries up to \d+, and the log .* ends at/);
});

test("a log that ends with an entry before the database's last is refused", () => {
  for (const size of [3, 1]) {
    const world = started(21, size);
    const leader = world.leader!;
    leaveLogBehind(world, leader, () => putSome(world, leader));
    passAsEtcds(leader.disk);
    const remedy = size === 1 ? /^The log has lost its end/ : /^An etcd that crashes/;
    assert.throws(() => world.start([leader]), { message: /the log .* ends at/, remedy });
  }
});

test("so is that of a former leader, which still has entries of its own there", () => {
  const world = started(20);
  const old = world.leader!;
  const others = world.machines.filter((each) => each !== old).map(({ name }) => name);
  world.network.partition([old.name], others);
  for (let at = 0; at < 20; at += 1) old.member!.call("Put", putBytes("lost", "x"), () => {});
  world.clock.runFor(5 * SETTLE_MS);
  leaveLogBehind(world, old, () => {
    putSome(world, world.newLeader(old));
    world.network.heal();
    world.clock.runFor(5 * SETTLE_MS);
  });
  passAsEtcds(old.disk);
  assert.throws(() => world.start([old]), /has an entry of an earlier leader there/);
});
