import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../base/span.ts";
import { collectGarbage } from "../../base/testing/collect-garbage.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import { RangeReader } from "../../state/kv/range/range-reader.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import { VIEW_IDLE_MAX_MS } from "../../state/mvcc/store/store.ts";
import {
  createRangeRequest,
  decodeRangeResponse,
  type RangeRequest,
} from "../../proto/gen/etcdserverpb.ts";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import { HeaderWriter } from "../header.ts";
import type { ByteSource, ReplySink, CallId } from "../../rpc/rpc.ts";
import { SILENT_SINK } from "../../rpc/testing/silent-sink.ts";
import { MEMORY_WAIT_MS } from "../memory-waits.ts";
import { RangeService } from "./range-service.ts";
import { OPEN_ACCESS } from "../testing/open-access.ts";

const MIB = 1024 * 1024;
const KEYS = 2000;
const CALLS = 20;

/** A service whose clients read nothing. By default, each clock read uses up a time slice. */
function newRig(memoryBytes?: number, clock: VirtualClock | BusyClock = new BusyClock(5)) {
  const store = openStore({ backend: openMemoryBackend(), hashSeed: 7 });
  store.begin();
  for (let i = 0; i < KEYS; i += 1) {
    store.put(newSpan(Buffer.from(`k${1000 + i}`)), newSpan(new Uint8Array(100)), 0n);
  }
  store.end();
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
    if (clock instanceof BusyClock) while (clock.runIteration());
    else clock.runFor(0);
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

test("a sorted range whose table exceeds the memory limit waits before it reads a key", () => {
  const { ranges, store, unread, errors, settle } = newRig(MIB / 2);
  const newCursor = store.newCursor.bind(store);
  let cursors = 0;
  store.newCursor = () => {
    cursors += 1;
    return newCursor();
  };
  for (let callId = 1; callId <= CALLS; callId += 1) ranges.range(callId, list(1, BY_VALUE));
  settle();
  assert.deepEqual(errors, []);
  assert.ok(ranges.inFlight > 0 && unread.length > 0);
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

test("1,200 waiters of a lock look for their predecessors at once in a small container", () => {
  const capBytes = new MemoryBudget(256 * MIB).capBytes("ranges");
  const { ranges, unread, errors, settle } = newRig(capBytes, new VirtualClock());
  const lastCreated = list(1, { sortTarget: 2, sortOrder: 2, limit: 1, maxCreateRevision: 9 });
  for (let callId = 1; callId <= 1200; callId += 1) ranges.range(callId, lastCreated);
  settle();
  assert.deepEqual(errors, []);
  assert.equal(unread.length, 1200);
});

test("in every order, a limit gives the beginning of the whole list", () => {
  const { ranges, store, unread, settle } = newRig(Infinity, new VirtualClock());
  for (let i = 0; i < 900; i += 1) {
    store.begin();
    const key = Buffer.from(`k${1000 + ((i * i) % 2311)}`);
    store.put(newSpan(key), newSpan(Buffer.from(`value ${i % 13}`)), 0n);
    store.end();
  }
  const asInTxn = (request: RangeRequest) => {
    const out = new ByteWriter();
    new RangeReader(store).write(request, store.currentRevision, out);
    return decodeRangeResponse(out.bytes, 0, out.length);
  };
  const asCall = (request: RangeRequest) => {
    ranges.range(1, request);
    settle();
    const bytes = new Uint8Array(MIB);
    return decodeRangeResponse(bytes, 0, unread.pop()!.read(bytes, 0, MIB));
  };
  const orders = [0, 1, 2, 3, 4].flatMap((sortTarget) => [
    { sortTarget, sortOrder: 1, minModRevision: 3 },
    { sortTarget, sortOrder: 2 },
  ]);
  for (const order of orders) {
    const all = asInTxn(list(1, order)).kvs.map(({ key }) => key.join());
    for (const limit of [1, 33, 300, all.length >> 1, all.length]) {
      const request = list(1, { ...order, limit });
      for (const { kvs, more } of [asInTxn(request), asCall(request)]) {
        assert.deepEqual(
          kvs.map(({ key }) => key.join()),
          all.slice(0, limit),
        );
        assert.equal(more, limit < all.length);
      }
    }
  }
});

for (const [name, sendRequest, fields] of [
  ["ranges", KINDS["ranges"]!, {}],
  ["sorted ranges", KINDS["ranges"]!, BY_VALUE],
  ["filtered ranges", KINDS["ranges"]!, { minModRevision: 1 }],
  ["streams", KINDS["streams"]!, {}],
] as const) {
  test(`${name} wait for memory, until it is free or they are cancelled`, () => {
    const { ranges, memory, unread, errors, settle } = newRig(MIB, new VirtualClock());
    const other = memory.account("ranges");
    other.take(MIB);
    for (let callId = 1; callId <= CALLS; callId += 1) sendRequest(ranges, callId, list(1, fields));
    ranges.cancel(1);
    settle();
    assert.equal(unread.length, 0);
    other.release(MIB);
    let answered = 0;
    for (let tick = 0; tick < CALLS; tick += 1) {
      ranges.tick(0);
      settle();
      assert.ok(memory.usedBytes <= MIB);
      answered += unread.length;
      for (const source of unread.splice(0)) source.release();
    }
    assert.deepEqual(errors, []);
    assert.equal(answered, CALLS - 1);
    for (let callId = 1; callId <= CALLS; callId += 1) ranges.cancel(callId);
    assert.equal(memory.usedBytes, 0);
  });
}

test("the number of waiting ranges and the time of a wait are bounded", () => {
  const clock = new VirtualClock();
  const { ranges, memory, errors, settle } = newRig(MIB, clock);
  memory.account("ranges").take(MIB);
  for (let callId = 1; callId <= 300; callId += 1) ranges.range(callId, list(1));
  assert.equal(ranges.inFlight, 256);
  clock.runFor(MEMORY_WAIT_MS);
  ranges.tick(0);
  settle();
  assert.deepEqual(errors, Array(300).fill(WIRE_ERRORS.tooManyRequests.message));
});
