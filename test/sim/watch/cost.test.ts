import assert from "node:assert/strict";
import { test } from "node:test";
import { WatchWorld } from "./world.ts";

test("a client's watch id is never hashed without a seed", (t) => {
  const world = new WatchWorld({ seed: 1 });
  const callId = world.open();
  const watchId = 7_654_321n;
  const set = t.mock.method(Map.prototype, "set");
  world.watch(callId, "k", { watchId });
  set.mock.restore();
  // V8 has no seed for numbers, bigints, or strings of digits.
  const keys: unknown[] = set.mock.calls.map((call) => call.arguments[0] as unknown);
  for (const key of [watchId, Number(watchId), String(watchId)]) assert.ok(!keys.includes(key));
  world.drain(callId);
  assert.equal(world.responses(callId)[0]!.watchId, watchId);
});
