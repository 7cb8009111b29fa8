import assert from "node:assert/strict";
import { test } from "node:test";
import { Found, type World } from "./found.ts";

const WORLD: World = { members: [1, 2, 3], ghost: 0, spent: 0b01, network: [4, 6] };

/** With a single bucket, so that no hash tells the worlds apart. */
function foundOf(worlds: readonly World[]): Found {
  const found = new Found(3, 1);
  for (const [at, world] of worlds.entries()) found.add(world, at);
  return found;
}

test("a world that can do no more than a known one is left out", () => {
  for (const less of [{}, { network: [6] }, { network: [] }, { spent: 0b11 }]) {
    assert.equal(foundOf([WORLD, { ...WORLD, ...less }]).size, 1);
  }
});

test("a world that can do more covers the known one", () => {
  for (const more of [{ network: [4, 5, 6] }, { spent: 0 }]) {
    const found = foundOf([WORLD, { ...WORLD, ...more }]);
    assert.equal(found.size, 2);
    assert.equal(found.isCovered(0), true);
    assert.equal(found.isCovered(1), false);
  }
});

test("worlds of which each can do something else both stay", () => {
  const differences = [
    { members: [0, 2, 3] },
    { members: [1, 2, 4] },
    { ghost: 1 },
    { spent: 0b10 },
    { network: [4, 5] },
    { network: [4], spent: 0 },
  ];
  for (const difference of differences) {
    const found = foundOf([WORLD, { ...WORLD, ...difference }]);
    assert.equal(found.size, 2);
    assert.equal(found.isCovered(0), false);
    assert.equal(found.isCovered(1), false);
  }
});

test("worlds and their parents are kept while the table grows", () => {
  const worlds = Array.from({ length: 1500 }, (_, ghost) => ({ ...WORLD, ghost }));
  const found = foundOf(worlds);
  for (const [at, world] of worlds.entries()) {
    assert.deepEqual(found.world(at), world);
    assert.equal(found.parent(at), at);
  }
});
