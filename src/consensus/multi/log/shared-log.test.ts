import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { Prng } from "../../../base/prng.ts";
import { VirtualClock } from "../../../sim/world/clock.ts";
import { VirtualDisk } from "../../../sim/world/disk.ts";
import { Directory } from "../files.ts";
import { GroupLog } from "./group-log.ts";
import type { GroupState } from "./log-records.ts";
import { SharedLog } from "./shared-log.ts";
import { baseAt, entriesFrom, membership, newDirectory, newLog } from "../testing/logs.ts";

const GROUPS = 200;

test("what a failed sync left in the page cache is durable once it was read", () => {
  const clock = new VirtualClock();
  const open = (disk: VirtualDisk): SharedLog =>
    new SharedLog(new Directory(disk, "log", () => {}), clock, 1024 * 1024);
  const failing = new VirtualDisk({ clock, seed: 1 });
  const log = open(failing);
  failing.faults.add({ op: "sync", code: "EIO" });
  for (let group = 0; group < GROUPS; group += 1) log.put({ group, replicaId: 1n, membership });
  clock.runFor(1000);

  const restarted = failing.crash("kill");
  assert.equal(open(restarted).states().length, GROUPS);
  assert.equal(open(restarted.crash("power")).states().length, GROUPS);
});

const KIB = 1024;

/** Each operation of the disk takes a millisecond. `hooks.onChange` runs before it. */
function rig(segmentBytes = KIB * KIB) {
  const changes: string[] = [];
  const hooks = { onChange: (): void => {} };
  const beforeChange = (op: string): void => {
    changes.push(op);
    hooks.onChange();
  };
  const world = newDirectory({ latencyMs: { min: 1, max: 1 }, beforeChange });
  const log = new SharedLog(world.dir, world.clock, segmentBytes);
  changes.length = 0;
  /** Writes a new state of a group, with one entry of this size. */
  const put = (group: number, bytes = 10): void => {
    const state = newLog(group);
    state.append(entriesFrom(2, [1], bytes));
    log.put(state);
    log.whenDurable(group, () => changes.push(`done:${group}`));
  };
  const run = (): string => {
    world.clock.runUntilIdle();
    return changes.splice(0).join(" ");
  };
  return { ...world, log, hooks, changes, put, run };
}

function viewOf(state: GroupState | undefined): unknown {
  if (!(state instanceof GroupLog)) return state;
  return [state.group, state.replicaId, state.base, state.hardState, state.live];
}

function reopen(disk: VirtualDisk, clock = new VirtualClock()): SharedLog {
  return new SharedLog(new Directory(disk, "log", assert.ifError), clock, KIB);
}

test("all groups share one write and one sync, and records during it form the next batch", () => {
  const { clock, log, changes, put, run } = rig();
  put(0);
  assert.match(run(), /write sync syncDir done:0$/);
  put(1);
  put(2);
  log.whenDurable(2, () => put(4));
  clock.runFor(0);
  put(3);
  for (const group of [0, 9]) log.whenDurable(group, () => changes.push(`idle:${group}`));
  assert.equal(run(), "idle:0 idle:9 write sync done:1 done:2 write sync done:3 done:4");
});

test("nothing is acknowledged after the disk has failed", () => {
  for (const op of ["open", "write", "sync", "syncDir"] as const) {
    const { disk, failures, put, run } = rig();
    disk.faults.add({ op, code: "EIO" });
    for (const group of [0, 1]) {
      put(group);
      assert.doesNotMatch(run(), /done/);
    }
    assert.equal(failures.length, 1);
  }
});

test("a closed log acknowledges and writes nothing more", () => {
  const { clock, log, put, run } = rig();
  put(0);
  log.whenDurable(0, () => log.close());
  put(1);
  clock.runFor(0);
  put(2);
  assert.match(run(), /done:0$/);
  rig().log.close();
});

test("a restarted log continues its last segment, and keeps idle groups when it reclaims", () => {
  const { clock, disk, put, run } = rig(KIB);
  for (const [group, bytes] of [KIB, 10].entries()) {
    put(group, bytes);
    run();
  }
  let current = disk;
  for (let term = 2; term < 20; term += 1) {
    const log = reopen((current = current.crash("power")), clock);
    const idle = log.get(0) as GroupLog;
    const busy = log.get(1) as GroupLog;
    assert.deepEqual(idle.live, entriesFrom(2, [1], KIB));
    assert.equal(busy.term(2), term - 1);
    assert.equal(log.liveBytes, idle.bytes + busy.bytes);
    log.append(busy, entriesFrom(2, [term], 800));
    run();
  }
  assert.ok(!current.listSync("log").includes("000000000001.log"));
});

test("segments are reclaimed only when the log is twice what it needs, and one segment", () => {
  const { dir, put, run } = rig(10 * KIB);
  const files = [1, 2, 3, 4, 5].map(() => {
    put(0, 10 * KIB);
    run();
    return dir.list("log").join("");
  });
  // The last file is empty.
  assert.deepEqual(files, ["12", "123", "1234", "2345", "3456"]);
});

test("reclaiming after a small batch rewrites about a megabyte at once", () => {
  const { disk, dir, put, run } = rig(KIB);
  for (let group = 1; group <= 8; group += 1) put(group, 256 * KIB);
  put(0, 2200 * KIB);
  run();
  put(0);
  run();
  const sizes = dir
    .list("log")
    .map((it) => disk.sizeSync(disk.openSync(dir.pathOf(it, "log"), {})));
  assert.deepEqual(
    sizes.map((bytes) => Math.round(bytes / KIB)),
    [1024, 1024, 0],
  );
});

/** Makes one of the changes that a replica makes. */
function change(log: SharedLog, group: number, term: number, prng: Prng): void {
  const state = log.get(group);
  if (!(state instanceof GroupLog)) return log.put(newLog(group));
  if (prng.chance(0.05)) return log.put({ group, replicaId: BigInt(term), membership });
  const index = state.lastIndex();
  state.hardState = { term, vote: BigInt(prng.below(4)), commit: index };
  if (state.live.length > 2) {
    state.advance({ ...baseAt(index - 1, state.term(index - 1)), file: term, flushedIndex: 1 });
    return log.put(state);
  }
  const first = index + 1 - prng.below(state.live.length + 1);
  log.append(state, entriesFrom(first, [term, term].slice(prng.below(3)), 700));
}

test("a power loss before any operation of the disk keeps what was acknowledged", () => {
  const prng = new Prng(1);
  const { clock, disk, dir, log, hooks, run } = rig(2 * KIB);
  /** For each group, its last acknowledged state and all later ones. */
  const allowed: unknown[][] = [[undefined], [undefined], [undefined]];
  hooks.onChange = () => {
    const found = reopen(disk.fork("power", { clock: new VirtualClock(), seed: prng.uint32() }));
    for (const [group, views] of allowed.entries())
      assert.ok(views.some((view) => isDeepStrictEqual(view, viewOf(found.get(group)))));
  };
  for (let step = 0; step < 120; step += 1) {
    // Group 2 is idle after its first changes.
    const group = step < 3 ? 2 : prng.below(2);
    change(log, group, step + 1, prng);
    const views = allowed[group]!;
    const view = viewOf(log.get(group));
    views.push(view);
    log.whenDurable(group, () => views.splice(0, views.indexOf(view)));
    const logs = log.states().filter((state) => state instanceof GroupLog);
    assert.equal(
      log.liveBytes,
      logs.reduce((sum, { bytes }) => sum + bytes, 0),
    );
    clock.runFor(prng.below(5));
  }
  const operations = run();
  hooks.onChange();
  assert.equal(allowed.flat().length, 3, "all changes are acknowledged");
  assert.ok(dir.list("log")[0]! > 10, "the idle group pins no segment");
  assert.doesNotMatch(operations, /unlink(?! syncDir)/, "segments are deleted one by one");
});

test("the first write to a segment makes no blocking call on a disk that has begun to hang", () => {
  const { disk, put, run } = rig(KIB);
  put(0, KIB);
  run();
  const endHang = disk.faults.hang();
  put(1);
  run();
  assert.deepEqual(disk.faults.blockedCalls, []);
  endHang();
  assert.match(run(), /write sync syncDir done:1/);
});
