import assert from "node:assert/strict";
import { test } from "node:test";
import { ChunkWriter } from "../../../base/chunk-writer.ts";
import { inOneGo } from "../../../base/sliced.ts";
import { newSpan } from "../../../base/span.ts";
import type { KvStore } from "../../mvcc/store/store.ts";
import { openStore } from "../../mvcc/store/kv-store.ts";
import {
  createDeleteRangeRequest,
  createPutRequest,
  createRangeRequest,
  decodeDeleteRangeResponse,
  RangeRequestSortOrder,
} from "../../../proto/gen/etcdserverpb.ts";
import { newKeyState } from "../../mvcc/types.ts";
import { openMemoryBackend } from "../../../storage/testing/memory/memory-backend.ts";
import { RangeReader } from "../range/range-reader.ts";
import { Executor } from "./execute.ts";
import type { TxnPlan } from "./plan.ts";

function storeWith(valueBytes: readonly number[]): KvStore {
  const store = openStore({ backend: openMemoryBackend(), hashSeed: 7 });
  for (const [at, bytes] of valueBytes.entries()) {
    store.begin();
    store.put(newSpan(Uint8Array.of(97, at)), newSpan(new Uint8Array(bytes)), 0n);
    store.end();
  }
  return store;
}

/** Lengths of the earlier values that a deletion of everything yields, `stepKeys` at a time. */
function deletedValues(valueBytes: readonly number[], stepKeys: number): number[] {
  const store = storeWith(valueBytes);
  const executor = new Executor(store, new RangeReader(store), false);
  const request = {
    ...createDeleteRangeRequest(),
    key: Uint8Array.of(0),
    rangeEnd: Uint8Array.of(0),
    prevKv: true,
  };
  const out = new ChunkWriter();
  store.begin();
  while (executor.deleteRange(request, stepKeys, out) > 0);
  store.end();
  return decodeDeleteRangeResponse(Buffer.concat(out.chunks()), 0, out.totalBytes).prevKvs.map(
    ({ value }) => value.length,
  );
}

test("earlier values of any size are all there", () => {
  const sizes = [0, 1, 4080, 4096, 5000, 70_000, 3, 1_500_000, 10];
  for (const size of sizes) assert.deepEqual(deletedValues([size], 1000), [size]);
  assert.deepEqual(deletedValues(sizes, 1000), sizes);
});

test("earlier values of a deletion in steps are all there", () => {
  const sizes = [4000, 90, 70_000, 0, 5000, 4096];
  for (const stepKeys of [1, 2, 4]) assert.deepEqual(deletedValues(sizes, stepKeys), sizes);
});

test("the ranges of one transaction share a limit; one alone may be larger", () => {
  const store = storeWith([600, 600]);
  const executor = new Executor(store, new RangeReader(store), false, 1000);
  const all = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
  const range = { case: "requestRange", value: { ...createRangeRequest(), ...all } } as const;
  const put = {
    case: "requestPut",
    value: { ...createPutRequest(), key: Uint8Array.of(98) },
  } as const;
  const clear = {
    case: "requestDeleteRange",
    value: { ...createDeleteRangeRequest(), ...all, prevKv: true },
  } as const;
  const plan = (...requests: (typeof range | typeof put | typeof clear)[]): TxnPlan => ({
    succeeded: true,
    steps: requests.map((request) => ({ op: { request }, nested: null })),
  });
  const run = (each: TxnPlan): boolean => {
    store.begin();
    const result = executor.run(each, true);
    store.end();
    return result !== "replyTooLarge";
  };
  assert.equal(run(plan(range, put)), true);
  assert.equal(run(plan(range, range)), false);
  assert.equal(run({ succeeded: true, steps: [{ op: null, nested: plan(range) }] }), true);
  assert.equal(run(plan(put, range, clear)), false);
  assert.equal(store.find(newSpan(Uint8Array.of(98)), store.currentRevision, newKeyState()), false);
});

const EVERYTHING = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };

test("a deletion whose reply does not fit in memory stops collecting it, and deletes all", () => {
  const store = storeWith(Array.from({ length: 20 }, () => 300_000));
  const executor = new Executor(store, new RangeReader(store), false);
  const request = { ...createDeleteRangeRequest(), ...EVERYTHING, prevKv: true };
  const run = executor.newRun(true, store.currentRevision, 1_000_000);
  store.begin();
  const { deleted, prevKvs } = inOneGo(executor.delete(request, run));
  store.end();
  assert.equal(run.failure, "replyTooLarge");
  assert.equal(deleted, 20);
  assert.ok(prevKvs.bytes < 2_000_000, `${prevKvs.bytes} bytes were collected`);
});

test("puts stop collecting earlier values that do not fit in memory, and all are written", () => {
  const store = storeWith([600, 600, 600, 600]);
  const executor = new Executor(store, new RangeReader(store), false);
  const steps = [0, 1, 2, 3].map((at) => {
    const value = { ...createPutRequest(), key: Uint8Array.of(97, at), prevKv: true };
    return { op: { request: { case: "requestPut", value } }, nested: null } as const;
  });
  const run = executor.newRun(true, store.currentRevision, 1000);
  store.begin();
  inOneGo(executor.runInSteps({ succeeded: true, steps }, run));
  assert.equal(run.failure, "replyTooLarge");
  assert.ok(run.replyBytes < 1800, `${run.replyBytes} bytes were collected`);
  assert.equal(store.pendingChanges, 4);
});

for (const sortOrder of [RangeRequestSortOrder.NONE, RangeRequestSortOrder.DESCEND]) {
  test(`one range of a transaction must fit in memory, in sort order ${sortOrder}`, () => {
    const store = storeWith(Array.from({ length: 20 }, () => 300_000));
    const executor = new Executor(store, new RangeReader(store), true);
    const value = { ...createRangeRequest(), ...EVERYTHING, sortOrder };
    const op = { request: { case: "requestRange", value } } as const;
    const plan = { succeeded: true, steps: [{ op, nested: null }] };
    const fitting = executor.newRun(true, store.currentRevision, 7_000_000);
    assert.equal(typeof inOneGo(executor.runInSteps(plan, fitting)), "object");
    const tooLarge = executor.newRun(true, store.currentRevision, 1_000_000);
    inOneGo(executor.runInSteps(plan, tooLarge));
    assert.equal(tooLarge.failure, "replyTooLarge");
  });
}

test("keys with large earlier values are deleted a few in a step", () => {
  const store = storeWith(Array.from({ length: 20 }, () => 300_000));
  const executor = new Executor(store, new RangeReader(store), false);
  const all = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0), prevKv: true };
  const out = new ChunkWriter();
  store.begin();
  const run = executor.deleteInSteps({ ...createDeleteRangeRequest(), ...all }, out);
  let count = 0;
  let step = run.next();
  for (; step.done !== true; step = run.next()) count += 1;
  store.end();
  assert.equal(step.value, 20);
  assert.ok(out.totalBytes > 20 * 300_000);
  assert.ok(count >= 10, `${count} steps`);
});

test("single keys with large values are read, and written again, a few in a step", () => {
  const keys = 20;
  const store = storeWith([300_000]);
  const executor = new Executor(store, new RangeReader(store), false);
  const key = Uint8Array.of(97, 0);
  const get = { case: "requestRange", value: { ...createRangeRequest(), key } } as const;
  const again = { ...createPutRequest(), key, ignoreValue: true };
  for (const request of [get, { case: "requestPut", value: again } as const]) {
    const steps = Array.from({ length: keys }, () => ({ op: { request }, nested: null }));
    store.begin();
    const run = executor.runInSteps({ succeeded: true, steps }, executor.newRun(true));
    let count = 0;
    while (run.next().done !== true) count += 1;
    store.end();
    assert.ok(count >= keys, `${count} steps`);
  }
});
