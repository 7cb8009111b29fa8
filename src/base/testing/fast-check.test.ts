import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "./fast-check.ts";

test("fast-check generates the same cases each time", () => {
  assert.deepEqual(fc.sample(fc.integer()), fc.sample(fc.integer()));
});
