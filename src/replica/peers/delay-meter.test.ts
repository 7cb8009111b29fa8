import assert from "node:assert/strict";
import { test } from "node:test";
import { DelayMeter } from "./delay-meter.ts";

/** A meter, and a function that ticks `count` times with these delays. */
function newMeter(electionTimeoutMs = 1000) {
  const meter = new DelayMeter({ electionTimeoutMs, heartbeatIntervalMs: 100 });
  let nowMs = 0;
  const tick = (count: number, lateMs = 0, diskWaitTicks = 0): void => {
    for (let at = 0; at < count; at += 1) meter.tick((nowMs += 100 + lateMs), diskWaitTicks);
  };
  return { meter, tick };
}

test("a member that has just started does not claim to be healthy", () => {
  const { meter, tick } = newMeter();
  tick(40);
  assert.equal(meter.worstMs, null);
  tick(1);
  assert.equal(meter.worstMs, 0);
});

test("one pause of any length is not lasting, and is forgotten after some seconds", () => {
  const { meter, tick } = newMeter();
  tick(41);
  tick(1, 60_000);
  assert.equal(meter.lasting, null);
  tick(39);
  assert.equal(meter.worstMs, 60_000);
  tick(1);
  assert.equal(meter.worstMs, 0);
});

test("repeated pauses are lasting after three seconds, and only while they go on", () => {
  const { meter, tick } = newMeter();
  tick(41);
  tick(1, 400);
  assert.equal(meter.worstMs, 400);
  tick(4, 400);
  assert.equal(meter.lasting, null);
  tick(1, 400);
  assert.deepEqual(meter.lasting, { cause: "pauses", ms: 400 });
  tick(8);
  assert.equal(meter.lasting, null);
});

test("the longer of the two delays names the cause", () => {
  const { meter, tick } = newMeter();
  tick(50, 200, 3);
  assert.deepEqual(meter.lasting, { cause: "slow-disk", ms: 300 });
});

test("the limit grows with a long election timeout, and does not shrink with a short one", () => {
  for (const [timeoutMs, limitMs] of [
    [500, 150],
    [1000, 150],
    [5000, 750],
  ] as const) {
    const { meter, tick } = newMeter(timeoutMs);
    tick(100, limitMs - 1);
    assert.equal(meter.lasting, null);
    tick(100, limitMs);
    assert.notEqual(meter.lasting, null);
  }
});
