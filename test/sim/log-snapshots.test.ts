import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../src/base/prng.ts";
import { VirtualClock } from "../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../src/sim/world/disk.ts";
import type { Fault } from "../../src/sim/world/faults.ts";
import { openBolt } from "../../src/storage/bolt/tree/bolt-backend.ts";
import { readConsistentIndex } from "../../src/storage/schema/consistent-index.ts";
import { SnapDirectory } from "../../src/storage/snap/snap-directory.ts";
import { validSnapshots, walExists } from "../../src/storage/wal/wal.ts";
import { ClusterWorld } from "./cluster/world.ts";
import { Clients } from "./crash/clients.ts";
import { Ledger } from "./crash/ledger.ts";
import { SimMember } from "./sim-member.ts";

const SEED = 20261122;
const READY_LIMIT_MS = 60_000;
/** The power fails after the file of one of the first snapshots was created, within this time. */
const CRASH = { snapshotsMax: 3, withinMs: 1000 };
const DB = "data/member/snap/db";

/**
 * Runs a member under load, with a snapshot of the log every few entries. The disk is so slow that
 * a commit takes longer than the time until the next one. Then lets the machine lose power and
 * returns its disk.
 */
function liveAndCrash(seed: number, fault: Fault | null): VirtualDisk {
  const clock = new VirtualClock();
  const prng = new Prng(seed);
  let snapshotsLeft = 1 + prng.below(CRASH.snapshotsMax);
  const beforeChange = (op: string, path: string): void => {
    if (op === "open" && path.includes(".snap")) snapshotsLeft -= 1;
  };
  const disk = new VirtualDisk({ clock, seed, latencyMs: { min: 5, max: 60 }, beforeChange });
  let isOver = false;
  const member = new SimMember({
    clock,
    disk,
    seed,
    snapshotCount: 8,
    walSegmentBytes: 8192,
    onFatal: () => {
      isOver = true;
    },
  });
  assert.ok(clock.runUntil(() => member.replica.isReady, READY_LIMIT_MS));
  if (fault !== null) disk.faults.add(fault);
  const ledger = new Ledger();
  new Clients({ member, ledger, prng, clients: 8, isOver: () => isOver }).start();
  assert.ok(clock.runUntil(() => isOver || snapshotsLeft <= 0, READY_LIMIT_MS));
  clock.runFor(prng.below(CRASH.withinMs));
  member.die();
  const left = disk.crash("power");
  left.faults.clear();
  return left;
}

/**
 * Checks that the snapshot which the log refers to has its file, and that the database contains
 * everything up to it. Returns 1, or 0 when there is no snapshot.
 */
function assertCovered(disk: VirtualDisk, name: string): number {
  const wal = { disk, dir: "data/member/wal" };
  if (!walExists(wal)) return 0;
  const newest = validSnapshots(wal).at(-1);
  if (newest === undefined || newest.index === 0) return 0;
  const snapshot = new SnapDirectory(disk, "data/member/snap").peekNewest(
    (index) => index === newest.index,
  );
  assert.ok(snapshot !== null, `${name}: no file for the log's snapshot at ${newest.index}`);
  const db = openBolt({ disk, path: DB, onFailure: (error) => assert.fail(String(error)) });
  const { index } = readConsistentIndex(db);
  db.close();
  assert.ok(index >= newest.index, `${name}: snapshot at ${newest.index}, database at ${index}`);
  return 1;
}

test(`a power loss at any time: what the log names as its snapshot is there (seed ${SEED})`, () => {
  let snapshots = 0;
  for (let seed = SEED; seed < SEED + 60; seed += 1) {
    snapshots += assertCovered(liveAndCrash(seed, null), `seed ${seed}`);
  }
  assert.ok(snapshots > 20, `${snapshots} snapshots`);
});

test(`so it is when a commit fails, or the file of the snapshot (seed ${SEED})`, () => {
  let snapshots = 0;
  for (let at = 0; at < 60; at += 1) {
    const path = at % 2 === 0 ? DB : ".snap";
    const op = at % 4 < 2 ? "write" : "sync";
    const fault: Fault = { path, op, after: at >> 2, times: Number.POSITIVE_INFINITY, code: "EIO" };
    const seed = SEED + at;
    snapshots += assertCovered(liveAndCrash(seed, fault), `seed ${seed}, ${op} of ${path} fails`);
  }
  assert.ok(snapshots > 10, `${snapshots} snapshots`);
});

test("the log reaches back to the snapshot before the newest, also past one that failed", () => {
  const clock = new VirtualClock();
  let removed = 0;
  const disk = new VirtualDisk({
    clock,
    seed: SEED,
    latencyMs: { min: 1, max: 5 },
    beforeChange: (op, path) => {
      if (op !== "unlink" || !path.endsWith(".wal")) return;
      removed += 1;
      const dir = "data/member/wal";
      const first = disk.listSync(dir).filter((name) => name.endsWith(".wal"))[1]!;
      const firstIndex = Number.parseInt(first.slice(17, 33), 16);
      const [before] = validSnapshots({ disk, dir }).slice(-2);
      assert.ok(firstIndex <= before!.index, `from ${firstIndex} on, snapshot ${before!.index}`);
    },
  });
  const config = { maxWals: 1 };
  const how = { snapshotCount: 40, walSegmentBytes: 2048, config };
  const member = new SimMember({ clock, disk, seed: SEED, ...how });
  assert.ok(clock.runUntil(() => member.replica.isReady, READY_LIMIT_MS));
  const prng = new Prng(SEED);
  new Clients({ member, ledger: new Ledger(), prng, clients: 8, isOver: () => false }).start();
  disk.faults.add({ op: "write", path: ".snap", after: 2, code: "ENOSPC" });
  clock.runFor(2000);
  assert.equal(disk.faults.hits, 1);
  assert.ok(removed > 5);
});

test("each member makes one snapshot of its log when the leader has changed", () => {
  const world = new ClusterWorld(SEED, 3);
  world.start();
  const old = world.newLeader();
  world.kill(old, "kill");
  const leader = world.newLeader(old);
  for (const key of ["a", "b", "c"]) {
    assert.ok(world.put(leader, key, "value").ok);
    world.clock.runFor(1000);
  }
  const { term } = leader.member!.replica.group;
  for (const { disk } of world.machines.filter((machine) => machine !== old)) {
    const snapshots = validSnapshots({ disk, dir: "data/member/wal" });
    assert.equal(snapshots.filter((snapshot) => snapshot.term === term).length, 1);
  }
});
