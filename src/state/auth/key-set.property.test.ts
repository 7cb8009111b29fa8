import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../base/testing/fast-check.ts";
import { KeySet } from "./key-set.ts";
import { isValidRange, type KeyRange } from "./permissions.ts";

const BOUNDS = ["\0", "a", "a\0", "aa", "b", "c", "d"];
/** Every bound, and a key in each gap between two bounds. */
const KEYS = BOUNDS.flatMap((bound) => [bound, `${bound}\0`]);
const RANGE = fc.tuple(fc.constantFrom(...BOUNDS), fc.constantFrom("", ...BOUNDS));

function keysIn([start, end]: [string, string]): string[] {
  return KEYS.filter((key) => key === start || (key > start && (end === "\0" || key < end)));
}

function encode([start, end]: [string, string]): KeyRange {
  return { key: Buffer.from(start), rangeEnd: Buffer.from(end) };
}

test("a range is covered exactly if each of its keys is in some permission", async () => {
  // Inverted ranges are compared with a running etcd, in inverted-ranges.test.ts.
  const valid = RANGE.filter((range) => isValidRange(encode(range)));
  const permissions = fc.array(valid, { maxLength: 5 });
  const property = fc.property(permissions, valid, (granted, wanted) => {
    const allowed = new Set(granted.flatMap(keysIn));
    const expected = keysIn(wanted).every((key) => allowed.has(key));
    assert.equal(new KeySet(granted.map(encode)).covers(encode(wanted)), expected);
  });
  await fc.assert(property, { numRuns: 3000 });
});
