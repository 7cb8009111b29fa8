import assert from "node:assert/strict";
import { test } from "node:test";
import type { Backup } from "../../programs/backup/catalog.ts";
import { backupOf, pointAt } from "../../programs/backup/testing/backups.ts";
import { ADVISED_BUMP, restoredRevision } from "../../storage/restore/restored-revisions.ts";
import { END } from "./rebuild.ts";
import { choose, hasDoubtfulTimes, requireNotEmptied, revisionBeyond } from "./restore.ts";

test("a restore uses the newest backup that reaches its goal, unless two histories do", () => {
  const backups = [
    backupOf(10, 20),
    backupOf(20, 30),
    backupOf(40, 50),
    backupOf(50, 60, { history: "other" }),
    backupOf(70, 70, { history: "other" }),
  ];
  const chosen = (goal: object): number => backups.indexOf(choose(backups, { ...END, ...goal }));
  const inFirstHistory = (revision: number): number =>
    backups.indexOf(choose(backups.slice(0, 3), { ...END, revision }));
  assert.equal(inFirstHistory(10), 0);
  assert.equal(inFirstHistory(19), 0);
  assert.equal(inFirstHistory(20), 1);
  assert.equal(inFirstHistory(30), 1);
  assert.equal(inFirstHistory(49), 2);
  assert.equal(chosen({ revision: 51 }), 3);
  assert.equal(chosen({ timeMs: 10 }), 0);
  assert.equal(chosen({ timeMs: 19 }), 0);
  assert.equal(chosen({ timeMs: 20 }), 1);
  assert.equal(chosen({ timeMs: 39 }), 1);
  assert.equal(chosen({ timeMs: 50 }), 3);
  assert.equal(chosen({ timeMs: Infinity }), 4);
  for (const revision of [9, 31, 71]) assert.throws(() => chosen({ revision }), /no backup has/);
  assert.throws(() => chosen({ revision: 50 }), /both have a revision 50/);
  assert.throws(() => chosen({ timeMs: 9 }), /that old/);
});

test("the newest backup is not taken unasked if the revision has fallen before it", () => {
  const lost = backupOf(10, 500);
  const emptied = backupOf(1, 2, { history: "emptied" });
  const emptiedAgain = backupOf(2, 3, { history: "emptied again" });
  const restored = backupOf(ADVISED_BUMP, ADVISED_BUMP + 1, { history: "restored" });
  const choice = RegExp(`before .revision 500., add --backup ${lost.id}. For its newest`);
  assert.throws(() => requireNotEmptied([lost, emptied], emptied), choice);
  assert.throws(() => requireNotEmptied([lost, emptied, emptiedAgain], emptiedAgain), choice);
  assert.doesNotThrow(() => requireNotEmptied([lost, emptied, restored], restored));
  assert.doesNotThrow(() => requireNotEmptied([emptied], emptied), "--backup has chosen it");
});

test("nor is a cluster that began empty and has overtaken the revision of the lost one", () => {
  const lost = backupOf(2, 5);
  const after = (index: number, revision: number, fields: Partial<Backup> = {}): Backup =>
    backupOf(0, revision, { history: "new", start: { ...pointAt(revision), index }, ...fields });
  const emptied = after(14, 11);
  const choice = RegExp(`--backup ${lost.id}. For its newest .* --backup ${emptied.id}`);
  assert.throws(() => requireNotEmptied([lost, emptied], emptied), choice);
  // These have no position in a log that could show a restore.
  for (const fields of [{ isWatched: true }, { isSharded: true }]) {
    const unproven = after(0, 11, fields);
    assert.throws(() => requireNotEmptied([lost, unproven], unproven), /Nothing was restored/);
    const bumped = after(0, 5 + ADVISED_BUMP, fields);
    assert.doesNotThrow(() => requireNotEmptied([lost, bumped], bumped));
  }
  const restored = after(3, 5);
  const later = after(90, 50);
  assert.doesNotThrow(() => requireNotEmptied([lost, restored, later], later));
  assert.doesNotThrow(() => requireNotEmptied([backupOf(1, 1), emptied], emptied), "no data lost");
});

test("times in the future are doubted, and for --to-time also those that are out of order", () => {
  const hourMs = 3_600_000;
  const doubted = (goal: object, ...hours: [number, number][]): boolean[] => {
    const backups = hours.map(([start, end]) => backupOf(start * hourMs, end * hourMs));
    return backups.map((each) => hasDoubtfulTimes(backups, each, { ...END, ...goal }, 10 * hourMs));
  };
  const byTime = { timeMs: hourMs };
  assert.deepEqual(doubted(byTime, [1, 3], [2, 10]), [false, false], "backups overlap");
  assert.deepEqual(doubted({}, [1, 99], [99, 99], [2, 3]), [true, true, false]);
  assert.deepEqual(doubted(byTime, [1, 8], [2, 3]), [true, false], "the wrong time has passed");
  assert.deepEqual(doubted(byTime, [5, 6], [0, 7]), [false, true], "the clock was behind");
});

test("a revision that only an earlier history has needs --backup", () => {
  const earlier = backupOf(1, 21);
  const goal = { ...END, revision: 7 };
  const refusal = RegExp(`newest history has revision 7.* add --backup ${earlier.id}`);
  for (const start of [2, 38, 1e9]) {
    const newest = backupOf(start, start, { history: "new" });
    assert.throws(() => choose([earlier, newest], goal), refusal);
  }
  assert.equal(choose([earlier], goal), earlier, "--backup has chosen it");
});

test("a restore begins where a recovery would, unless the clock is far ahead", () => {
  const nowMs = 1_800_000_000_000;
  for (const revisionMax of [1, 1e9, 3.7e12])
    assert.equal(revisionBeyond(revisionMax, nowMs, nowMs - 60_000), restoredRevision(1, nowMs));
  assert.throws(() => revisionBeyond(1, 10 * nowMs, nowMs), /Check the clock/u);
});
