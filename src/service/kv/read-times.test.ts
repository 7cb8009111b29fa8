import assert from "node:assert/strict";
import { test } from "node:test";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import { ReadTimes } from "./read-times.ts";

function rig() {
  const clock = new BusyClock();
  const reads = { runningSinceMs: Number.POSITIVE_INFINITY };
  const times = new ReadTimes(clock, reads);
  const worked: string[] = [];
  const answered: string[] = [];
  times.observer = {
    worked: (_, ms, count) => worked.push(`${count} × ${ms}`),
    answered: (_, ms, count) => answered.push(`${count} × ${ms}`),
  };
  return { clock, reads, times, worked, answered };
}

test("all short reads are counted, and one in sixteen is timed", () => {
  const { clock, times, worked } = rig();
  for (let read = 1; read <= 20; read += 1) {
    const startMs = times.begin();
    clock.spentMs += read;
    times.end(startMs);
  }
  times.flush();
  assert.deepEqual(worked, ["1 × 1", "15 × 1", "1 × 17", "3 × 17"]);
  assert.equal(clock.readCount, 4);
});

test("a batch shares its work, and each of its reads has the whole wait", () => {
  const { clock, reads, times, worked, answered } = rig();
  reads.runningSinceMs = clock.monotonicMs();
  clock.spentMs = 10;
  const startMs = clock.monotonicMs();
  clock.spentMs = 18;
  times.batch(startMs, 4);
  assert.deepEqual(worked, ["4 × 2"]);
  assert.deepEqual(answered, ["4 × 18"]);
});
