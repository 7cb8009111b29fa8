import assert from "node:assert/strict";
import { test } from "node:test";
import {
  BufferCollection,
  FloodCollection,
  LimitCollection,
  IdleCollection,
  MallocTrim,
  YOUNG_BUFFER_BYTES,
  YoungGrowth,
} from "./garbage-collection.ts";

const MIB = 1024 * 1024;

function newWorld() {
  const world = { busy: 0, live: 100 * MIB, garbage: 0, collections: 0 };
  const collection = new IdleCollection({
    utilization: () => world.busy,
    bytes: () => world.live + world.garbage,
    collect: () => {
      world.collections += 1;
      world.garbage = 0;
    },
  });
  const check = (times: number): void => {
    for (let i = 0; i < times; i += 1) collection.check();
  };
  return { world, check };
}

test("garbage is collected after five idle seconds", () => {
  const { world, check } = newWorld();
  world.garbage = 80 * MIB;
  world.busy = 0.2;
  check(20);
  assert.equal(world.collections, 0, "under load");
  world.busy = 0.001;
  check(4);
  world.busy = 0.02;
  check(1);
  world.busy = 0.001;
  check(4);
  assert.equal(world.collections, 0, "somebody asked meanwhile");
  check(1);
  assert.equal(world.collections, 1);
  check(100);
  assert.equal(world.collections, 1, "there is nothing more");
});

test("little garbage or live memory does not trigger a collection", () => {
  const { world, check } = newWorld();
  world.garbage = 20 * MIB;
  check(50);
  assert.equal(world.collections, 0);
  // More memory is in use now, which only a collection can find out; afterwards it is known.
  world.live += 500 * MIB;
  check(50);
  assert.equal(world.collections, 1);
  world.live -= 300 * MIB;
  check(50);
  world.garbage = 30 * MIB;
  check(50);
  assert.equal(world.collections, 2);
});

test("garbage is collected once after each flood of calls, and not after a usual load", () => {
  let collections = 0;
  const flood = new FloodCollection(1024 * MIB, () => (collections += 1));
  const counts = [127, 0, 128, 224, 16, 15, 0, 200, 0].map((mib) => {
    flood.check(mib * MIB);
    return collections;
  });
  assert.deepEqual(counts, [0, 0, 0, 0, 0, 1, 1, 1, 2]);
});

test("near the memory limit garbage is collected, but live data does not cause a loop", () => {
  let garbage = 50 * MIB;
  let collections = 0;
  let trims = 0;
  const collect = (): void => {
    garbage = 0;
    collections += 1;
  };
  const memory = { bytes: () => 200 * MIB + garbage, collect };
  const limit = new LimitCollection(600 * MIB, memory, () => (trims += 1));
  const check = (mib: number): number => {
    limit.check(mib * MIB);
    return collections;
  };
  assert.equal(check(299), 0);
  assert.equal(check(300), 1);
  assert.equal(check(590), 1);
  assert.equal(check(590), 1);
  assert.equal(trims, 1, "what the collection has freed goes back to the system");
  garbage = 30 * MIB;
  assert.deepEqual([300, 350].map(check), [1, 2], "less garbage may stay nearer to the limit");
});

test("malloc is trimmed while the process grows, and once more afterwards", () => {
  let trims = 0;
  const malloc = new MallocTrim(() => (trims += 1));
  const counts = [80, 82, 90, 100, 100, 100, 85, 90].map((mib) => {
    malloc.check(mib * MIB);
    return trims;
  });
  assert.deepEqual(counts, [0, 0, 1, 2, 3, 3, 3, 4]);
});

test("the young generation may grow only under load, and V8 hears only of changes", () => {
  const factors: number[] = [];
  const young = new YoungGrowth((factor) => factors.push(factor));
  for (const utilization of [0.01, 0.3, 0.9, 1, 0.1]) young.check(utilization);
  assert.deepEqual(factors, [1, 2, 1]);
});

test("new buffers cause one minor collection, whether or not it frees them", () => {
  let collections = 0;
  const collection = new BufferCollection(() => (collections += 1));
  collection.check(100 * MIB);
  collection.check(100 * MIB + YOUNG_BUFFER_BYTES - 1);
  assert.equal(collections, 0);
  collection.check(100 * MIB + YOUNG_BUFFER_BYTES);
  collection.check(100 * MIB + YOUNG_BUFFER_BYTES);
  assert.equal(collections, 1, "buffers that stay are not collected again");
  collection.check(50 * MIB);
  collection.check(50 * MIB + YOUNG_BUFFER_BYTES);
  assert.equal(collections, 2, "growth counts from the lowest level");
});
