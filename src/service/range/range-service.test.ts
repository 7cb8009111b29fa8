import assert from "node:assert/strict";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import { test } from "node:test";
import { newSpan } from "../../base/span.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import {
  createRangeRequest,
  decodeRangeResponse,
  type RangeRequest,
} from "../../proto/gen/etcdserverpb.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { HeaderWriter } from "../header.ts";
import type { ByteSource, ReplySink, CallId } from "../../rpc/rpc.ts";
import { SILENT_SINK } from "../../rpc/testing/silent-sink.ts";
import { RangeService } from "./range-service.ts";
import { OPEN_ACCESS } from "../testing/open-access.ts";

/** Simulated work between two clock reads, in ms. */
const MS_PER_READ = 0.5;
const REQUESTS = 50;
const LARGE = { key: Buffer.from("large") };

function newRig() {
  const store = openStore({ backend: openMemoryBackend(), hashSeed: 7 });
  const key = newSpan(new Uint8Array(3));
  for (let i = 0; i < 100; i++) {
    key.bytes.set(Buffer.from(`k${10 + i}`.slice(0, 3)));
    store.begin();
    store.put(key, newSpan(new Uint8Array(8)), 0n);
    store.end();
  }
  store.begin();
  store.put(newSpan(LARGE.key), newSpan(new Uint8Array(100_000)), 0n);
  store.end();
  const clock = new BusyClock(MS_PER_READ);
  const ended: CallId[] = [];
  const replies: Uint8Array[] = [];
  const sink: ReplySink = {
    ...SILENT_SINK,
    reply: (callId, bytes, start, end) => {
      replies.push(bytes.slice(start, end));
      ended.push(callId);
    },
    replyFrom: (callId, totalBytes, source) => {
      replies.push(readAll(source, totalBytes));
      source.release();
      ended.push(callId);
    },
    send: () => true,
    sendFrom: (_callId, _totalBytes, source) => source.release(),
    finish: (callId, code) => {
      assert.equal(code, 0);
      ended.push(callId);
    },
    isUnderMemoryPressure: () => false,
    metadata: () => undefined,
  };
  const header = new HeaderWriter({ clusterId: 1n, memberId: 2n, term: () => 2 });
  const scheduler = new Scheduler(clock);
  const service = new RangeService(
    { access: OPEN_ACCESS, clock, store, header, scheduler, sink },
    new MemoryBudget(),
  );
  return { clock, ended, replies, service, sink, store };
}

function readAll(source: ByteSource, totalBytes: number): Uint8Array {
  const bytes = new Uint8Array(totalBytes);
  for (let at = 0; at < totalBytes;) {
    const count = source.read(bytes, at, Math.min(9000, totalBytes - at));
    assert.ok(count >= 0, "the source has as much as it said");
    at += count;
  }
  return bytes;
}

function request(fields: Partial<RangeRequest>): RangeRequest {
  return Object.assign(createRangeRequest(), fields);
}

const FEW = { key: Buffer.from("k1"), rangeEnd: Buffer.from("k2") };
const SORTED = { ...FEW, sortTarget: 1, sortOrder: 1 };

const CALL_IDS = Array.from({ length: REQUESTS }, (_, i) => i + 1);

test("single keys are answered as they come", () => {
  const { ended, service } = newRig();
  for (const callId of CALL_IDS) service.range(callId, request({ key: Buffer.from("k11") }));
  assert.deepEqual(ended, CALL_IDS);
});

const KINDS: readonly [string, (service: RangeService, callId: CallId) => void][] = [
  ["ranges", (service, callId) => service.range(callId, request(FEW))],
  ["large values", (service, callId) => service.range(callId, request(LARGE))],
  ["counts", (service, callId) => service.range(callId, request({ ...FEW, countOnly: true }))],
  ["sorted ranges", (service, callId) => service.range(callId, request(SORTED))],
  ["sorted streams", (service, callId) => service.rangeStream(callId, request(SORTED), 1 << 20)],
];

for (const [name, sendRequest] of KINDS) {
  test(`${name}: a time slice answers for about a millisecond, later time slices the rest`, () => {
    const { clock, ended, service } = newRig();
    for (const callId of CALL_IDS) sendRequest(service, callId);
    assert.ok(ended.length >= 1 && ended.length <= 3, `${ended.length} at once`);
    let before = ended.length;
    for (let iterations = 0; clock.runIteration(); iterations++) {
      assert.ok(iterations < 10 * REQUESTS, "it comes to an end");
      assert.ok(ended.length - before <= 5, `${ended.length - before} in one time slice`);
      before = ended.length;
    }
    assert.deepEqual(
      ended.sort((a, b) => a - b),
      CALL_IDS,
    );
    assert.equal(service.inFlight, 0);
    sendRequest(service, 99);
    assert.equal(ended.at(-1), 99, "the next time slice has time again");
  });
}

test("a large entry is the same whether it is copied or pulled", () => {
  const { sink, replies, service, store } = newRig();
  const key = newSpan(new Uint8Array(20_000).fill(1));
  store.begin();
  store.put(key, newSpan(new Uint8Array(200_000).fill(2)), 5n);
  store.end();
  const asked: readonly Partial<RangeRequest>[] = [
    {},
    { keysOnly: true },
    { keysOnly: true, sortTarget: 4 },
    { limit: 1, sortOrder: 2 },
    { countOnly: true },
    { minModRevision: 1000 },
  ];
  for (const [at, fields] of asked.entries()) {
    for (const isUnderMemoryPressure of [false, true]) {
      sink.isUnderMemoryPressure = () => isUnderMemoryPressure;
      service.range(
        2 * at + (isUnderMemoryPressure ? 1 : 0),
        request({ key: key.bytes, ...fields }),
      );
    }
    const [copied, pulled] = replies.splice(0);
    assert.deepEqual(copied, pulled);
  }
});

test("a sorted stream that was cancelled while it waited is not answered", () => {
  const { clock, ended, service } = newRig();
  for (const callId of CALL_IDS) service.rangeStream(callId, request(SORTED), 1 << 20);
  const waiting = CALL_IDS.filter((callId) => !ended.includes(callId));
  const [cancelled] = waiting;
  service.cancel(cancelled!);
  for (let iterations = 0; clock.runIteration(); iterations++)
    assert.ok(iterations < 10 * REQUESTS, "it comes to an end");
  assert.deepEqual(ended.includes(cancelled!), false);
  assert.equal(ended.length, REQUESTS - 1);
  assert.equal(service.inFlight, 0);
});

test("a large value that waits for a time slice is read from the later state", () => {
  const { clock, ended, replies, service, sink, store } = newRig();
  const refused: string[] = [];
  sink.finish = (_callId, _code, message) => void refused.push(message);
  for (const callId of CALL_IDS) service.range(callId, request(LARGE));
  service.range(98, request({ ...LARGE, revision: store.currentRevision }));
  service.range(99, request(LARGE));
  service.cancel(REQUESTS);
  store.begin();
  store.delete(newSpan(LARGE.key));
  store.compact(store.end());
  while (store.compactStep(1000) === "working");
  while (clock.runIteration());
  assert.deepEqual(ended, [...CALL_IDS.slice(0, -1), 99]);
  assert.equal(decodeRangeResponse(replies.at(-1)!, 0, replies.at(-1)!.length).count, 0);
  assert.deepEqual(refused, ["etcdserver: mvcc: required revision has been compacted"]);
});
