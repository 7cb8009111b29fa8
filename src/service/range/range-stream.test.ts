import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../base/span.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import {
  createRangeRequest,
  decodeRangeStreamResponse,
  type RangeRequest,
} from "../../proto/gen/etcdserverpb.ts";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { HeaderWriter } from "../header.ts";
import type { ByteSource, ReplySink } from "../../rpc/rpc.ts";
import { SILENT_SINK } from "../../rpc/testing/silent-sink.ts";
import { RangeService } from "./range-service.ts";
import { OPEN_ACCESS } from "../testing/open-access.ts";

const KEYS = 50;
/** A reader takes so much at a time: less than some entries have. */
const PIECE_BYTES = 100;
const SORT_BY_VALUE = 4;

function read(totalBytes: number, source: ByteSource): Uint8Array {
  const bytes = new Uint8Array(totalBytes);
  for (let at = 0; at < totalBytes;) {
    const count = source.read(bytes, at, Math.min(PIECE_BYTES, totalBytes - at));
    assert.ok(count >= 0, "the source has what was promised");
    at += count;
  }
  source.release();
  return bytes;
}

/** All entries of a stream over keys that have leases, their number being the key's. */
function stream(fields: Partial<RangeRequest>): (readonly [key: string, lease: number])[] {
  const store = openStore({ backend: openMemoryBackend(), hashSeed: 7 });
  for (let i = 0; i < KEYS; i++) {
    store.begin();
    const key = newSpan(Buffer.from(`k${10 + i}`.padEnd(3 * i, "_")));
    store.put(key, newSpan(new Uint8Array(300)), BigInt(10 + i));
    store.end();
  }
  const entries: (readonly [string, number])[] = [];
  const take = (bytes: Uint8Array): void => {
    const { rangeResponse } = decodeRangeStreamResponse(bytes, 0, bytes.length);
    for (const { key, value, lease } of rangeResponse!.kvs) {
      assert.equal(value.length, 0);
      entries.push([Buffer.from(key.subarray(0, 3)).toString(), Number(lease)]);
    }
  };
  const clock = new BusyClock(0);
  let isOver = false;
  let isTaken = false;
  const sink: ReplySink = {
    ...SILENT_SINK,
    reply: () => assert.fail("a stream"),
    replyFrom: () => assert.fail("a stream"),
    send: (_callId, bytes, start, end) => {
      take(bytes.slice(start, end));
      return true;
    },
    sendFrom: (_callId, totalBytes, source) => {
      take(read(totalBytes, source));
      isTaken = true;
    },
    finish: (_callId, code) => {
      assert.equal(code, 0);
      isOver = true;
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
  service.rangeStream(1, Object.assign(createRangeRequest(), fields), 1 << 20);
  while (!isOver) {
    clock.runIteration();
    if (isTaken) service.writable(1);
    isTaken = false;
  }
  return entries;
}

const ALL = { key: Buffer.from("k"), rangeEnd: Buffer.from("l"), keysOnly: true };
const ONE = { key: Buffer.from("k10"), keysOnly: true };
const NUMBERS = Array.from({ length: KEYS }, (_, i) => 10 + i);

test("keys without their values keep their leases", () => {
  assert.deepEqual(stream(ONE), [["k10", 10]]);
  assert.deepEqual(
    stream(ALL),
    NUMBERS.map((number) => [`k${number}`, number]),
  );
});

test("keys without values keep their leases when sorted by value, whatever their number", () => {
  assert.deepEqual(stream({ ...ONE, sortTarget: SORT_BY_VALUE }), [["k10", 10]]);
  assert.deepEqual(
    stream({ ...ALL, sortTarget: SORT_BY_VALUE }),
    NUMBERS.map((number) => [`k${number}`, number]),
  );
});
