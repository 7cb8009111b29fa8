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
  const calls: { handler: UpstreamHandler; request: Uint8Array; isOpen: boolean }[] = [];
  const start = (
    _path: string,
    request: Uint8Array,
    _metadata: unknown,
    handler: UpstreamHandler,
  ) => {
    const call = { handler, request, isOpen: true };
    calls.push(call);
    const ignored = { release() {}, setCostly() {}, requestProgress() {}, suspectMember() {} };
    return { ...ignored, cancel: () => (call.isOpen = false) };
  };
  const clock = new VirtualClock();
  const connections = [{}, {}];
  const pool = { connections: () => connections };
  const upstream: unknown = { options: { clock, pool }, start };
  const hub = new ProxyWatchHub(upstream as Upstream, new MetricsRegistry(), () => undefined);
  /** Subscribes, and lets the member create the watcher at revision 2. */
  const subscribe = (revision: number, subscriber = SUBSCRIBER) => {
    const caller = { token: undefined, needsLeader: false };
    const subscription = hub.subscribe(SPEC, { revision, overlaps: false }, caller, subscriber);
    const header = { ...pb.createResponseHeader(), revision: 2 };
    const created = { ...pb.createWatchResponse(), header, created: true };
    calls.at(-1)!.handler.onMessage(pb.encodeWatchResponseToBytes(created));
    return subscription;
  };
  return { calls, clock, connections, subscribe };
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

/** Two subscriptions at a slow member. A successor has been created for the newer one only. */
function beginPartialMove() {
  const { calls, subscribe } = newHub();
  const old = subscribe(0);
  const recent = subscribe(1000);
  const slow = old.feed!;
  assert.equal(recent.feed, slow);
  const answer = (fields: Partial<pb.WatchResponse>): void => {
    const header = { ...pb.createResponseHeader(), revision: 1000 };
    const response = { ...pb.createWatchResponse(), header, ...fields };
    calls.at(-1)!.handler.onMessage(pb.encodeWatchResponseToBytes(response));
  };
  Object.assign(slow.call, { isStalled: true });
  slow.onStalled();
  answer({ created: true });
  answer({ canceled: true, compactRevision: 500 });
  answer({ created: true });
  return { calls, old, recent, slow, finish: () => answer({ watchId: -1n }) };
}

test("a subscription that is too old to move holds no newer one at a slow member", () => {
  const { calls, old, recent, slow, finish } = beginPartialMove();
  finish();
  assert.equal(recent.feed, calls.at(-1)!.handler);
  assert.equal(old.feed, slow);
  assert.equal(old.next, 3);
  assert.equal(calls[0]!.isOpen, true);
});

for (const from of [0, 3]) {
  test(`a watch from ${from} does not move to the revision of a compaction`, () => {
    const { calls, subscribe } = newHub();
    const subscription = subscribe(from);
    assert.equal(subscription.next, 3);
    subscription.feed!.onStalled();
    const request = pb.decodeWatchRequest(calls[1]!.request, 0, calls[1]!.request.length);
    assert.equal((request.requestUnion!.value as pb.WatchCreateRequest).startRevision, 2);
    const refusal = { ...pb.createWatchResponse(), canceled: true, compactRevision: 3 };
    calls[1]!.handler.onMessage(pb.encodeWatchResponseToBytes(refusal));
    assert.deepEqual(
      calls.map(({ isOpen }) => isOpen),
      [true, false],
    );
  });
}

test("a successor ends its call if all subscriptions that could move have ended", () => {
  const { calls, recent, finish } = beginPartialMove();
  recent.cancel();
  finish();
  assert.equal(calls.at(-1)!.isOpen, false);
});

test("a merged subscription shows its token again once all members have restarted", () => {
  const { calls, clock, connections, subscribe } = newHub();
  let losses = 0;
  const old = subscribe(0, { ...SUBSCRIBER, onLost: () => (losses += 1) });
  connections[0] = {};
  const recent = subscribe(0);
  assert.equal(old.feed, recent.feed);
  clock.step();
  assert.equal(losses, 0, "one member has not restarted");
  connections[1] = {};
  clock.step();
  assert.equal(losses, 1);
  assert.equal(old.feed, null);
  assert.equal(calls.filter(({ isOpen }) => isOpen).length, 1, "the other subscription goes on");
});
