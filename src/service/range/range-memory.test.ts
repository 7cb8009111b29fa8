import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../base/span.ts";
import { collectGarbage } from "../../base/testing/collect-garbage.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import { VIEW_IDLE_MAX_MS } from "../../state/mvcc/store/store.ts";
import { createRangeRequest, type RangeRequest } from "../../proto/gen/etcdserverpb.ts";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import { HeaderWriter } from "../header.ts";
import type { ByteSource, ReplySink, CallId } from "../../rpc/rpc.ts";
import { SILENT_SINK } from "../../rpc/testing/silent-sink.ts";
import { RangeService } from "./range-service.ts";
import { OPEN_ACCESS } from "../testing/open-access.ts";

const MIB = 1024 * 1024;
const KEYS = 2000;
const CALLS = 20;

/** A service whose clients read nothing. */
function newRig(memoryBytes?: number) {
  const store = openStore({ backend: openMemoryBackend(), hashSeed: 7 });
  store.begin();
  for (let i = 0; i < KEYS; i += 1) {
    store.put(newSpan(Buffer.from(`k${1000 + i}`)), newSpan(new Uint8Array(100)), 0n);
  }
  store.end();
  // Each clock read uses up a time slice, so calls have to wait.
  const clock = new BusyClock(5);
  const unread: ByteSource[] = [];
  const errors: string[] = [];
  const keep = (_callId: CallId, _bytes: number, source: ByteSource) => void unread.push(source);
  const parts: Partial<ReplySink> = {
    replyFrom: keep,
    sendFrom: keep,
    reply() {},
    caller: SILENT_SINK.caller,
    finish: (_callId, _code, message) => void errors.push(message),
  };
  const header = new HeaderWriter({ clusterId: 1n, memberId: 2n, term: () => 2 });
  const memory = new MemoryBudget(Infinity, { ranges: memoryBytes ?? Infinity });
  const sink = parts as ReplySink;
  const scheduler = new Scheduler(clock);
  const ranges = new RangeService(
    { access: OPEN_ACCESS, clock, store, header, scheduler, sink },
    memory,
  );
  const settle = (): void => {
    while (clock.runIteration());
  };
  return { ranges, memory, store, unread, errors, settle };
}

/** All keys, with a range end of `endBytes`. */
function list(endBytes: number, fields: Partial<RangeRequest> = {}): RangeRequest {
  const rangeEnd = new Uint8Array(endBytes).fill(0x6c);
  return { ...createRangeRequest(), key: Uint8Array.of(0x6b), rangeEnd, ...fields };
}

function bufferBytes(): number {
  // Buffers are freed after the collection that finds them dead.
  collectGarbage();
  collectGarbage();
  return process.memoryUsage().arrayBuffers;
}

const KINDS: Record<string, (ranges: RangeService, callId: CallId, request: RangeRequest) => void> =
  {
    ranges: (ranges, callId, request) => ranges.range(callId, request),
    streams: (ranges, callId, request) => ranges.rangeStream(callId, request, MIB),
  };

for (const [name, sendRequest] of Object.entries(KINDS)) {
  test(`stalled ${name} hold their range end once`, () => {
    const { ranges, unread, settle } = newRig();
    const before = bufferBytes();
    for (let callId = 1; callId <= CALLS; callId += 1) sendRequest(ranges, callId, list(MIB));
    settle();
    const heldMib = (bufferBytes() - before) / MIB;
    assert.ok(heldMib < 1.5 * CALLS, `${heldMib.toFixed(0)} MiB for ${CALLS} calls`);
    assert.equal(unread.length, CALLS);
  });
}

for (const [name, sendRequest] of Object.entries(KINDS)) {
  test(`${name} are charged as they come, and refused when memory is short`, () => {
    const { ranges, memory, unread, errors, settle } = newRig(5.5 * MIB);
    for (let callId = 1; callId <= CALLS; callId += 1) sendRequest(ranges, callId, list(MIB));
    assert.deepEqual(errors, Array(CALLS - 5).fill(WIRE_ERRORS.tooManyRequests.message));
    settle();
    assert.equal(unread.length, 5);
    for (const source of unread) source.release();
    for (let callId = 1; callId <= CALLS; callId += 1) ranges.cancel(callId);
    assert.equal(memory.usedBytes, 0);
    assert.equal(ranges.inFlight, 0);
  });

  test(`${name} that nobody reads are given up with all that they hold`, () => {
    const { ranges, memory, unread, settle } = newRig((CALLS + 1) * MIB);
    const before = bufferBytes();
    for (let callId = 1; callId <= CALLS; callId += 1) sendRequest(ranges, callId, list(MIB));
    settle();
    ranges.tick(0);
    ranges.tick(VIEW_IDLE_MAX_MS + 1);
    const heldMib = (bufferBytes() - before) / MIB;
    assert.ok(heldMib < CALLS / 4, `${heldMib.toFixed(0)} MiB for ${CALLS} calls`);
    assert.equal(memory.usedBytes, 0);
    assert.equal(unread[0]!.read(new Uint8Array(10), 0, 10), -1);
    assert.match(unread[0]!.failure!.message, /given up/);
  });
}

const BY_VALUE = { sortTarget: 4, sortOrder: 2 };

test("a sorted range whose table exceeds the memory limit is refused before it reads a key", () => {
  const { ranges, store, unread, errors, settle } = newRig(MIB / 2);
  const newCursor = store.newCursor.bind(store);
  let cursors = 0;
  store.newCursor = () => {
    cursors += 1;
    return newCursor();
  };
  for (let callId = 1; callId <= CALLS; callId += 1) ranges.range(callId, list(1, BY_VALUE));
  settle();
  assert.ok(errors.length > 0 && unread.length > 0);
  assert.equal(cursors, unread.length);
});

test("sorted ranges of few keys are charged for the buffers that they hold", () => {
  const { ranges, memory, unread, settle } = newRig();
  const few = list(0, { ...BY_VALUE, rangeEnd: Buffer.from("k1002") });
  const before = bufferBytes();
  for (let callId = 1; callId <= 500; callId += 1) ranges.range(callId, few);
  settle();
  const heldBytes = bufferBytes() - before;
  assert.ok(heldBytes <= memory.usedBytes, `${heldBytes} held, ${memory.usedBytes} charged`);
  assert.ok(unread.length > 490);
});
