import assert from "node:assert/strict";
import { test } from "node:test";
import { MetricsRegistry } from "../../base/metrics/registry.ts";
import { utf8 } from "../../base/testing/bytes.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import type { Upstream, UpstreamHandler } from "./upstream.ts";
import { ProxyWatchHub, type Subscriber } from "./watch-hub.ts";

const SPEC = { key: utf8("k"), rangeEnd: utf8(""), filters: [], prevKv: false };
const SUBSCRIBER: Subscriber = {
  isLasting: true,
  onCreated() {},
  onEvents() {},
  onProgress() {},
  onCanceled: () => assert.fail("the subscription was cancelled"),
  onLost: () => assert.fail("the subscription was lost"),
  wantsMore: () => true,
};

/** A hub whose calls to members are in `calls`, in the order in which they began. */
function newHub() {
  const calls: { handler: UpstreamHandler; isOpen: boolean }[] = [];
  const start = (
    _path: string,
    _request: Uint8Array,
    _metadata: unknown,
    handler: UpstreamHandler,
  ) => {
    const call = { handler, isOpen: true };
    calls.push(call);
    return { cancel: () => (call.isOpen = false), release() {}, setCostly() {} };
  };
  const upstream: unknown = { options: { clock: new VirtualClock() }, start };
  const hub = new ProxyWatchHub(upstream as Upstream, new MetricsRegistry(), () => undefined);
  /** Subscribes, and lets the member create the watcher at revision 2. */
  const subscribe = (revision: number) => {
    const caller = { token: undefined, needsLeader: false };
    const subscription = hub.subscribe(SPEC, { revision, overlaps: false }, caller, SUBSCRIBER);
    const header = { ...pb.createResponseHeader(), revision: 2 };
    const created = { ...pb.createWatchResponse(), header, created: true };
    calls.at(-1)!.handler.onMessage(pb.encodeWatchResponseToBytes(created));
    return subscription;
  };
  return { calls, subscribe };
}

for (const [revision, goesOn] of [
  [0, false],
  [1000, true],
] as const) {
  test(`a move from revision 1000 goes on after a watch from ${revision} joins: ${goesOn}`, () => {
    const { calls, subscribe } = newHub();
    const first = subscribe(0);
    subscribe(1000);
    first.cancel();
    calls[0]!.handler.onStalled!();
    const successor = calls[2]!;
    subscribe(revision);
    assert.equal(successor.isOpen, goesOn);
  });
}
