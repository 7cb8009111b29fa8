import assert from "node:assert/strict";
import { test } from "node:test";
import type { Io } from "../io.ts";
import { reportText } from "./bench.ts";
import { perfVerdict } from "./check.ts";
import { Latencies } from "./latencies.ts";
import { type Measurement, runLoad } from "./load.ts";

/** One second with these latencies. */
function measured(samplesMs: readonly number[], errors: [string, number][] = []): Measurement {
  const latencies = new Latencies();
  for (const ms of samplesMs) latencies.record(ms);
  return { name: "put", latencies, errors: new Map(errors), elapsedMs: 1000 };
}

const times = (count: number, ms: number): number[] => Array<number>(count).fill(ms);

test("a load keeps to its rate, and does not catch up after a stall", async () => {
  let nowMs = 0;
  const sleep = (delayMs: number) => Promise.resolve(void (nowMs += delayMs));
  const sentMs: number[] = [];
  const send = (index: number): Promise<void> => {
    sentMs.push(nowMs);
    return sleep(index === 1 ? 1000 : 1);
  };
  const load = { name: "", total: Infinity, durationMs: 2000, concurrency: 1, rate: 4, send };
  await runLoad(load, { nowMs: () => nowMs, sleep } as unknown as Io, new AbortController().signal);
  assert.deepEqual(sentMs, [0, 250, 1250, 1500, 1750]);
});

test("the report has percentiles and a histogram", () => {
  assert.deepEqual(reportText(measured([...times(95, 0.4), ...times(5, 1.5)])).split("\n"), [
    "put: 100 in 1.00 s, 100 per second",
    "  latency in ms: mean 0.46, p50 0.40, p90 0.40, p99 1.50, max 1.50",
    `   <= 0.5 ms        95 ${"#".repeat(40)}`,
    "     <= 1 ms         0",
    "     <= 2 ms         5 ###",
    "",
  ]);
});

test("check perf fails on each of etcdctl's limits", () => {
  assert.deepEqual(perfVerdict(measured(times(136, 2)), 150), [
    "PASS: Throughput is 137 writes/s",
    "PASS: Slowest request took 0.002000s",
    "PASS: Stddev is 0.000000s",
    "PASS",
  ]);
  const cases: [Measurement, RegExp][] = [
    [measured(times(135, 2)), /^FAIL: Throughput too low: 136 writes\/s,FAIL$/],
    [measured([...times(150, 2), 600]), /^Slowest request took too long: 0\.60\d+s,FAIL$/],
    [measured([...times(75, 2), ...times(75, 300)]), /^Stddev too high: 0\.14\d+s,FAIL$/],
    [measured(times(150, 2), [["x", 3]]), /^FAIL: too many errors,FAIL: ERROR\(x\) -> 3,FAIL$/],
  ];
  for (const [measurement, failures] of cases) {
    const lines = perfVerdict(measurement, 150).filter((line) => !line.startsWith("PASS"));
    assert.match(lines.join(), failures);
  }
});
