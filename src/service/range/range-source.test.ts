import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../base/span.ts";
import { collectGarbage } from "../../base/testing/collect-garbage.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import {
  createRangeRequest,
  decodeRangeResponse,
  type RangeRequest,
} from "../../proto/gen/etcdserverpb.ts";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { HeaderWriter } from "../header.ts";
import type { ByteSource, ReplySink, CallId } from "../../rpc/rpc.ts";
import { SILENT_SINK } from "../../rpc/testing/silent-sink.ts";
import { RangeService } from "./range-service.ts";
import { OPEN_ACCESS } from "../testing/open-access.ts";

const MIB = 1024 * 1024;
/** Of the largest entry: its key, and its value. */
const HALF = 0.75 * MIB;
/** Bytes read by a client that stalls at the start of an entry. */
const FIRST_BYTES = 100;
const READERS = 80;

function bufferBytes(): number {
  collectGarbage();
  return process.memoryUsage().arrayBuffers;
}

/**
 * Three keys; the second key and its value are as large as a request allows. `msPerRead` passes at
 * each clock read, so that each step can get its own time slice.
 */
function newRig(memory = new MemoryBudget(), msPerRead = 0) {
  const store = openStore({ backend: openMemoryBackend(), hashSeed: 7 });
  const large = Buffer.from(`k2${"x".repeat(HALF)}`);
  const values: [Uint8Array, number][] = [
    [Buffer.from("k1"), 30],
    [large, HALF],
    [Buffer.from("k3"), 300],
  ];
  for (const [key, valueBytes] of values) {
    store.begin();
    store.put(newSpan(key), newSpan(new Uint8Array(valueBytes).fill(valueBytes % 251)), 9n);
    store.end();
  }
  const clock = new BusyClock(msPerRead);
  const replies = new Map<CallId, { readonly totalBytes: number; readonly source: ByteSource }>();
  const refused: string[] = [];
  const sink: ReplySink = {
    ...SILENT_SINK,
    reply: () => assert.fail("a large range"),
    replyFrom: (callId, totalBytes, source) => void replies.set(callId, { totalBytes, source }),
    send: () => assert.fail("no stream"),
    sendFrom: () => assert.fail("no stream"),
    finish: (_callId, _code, message) => void refused.push(message),
    isUnderMemoryPressure: () => false,
    metadata: () => undefined,
  };
  const header = new HeaderWriter({ clusterId: 1n, memberId: 2n, term: () => 2 });
  const scheduler = new Scheduler(clock);
  const service = new RangeService(
    { access: OPEN_ACCESS, clock, store, header, scheduler, sink },
    memory,
  );
  const sendRequest = (callId: CallId, fields: Partial<RangeRequest>) => {
    const all = { key: Buffer.from("k"), rangeEnd: Buffer.from("l") };
    service.range(callId, Object.assign(createRangeRequest(), all, fields));
    while (clock.runIteration()) onIteration();
    return replies.get(callId)!;
  };
  let onIteration = (): void => undefined;
  const afterEachIteration = (callback: () => void): void => void (onIteration = callback);
  return { sendRequest, refused, service, store, afterEachIteration };
}

const WITH_VALUES = ["k1 2 30 9", `k2 ${HALF + 2} ${HALF} 9`, "k3 2 300 9"];
const keysWith = (lease: number): string[] =>
  [`k1 2 0`, `k2 ${HALF + 2} 0`, `k3 2 0`].map((text) => `${text} ${lease}`);
/** Each row: the request, then the expected keys, key lengths, value lengths and leases. */
const KINDS: readonly [string, Partial<RangeRequest>, readonly string[]][] = [
  ["plain", {}, WITH_VALUES],
  ["keys only", { keysOnly: true }, keysWith(9)],
  ["sorted", { sortTarget: 1, sortOrder: 2 }, WITH_VALUES],
  ["keys only, sorted by value", { keysOnly: true, sortTarget: 4, sortOrder: 1 }, keysWith(9)],
];

for (const [name, fields, expected] of KINDS) {
  test(`${name}: a client that stalls in a large entry holds none of it, and may go on`, () => {
    const { sendRequest } = newRig();
    const before = bufferBytes();
    const pieces = new Uint8Array(FIRST_BYTES);
    const readers = Array.from({ length: READERS }, (_, i) => sendRequest(i + 1, fields));
    for (const { source } of readers) {
      assert.equal(source.read(pieces, 0, FIRST_BYTES), FIRST_BYTES);
    }
    const held = bufferBytes() - before;
    assert.ok(held < 60 * MIB, `${Math.round(held / MIB)} MiB for ${READERS} readers`);

    const texts = [0, READERS - 1].map((at) => {
      const { totalBytes, source } = readers[at]!;
      const bytes = new Uint8Array(totalBytes);
      bytes.set(pieces);
      for (let to = FIRST_BYTES; to < totalBytes;) {
        const count = source.read(bytes, to, Math.min(16_384, totalBytes - to));
        assert.ok(count > 0, "the source has what was promised");
        to += count;
      }
      return bytes;
    });
    for (const { source } of readers) source.release();
    for (const bytes of texts) {
      const { kvs } = decodeRangeResponse(bytes, 0, bytes.length);
      const found = kvs.map(({ key, value, lease }) => {
        const begin = Buffer.from(key.subarray(0, 2)).toString();
        return `${begin} ${key.length} ${value.length} ${lease}`;
      });
      assert.deepEqual(found.sort(), expected);
    }
  });
}

test("stalled clients do not block the ranges of others indefinitely", () => {
  const { sendRequest, refused, service } = newRig(new MemoryBudget(Infinity, { ranges: 100_000 }));
  const stopped = Array.from({ length: 50 }, (_, i) => sendRequest(i + 1, {})).filter(Boolean);
  assert.ok(stopped.length >= 10 && stopped.length <= 25, `${stopped.length} were taken`);
  assert.equal(refused.length + service.inFlight, 50 - stopped.length);
  assert.match(refused[0]!, /too many requests/);
  const into = new Uint8Array(1);
  for (let nowMs = 0; nowMs < 60_000; nowMs += 1000) {
    service.tick(nowMs);
    for (const { source } of stopped) source.read(into, 0, 1);
  }
  for (const { source } of stopped) {
    assert.equal(source.read(into, 0, 1), -1);
    assert.match(source.failure?.message ?? "", /nobody read it for 30 s/);
  }
  assert.ok(sendRequest(99, {}) !== undefined, "there is capacity");
});

for (const [name, fields] of KINDS.slice(2)) {
  test(`${name}, without values: large ones are read a few at a time`, () => {
    const { sendRequest, store, afterEachIteration } = newRig(undefined, 1);
    for (let key = 0; key < 100; key += 1) {
      store.begin();
      store.put(newSpan(Buffer.from(`k${10 + key}`)), newSpan(new Uint8Array(100_000)), 0n);
      store.end();
    }
    let readBytes = 0;
    let mostBytes = 0;
    const readKeyValue = store.readKeyValue.bind(store);
    store.readKeyValue = (state, out) => {
      // An entry larger than a frame takes a different code path.
      if (state.sizeBytes < MIB) readBytes += state.sizeBytes;
      return readKeyValue(state, out);
    };
    const measure = (): void => {
      mostBytes = Math.max(mostBytes, readBytes);
      readBytes = 0;
    };
    afterEachIteration(measure);
    const { totalBytes, source } = sendRequest(1, { ...fields, keysOnly: true, sortOrder: 1 });
    const bytes = new Uint8Array(totalBytes);
    for (let to = 0; to < totalBytes;) {
      const count = source.read(bytes, to, Math.min(16_384, totalBytes - to));
      assert.ok(count >= 0, "the source has what was promised");
      to += count;
      measure();
    }
    source.release();
    assert.equal(decodeRangeResponse(bytes, 0, totalBytes).kvs.length, 103);
    assert.ok(mostBytes < 4 * MIB, `${mostBytes} bytes in one time slice`);
  });
}

test("keys only: leases of every size are returned, and large values are read in steps", () => {
  const { sendRequest, store } = newRig();
  const leases = Array.from({ length: 600 }, (_, at) =>
    at < 300 ? 0n : BigInt.asIntN(64, 1n << BigInt(at % 65)),
  );
  for (const [at, lease] of leases.entries()) {
    store.begin();
    store.put(newSpan(Buffer.from(`m${1000 + at}`)), newSpan(Buffer.alloc(20_000, 0xff)), lease);
    store.end();
  }
  const range = { key: Buffer.from("m"), rangeEnd: Buffer.from("n"), keysOnly: true };
  const { totalBytes, source } = sendRequest(1, range);
  const bytes = new Uint8Array(totalBytes);
  let reads = 0;
  for (let to = 0; to < totalBytes; reads++) {
    const count = source.read(bytes, to, totalBytes - to);
    assert.ok(count >= 0, "the source has what was promised");
    to += count;
  }
  source.release();
  assert.deepEqual(
    decodeRangeResponse(bytes, 0, totalBytes).kvs.map(({ lease }) => lease),
    leases,
  );
  assert.ok(reads > 10, `${reads} reads`);
});
