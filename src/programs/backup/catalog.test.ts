import assert from "node:assert/strict";
import { test } from "node:test";
import {
  beforeHistoryOf,
  chainOf,
  changesFiles,
  hasGap,
  link,
  manifestFile,
  retained,
  snapshotFiles,
} from "./catalog.ts";
import { backupOf } from "./testing/backups.ts";

test("retention keeps the backup that covers its oldest time, and always the newest", () => {
  const backups = [10, 20, 30].map((completeMs) => backupOf(completeMs, completeMs));
  const kept = (sinceMs: number) => retained(backups, sinceMs).map(({ start }) => start.completeMs);
  assert.deepEqual(kept(0), [10, 20, 30]);
  assert.deepEqual(kept(19), [10, 20, 30]);
  assert.deepEqual(kept(20), [20, 30]);
  assert.deepEqual(kept(99), [30]);
});

test("retention keeps the last backup of each history", () => {
  const backups = ["a", "a", "b", "c", "c", "c"].map((history, completeMs) =>
    backupOf(completeMs, completeMs, { history }),
  );
  assert.deepEqual(
    retained(backups, 99).map(({ start }) => start.completeMs),
    [1, 2, 5],
  );
});

test("a backup begins a history on proof of another, and a chain on any doubt", () => {
  for (const [relation, history, chain] of [
    ["same", "h", "c"],
    ["unknown", "h", "next"],
    ["other", "next", "next"],
  ] as const) {
    const backups = [backupOf(1, 2, { chain: "c" }), backupOf(2, 3, { id: "next" })] as const;
    const [previous, next] = backups;
    link(next, previous, relation);
    assert.equal(next.history, history);
    assert.equal(chainOf(next), chain);
    assert.deepEqual(beforeHistoryOf(backups, next), relation === "other" ? [previous] : []);
    assert.equal(retained(backups, 99).includes(previous), relation !== "same");
  }
});

test("two backups with changes have a gap unless they meet in one history", () => {
  for (const [start, fields, expected] of [
    [4, {}, false],
    [5, {}, false],
    [6, {}, true],
    [5, { followsGap: true }, true],
    [5, { history: "other" }, true],
  ] as const)
    assert.equal(hasGap(backupOf(1, 5), backupOf(start, 9, fields)), expected);
});

test("the names of a backup's files stay as stored targets have them", () => {
  const backup = backupOf(1, 2, {
    id: "b",
    runs: [
      { id: "y", files: 2 },
      { id: "x", files: 1 },
    ],
  });
  assert.deepEqual(
    [manifestFile(backup), ...snapshotFiles(backup), ...changesFiles(backup)],
    [
      "b/manifest",
      "b/snapshot-000001",
      "b/changes-y-00000001",
      "b/changes-y-00000002",
      "b/changes-x-00000001",
    ],
  );
});

test("a watch meets a backup of the log by revision, and not by index", () => {
  const log = (revision: number, index: number) => {
    const point = { ...backupOf(revision, revision).end, index };
    return backupOf(0, 0, { start: point, end: point });
  };
  const watch = backupOf(5, 9, { isWatched: true });
  assert.equal(hasGap(watch, log(9, 99)), false);
  assert.equal(hasGap(watch, log(10, 1)), true);
  assert.equal(hasGap(log(5, 1), watch), false);
  assert.equal(hasGap(log(4, 99), watch), true);
  assert.ok(hasGap(log(5, 1), log(5, 2)));
});

test("a snapshot that a wrong clock has dated displaces no recent backup", () => {
  const kept = (...starts: number[]): number[] => {
    const backups = starts.map((at) => backupOf(at, at));
    return retained(backups, 100).map(({ start }) => start.index);
  };
  assert.deepEqual(kept(80, 90, 110, 120, 1, 130), [90, 110, 120, 1, 130]);
  assert.deepEqual(kept(50, 9999, 60, 70, 110), [50, 9999, 70, 110], "others still expire");
});
