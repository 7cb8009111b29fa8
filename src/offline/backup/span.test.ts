import assert from "node:assert/strict";
import { test } from "node:test";
import { backupOf } from "../../programs/backup/testing/backups.ts";
import { ALWAYS, mayBeWithin, readingsOf, uncoveredParts } from "./span.ts";

const BACKUPS = [backupOf(10, 22), backupOf(20, 30), backupOf(40, 50)];

test("a live change counts at its time, and a late one at each time within its bounds", () => {
  for (const [earliestMs, latestMs, isLive, expected] of [
    [1, 9, true, false],
    [1, 10, true, true],
    [1, 20, true, true],
    [19, 21, true, false],
    [1, 9, false, false],
    [1, 99, false, true],
    [20, 99, false, true],
    [21, 99, false, false],
    [0, 15, false, false],
  ] as const) {
    const span = { ...ALWAYS, sinceMs: 10, untilMs: 20 };
    assert.equal(mayBeWithin(span, { earliestMs, latestMs, isLive }), expected);
  }
  assert.ok(mayBeWithin(ALWAYS, { earliestMs: 0, latestMs: 15, isLive: false }));
});

test("each revision is read once, and each uncovered part of a span is named", () => {
  for (const [bounds, readings, notes] of [
    [{}, "0-22@0 23-30@22 31-50@30", "missing ends"],
    [{ fromRevision: 22, toRevision: 23 }, "22-22@0 23-23@22", ""],
    [{ fromRevision: 23, toRevision: 30 }, "23-30@22", ""],
    [{ fromRevision: 40, toRevision: 50 }, "40-50@30", "missing"],
    [{ fromRevision: 41, toRevision: 51 }, "41-50@30", "ends"],
    [{ sinceMs: 9, untilMs: 21 }, "0-22@0", "before"],
    [{ sinceMs: 10, untilMs: 22 }, "0-22@0 23-30@22", ""],
    [{ sinceMs: 30, untilMs: 30 }, "23-30@22 31-50@30", "missing"],
    [{ sinceMs: 40, untilMs: 49 }, "31-50@30", "missing"],
    [{ sinceMs: 41, untilMs: 50 }, "31-50@30", "ends"],
  ] as const) {
    const span = { ...ALWAYS, ...bounds };
    const found = readingsOf(BACKUPS, span);
    assert.equal(
      found.map((r) => `${r.fromRevision}-${r.toRevision}@${r.earliestMs}`).join(" "),
      readings,
    );
    const words = uncoveredParts(BACKUPS, span, String).map((text) =>
      /before|missing|ends/.exec(text),
    );
    assert.equal(words.join(" "), notes);
  }
});

test("the revisions and times of one history say nothing about the next", () => {
  const backups = [BACKUPS[0]!, backupOf(15, 18, { history: "new" })];
  assert.partialDeepStrictEqual(readingsOf(backups, ALWAYS)[1], { fromRevision: 0, earliestMs: 0 });
  assert.match(uncoveredParts(backups, ALWAYS, String)[0]!, /restored or replaced/);
});
