import assert from "node:assert/strict";
import { test } from "node:test";
import { LogThrottle } from "./log-throttle.ts";

test("a line is repeated after the period, with the number of lines left out", () => {
  const throttle = new LogThrottle(100);
  assert.deepEqual(throttle.admit(0), {});
  assert.equal(throttle.admit(1), null);
  assert.equal(throttle.admit(99), null);
  assert.deepEqual(throttle.admit(100), { "omitted-lines": 2 });
  assert.deepEqual(throttle.admit(200), {});
});

test("each subject has a period of its own", () => {
  const throttle = new LogThrottle(100);
  assert.equal(throttle.isDue(0, "slow", "a"), true);
  assert.equal(throttle.isDue(90, "slow", "b"), true);
  assert.equal(throttle.isDue(100, "slow", "a"), true);
  assert.equal(throttle.isDue(100, "slow", "b"), false);
});

test("a flood of subjects is bounded, and does not affect another kind", () => {
  const throttle = new LogThrottle(100, 4);
  for (let host = 0; host < 50; host++) assert.equal(throttle.isDue(0, "flood", host), host < 4);
  assert.deepEqual(throttle.admit(0, "other", 1), {});
  assert.deepEqual(throttle.admit(100, "flood", 49), { "omitted-lines": 46 });
});

test("a flood of kinds is bounded, and a forgotten kind's omitted lines are still reported", () => {
  const throttle = new LogThrottle(100);
  for (let kind = 0; kind < 50; kind++) assert.equal(throttle.isDue(0, String(kind)), kind < 32);
  assert.equal(throttle.admit(0, "0"), null);
  assert.deepEqual(throttle.admit(100, "new"), { "omitted-lines": 19 });
  assert.deepEqual(throttle.admit(100, "1"), {});
});
