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

const CATCH_UPS = [
  { watchers: 1, values: 3, valueBytes: 3_000_000, prevKv: false },
  { watchers: 4, values: 8, valueBytes: 700_000, prevKv: false },
  { watchers: 2, values: 4, valueBytes: 700_000, prevKv: true },
];

for (const { watchers, values, valueBytes, prevKv } of CATCH_UPS) {
  test(`${watchers} watchers over values of ${valueBytes} bytes read little more than that`, () => {
    // At this limit the cache for large pages has 1 MiB.
    const config = { memoryLimitBytes: 128 * 2 ** 20, maxRequestBytes: 10 * 2 ** 20 };
    const world = new WatchWorld({ seed: 1, config });
    const valueAt = (revision: number): Uint8Array => new Uint8Array(valueBytes).fill(revision);
    for (let i = 0; i < values; i += 1) world.put("k", valueAt(world.revision + 1));
    world.delete("k");
    world.clock.runFor(1000);
    let readBytes = 0;
    const readSync = world.disk.readSync.bind(world.disk);
    world.disk.readSync = (...args) => {
      const count = readSync(...args);
      readBytes += count;
      return count;
    };
    const calls = Array.from({ length: watchers }, () => world.open());
    for (const callId of calls) world.watch(callId, "k", { startRevision: 1, prevKv });
    let sentBytes = 0;
    for (let round = 0; round < 500; round += 1) {
      world.clock.runFor(1);
      // Different speeds, so that the watchers need different values at the same time.
      for (const [i, callId] of calls.entries())
        sentBytes += world.sink.take(callId, 32_768 * (i + 1));
    }
    for (const callId of calls) {
      const events = world.responses(callId).flatMap((response) => response.events);
      assert.equal(events.length, values + 1);
      for (const [i, event] of events.entries()) {
        if (i < values) assert.equal(Buffer.compare(event.kv!.value, valueAt(i + 2)), 0);
        if (prevKv && i > 0) assert.equal(Buffer.compare(event.prevKv!.value, valueAt(i + 1)), 0);
      }
    }
    assert.ok(readBytes <= 4 * sentBytes, `read ${readBytes / sentBytes} times the bytes sent`);
  });
}
