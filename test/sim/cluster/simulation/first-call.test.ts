import assert from "node:assert/strict";
import { test } from "node:test";
import { runPlan } from "./run.ts";

test("a client's first call waits for an election, like its later calls", () => {
  const { wrong, message } = runPlan({ seed: 2990020860, without: [], troubleMsMax: 2000 });
  assert.equal(wrong, null, message);
});
