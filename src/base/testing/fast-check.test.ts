import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "./fast-check.ts";

test("fast-check generates the same cases each time", async () => {
  assert.deepEqual(await fc.sample(fc.integer()), await fc.sample(fc.integer()));
});
