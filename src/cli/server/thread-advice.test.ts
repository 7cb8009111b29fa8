import assert from "node:assert/strict";
import { test } from "node:test";
import type { LogFields } from "../../platform/logger.ts";
import { CHECK_INTERVAL_MS, ThreadAdvice } from "./thread-advice.ts";

/** One kind of request. Most CPU times are from "CPU time by thread" in bench/RESULTS.md. */
interface Load {
  readonly cpuUs: number;
  readonly connections: number;
  readonly writes: number;
  readonly handshakes?: number;
  readonly listBytes?: number;
}

const KEEP_ALIVES: Load = { cpuUs: 47, connections: 1000, writes: 1 };
const LOADS: readonly (readonly [name: string, load: Load, cause?: string])[] = [
  ["keep-alives", KEEP_ALIVES, "many connections"],
  ["events", { cpuUs: 28, connections: 1000, writes: 1 }, "many connections"],
  ["new clients", { cpuUs: 2240, connections: 200, writes: 3, handshakes: 1 }, "TLS handshakes"],
  ["on a Xeon", { cpuUs: 8800, connections: 50, writes: 1, handshakes: 1 }, "TLS handshakes"],
  ["lists", { cpuUs: 13, connections: 1, writes: 0.1, listBytes: 4096 }, "long lists"],
  ["gets of a few clients", { cpuUs: 20, connections: 8, writes: 1 }],
  ["updates beside idle connections", { cpuUs: 98, connections: 1000, writes: 0.5 }],
  ["a compaction beside a list", { cpuUs: 23, connections: 3, writes: 0, listBytes: 400 }],
];

function newMember() {
  const lines: (LogFields | undefined)[] = [];
  let work = { nowMs: 0, cpuUs: 0, connections: 0, writes: 0, handshakes: 0, listBytes: 0 };
  const advice = new ThreadAdvice({ log: (_level, _text, fields) => lines.push(fields) }, 3, work);
  const run = (load: Load, seconds: number, coreShare = 0.9): void => {
    const requests = (coreShare * 1000 * CHECK_INTERVAL_MS) / load.cpuUs;
    for (let ms = 0; ms < 1000 * seconds; ms += CHECK_INTERVAL_MS) {
      work = {
        nowMs: work.nowMs + CHECK_INTERVAL_MS,
        cpuUs: work.cpuUs + requests * load.cpuUs,
        connections: load.connections,
        writes: work.writes + requests * load.writes,
        handshakes: work.handshakes + requests * (load.handshakes ?? 0),
        listBytes: work.listBytes + requests * (load.listBytes ?? 0),
      };
      advice.check(work);
    }
  };
  return { advice, lines, run };
}

test("threads are advised only for work that they take over, on a thread that is busy", () => {
  const remedy = "Restart the member with --io-threads=3.";
  for (const [name, load, cause] of LOADS) {
    const { advice, lines, run } = newMember();
    run(load, 60, 0.6);
    assert.equal(lines.length, 0, `${name}, starved or with time to spare`);
    run(load, 30);
    assert.deepEqual(lines, cause === undefined ? [] : [{ cause, remedy }], name);
    assert.equal(advice.advisedThreads, cause === undefined ? 0 : 3, name);
  }
});

test("bursts do not add up to a lasting load", () => {
  const { lines, run } = newMember();
  for (let burst = 0; burst < 5; burst += 1) {
    run(KEEP_ALIVES, 20);
    run(KEEP_ALIVES, 10, 0.1);
  }
  assert.deepEqual(lines, []);
});

test("the advice is logged every ten minutes, and ends ten minutes after the load", () => {
  const { advice, lines, run } = newMember();
  run(KEEP_ALIVES, 1200);
  run(KEEP_ALIVES, 590, 0.1);
  assert.equal(advice.advisedThreads, 3);
  run(KEEP_ALIVES, 10, 0.1);
  assert.equal(advice.advisedThreads, 0);
  assert.equal(lines.length, 2);
});
