import assert from "node:assert/strict";
import { test } from "node:test";
import { stub } from "../../base/testing/stub.ts";
import type { Context } from "./context.ts";
import { Directory } from "./files.ts";
import { ENTRY_OVERHEAD_BYTES } from "./log/group-log.ts";
import type { GroupReplica } from "./replica.ts";
import { SnapshotFiles, SnapshotReader } from "./log/snapshot-files.ts";
import { baseAt, entriesFrom, newDirectory, newLog } from "./testing/logs.ts";
import { Truncation } from "./truncation.ts";

const ENTRY_BYTES = 10 + ENTRY_OVERHEAD_BYTES;
const CHUNKS = [new Uint8Array(256 * 1024).fill(1), Uint8Array.of(2)];

/** Groups with so many applied entries, on a node that has room for 16. */
function rig(lengths: readonly number[], hasStorage = false) {
  const { clock, disk, dir } = newDirectory({ latencyMs: { min: 1, max: 1 } });
  const truncated: number[] = [];
  const flushes: (() => void)[] = [];
  const groups = lengths.map((length, group) => {
    const log = newLog(group);
    log.append(
      entriesFrom(
        2,
        Array.from({ length }, (_, at) => at + 2),
      ),
    );
    const state = { isRestoring: false, replicated: Infinity, openSnapshots: 0 };
    const position = () => (state.isRestoring ? null : baseAt(applier.applied, applier.applied));
    const applier = {
      applied: length + 1,
      machineIndex: length,
      interrupts: new Set<() => void>(),
      position,
    };
    function* snapshot(): Generator<Uint8Array> {
      state.openSnapshots += 1;
      try {
        yield* CHUNKS;
      } finally {
        state.openSnapshots -= 1;
      }
    }
    const replica = stub<GroupReplica>({
      log,
      applier,
      machine: hasStorage ? { storage: { flush: (done) => flushes.push(done) } } : { snapshot },
      trimLog: () => log.trim(state.replicated),
      rebase(base, change) {
        log[change](base);
        assert.ok(truncated.push(group) < 20, "the truncations do not end");
      },
    });
    return { log, state, applier, replica };
  });
  const context = stub<Context>({
    clock,
    tuning: { logBytes: 16 * ENTRY_BYTES },
    snapshots: new SnapshotFiles(dir, new Set()),
    log: {
      get liveBytes() {
        return groups.reduce((sum, { log }) => sum + log.bytes, 0);
      },
    },
  });
  const truncation = new Truncation(context, new Map(groups.map((it) => it.replica).entries()));
  const tick = (): number[] => {
    truncation.run();
    clock.runUntilIdle();
    return truncated;
  };
  return { clock, disk, dir, groups, first: groups[0]!, flushes, truncation, tick };
}

for (const [rule, lengths, truncated] of [
  ["a group may have a quarter of a log that is not over its limit", [4, 4, 4, 4, 0], []],
  ["groups with more are truncated, the longest first", [5, 6, 5], [1, 0, 2]],
  ["a log over its limit is truncated until it fits", [3, 3, 4, 4, 3], [2]],
] as const) {
  test(rule, () => assert.deepEqual(rig(lengths).tick(), truncated));
}

test("only applied entries are truncated, and none while a snapshot is restored", () => {
  const { groups, tick } = rig([9, 9, 9]);
  groups[0]!.applier.applied = 1;
  groups[1]!.state.isRestoring = true;
  groups[2]!.applier.applied = 2;
  assert.deepEqual(tick(), [2]);
  assert.equal(groups[2]!.log.live.length, 8);
});

test("the base moves only when the whole snapshot file is durable", () => {
  const { clock, disk, first, truncation } = rig([5]);
  truncation.run();
  clock.runUntil(() => first.log.base.index > 1);
  assert.deepEqual(first.log.base, { ...baseAt(6, 6), file: 1 });
  const reader = new SnapshotReader(new Directory(disk.crash("power"), "log", assert.ifError), 1);
  const chunks: Uint8Array[] = [];
  while (!reader.readInto({ write: (chunk) => chunks.push(chunk), finish: () => {} }));
  assert.deepEqual(chunks, CHUNKS);
});

test("with own storage, the base moves after the flush, to where the flush began", () => {
  const { first, flushes, tick } = rig([6, 5], true);
  first.applier.applied = 6;
  first.applier.machineIndex = 4;
  tick();
  first.applier.applied = first.applier.machineIndex = 7;
  assert.deepEqual(tick(), []);
  assert.equal(flushes.length, 1);
  flushes[0]!();
  assert.equal(first.log.base.index, 1, "the base does not move inside the machine's call");
  assert.deepEqual(tick(), [0]);
  assert.deepEqual(first.log.base, { ...baseAt(6, 6), flushedIndex: 4 });
  assert.equal(flushes.length, 2);
  assert.equal(first.applier.interrupts.size, 0);
});

test("own storage is flushed to release a received snapshot file, however short the log is", () => {
  const { first, flushes, tick } = rig([0], true);
  first.log.reset({ ...baseAt(1), file: 3 });
  tick();
  flushes.shift()!();
  assert.deepEqual(tick(), [0]);
  assert.equal(first.log.base.file, 0);
  assert.deepEqual(flushes, []);
});

test("an interrupted truncation moves no base, leaves no file and makes way for the next", () => {
  for (const hasStorage of [true, false]) {
    const { clock, dir, first, flushes, truncation, tick } = rig([5], hasStorage);
    truncation.run();
    for (const interrupt of first.applier.interrupts) interrupt();
    flushes.shift()?.();
    clock.runUntilIdle();
    assert.equal(first.log.base.index, 1);
    assert.deepEqual(dir.list("snap"), []);
    assert.equal(first.state.openSnapshots, 0);
    tick();
    flushes.shift()?.();
    assert.deepEqual(tick(), [0]);
  }
});

test("tails that followers need share one limit, and the rest of them goes to the disk", () => {
  const { groups, tick } = rig([1, 10, 10]);
  for (const { log, state } of groups) {
    log.advance(baseAt(log.lastIndex()));
    log.snapshotBytes = Infinity;
    state.replicated = 2;
  }
  tick();
  const tails = groups.map(({ log }) => `${log.firstIndex()} ${log.tailBytes / ENTRY_BYTES}`);
  assert.deepEqual(tails, ["3 0", "3 9", "3 7"]);
});
