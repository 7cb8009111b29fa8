import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../sim/world/clock.ts";
import { DiskWait } from "../disk-reads.ts";
import { Scheduler, type Task } from "./scheduler.ts";

const CASES: [string, (scheduler: Scheduler, task: Task, owner?: string) => void, number[]][] = [
  ["runs again when the wait is over", () => {}, [1, 2]],
  ["can be dropped", (scheduler, task) => scheduler.drop(task), [1, 1]],
  ["ends with its scheduler", (scheduler) => scheduler.stop(), [1, 1]],
  ["can be woken early", (scheduler, task, owner) => scheduler.add(task, "bulk", owner), [2, 2]],
];

for (const [name, act, expected] of CASES) {
  test(`a task that waits for the disk ${name}`, () => {
    for (const owner of [undefined, "client"]) {
      const clock = new VirtualClock();
      const wait = new DiskWait();
      const scheduler = new Scheduler(clock);
      let steps = 0;
      const task: Task = { step: () => (++steps > 1 ? "done" : wait) };
      scheduler.add(task, "bulk", owner);
      clock.runFor(1);
      act(scheduler, task, owner);
      clock.runFor(1);
      const before = steps;
      wait.end();
      clock.runFor(1);
      assert.deepEqual([before, steps], expected);
    }
  });
}
