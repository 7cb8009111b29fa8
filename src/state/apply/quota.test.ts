import assert from "node:assert/strict";
import { test } from "node:test";
import { Quota } from "./quota.ts";

const PLENTY = { freeBytes: Number.POSITIVE_INFINITY, isShort: false };

test("a request is refused once size + cost >= quota, unless its cost is 0", () => {
  const backend = { sizeBytes: 700, sizeInUseBytes: 100 };
  const quota = new Quota(backend, 1000, PLENTY);
  assert.equal(quota.hasCapacity(299), true);
  assert.equal(quota.hasCapacity(300), false);
  backend.sizeBytes = 5000;
  assert.equal(quota.hasCapacity(1), false);
  assert.equal(quota.hasCapacity(0), true);
});

test("a negative quota is none", () => {
  const quota = new Quota({ sizeBytes: 2 ** 50, sizeInUseBytes: 0 }, -7, PLENTY);
  assert.equal(quota.hasCapacity(2 ** 40), true);
  assert.equal(quota.configuredBytes, -7);
});

test("a nearly full disk rejects writes, whatever the quota", () => {
  const disk = { freeBytes: 5, isShort: true };
  const quota = new Quota({ sizeBytes: 0, sizeInUseBytes: 0 }, -1, disk);
  assert.equal(quota.admits(1), false);
  assert.equal(quota.admits(0), true);
  assert.equal(quota.hasCapacity(1), true, "committed entries are not affected");
  disk.isShort = false;
  assert.equal(quota.admits(1), true);
});
