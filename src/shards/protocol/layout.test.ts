import assert from "node:assert/strict";
import { test } from "node:test";
import { Layout } from "./layout.ts";

const layout = new Layout(128, 3, [60n, 50n, 40n, 30n, 20n, 10n]);

test("the first placement never changes, because stored data depend on it", () => {
  assert.deepEqual(layout.firstReplicasOf(4), [50n, 60n, 10n]);
  assert.deepEqual(new Layout(4, 3, [7n]).firstReplicasOf(2), [7n]);
});
