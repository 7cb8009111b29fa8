import assert from "node:assert/strict";
import { test } from "node:test";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import { ApplyTimes } from "./apply-times.ts";

/** Request `n` was proposed `n` ms after the start; nobody waits for those from 100 on. */
function rig() {
  const clock = new BusyClock();
  const zeroMs = clock.monotonicMs();
  const seen: string[] = [];
  const times = new ApplyTimes({
    clock,
    proposedMs: (id) => (id < 100 ? zeroMs + id : Number.POSITIVE_INFINITY),
    observerOf: (kind, isSuccess) => ({
      applied: (ms, count) => seen.push(`${count} ${kind} ${isSuccess} applied in ${ms}`),
      answered: (ms, count) => seen.push(`${count} ${kind} answered in ${ms}`),
    }),
  });
  const slice = (fromMs: number, toMs: number, isWhole: boolean): void => {
    clock.spentMs = toMs;
    times.sliceEnded(zeroMs + fromMs, isWhole);
  };
  return { times, seen, slice };
}

test("entries share the time of their slice, and own ones count as the oldest", () => {
  const { times, seen, slice } = rig();
  for (const id of [0, 3, 5]) times.beginPut(id);
  times.begin("compaction", 0);
  times.failed();
  slice(10, 18, true);
  assert.deepEqual(seen, [
    "1 put true applied in 2",
    "2 put true applied in 2",
    "2 put answered in 15",
    "1 compaction false applied in 2",
  ]);
});

test("a long entry is reported once, and is no request when nobody waits for it", () => {
  const { times, seen, slice } = rig();
  times.begin("txn", 100);
  slice(0, 1, false);
  slice(7, 9, true);
  slice(9, 10, true);
  assert.deepEqual(seen, ["1 txn true applied in 3"]);
});
