import assert from "node:assert/strict";
import { utf8 } from "../../base/testing/bytes.ts";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import { mock, test } from "node:test";
import { newSpan } from "../../base/span.ts";
import { type MemoryAccount, MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { RangeReader } from "../../state/kv/range/range-reader.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import {
  createCompare,
  createRangeRequest,
  createTxnRequest,
  decodeTxnResponse,
  type RangeRequest,
  type TxnRequest,
  type TxnResponse,
} from "../../proto/gen/etcdserverpb.ts";
import type { Backend } from "../../storage/backend/backend.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { HeaderWriter } from "../header.ts";
import type { ReplySink } from "../../rpc/rpc.ts";
import { SILENT_SINK } from "../../rpc/testing/silent-sink.ts";
import { MEMORY_WAIT_MS } from "../memory-waits.ts";
import { UnreadReplies } from "../unread-replies.ts";
import { LargeReplies } from "./large-replies.ts";
import { ReadTxns } from "./read-txns.ts";
import { OPEN_ACCESS } from "../testing/open-access.ts";

const KEYS = 3000;
const MIB = 1024 * 1024;

interface Rig {
  readonly clock: BusyClock;
  readonly backend: Backend;
  readonly txns: ReadTxns;
  readonly memory: MemoryAccount;
  readonly replies: Map<number, TxnResponse>;
  readonly failures: Map<number, string>;
  put(key: string, value: string): void;
  /** Compacts everything that no view protects. */
  compact(revision: number): void;
}

function newRig(capBytes = 256 * MIB, clock = new BusyClock(0.5)): Rig {
  const backend = openMemoryBackend();
  const store = openStore({ backend, hashSeed: 7 });
  const replies = new Map<number, TxnResponse>();
  const failures = new Map<number, string>();
  const sink: ReplySink = {
    ...SILENT_SINK,
    reply: (callId, bytes, start, end) => {
      replies.set(callId, decodeTxnResponse(bytes.slice(start, end), 0, end - start));
    },
    replyFrom: (callId, totalBytes, source) => {
      const bytes = new Uint8Array(totalBytes);
      for (let at = 0; at < totalBytes;) {
        const count = source.read(bytes, at, Math.min(1000, totalBytes - at));
        assert.ok(count > 0);
        at += count;
      }
      source.release();
      replies.set(callId, decodeTxnResponse(bytes, 0, totalBytes));
    },
    send: () => true,
    sendFrom: () => assert.fail(),
    finish: (callId, _code, message) => void failures.set(callId, message),
    isUnderMemoryPressure: () => false,
    metadata: () => undefined,
  };
  const scheduler = new Scheduler(clock);
  const memory = new MemoryBudget(Infinity, { replies: capBytes }).account("replies");
  const txns = new ReadTxns({
    access: OPEN_ACCESS,
    clock,
    store,
    leases: { has: () => false },
    scheduler,
    memory,
    header: new HeaderWriter({ clusterId: 1n, memberId: 2n, term: () => 2 }),
    sink,
    replies: new LargeReplies({ scheduler, memory, unread: new UnreadReplies(memory), sink }),
  });
  const put = (key: string, value: string): void => {
    store.begin();
    store.put(newSpan(utf8(key)), newSpan(utf8(value)), 0n);
    store.end();
  };
  for (let i = 0; i < KEYS; i += 1) put(`k${10_000 + i}`, `old ${(i * 7919) % KEYS}`);
  const compact = (revision: number): void => {
    store.compact(revision);
    while (store.compactStep(1000) === "working");
  };
  return { clock, backend, memory, txns, replies, failures, put, compact };
}

const ALL = { key: utf8("k"), rangeEnd: utf8("l") };

function rangesOf(...ranges: Partial<RangeRequest>[]): TxnRequest {
  const success = ranges.map((fields) => ({
    request: { case: "requestRange" as const, value: { ...createRangeRequest(), ...fields } },
  }));
  return { ...createTxnRequest(), success };
}

/** What each range of the reply found. */
function found(reply: TxnResponse): string[][] {
  return reply.responses.map(({ response }) => {
    assert.ok(response?.case === "responseRange");
    const { kvs, count } = response.value;
    return [String(count), ...kvs.map(({ value }) => Buffer.from(value).toString())];
  });
}

const LONG = rangesOf(
  { ...ALL, countOnly: true },
  { ...ALL, sortTarget: 4, sortOrder: 2, limit: 2 },
  ALL,
  { ...ALL, minModRevision: KEYS, keysOnly: true },
  { ...ALL, revision: 11, limit: 3 },
  { key: utf8("k10000") },
);

test("a long transaction runs in time slices at one revision, without blocking other work", () => {
  const rig = newRig();
  const { clock, txns, replies } = rig;
  const every = { ...createCompare(), ...ALL, target: 0, result: 0 };
  const targetUnion = { case: "version" as const, value: 1 };
  const request = {
    ...LONG,
    compare: [
      { ...every, targetUnion },
      { ...every, targetUnion },
    ],
  };
  txns.start(1, request, 100, () => request);
  assert.equal(replies.size, 0, "not in the time slice in which it came");
  for (let iterations = 0; replies.size + rig.failures.size === 0; iterations += 1) {
    assert.ok(iterations < 1000, "it comes to an end");
    // Change keys both behind and ahead of the transaction, and compact.
    rig.put(`k${10_000 + iterations}`, "new");
    rig.put(`k${10_000 + KEYS - 1 - iterations}`, "new");
    if (iterations >= 10) rig.compact(KEYS);
    const before = clock.readCount;
    clock.runIteration();
    assert.ok(clock.readCount - before <= 8, "a time slice holds a few steps");
  }
  assert.deepEqual([...rig.failures], []);
  const reply = replies.get(1)!;
  const [count, sorted, all, filtered, older, single] = found(reply) as string[][];
  assert.equal(reply.header?.revision, KEYS + 1);
  assert.equal(reply.succeeded, true);
  assert.deepEqual(count, [String(KEYS)]);
  assert.deepEqual(sorted, [String(KEYS), "old 999", "old 998"]);
  assert.equal(all!.length, KEYS + 1);
  assert.ok(!all!.includes("new"));
  assert.equal(filtered!.length, 3, "two keys at the last two revisions");
  assert.deepEqual(older, ["10", "old 0", "old 1919", "old 838"]);
  assert.deepEqual(single, ["1", "old 0"]);
  assert.equal(txns.inFlight, 0);
});

test("transactions share time slices; cancelled ones get no reply; single keys do not wait", () => {
  const { clock, txns, replies, failures } = newRig();
  for (let callId = 1; callId <= 9; callId += 1) txns.start(callId, LONG, 100, () => LONG);
  txns.cancel(7);
  const single = rangesOf({ key: utf8("k10003") });
  txns.start(30, single, 10, () => assert.fail("needs no copy"));
  assert.ok(replies.has(30));
  while (clock.runIteration());
  assert.equal(replies.size, 9);
  assert.ok(!replies.has(7));
  assert.equal(failures.size, 0);
  assert.equal(txns.inFlight, 0);
});

test("many single keys wait for a time slice, as ranges do", () => {
  const { clock, txns, replies, put } = newRig();
  put("large", "x".repeat(1_000_000));
  const many = rangesOf(...Array.from({ length: 100 }, () => ({ key: utf8("large") })));
  txns.start(1, many, 2000, () => many);
  assert.equal(txns.inFlight, 1, "100 MB are not read at once");
  for (let iterations = 1; txns.inFlight > 0; iterations += 1) {
    assert.ok(iterations < 1000, "it comes to an end");
    const before = clock.readCount;
    clock.runIteration();
    assert.ok(clock.readCount - before <= 8, "a time slice holds a few steps");
  }
  assert.equal(replies.get(1)?.responses.length, 100);
});

test("many compares wait for a time slice", () => {
  const { clock, txns, replies, put } = newRig();
  put("large", "x".repeat(1_000_000));
  const isLess = { ...createCompare(), key: utf8("large"), result: 2, target: 3 };
  const targetUnion = { case: "value" as const, value: utf8("y") };
  const compare = Array.from({ length: 100 }, () => ({ ...isLess, targetUnion }));
  const many = { ...rangesOf({ key: utf8("k10000") }), compare };
  txns.start(1, many, 2000, () => many);
  assert.equal(txns.inFlight, 1, "100 MB are not read at once");
  while (clock.runIteration());
  assert.equal(replies.get(1)?.succeeded, true);
});

test("transactions that each read one large value share time slices", () => {
  const key = utf8("large");
  const targetUnion = { case: "value" as const, value: utf8("y") };
  const compare = [{ ...createCompare(), key, result: 2, target: 3, targetUnion }];
  const kinds = [
    rangesOf({ key }),
    { ...rangesOf(), compare },
    rangesOf({ key: utf8("was large"), revision: KEYS + 3 }),
    rangesOf({ key, rangeEnd: utf8("m") }),
  ];
  for (const request of kinds) {
    const { clock, txns, replies, put, backend } = newRig();
    put("large", "x".repeat(300_000));
    put("was large", "x".repeat(300_000));
    put("was large", "x");
    const reads = [mock.method(backend, "getChange"), mock.method(backend, "getChanges")];
    for (let callId = 1; callId <= 50; callId += 1) txns.start(callId, request, 20, () => request);
    const atOnce = reads.reduce((sum, { mock }) => sum + mock.callCount(), 0);
    assert.ok(atOnce <= 3, `${atOnce} values read at once`);
    while (clock.runIteration());
    assert.equal(replies.size, 50);
  }
});

test("errors that depend on the store's state are reported", () => {
  const { clock, txns, failures, compact } = newRig();
  txns.start(1, rangesOf({ ...ALL, revision: KEYS + 2 }), 10, () =>
    rangesOf({ ...ALL, revision: KEYS + 2 }),
  );
  compact(KEYS);
  txns.start(2, rangesOf({ ...ALL, revision: 5 }), 10, () => rangesOf({ ...ALL, revision: 5 }));
  while (clock.runIteration());
  assert.match(failures.get(1) ?? "", /future revision/);
  assert.match(failures.get(2) ?? "", /compacted/);
});

test("what a transaction has read is counted before the next transaction runs", () => {
  const { clock, memory, txns } = newRig();
  const request = rangesOf(ALL);
  for (let callId = 1; callId <= 200; callId++) txns.start(callId, request, 100, () => request);
  const { usedBytes } = memory;
  const reads = mock.method(RangeReader.prototype, "writeInSteps");
  while (reads.mock.callCount() < 100) clock.runIteration();
  reads.mock.restore();
  assert.ok(memory.usedBytes - usedBytes > 100 * 4096, `${memory.usedBytes - usedBytes} bytes`);
});

test("a burst of transactions that needs several times the account is answered", () => {
  const { clock, memory, txns, replies, failures } = newRig(MIB / 4, new BusyClock(0.1));
  const request = rangesOf(ALL);
  for (let callId = 1; callId <= 20; callId++) txns.start(callId, request, 100, () => request);
  while (clock.step()) assert.ok(memory.usedBytes <= memory.capBytes);
  assert.deepEqual([...failures], []);
  assert.equal(replies.size, 20);
  assert.equal(memory.usedBytes, 0);
});

test("a transaction that has waited for memory is authorized again, and reads new data", () => {
  const { clock, memory, txns, replies, failures, put } = newRig(MIB, new BusyClock(0.5));
  const request = rangesOf({ key: utf8("k10000") });
  let denial: "permissionDenied" | null = null;
  const open = mock.fn(() => rangesOf(ALL));
  txns.startNested(1, open, 100, function* () {
    const verdict = denial;
    yield;
    return verdict;
  });
  memory.take(MIB);
  txns.start(2, request, 100, () => request);
  txns.start(3, request, 100, () => request);
  txns.cancel(3);
  clock.runFor(100);
  put("k10000", "new");
  denial = "permissionDenied";
  memory.release(MIB);
  clock.runFor(100);
  assert.deepEqual([...failures], [[1, "etcdserver: permission denied"]]);
  assert.equal(open.mock.callCount(), 2, "each attempt has its own request");
  assert.deepEqual([...replies.values()].map(found), [[["1", "new"]]]);
});

test("the bytes of waiting transactions and the time of a wait are bounded", () => {
  const { clock, memory, txns, failures } = newRig(MIB, new BusyClock());
  memory.take(MIB);
  for (const first of [1, 11]) {
    for (let at = 0; at < 5; at++) txns.start(first + at, LONG, 100_000, () => LONG);
    assert.equal(txns.inFlight, 2);
    clock.runFor(MEMORY_WAIT_MS);
  }
  assert.deepEqual([...failures.values()], Array(10).fill("etcdserver: too many requests"));
});
