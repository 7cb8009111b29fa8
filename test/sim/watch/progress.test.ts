import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../../src/base/span.ts";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import type { WatchResponse } from "../../../src/proto/gen/etcdserverpb.ts";
import { WatchWorld } from "./world.ts";

const SEED = Number(process.env["SEED"] ?? 20_261_122);
const STREAMS = 9;
const ROUNDS = 10;

/**
 * Counts the progress reports on a stream, and checks that none is lower than the events before it.
 */
function reportsOf(responses: readonly WatchResponse[]): number {
  let last = 0;
  let reports = 0;
  for (const { created, events, header } of responses) {
    if (created) continue;
    if (events.length > 0) last = Math.max(last, events.at(-1)!.kv!.modRevision);
    else {
      reports += 1;
      assert.ok(header!.revision >= last, `progress ${header!.revision} after event of ${last}`);
      last = header!.revision;
    }
  }
  return reports;
}

test("progress never goes back behind events, whenever it is asked for", () => {
  for (const msPerRead of [0.07, 0.1, 0.13, 0.17]) {
    const world = new WatchWorld({ seed: SEED, msPerRead });
    const { store } = world.member.replica;
    const write = (): void => {
      store.begin();
      store.put(newSpan(utf8("k")), newSpan(utf8("v")), 0n);
      store.end();
    };
    const callIds = Array.from({ length: STREAMS }, () => world.open());
    for (const callId of callIds) for (let i = 0; i < 50; i += 1) world.watch(callId, "k");
    world.drain(...callIds);
    for (let round = 0; round < ROUNDS; round += 1) {
      write();
      for (const callId of callIds) world.say(callId, { case: "progressRequest", value: {} });
      write();
      world.drain(...callIds);
    }
    for (const callId of callIds) {
      assert.equal(reportsOf(world.responses(callId)), ROUNDS, "each is answered");
    }
  }
});

test("progress requests behind a large unread event get one answer after it", () => {
  const world = new WatchWorld({ seed: SEED });
  const callId = world.open();
  world.watch(callId, "k");
  world.drain(callId);
  world.put("k", new Uint8Array(1_000_000));
  for (let i = 0; i < 3; i += 1) world.say(callId, { case: "progressRequest", value: {} });
  world.drain(callId);
  assert.equal(reportsOf(world.responses(callId)), 1);
  assert.equal(world.responses(callId).at(-1)!.header!.revision, world.revision);
});
