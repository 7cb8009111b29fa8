import assert from "node:assert/strict";
import { test } from "node:test";
import { DefragmentationPolicy } from "./defragmentation-policy.ts";

const MIB = 1024 * 1024;
const MINUTES = 12 * 60;

interface Load {
  /** The MiB in use at a minute. */
  readonly used: (minute: number) => number;
  readonly isSpaceShort?: boolean;
  /** True if a run cannot shrink the file. */
  readonly isPinned?: boolean;
}

/** The minutes at which runs start. */
function runsOf({ used, isSpaceShort = false, isPinned = false }: Load): number[] {
  const policy = new DefragmentationPolicy();
  const runs: number[] = [];
  let fileBytes = 0;
  for (let minute = 0; minute < MINUTES; minute += 0.25) {
    const nowMs = minute * 60_000;
    const usedBytes = used(minute) * MIB;
    fileBytes = Math.max(fileBytes, usedBytes);
    if (!policy.isDue({ nowMs, fileBytes, usedBytes, isSpaceShort: () => isSpaceShort })) continue;
    runs.push(minute);
    policy.ended(nowMs);
    if (!isPinned) fileBytes = usedBytes;
  }
  return runs;
}

/** History grows evenly, and a compaction removes it after each `period` of minutes. */
function steady(live: number, history: number, period: number): Load["used"] {
  return (minute) => live + (history * (minute % period)) / period;
}

/** A delete and a compaction at minute 10. */
function deleted(before: number, after: Load["used"]): Load["used"] {
  return (minute) => (minute < 10 ? before : after(minute));
}

test("a steady load starts no run", () => {
  for (const period of [1, 5, 60, 120]) {
    for (const history of [1000, 1200, 4000, 50_000]) {
      const used = steady(1000, history, period);
      assert.deepEqual(runsOf({ used }), [], `${history} MiB every ${period} minutes`);
    }
  }
});

const CASES: readonly (readonly [name: string, load: Load, runs: number[]])[] = [
  ["a large delete with nothing after it", { used: deleted(1000, () => 500) }, [12]],
  ["a large delete under a light load", { used: deleted(1000, steady(100, 5, 5)) }, [12]],
  ["a large delete under a heavy load", { used: deleted(1000, steady(100, 100, 5)) }, [40]],
  ["a long compaction", { used: (minute) => Math.max(100, 1000 - 50 * minute) }, [20]],
  ["less than half is free", { used: deleted(1000, () => 501) }, []],
  ["less than 64 MiB are free", { used: deleted(64, () => 1), isSpaceShort: true }, []],
  ["space is short", { used: deleted(1000, () => 900), isSpaceShort: true }, [10]],
  ["a tiny part is free", { used: deleted(9000, () => 8900), isSpaceShort: true }, []],
  [
    "hourly bursts that end",
    { used: (minute) => (minute < 300 && minute % 60 < 1 ? 1000 : 100) },
    [3, 361],
  ],
];

for (const [name, load, runs] of CASES) {
  test(`${name}: runs at the minutes [${runs}]`, () => assert.deepEqual(runsOf(load), runs));
}

test("a run that reclaims nothing is repeated after a pause", () => {
  const load = { used: deleted(1000, () => 100), isPinned: true };
  assert.deepEqual(runsOf(load).slice(0, 2), [12, 14.25]);
  assert.deepEqual(runsOf({ ...load, isSpaceShort: true }).slice(0, 2), [10, 11]);
});
