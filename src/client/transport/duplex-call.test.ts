import assert from "node:assert/strict";
import { test } from "node:test";
import { EtcdError, GrpcCode } from "../errors.ts";
import { FakeCluster } from "../testing/fake-cluster.ts";
import type { Channel } from "./channel.ts";
import { DuplexCall } from "./duplex-call.ts";
import { METHODS } from "./method.ts";

test("a call that has waited for a connection does not use a token that was given up", async () => {
  const platform = new FakeCluster(1);
  const refusal = new EtcdError(GrpcCode.invalidArgument, "wrong password");
  const renew = (done: (error: EtcdError) => void) => {
    platform.defer(() => done(refusal));
    return () => {};
  };
  const credentials = { ready: true, renew };
  const waiting: ((refusal: null) => void)[] = [];
  const whenReady = (done: (refusal: null) => void) => {
    waiting.push(done);
    return () => {};
  };
  const options = { platform, credentials, pool: { whenReady } };
  const channel: unknown = { options, track: () => () => {}, attempt: () => null };
  const ends: unknown[] = [];
  const handler = { onMessage() {}, onEnd: (error: unknown) => ends.push(error) };
  new DuplexCall(channel as Channel, METHODS.leaseKeepAlives, handler);
  await platform.run();
  credentials.ready = false;
  waiting[0]!(null);
  await platform.run();
  assert.deepEqual(ends, [refusal]);
});
