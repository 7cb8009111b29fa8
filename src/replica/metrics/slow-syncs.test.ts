import assert from "node:assert/strict";
import { test } from "node:test";
import { slowSyncLog } from "./slow-syncs.ts";

function warningsAfter(syncsMs: readonly number[]): number {
  let warnings = 0;
  const synced = slowSyncLog({ log: () => void (warnings += 1) });
  for (const ms of syncsMs) synced(ms);
  return warnings;
}

test("a few slow syncs are not logged, and a slow disk is logged once a minute", () => {
  assert.equal(warningsAfter([400, 400, 400, 400, 99, 400]), 0);
  assert.equal(warningsAfter([400, 400, 400, 400, 400]), 1);
  assert.equal(warningsAfter(Array.from({ length: 200 }, () => 400)), 2);
});
