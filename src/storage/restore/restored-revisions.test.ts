import assert from "node:assert/strict";
import { test } from "node:test";
import { ADVISED_BUMP, restoredRevision } from "./restored-revisions.ts";

const NOW_MS = 1_800_000_000_000;

test("each restore passes what clients have seen, whether or not it finds that revision", () => {
  let seen = 5 * ADVISED_BUMP;
  for (const [second, isFound] of [false, true, false, true, true, false].entries()) {
    const revision = restoredRevision(isFound ? seen : 1, NOW_MS + 1000 * second);
    assert.ok(revision > seen, `restore ${second}`);
    seen = revision + 50_000;
  }
});

test("a clock that is behind still gives the usual bump", () => {
  const known = restoredRevision(1, NOW_MS);
  for (const wallMs of [0, NOW_MS - 1])
    assert.ok(restoredRevision(known, wallMs) >= known + ADVISED_BUMP);
});

test("a second restore passes the first, also if the backup was ahead of the time", () => {
  const known = restoredRevision(1, NOW_MS) + 2 ** 36;
  const after = (days: number) => restoredRevision(known, NOW_MS + days * 86_400_000, NOW_MS);
  assert.ok(after(0) >= known + ADVISED_BUMP);
  for (let day = 0; day < 12; day++) assert.ok(after(day + 1) > after(day) + ADVISED_BUMP);
});
