import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../src/base/testing/bytes.ts";
import { MemoryBudget } from "../../src/platform/sched/memory-budget.ts";
import { Scheduler } from "../../src/platform/sched/scheduler.ts";
import type { StoreData } from "../../src/state/mvcc/store/store-data.ts";
import {
  createCompactionRequest,
  createHashKVRequest,
  createPutRequest,
  createRangeRequest,
  createTxnRequest,
  encodeCompactionRequestToBytes,
  encodeHashKVRequestToBytes,
  encodePutRequestToBytes,
  encodeRangeRequestToBytes,
  encodeTxnRequestToBytes,
  type RangeRequest,
} from "../../src/proto/gen/etcdserverpb.ts";
import { methodIdOf } from "../../src/rpc/methods.ts";
import { type ByteSource, type FrontEnd, type CallId, anonymousCaller } from "../../src/rpc/rpc.ts";
import { VirtualClock } from "../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../src/sim/world/disk.ts";
import { SimMember } from "./sim-member.ts";

const READY_LIMIT_MS = 60_000;
const VALUE_BYTES = 10_000;
/**
 * Longest duration of a compaction, in ms. It may wait 30 s for a reader without progress, and some
 * ticks.
 */
const COMPACTION_LIMIT_MS = 60_000;
const COMPACTED = "etcdserver: mvcc: required revision has been compacted";

/** What the client of one call has received so far. */
class Reader {
  readonly bytes: number[] = [];
  source: ByteSource | null = null;
  owedBytes = 0;
  isStream = false;
  end: string | null = null;
}

/** Clients that read only when `take` is called. */
class PullSink implements FrontEnd {
  readonly readers = new Map<CallId, Reader>();
  writable: (callId: CallId) => void = () => {};
  cancel: (callId: CallId) => void = () => {};

  reply(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const reader = this.readers.get(callId)!;
    reader.bytes.push(...bytes.subarray(start, end));
    reader.end = "ok";
  }
  replyFrom(callId: CallId, totalBytes: number, source: ByteSource): void {
    Object.assign(this.readers.get(callId)!, { source, owedBytes: totalBytes });
  }
  send(): boolean {
    throw new Error("not used here");
  }
  sendFrom(callId: CallId, totalBytes: number, source: ByteSource): void {
    Object.assign(this.readers.get(callId)!, { source, owedBytes: totalBytes, isStream: true });
  }
  finish(callId: CallId, _code: number, message: string): void {
    this.readers.get(callId)!.end = message === "" ? "ok" : message;
  }
  isUnderMemoryPressure(): boolean {
    return false;
  }
  metadata(): string | undefined {
    return undefined;
  }

  /**
   * Reads up to `bytesMax` bytes of the reply, directly from its source, as the network side does.
   */
  take(callId: CallId, bytesMax: number): number {
    const reader = this.readers.get(callId)!;
    const { source } = reader;
    if (source === null) return 0;
    const into = new Uint8Array(Math.min(bytesMax, reader.owedBytes));
    const count = source.read(into, 0, into.length);
    if (count < 0) {
      source.release();
      reader.source = null;
      reader.end = source.failure?.message ?? "failed";
      this.cancel(callId);
      return 0;
    }
    for (const byte of into.subarray(0, count)) reader.bytes.push(byte);
    reader.owedBytes -= count;
    if (reader.owedBytes > 0) return count;
    source.release();
    reader.source = null;
    if (reader.isStream) this.writable(callId);
    else reader.end = "ok";
    return count;
  }
}

class World {
  readonly clock = new VirtualClock();
  readonly sink = new PullSink();
  readonly member: SimMember;

  constructor(msPerRead: number, memory?: MemoryBudget) {
    const { clock, sink } = this;
    const disk = new VirtualDisk({ clock, seed: 1 });
    const shared = memory && { resources: { memory, scheduler: new Scheduler(clock) } };
    this.member = new SimMember({ clock, disk, seed: 1, msPerRead, ...shared });
    const { dispatcher } = this.member;
    sink.writable = (callId) => dispatcher.writable(callId);
    sink.cancel = (callId) => dispatcher.cancel(callId);
    assert.ok(clock.runUntil(() => this.member.replica.isReady, READY_LIMIT_MS));
  }

  call(method: string, request: Uint8Array): CallId {
    const callId = this.member.dispatcher.begin(
      this.sink,
      methodIdOf(`etcdserverpb.${method}`),
      anonymousCaller("sim"),
    );
    this.sink.readers.set(callId, new Reader());
    this.member.dispatcher.request(callId, request, 0, request.length);
    return callId;
  }

  reader(callId: CallId): Reader {
    return this.sink.readers.get(callId)!;
  }

  /** Waits until the call has ended or there is something to read. */
  settle(callId: CallId): Reader {
    const reader = this.reader(callId);
    const isSettled = (): boolean => reader.end !== null || reader.source !== null;
    assert.ok(this.clock.runUntil(isSettled, READY_LIMIT_MS));
    return reader;
  }

  put(key: string, valueBytes: number): void {
    const request = { ...createPutRequest(), key: utf8(key), value: new Uint8Array(valueBytes) };
    assert.equal(this.settle(this.call("KV/Put", encodePutRequestToBytes(request))).end, "ok");
  }

  range(method: string, changes: Partial<RangeRequest> = {}): CallId {
    const everything = { key: utf8("a"), rangeEnd: utf8("zz"), serializable: true };
    const request = { ...createRangeRequest(), ...everything, ...changes };
    return this.call(method, encodeRangeRequestToBytes(request));
  }

  /** Writes each key again and starts a physical compaction of everything before. */
  compactAll(keys: number): CallId {
    for (let i = 0; i < keys; i++) this.put(name(i), 1);
    const revision = this.member.replica.store.currentRevision;
    const request = { ...createCompactionRequest(), revision, physical: true };
    return this.call("KV/Compact", encodeCompactionRequestToBytes(request));
  }

  /** Reads the whole reply. */
  drain(callId: CallId): Reader {
    for (;;) {
      const reader = this.settle(callId);
      if (reader.end !== null) return reader;
      this.sink.take(callId, 65_536);
    }
  }
}

const name = (i: number): string => `k${String(i).padStart(6, "0")}`;

/** By default there is no memory to buffer replies, so a compaction has to wait for readers. */
function worldWith(keys: number, memory = new MemoryBudget(Infinity, { replyBuffers: 0 })): World {
  const world = new World(0, memory);
  for (let i = 0; i < keys; i++) world.put(name(i), VALUE_BYTES);
  return world;
}

for (const method of ["KV/Range", "KV/RangeStream"]) {
  test(`${method}: a reader that takes a byte now and then does not hold up compaction`, () => {
    const keys = 60;
    const world = worldWith(keys);
    const { clock, sink } = world;
    const slow = world.range(method);
    const whole = world.drain(world.range(method));
    world.settle(slow);
    sink.take(slow, 1);
    const compaction = world.reader(world.compactAll(keys));
    const startMs = clock.monotonicMs();
    while (compaction.end === null && clock.monotonicMs() - startMs < COMPACTION_LIMIT_MS) {
      clock.runFor(10_000);
      sink.take(slow, 1);
    }
    assert.equal(compaction.end, "ok", "the work of the compaction is done");
    const { replica } = world.member;
    assert.equal(replica.store.finishedCompactRevision, replica.store.currentRevision);
    // The client gets what was prepared before the compaction, and then the error.
    const reader = world.drain(slow);
    assert.equal(reader.end, COMPACTED);
    assert.ok(reader.bytes.length > 0 && reader.bytes.length < whole.bytes.length / 2);
    assert.deepEqual(reader.bytes, whole.bytes.slice(0, reader.bytes.length));
    assert.equal(reader.source, null);
  });

  for (const pauseMs of [0, 60_000]) {
    test(`${method}: a reader paused for ${pauseMs} ms delays no compaction`, () => {
      const memory = new MemoryBudget();
      const world = worldWith(60, memory);
      const slow = world.range(method);
      const whole = world.drain(world.range(method));
      const messageBytes = world.settle(slow).owedBytes;
      world.sink.take(slow, 12_345);
      world.clock.runFor(pauseMs);
      const compaction = world.reader(world.compactAll(60));
      world.clock.runFor(200);
      assert.equal(compaction.end, "ok");
      const account = memory.account("replyBuffers");
      assert.equal(account.usedBytes, messageBytes - 12_345);
      world.sink.take(slow, 777);
      const reader = world.drain(slow);
      assert.equal(reader.end, method === "KV/Range" ? "ok" : COMPACTED);
      assert.ok(Buffer.from(reader.bytes).equals(Buffer.from(whole.bytes.slice(0, messageBytes))));
      assert.equal(account.usedBytes, 0);
    });
  }
}

test("Range: a reader at 100 kB/s is not cut off while a compaction waits", () => {
  const method = "KV/Range";
  const keys = 900;
  const world = worldWith(keys);
  const { clock, sink } = world;
  const steady = world.range(method);
  const whole = world.drain(world.range(method));
  const compaction = world.reader(world.compactAll(keys));
  const reader = world.settle(steady);
  const startMs = clock.monotonicMs();
  while (reader.end === null) {
    clock.runFor(100);
    assert.equal(compaction.end, null, "what the reader still needs is not removed");
    for (let left = 10_000; left > 0 && reader.end === null;) {
      const taken = sink.take(steady, left);
      if (taken === 0) world.settle(steady);
      left -= taken;
    }
  }
  assert.equal(reader.end, "ok");
  assert.ok(clock.monotonicMs() - startMs > 80_000);
  assert.deepEqual(Buffer.from(reader.bytes), Buffer.from(whole.bytes));
  clock.runFor(5000);
  assert.equal(compaction.end, "ok");
});

test("RangeStream: small chunks are no progress, however many are taken", () => {
  const world = new World(0);
  for (let i = 0; i < 3000; i++) world.put(name(i), 1);
  const { clock, sink } = world;
  const slow = world.range("KV/RangeStream");
  world.settle(slow);
  const compaction = world.reader(world.compactAll(20));
  const startMs = clock.monotonicMs();
  while (compaction.end === null && clock.monotonicMs() - startMs < COMPACTION_LIMIT_MS) {
    clock.runFor(20_000);
    sink.take(slow, 65_536);
  }
  assert.equal(compaction.end, "ok");
  assert.equal(world.drain(slow).end, COMPACTED);
});

/**
 * Most records that the server may look at in one event-loop iteration or one read. That takes
 * well below 1 ms.
 */
const VISITS_MAX = 9000;
const ABSENT_KEYS = 30_000;

test("no event-loop iteration passes over all the keys that are absent at the revision", () => {
  const world = new World(0.5);
  const { clock, sink, member } = world;
  const there = ["a", ...Array.from({ length: 29 }, (_, i) => `${name(i * 1000 + 500)}!`), "z"];
  for (const key of there) world.put(key, 1);
  const revision = member.replica.store.currentRevision;
  for (let from = 0; from < ABSENT_KEYS; from += 100) {
    const success = Array.from({ length: 100 }, (_, at) => ({
      request: {
        case: "requestPut" as const,
        value: { ...createPutRequest(), key: utf8(name(from + at)), value: utf8("v") },
      },
    }));
    const request = encodeTxnRequestToBytes({ ...createTxnRequest(), success });
    assert.equal(world.settle(world.call("KV/Txn", request)).end, "ok");
  }
  const { index } = member.replica.store as unknown as StoreData;
  const stateAt = index.stateAt.bind(index);
  let visits = 0;
  index.stateAt = (record, atRevision, out) => {
    visits += 1;
    return stateAt(record, atRevision, out);
  };
  const hash = encodeHashKVRequestToBytes({ ...createHashKVRequest(), revision: 1 });
  const calls: [string, CallId][] = [
    ["hash", world.call("Maintenance/HashKV", hash)],
    ["plain", world.range("KV/Range", { revision })],
    ["keys only", world.range("KV/Range", { revision, keysOnly: true })],
    ["sorted", world.range("KV/Range", { revision, sortOrder: 2, sortTarget: 1 })],
    ["stream", world.range("KV/RangeStream", { revision })],
  ];
  const passed = (what: string): void => {
    assert.ok(visits <= VISITS_MAX, `${what}: ${visits} records`);
    visits = 0;
  };
  for (const [what, callId] of calls) {
    const reader = world.reader(callId);
    while (reader.end === null) {
      passed("before");
      if (reader.source === null) clock.step();
      passed(`${what}, an iteration`);
      // Reads until there is nothing more in this event-loop iteration, as the network side does.
      while (sink.take(callId, 65_536) > 0);
      passed(`${what}, the reads of an iteration`);
    }
    assert.equal(reader.end, "ok", what);
  }
  const texts = calls.slice(1).map(([, callId]) => Buffer.from(world.reader(callId).bytes));
  for (const text of texts) for (const key of there) assert.ok(text.includes(key), key);
});

test("concurrent gets of large values share the memory that saves reading them again", (t) => {
  const world = new World(0, new MemoryBudget(Infinity, { rangeValues: 3 * 2 ** 20 }));
  const value = Uint8Array.from({ length: 600_000 }, (_, i) => i % 251);
  const put = encodePutRequestToBytes({ ...createPutRequest(), key: utf8("a"), value });
  world.settle(world.call("KV/Put", put));
  // Otherwise a single value is sent at once.
  world.sink.isUnderMemoryPressure = () => true;
  const reads = t.mock.method(world.member.replica.store, "readKeyValue");
  const calls = Array.from({ length: 10 }, () => world.range("KV/Range", { rangeEnd: utf8("") }));
  while (calls.some((callId) => world.settle(callId).end === null)) {
    for (const callId of calls) world.sink.take(callId, 8192);
  }
  for (const callId of calls)
    assert.ok(Buffer.from(world.reader(callId).bytes).includes(Buffer.from(value)));
  // A reply has 74 pieces. Each refill of its buffer looks the value up twice.
  assert.ok(reads.mock.callCount() <= 15 * calls.length, `${reads.mock.callCount()} reads`);
});
