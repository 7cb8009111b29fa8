import assert from "node:assert/strict";
import { test } from "node:test";
import { backoffMs } from "./retry.ts";

test("a pause doubles up to its limit, and stays there however long the outage is", () => {
  const pausesMs = [0, 1, 4, 5, 32, 2000].map((failures) => backoffMs("stream", failures));
  assert.deepEqual(pausesMs, [250, 500, 4000, 5000, 5000, 5000]);
});
