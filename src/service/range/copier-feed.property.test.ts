import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../base/testing/fast-check.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import { newSpan } from "../../base/span.ts";
import { utf8 } from "../../base/testing/bytes.ts";
import { FULL_TIER } from "../../base/testing/tier.ts";
import { DiskWait } from "../../platform/disk-reads.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { RangeReader, TAG_KVS } from "../../state/kv/range/range-reader.ts";
import { allKeys, openStore } from "../../state/mvcc/store/kv-store.ts";
import { JOBS_MAX, OVERDUE_MS } from "../../storage/bolt/copy/value-copies.ts";
import { ChecksummedDatabase } from "../../storage/testing/checksummed-database.ts";
import { ManualCopier } from "../../storage/testing/manual-copier.ts";
import { BATCH_BYTES, BATCHES_MAX, withCopier } from "./copier-feed.ts";
import { CursorFeed, RangeSource } from "./range-source.ts";

const NOTHING = new Uint8Array(0);

/** Runs of keys, as [count, value bytes]. Keys of size 0 are created only after the list. */
function storeOf(...runs: [number, number][]) {
  const database = new ChecksummedDatabase(1);
  const backend = database.open();
  const { disk, clock } = database;
  const store = openStore({ backend, hashSeed: 1 });
  const sizes = runs.flatMap(([count, size]) => Array.from({ length: count }, () => size));
  const put = (key: number, size: number): void => {
    store.begin();
    store.put(newSpan(utf8(`${10_000 + key}`)), newSpan(Buffer.alloc(size, `${key},`)), 0n);
    store.end();
  };
  for (const [key, size] of sizes.entries()) if (size > 0) put(key, size);
  const revision = store.currentRevision;
  const reader = new RangeReader(store);
  for (const [key, size] of sizes.entries()) if (size === 0) put(key, size);
  backend.commit();
  clock.runUntil(() => backend.isIdle, 1000);
  const list = (kvs: number) => {
    const cursor = store.newCursor();
    const out = new ByteWriter();
    cursor.open(allKeys(), revision);
    for (let n = 0; n < kvs && cursor.next(); n += 1)
      reader.writeEntry(cursor, TAG_KVS, false, out);
    cursor.open(allKeys(), revision);
    const source = new RangeSource({
      store,
      view: { taken() {}, close() {} },
      feed: withCopier(store, new CursorFeed(cursor, reader, false), kvs, out.length),
      kvs,
      head: NOTHING,
      tail: NOTHING,
      keptEntries: new MemoryBudget(2 ** 30).account("replyBuffers"),
      nowMs: () => 0,
      onRelease() {},
    });
    return { source, cursor, wanted: out.bytes.subarray(0, out.length) };
  };
  return { store, clock, reader, put, list, copier: new ManualCopier(disk) };
}

test(
  "a list has the same bytes however the copier, the reader and writes take turns",
  FULL_TIER,
  async () => {
    const { store, clock, copier, put, list } = storeOf(
      [100, 4000],
      [2, 70_000],
      [300, 5],
      [2500, 0],
      [6, 60_000],
      [1, 200_000],
      [92, 5000],
    );
    const event = fc.constantFrom("none", "job", "job", "overdue", "put", "blocking");
    const steps = fc.array(fc.tuple(event, fc.integer({ min: 1000, max: 40_000 })), {
      minLength: 1,
    });
    const limit = fc.constantFrom(99, 101, 102, 402, 409, 500);
    const property = fc.property(limit, steps, (kvs, plan) => {
      const { source, cursor, wanted } = list(kvs);
      const got = Buffer.alloc(wanted.length);
      for (let at = 0, turn = 0; at < got.length; turn += 1) {
        const [what, bytes] = plan[turn % plan.length]!;
        if (what === "job") copier.runNext();
        if (what === "overdue") clock.runFor(OVERDUE_MS);
        if (what === "put") put(bytes % 4000, 1);
        const read = (): number => source.read(got, at, Math.min(bytes, got.length - at));
        const count = what === "blocking" ? read() : store.reads.attempt(read);
        assert.ok(count !== -1 && turn < 10_000);
        if (count instanceof DiskWait) copier.runNext();
        else at += count;
      }
      assert.ok(got.equals(wanted));
      cursor.skipsLeft = Infinity;
      assert.ok(
        cursor.next() && cursor.modRevision === kvs + 2,
        "a stream's next chunk starts here",
      );
      source.release();
      while (copier.jobs.length > 0) copier.runNext();
      for (const copy of Array.from({ length: JOBS_MAX }, () => store.newCopy())) copy!.release();
    });
    await fc.assert(property, { numRuns: 60 });
    assert.ok(copier.reads.own > 0);
  },
);

test("a reply keeps a few batches ahead, and fails if their values are compacted", () => {
  const { store, clock, copier, put, list } = storeOf([300, 4000]);
  const { source } = list(300);
  const read = (): number => source.read(new Uint8Array(9), 0, 9);
  assert.ok(store.reads.attempt(read) instanceof DiskWait);
  assert.equal(copier.jobs.length, BATCHES_MAX);
  put(3, 1);
  store.compact(store.currentRevision);
  while (store.compactStep(1000) !== "idle");
  clock.runFor(OVERDUE_MS);
  assert.equal(store.reads.attempt(read), -1);
});

test("only long lists of values from 1 to 32 KiB use the copier", () => {
  const { store, reader } = storeOf();
  for (const [kvs, bytes, keysOnly, isUsed] of [
    [256, BATCH_BYTES, false, true],
    [257, BATCH_BYTES, false, false],
    [8, BATCH_BYTES, false, true],
    [7, BATCH_BYTES, false, false],
    [64, BATCH_BYTES - 1, false, false],
    [64, BATCH_BYTES, true, false],
  ] as const) {
    const direct = new CursorFeed(store.newCursor(), reader, keysOnly);
    const countedBytes = store.reads.longListBytes;
    assert.equal(withCopier(store, direct, kvs, bytes) !== direct, isUsed);
    assert.equal(store.reads.longListBytes - countedBytes, isUsed ? bytes : 0);
  }
});
