import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import { encodeLockRequestToBytes } from "../../../src/proto/gen/v3lockpb.ts";
import { started } from "./setup.ts";

const LOCK = "v3lockpb.Lock/Lock";

test("a call that is given up at a standby takes no lock won at a primary of one member", () => {
  const { world, calls, e, w } = started();
  const { id } = calls.grant(e, 600);
  const key = `l/${id.toString(16)}`;
  const request = encodeLockRequestToBytes({ name: utf8("l"), lease: id });
  const { store } = e.member!.replica;
  const { currentRevision } = store;
  const first = w.member!.call(LOCK, request, () => assert.fail("the standby has answered"));
  assert.ok(world.clock.runUntil(() => store.currentRevision > currentRevision, 1000));
  w.member!.cancel(first);
  world.stall([w]);
  assert.ok(world.call(e, LOCK, request).ok);
  world.resume([w]);
  world.clock.runFor(5000);
  assert.equal(calls.get(e, key), "");
});
