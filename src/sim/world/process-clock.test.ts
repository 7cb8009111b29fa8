import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "./clock.ts";
import { ProcessClock } from "./process-clock.ts";

test("a completion at the instant when a pause ends does not overtake those held back", () => {
  const world = new VirtualClock();
  const clock = new ProcessClock(world);
  const order: number[] = [];
  clock.stall();
  clock.complete(() => order.push(1));
  clock.complete(() => order.push(2));
  clock.resume();
  clock.complete(() => order.push(3));
  world.runFor(1);
  assert.deepEqual(order, [1, 2, 3]);
});
