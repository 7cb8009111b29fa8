import assert from "node:assert/strict";
import { test } from "node:test";
import { Confirmations } from "./confirmations.ts";

test("a read confirms a watch once, when the watch has reached the read's revision", () => {
  const reads = new Confirmations();
  for (const revision of [5, 7, 8, 9]) reads.add(revision, revision * 100);
  assert.equal(reads.reach(4), 0);
  assert.equal(reads.reach(5), 500);
  assert.equal(reads.reach(6), 0);
  assert.equal(reads.reach(8), 800);
  assert.equal(reads.reach(8), 0);
  assert.equal(reads.reach(20), 900);
});

test("an event is live only within a second after a read that did not have it", () => {
  const reads = new Confirmations();
  reads.add(5, 100);
  assert.ok(!reads.isLive(101));
  reads.reach(5);
  reads.add(6, 900);
  assert.equal(reads.isLive(1100), true);
  assert.equal(reads.isLive(1101), false);
});

test("a watch is stuck after it has owed an event, and sent none, for 30 s", () => {
  const reads = new Confirmations();
  assert.ok(!reads.isStuck(0, 99_000));
  reads.add(5, 100);
  reads.add(5, 600);
  assert.equal(reads.isStuck(0, 30_100), false);
  assert.equal(reads.isStuck(0, 30_101), true);
  assert.ok(!reads.isStuck(101, 30_101));
});
