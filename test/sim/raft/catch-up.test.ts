import assert from "node:assert/strict";
import { test } from "node:test";
import { catchUpMs } from "./catch-up.ts";
import { ROUND_TRIP_MS_MAX } from "./group.ts";

function logOf(first: number, last: number) {
  return { committed: last, firstIndex: () => first, lastIndex: () => last };
}

test("only a lag that tiny messages must close extends the limit for convergence", () => {
  const tiny = { bytesPerMessageMax: 0, inflightMessagesMax: 4, iterationMs: 0 };
  const logs = [logOf(1, 500), logOf(1, 100)];
  assert.equal(catchUpMs(tiny, logs), 100 * ROUND_TRIP_MS_MAX);
  assert.equal(catchUpMs({ ...tiny, bytesPerMessageMax: 1024 }, logs), 0);
  assert.equal(catchUpMs(tiny, [logOf(200, 500), logOf(1, 100)]), 0, "a snapshot closes this lag");
});
