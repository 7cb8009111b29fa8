import assert from "node:assert/strict";
import { test } from "node:test";
import { OVERWRITTEN } from "../../../base/buffer-pool.ts";
import { overwritingPool } from "../../../base/testing/overwriting-pool.ts";
import { VALID_READS } from "../../backend/backend.ts";
import { ENTRY_BYTES, HELD_BYTES_MIN, ValueCache } from "./value-cache.ts";

const VALUE_BYTES = 100;

/** A cache with room for `count` values. Each value is filled with its revision. */
function cacheFor(count: number, isStrict = false) {
  const pool = overwritingPool();
  const cache = new ValueCache(pool, count * (ENTRY_BYTES + VALUE_BYTES), isStrict);
  let main = 0;
  const add = () => {
    main += 1;
    const value = pool.take(VALUE_BYTES).fill(main);
    return { main, value, slot: cache.add(main, 0, value) };
  };
  const addMany = (length: number) => Array.from({ length }, add);
  return { cache, add, addMany };
}

test("a slot answers only for the revision that it has", () => {
  const { cache, add, addMany } = cacheFor(4);
  const { slot, value } = add();
  assert.equal(cache.get(slot, 1, 0), value);
  assert.equal(cache.get(slot, 1, 1), null);
  assert.equal(cache.get(99, 1, 0), null);
  addMany(20);
  assert.equal(cache.get(slot, 1, 0), null);
});

test("a value stays valid for VALID_READS further reads, however small the cache is", () => {
  for (let count = 0; count <= VALID_READS + 1; count += 1) {
    const { add, addMany } = cacheFor(count);
    const { value } = add();
    addMany(VALID_READS);
    assert.equal(value[0], 1, `room for ${count}`);
  }
});

test("the oldest value that was not used again gives its buffer back", () => {
  const { cache, add, addMany } = cacheFor(4);
  const used = add();
  const unused = add();
  cache.get(used.slot, used.main, 0);
  addMany(3);
  assert.equal(used.value[0], used.main);
  assert.equal(unused.value[0], OVERWRITTEN);
});

test("all values of a batch are valid together", () => {
  const { cache, addMany } = cacheFor(4);
  for (const { main, value } of cache.inBatch(() => addMany(50))) assert.equal(value[0], main);
});

test("a value stays until its last hold is released", () => {
  const { cache, add, addMany } = cacheFor(4);
  const { value } = add();
  assert.equal(cache.hold(new Uint8Array(VALUE_BYTES)), null, "other bytes cannot be held");
  const first = cache.hold(value)!;
  const second = cache.hold(value)!;
  addMany(20);
  first.release();
  first.release();
  assert.equal(value[0], 1);
  second.release();
  assert.equal(value[0], OVERWRITTEN);
});

test("holds of evicted values end at a limit, except for those that are renewed", () => {
  const pool = overwritingPool();
  const cache = new ValueCache(pool, 0, false);
  const holdNew = (main: number) => {
    const value = pool.take(HELD_BYTES_MIN / 8).fill(main);
    cache.add(main, 0, value);
    return { value, hold: cache.hold(value)! };
  };
  const active = holdNew(1);
  const stalled = holdNew(2);
  for (let main = 3; main <= 10; main++) {
    assert.ok(active.hold.renew(), `before value ${main}`);
    holdNew(main);
  }
  assert.equal(active.value[0], 1);
  assert.equal(stalled.hold.renew(), null);
  assert.equal(stalled.value[0], OVERWRITTEN, "its buffer is back in the pool");
  const reused = holdNew(11);
  stalled.hold.release();
  assert.equal(reused.value[0], 11, "a late release does not return that buffer again");
});

test("a strict cache ends a read after VALID_READS others, unless its value is held", () => {
  const { cache, add, addMany } = cacheFor(100, true);
  const held = add();
  cache.hold(held.value);
  const { main, slot, value } = add();
  addMany(VALID_READS);
  assert.equal(value[0], main);
  add();
  assert.equal(value[0], OVERWRITTEN);
  assert.equal(held.value[0], held.main);
  assert.equal(cache.get(slot, main, 0)![0], main, "the value stays in the cache");
});
