import assert from "node:assert/strict";
import { test } from "node:test";
import { RunningTime } from "./running-time.ts";

/** How much of each pause counts as running time, if the process runs for `gapMs` before each. */
function countedOf(pausesMs: readonly number[], gapMs: number): number[] {
  const time = new RunningTime(100);
  let nowMs = 0;
  return pausesMs.map((pauseMs) => {
    for (let ranMs = 0; ranMs < gapMs; ranMs += 100) time.at((nowMs += 100));
    const beforeMs = time.at(nowMs);
    nowMs += 100 + pauseMs;
    return time.at(nowMs) - beforeMs - 100;
  });
}

test("pauses that keep coming count, longer ones by and by", () => {
  assert.deepEqual(countedOf([700, 700, 600, 700], 200), [0, 700, 600, 700]);
  assert.deepEqual(countedOf([2500, 2500, 2500, 2500], 200), [0, 1000, 2000, 2500]);
});

test("a long pause after short ones counts only like one of those", () => {
  assert.deepEqual(countedOf([700, 700, 700, 60_000], 200), [0, 700, 700, 700]);
});

test("pauses that are far apart do not count", () => {
  assert.deepEqual(countedOf([5000, 5000], 10_000), [0, 0]);
  assert.deepEqual(countedOf([5000, 5000], 9900), [0, 1000]);
});
