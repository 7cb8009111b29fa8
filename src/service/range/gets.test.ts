import { anonymousCaller } from "../../rpc/rpc.ts";
import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../base/span.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import type { StoreData } from "../../state/mvcc/store/store-data.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import { decodeRangeRequest } from "../../proto/gen/etcdserverpb.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import { HeaderWriter } from "../header.ts";
import type { ReplySink, CallId } from "../../rpc/rpc.ts";
import { Gets, kindOfGet } from "./gets.ts";
import { RangeService } from "./range-service.ts";
import { OPEN_ACCESS } from "../testing/open-access.ts";

const STOPPED = WIRE_ERRORS.stopped.message;
const keyOf = (i: number) => Buffer.from(`k${i}`);
const requestOf = (i: number) => Uint8Array.of(0x0a, keyOf(i).length, ...keyOf(i));

/** Keys 0 to 99, whose hashes collide; some are large, some deleted. */
function newRig() {
  const backend = openMemoryBackend();
  const store = openStore({ backend, hashSeed: 7 });
  (store as unknown as StoreData).index.hashOf = ({ bytes, end }) => bytes[end - 1];
  for (let i = 0; i < 100; i++) {
    store.begin();
    store.put(newSpan(keyOf(i)), newSpan(Buffer.alloc(i * 50, i)), 0n);
    if (i % 9 === 8) store.delete(newSpan(keyOf(i - 1)));
    store.end();
  }
  const answers: [CallId, string][] = [];
  const sink: Partial<ReplySink> = {
    reply: (callId, bytes, start, end) => {
      answers.push([callId, Buffer.from(bytes.subarray(start, end)).toString("hex")]);
    },
    finish: (callId, _code, message) => void answers.push([callId, message]),
    caller: () => anonymousCaller(""),
    isUnderMemoryPressure: () => false,
  };
  const clock = new VirtualClock();
  const header = new HeaderWriter({ clusterId: 1n, memberId: 2n, term: () => 2 });
  const context = {
    access: OPEN_ACCESS,
    clock,
    store,
    header,
    scheduler: new Scheduler(clock),
    sink: sink as ReplySink,
  };
  const ranges = new RangeService(context, new MemoryBudget());
  return { answers, clock, ranges, gets: new Gets(context, ranges) };
}

test("gets in batches are answered byte for byte as single ranges are", () => {
  const { answers, clock, gets, ranges } = newRig();
  for (const count of [150, 1, 64, 65]) {
    const requests = Array.from({ length: count }, (_, i) => requestOf((i * 7) % 120));
    requests.forEach((bytes, i) => ranges.range(i, decodeRangeRequest(bytes, 0, bytes.length)));
    const expected = answers.splice(0);
    for (const [i, bytes] of requests.entries()) {
      gets.add(i, bytes, 0);
      bytes.fill(0);
    }
    clock.runUntilIdle();
    assert.deepEqual(answers.splice(0), expected);
  }
});

test("only the usual encodings of a key alone count as gets", () => {
  const kindOf = (hex: string) =>
    kindOfGet(Buffer.from(`ff${hex}01`, "hex"), 1, 1 + hex.length / 2);
  assert.equal(kindOf("0a0161"), "linearizable");
  assert.equal(kindOf("0a01613801"), "serializable");
  const tails = ["38", "3800", "38013800", "4001", "0a0162", "120162"].map((hex) => `0a0161${hex}`);
  for (const hex of ["", "0a003801", "0a0261", "120161", `0a8001${"61".repeat(127)}`, ...tails]) {
    assert.equal(kindOf(hex), null, hex);
  }
});

test("a stop refuses the gets that wait, once", () => {
  const { answers, clock, gets } = newRig();
  gets.add(5, requestOf(1), 0);
  gets.stop();
  clock.runUntilIdle();
  assert.deepEqual(answers, [[5, STOPPED]]);
});
