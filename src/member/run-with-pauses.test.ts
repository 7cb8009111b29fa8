import assert from "node:assert/strict";
import { test } from "node:test";
import type { Sliced } from "../base/sliced.ts";
import type { Clock } from "../platform/clock.ts";
import { Scheduler } from "../platform/sched/scheduler.ts";
import { VirtualClock } from "../sim/world/clock.ts";
import { BLOCKED_MS, PAUSE_MS, runWithPauses } from "./run-with-pauses.ts";

test("only a step that has blocked the event loop is followed by a pause", () => {
  const virtual = new VirtualClock();
  let blockedMs = 0;
  const clock = {
    monotonicMs: () => virtual.monotonicMs() + blockedMs,
    startTimer: (delayMs, callback) => virtual.startTimer(delayMs, callback),
  } as Clock;
  const stepsMs: number[] = [];
  function* work(): Sliced<void> {
    for (const ms of [BLOCKED_MS - 1, BLOCKED_MS, 0]) {
      stepsMs.push(virtual.monotonicMs());
      blockedMs += ms;
      yield;
    }
  }
  let ends = 0;
  const platform = { clock, scheduler: new Scheduler(virtual) };
  runWithPauses(platform, work(), () => (ends += 1), assert.ifError);
  virtual.runFor(10 * PAUSE_MS);
  assert.deepEqual(stepsMs, [0, 0, PAUSE_MS]);
  assert.equal(ends, 1);
});
