import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../base/span.ts";
import { collectGarbage } from "../base/testing/collect-garbage.ts";
import { MemoryBudget } from "../platform/sched/memory-budget.ts";
import { Scheduler } from "../platform/sched/scheduler.ts";
import { openStore } from "../state/mvcc/store/kv-store.ts";
import { createRangeRequest, createTxnRequest } from "../proto/gen/etcdserverpb.ts";
import type { RangeRequest } from "../proto/gen/etcdserverpb.ts";
import { BusyClock } from "../sim/world/busy-clock.ts";
import { openMemoryBackend } from "../storage/testing/memory/memory-backend.ts";
import { HeaderWriter } from "./header.ts";
import { LargeReplies } from "./kv/large-replies.ts";
import { ReadTxns } from "./kv/read-txns.ts";
import { RangeService } from "./range/range-service.ts";
import type { ReplySink, CallId } from "../rpc/rpc.ts";
import { SILENT_SINK } from "../rpc/testing/silent-sink.ts";
import { UnreadReplies } from "./unread-replies.ts";
import { OPEN_ACCESS } from "./testing/open-access.ts";

const MIB = 1024 * 1024;
const CALLS = 60;

function newRig() {
  const store = openStore({ backend: openMemoryBackend(), hashSeed: 7 });
  store.begin();
  store.put(newSpan(Buffer.from("k")), newSpan(Buffer.from("v")), 0n);
  store.end();
  // Each clock read uses up a time slice, so calls have to wait.
  const clock = new BusyClock(5);
  const quiet: Partial<ReplySink> = { reply() {}, send: () => true, finish() {} };
  const sink = { ...quiet, caller: SILENT_SINK.caller } as ReplySink;
  const header = new HeaderWriter({ clusterId: 1n, memberId: 2n, term: () => 2 });
  const context = {
    access: OPEN_ACCESS,
    clock,
    store,
    header,
    scheduler: new Scheduler(clock),
    sink,
  };
  const memory = new MemoryBudget().account("replies");
  const replies = new LargeReplies({ ...context, memory, unread: new UnreadReplies(memory) });
  const txns = new ReadTxns({ ...context, memory, replies, leases: { has: () => false } });
  return { clock, ranges: new RangeService(context, new MemoryBudget()), txns };
}

function large(fields: Partial<RangeRequest> = {}): RangeRequest {
  const rangeEnd = Buffer.alloc(MIB, "l");
  return { ...createRangeRequest(), key: Buffer.from("k"), rangeEnd, ...fields };
}

const KINDS: Record<string, (rig: ReturnType<typeof newRig>, callId: CallId) => void> = {
  ranges: ({ ranges }, callId) => ranges.range(callId, large()),
  streams: ({ ranges }, callId) => ranges.rangeStream(callId, large(), MIB),
  "sorted streams": ({ ranges }, callId) =>
    ranges.rangeStream(callId, large({ sortTarget: 1 }), MIB),
  transactions: ({ txns }, callId) => {
    const op = { request: { case: "requestRange" as const, value: large() } };
    const request = { ...createTxnRequest(), success: [op, op] };
    txns.start(callId, request, MIB, () => request);
  },
};

function bufferBytes(): number {
  // Buffers are freed after the collection that finds them dead.
  collectGarbage();
  collectGarbage();
  return process.memoryUsage().arrayBuffers;
}

for (const [name, sendRequest] of Object.entries(KINDS)) {
  test(`${name} that are cancelled while they wait for a time slice hold no memory`, () => {
    const rig = newRig();
    const before = bufferBytes();
    for (let callId = 1; callId <= CALLS; callId += 1) sendRequest(rig, callId);
    assert.ok(rig.ranges.inFlight + rig.txns.inFlight >= CALLS - 1, "they wait");
    for (let callId = 1; callId <= CALLS; callId += 1) {
      rig.ranges.cancel(callId);
      rig.txns.cancel(callId);
    }
    const heldMib = (bufferBytes() - before) / MIB;
    assert.ok(heldMib < CALLS / 4, `${heldMib.toFixed(0)} MiB for ${CALLS} dead calls`);
    while (rig.clock.runIteration());
  });
}
