import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import type { HistoryMark } from "../catalog.ts";
import { addToDigest, encodeDigests, KeysDigest, proofAfter, withMark } from "./digests.ts";

test("the digest of the keys depends on the live keys, and not on the way to them", () => {
  const digest = new KeysDigest();
  const live = new Map<number, Buffer>();
  const prng = new Prng(1);
  for (let at = 0; at < 1000; at += 1) {
    const key = prng.below(300);
    const stored = prng.chance(0.3) ? null : Buffer.from(`${at}`);
    digest.set(Buffer.from(`${key}`), stored);
    if (stored === null) live.delete(key);
    else live.set(key, stored);
    assert.ok(digest.value >= 0 && digest.value < 2 ** 48);
  }
  assert.equal(digest.value, [...live.values()].reduce(addToDigest, 0));
});

test("digests keep their stored format", () => {
  assert.equal(addToDigest(1, Buffer.from("abc")), 0x01_8f_bf_16_78_bb);
  const entry = { index: 5, data: encodeDigests(2 ** 48 - 1, 2) };
  assert.equal(Buffer.from(entry.data).toString("hex"), "ffffffffffff020000000000");
  assert.deepEqual(proofAfter(undefined, [entry]), { keys: 2 ** 48 - 1, marks: [[5, 2]] });
});

test("few marks cover the last thousand revisions, and the newest ones without a gap", () => {
  for (const first of [1, 2 ** 52 + 1]) {
    let marks: HistoryMark[] = [];
    for (let count = 0; count < 1500; count += 1) {
      marks = withMark(marks, [first + count, 0]);
      const ages = marks.map(([revision]) => first + count - revision);
      assert.ok(ages.length <= 40);
      assert.ok(count <= 1000 ? ages[0] === count : ages[0]! > 800 && ages[0]! <= 1000);
      assert.ok(ages.slice(1).every((age, at) => ages[at]! - age <= Math.max(1, ages[at]! / 4)));
    }
  }
});
