import assert from "node:assert/strict";
import { test } from "node:test";
import { NodeClock } from "../../platform/node/clock.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { CallTable } from "../../rpc/call-table.ts";
import { methodIdOf, METHODS } from "../../rpc/methods.ts";
import { anonymousCaller, type ByteSource, Code, type FrontEnd } from "../../rpc/rpc.ts";
import { ResponseQueue, ResponseQueues } from "./response-queue.ts";

const MIB = 1024 * 1024;

test("a shared message counts once; over the limit, the slowest call ends and frees it", () => {
  const memory = new MemoryBudget(Infinity, { replies: 3 * MIB }).account("replies");
  const calls = new CallTable(new NodeClock());
  const responseQueues = new ResponseQueues(calls, memory);
  const sources: ByteSource[] = [];
  const frontEnd = { sendFrom: (_id, _bytes, source) => void sources.push(source) } as FrontEnd;
  const canceled: string[] = [];
  const [slow, other] = ["slow", "other"].map((name) => {
    const watch = METHODS[methodIdOf("etcdserverpb.Watch/Watch")]!;
    const callId = calls.begin(frontEnd, watch, anonymousCaller(name));
    calls.find(callId)!.handler = { cancel: () => canceled.push(name) };
    return new ResponseQueue(responseQueues, callId);
  }) as [ResponseQueue, ResponseQueue];
  const shared = new Uint8Array(2 * MIB);
  slow.push([shared]);
  other.push([shared]);
  assert.deepEqual(canceled, []);
  slow.push([new Uint8Array(2 * MIB)]);
  assert.deepEqual(canceled, ["slow"]);
  assert.equal(sources[0]!.read(new Uint8Array(1), 0, 1), -1);
  assert.equal(sources[0]!.failure?.code, Code.unavailable);
  assert.equal(sources[1]!.read(new Uint8Array(1), 0, 1), 1);
  sources[1]!.release();
  assert.equal(memory.usedBytes, 0);
});
