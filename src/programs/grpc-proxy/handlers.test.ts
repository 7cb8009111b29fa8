import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { type KeepAliveContext, KeepAliveStream } from "./handlers.ts";
import type { Reply, Responder } from "./upstream.ts";

test("a renewal answers an earlier one that is stuck, but only of its own lease", () => {
  const sent: number[] = [];
  const renewals: { done: (reply: Reply) => void; isCanceled: boolean }[] = [];
  const renew: Responder = (_request, _metadata, done) => {
    const renewal = { done, isCanceled: false };
    renewals.push(renewal);
    return () => (renewal.isCanceled = true);
  };
  const calls = {
    metadata: () => undefined,
    find: () => null,
    send: (_callId: number, bytes: Uint8Array) => sent.push(bytes[0]!) > 0,
  };
  const memory = { tryTakeFor: () => true, releaseFor() {} };
  const context: unknown = { responseQueues: { calls }, renew, memory, counts: new Map() };
  const stream = new KeepAliveStream(context as KeepAliveContext, 1);
  for (const id of [1n, 2n, 1n, 1n]) stream.message(pb.encodeLeaseKeepAliveRequestToBytes({ id }));

  renewals[2]!.done(Uint8Array.of(1));
  assert.deepEqual(sent, [1]);
  assert.ok(renewals[0]!.isCanceled);
  renewals[1]!.done(Uint8Array.of(2));
  assert.deepEqual(sent, [1, 2, 1], "the last renewal began later, so it needs its own reply");
});
