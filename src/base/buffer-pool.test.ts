import assert from "node:assert/strict";
import { test } from "node:test";
import { BUFFER_OVERHEAD_BYTES, BufferPool, OVERWRITTEN, TRIM_INTERVAL_MS } from "./buffer-pool.ts";
import { overwritingPool } from "./testing/overwriting-pool.ts";

const KIB = 1024;

function cycle(pool: BufferPool, count: number, length: number): ArrayBufferLike[] {
  const taken = Array.from({ length: count }, () => pool.take(length));
  for (const bytes of taken) pool.give(bytes);
  return taken.map(({ buffer }) => buffer);
}

test("a buffer of any size is reused once it is given back, and wastes little", () => {
  for (let length = 64; length < 4096 * KIB; length = Math.ceil(length * 1.37)) {
    const pool = new BufferPool();
    const first = pool.take(length);
    assert.equal(first.length, length);
    assert.ok(first.buffer.byteLength <= length * 1.125, `the waste at ${length}`);
    pool.give(first);
    assert.ok(pool.take(length).buffer === first.buffer, "it is reused");
    assert.ok(pool.take(length).buffer !== first.buffer, "it is in use");
    assert.equal(pool.freeBytes, 0);
  }
});

test("a view of a buffer's end gives back the whole buffer", () => {
  const pool = new BufferPool();
  const first = pool.take(40 * KIB);
  pool.give(first.subarray(39 * KIB));
  assert.ok(pool.take(40 * KIB).buffer === first.buffer);
});

test("a pool for tests overwrites what it gets back, and refuses to get it twice", () => {
  const pool = overwritingPool();
  const bytes = pool.copy(Uint8Array.of(1, 2, 3), 1);
  assert.deepEqual([...bytes], [2, 3]);
  pool.give(bytes);
  assert.deepEqual([...bytes], [OVERWRITTEN, OVERWRITTEN]);
  assert.throws(() => pool.give(bytes), /given twice/u);
  assert.throws(() => pool.give(new Uint8Array(1001)), /not taken from a pool/u);
});

test("free memory is bounded, and makes way for the sizes that are needed now", () => {
  const pool = new BufferPool(100 * KIB);
  cycle(pool, 15, 8 * KIB);
  assert.equal(pool.freeBytes, 12 * (8 * KIB + BUFFER_OVERHEAD_BYTES));
  const buffers = Array.from({ length: 100 }, () => cycle(pool, 1, 32 * KIB)[0]);
  assert.ok(new Set(buffers).size <= 9);
});

test("a trim drops only the buffers that a whole interval has not needed", () => {
  const pool = new BufferPool();
  const freeCount = (): number => pool.freeBytes / (KIB + BUFFER_OVERHEAD_BYTES);
  cycle(pool, 5, KIB);
  pool.trim(TRIM_INTERVAL_MS);
  cycle(pool, 2, KIB);
  pool.trim(2 * TRIM_INTERVAL_MS - 1);
  assert.equal(freeCount(), 5);
  pool.trim(2 * TRIM_INTERVAL_MS);
  assert.equal(freeCount(), 2);
  pool.trim(3 * TRIM_INTERVAL_MS);
  assert.equal(freeCount(), 0);
});

test("a view stands for its whole buffer, and every pool notices a second return", () => {
  for (const pool of [new BufferPool(), overwritingPool()]) {
    const bytes = pool.take(100);
    pool.give(bytes.subarray(90));
    assert.equal(bytes[0], pool.overwrites ? OVERWRITTEN : 0);
    assert.throws(() => pool.give(bytes), /given twice/u);
  }
});
