import assert from "node:assert/strict";
import { test } from "node:test";
import { MetricsRegistry } from "../base/metrics/registry.ts";
import { DISK_HUNG_MS } from "../platform/disk.ts";
import type { Logger } from "../platform/logger.ts";
import { MemoryBudget } from "../platform/sched/memory-budget.ts";
import * as pb from "../proto/gen/etcdserverpb.ts";
import type { Call } from "../rpc/call.ts";
import { Dispatcher } from "../rpc/dispatcher.ts";
import { METHODS } from "../rpc/methods.ts";
import { VirtualClock } from "../sim/world/clock.ts";
import { VirtualDisk } from "../sim/world/disk.ts";
import { DiskMonitor } from "./disk-monitor.ts";

/** A monitor of a disk that has just been given `count` operations of `operationMs` each. */
function monitored(operationMs: number, count = 1, applyWaitMs = () => 0) {
  const clock = new VirtualClock();
  const latencyMs = { min: operationMs, max: operationMs };
  const disk = new VirtualDisk({ clock, seed: 1, latencyMs });
  const metrics = new MetricsRegistry();
  const lines: string[] = [];
  const logger = { log: (_level, message) => void lines.push(message) } as Logger;
  const dispatcher = new Dispatcher({ clock, memory: new MemoryBudget() });
  const handOvers: (() => void)[] = [];
  const monitor = new DiskMonitor({ clock, disk, logger, metrics }, dispatcher, {
    isBehind: () => false,
    diskWaitMs: applyWaitMs,
    withoutDisk: () => "refuses",
    isCommitStalled: () => false,
    handOver: (done) => void handOvers.push(done),
  });
  disk.mkdirSync("data");
  disk.submit(
    Array.from({ length: count }, () => ({ op: "syncDir", path: "data" })),
    () => {},
  );
  const isReported = (): boolean => dispatcher.refusals().some(({ name }) => name === "DISK_HUNG");
  const refuses = (name: string, bytes: Uint8Array = new Uint8Array(0), isInProcess = false) => {
    const method = METHODS.find(({ path }) => path.endsWith(`/${name}`));
    const call = { method, frontEnd: { isInProcess } } as Call;
    return dispatcher.calls.interceptors.some((each) => each.admit!(call, bytes, 0, bytes.length));
  };
  return { clock, disk, metrics, lines, dispatcher, monitor, handOvers, isReported, refuses };
}

test("a hang is reported, logged and counted while it lasts, and clears when it ends", () => {
  const { clock, metrics, lines, dispatcher, isReported, refuses } = monitored(20_500);
  clock.runFor(DISK_HUNG_MS - 1);
  assert.equal(isReported(), false);
  assert.equal(refuses("Put"), false);
  assert.deepEqual(lines, []);
  clock.runFor(1);
  assert.equal(isReported(), true);
  assert.equal(refuses("Put"), true);
  clock.runFor(15_000);
  assert.match(metrics.expose(), /^skein_disk_oldest_operation_age_seconds 20$/mu);
  assert.match(metrics.expose(), /^skein_disk_hangs_total 1$/mu);
  clock.runFor(501);
  assert.equal(isReported(), false);
  assert.equal(refuses("Put"), false);
  clock.runFor(3000);
  assert.deepEqual(lines, ["a disk operation is hung", "the disk makes progress again"]);
  assert.deepEqual(dispatcher.calls.interceptors, []);
});

test("a hung disk refuses writes, but no read, renewal or call of the member itself", () => {
  const { clock, refuses } = monitored(20_000);
  clock.runFor(DISK_HUNG_MS);
  const txn = (request: pb.RequestOp["request"]): Uint8Array =>
    pb.encodeTxnRequestToBytes({ compare: [], success: [], failure: [{ request }] });
  assert.ok(refuses("Txn", txn({ case: "requestPut", value: pb.createPutRequest() })));
  assert.ok(!refuses("Txn", txn({ case: "requestRange", value: pb.createRangeRequest() })));
  for (const name of ["DeleteRange", "Compact", "LeaseGrant", "LeaseRevoke", "Defragment"]) {
    assert.ok(refuses(name), name);
  }
  for (const name of ["Range", "Watch", "LeaseKeepAlive", "Status", "MoveLeader"]) {
    assert.ok(!refuses(name), name);
  }
  assert.ok(!refuses("DeleteRange", undefined, true));
});

test("a slow disk with a long queue is not hung", () => {
  const { clock, lines, isReported } = monitored(DISK_HUNG_MS - 100, 10);
  assert.ok(!clock.runUntil(isReported, 60_000));
  assert.deepEqual(lines, []);
});

test("an operation that is old because the process was paused is no hang", (t) => {
  const { clock, disk, lines, isReported } = monitored(1);
  const age = t.mock.method(disk, "operationAgeMs", () => 60_000);
  assert.ok(!isReported());
  clock.runFor(1000);
  age.mock.restore();
  clock.runFor(1000);
  assert.deepEqual(lines, []);
});

test("a member with a hung disk keeps trying to hand over its leadership, once at a time", () => {
  const { clock, handOvers, monitor } = monitored(60_000);
  clock.runFor(DISK_HUNG_MS - 1);
  assert.equal(handOvers.length, 0);
  clock.runFor(5000);
  assert.equal(handOvers.length, 1);
  handOvers[0]!();
  clock.runFor(5000);
  handOvers[1]!();
  monitor.stop();
  clock.runFor(5000);
  assert.equal(handOvers.length, 2);
});

test("a hung read is logged and counted once, refuses nothing, and lets later reads start", () => {
  const { clock, disk, metrics, lines, isReported } = monitored(1);
  disk.cache.drop();
  const endStall = disk.cache.stall();
  for (const file of [1, 2]) disk.reads.attempt(() => disk.reads.admit(file, 0, 1));
  clock.runFor(DISK_HUNG_MS - 1);
  assert.equal(lines.length, 0);
  clock.runFor(2001);
  assert.match(lines.join(), /^a read of the disk is hung[^,]*$/u);
  assert.match(metrics.expose(), /^skein_disk_hangs_total 1$/mu);
  assert.match(metrics.expose(), /^skein_disk_oldest_read_age_seconds 7$/mu);
  assert.ok(!isReported());
  endStall();
  clock.runFor(1.5);
  assert.match(metrics.expose(), /^skein_disk_fetched_blocks_total 2$/mu);
  clock.runFor(3000);
  assert.deepEqual(lines.slice(1), ["reads of the disk make progress again"]);
});

test("a read that holds up apply counts as a hung disk", () => {
  let waitMs = DISK_HUNG_MS - 1;
  const { clock, isReported, refuses, handOvers } = monitored(1, 1, () => waitMs);
  const state = () => {
    clock.runFor(2000);
    return [isReported(), refuses("Put"), handOvers.length];
  };
  assert.deepEqual(state(), [false, false, 0]);
  waitMs += 1;
  assert.deepEqual(state(), [true, true, 1]);
  waitMs = 0;
  assert.deepEqual(state(), [false, false, 1]);
});

test("a read that is old because the process was paused is no hang", (t) => {
  const { clock, disk, lines } = monitored(1);
  clock.runFor(1500);
  const age = t.mock.getter(disk.reads, "ageMs", () => 60_000);
  clock.runFor(1000);
  age.mock.restore();
  clock.runFor(3000);
  assert.deepEqual(lines, []);
});
