import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { SortedMap } from "./sorted-map.ts";

test("it agrees with a sorted array, while chunks are split and emptied", () => {
  const random = new Prng(1);
  const map = new SortedMap<string>();
  const model = new Set<string>();
  for (let round = 0; round < 60; round++) {
    for (let count = 0; count < 300; count++) {
      const key = String(random.below(5000));
      map.set(key, key);
      model.add(key);
    }
    const prefix = round % 20 === 19 ? "" : String(random.below(15));
    const expected = [...model].filter((key) => key.startsWith(prefix)).sort();
    assert.deepEqual(map.under(prefix), expected);
    assert.equal(map.hasUnder(prefix), expected.length > 0);
    for (const key of expected) if (model.delete(key)) map.delete(key);
    assert.equal(map.hasUnder(prefix), false);
  }
});
