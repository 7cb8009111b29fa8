import assert from "node:assert/strict";
import { test } from "node:test";
import { confirmationValidMs, promotionExtensionMs } from "./limits.ts";

// No member can assert this, because none knows the others' timeouts.
test("a new leader's extension covers the old leader's renewals, whatever their timeouts", () => {
  const timeoutsMs = [5, 999, 1000, 1001, 50_000];
  const validMsMax = Math.max(...timeoutsMs.map(confirmationValidMs));
  const extensionMsMin = Math.min(...timeoutsMs.map(promotionExtensionMs));
  assert.ok(validMsMax <= extensionMsMin, `${validMsMax} ms exceed ${extensionMsMin} ms`);
});
