import assert from "node:assert/strict";
import { test } from "node:test";
import { MetricsRegistry } from "../../base/metrics/registry.ts";
import { utf8 } from "../../base/testing/bytes.ts";
import { LiveCall } from "../../client/transport/live-call.ts";
import { encodeWatchCreation } from "../../client/transport/watch-messages.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { CallTable } from "../../rpc/call-table.ts";
import type { WireError } from "../../rpc/errors.ts";
import { methodIdOf, METHODS } from "../../rpc/methods.ts";
import { anonymousCaller, type FrontEnd } from "../../rpc/rpc.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { ResponseQueues } from "./response-queue.ts";
import type { Upstream, UpstreamHandler } from "./upstream.ts";
import { ProxyWatchHub } from "./watch-hub.ts";
import { TOO_MANY_WATCHES, WatchLimit } from "./watch-limit.ts";
import { ProxyWatchStream, type WatchContext } from "./watch-stream.ts";

/** Members create watchers at the first revision, and the store is then at the second. */
const CREATED_AT = 2;
const REVISION = 7;
const WATCHES_MAX = 3;
const STATUS = "rpc error: code = ResourceExhausted desc = ";

function responseAt(revision: number, fields: Partial<pb.WatchResponse> = {}): Uint8Array {
  const header = { ...pb.createResponseHeader(), revision };
  return pb.encodeWatchResponseToBytes({ ...pb.createWatchResponse(), header, ...fields });
}

/** Watch calls whose open calls to members are in `feeds`, oldest first. */
function newRig() {
  const clock = new VirtualClock();
  const feeds = new Set<UpstreamHandler>();
  const start = (_path: string, _request: unknown, _metadata: unknown, feed: UpstreamHandler) => {
    feeds.add(feed);
    const cancel = (): boolean => feeds.delete(feed);
    return { cancel, release() {}, setCostly() {}, suspectMember() {}, requestProgress() {} };
  };
  const connections = [{ ready: false }];
  const pool = { connections: () => connections };
  const upstream: unknown = { options: { clock, pool }, start, guarded: (run: unknown) => run };
  const calls = new CallTable(clock);
  const budget = new MemoryBudget();
  const context: WatchContext = {
    hub: new ProxyWatchHub(upstream as Upstream, new MetricsRegistry(), () => undefined),
    responseQueues: new ResponseQueues(calls, budget.account("replyBuffers")),
    memory: budget.account("watchers"),
    limit: new WatchLimit(clock, budget.limitLog, WATCHES_MAX),
    limitLog: budget.limitLog,
    fragmentBytes: Infinity,
    readRevision(_key, _metadata, done) {
      clock.defer(() => done(responseAt(REVISION)));
      return () => {};
    },
  };
  const open = (address: string, agent?: string) => {
    const responses: pb.WatchResponse[] = [];
    const frontEnd: unknown = {
      metadata: (_id: number, key: string) => (key === "user-agent" ? agent : undefined),
      send: (_id: number, bytes: Uint8Array, from: number, end: number) =>
        responses.push(pb.decodeWatchResponse(bytes, from, end)) > 0,
      finish: () => assert.fail("the whole call has ended"),
    };
    const method = METHODS[methodIdOf("etcdserverpb.Watch/Watch")]!;
    const callId = calls.begin(frontEnd as FrontEnd, method, anonymousCaller(address));
    const stream = new ProxyWatchStream(context, callId);
    /** Returns the response to the request, to which the member has added `fields`. */
    const watch = (key: string, fields: Partial<pb.WatchResponse> = {}): pb.WatchResponse => {
      stream.message(encodeWatchCreation({ key: utf8(key) }));
      [...feeds].at(-1)!.onMessage(responseAt(CREATED_AT, { created: true, ...fields }));
      clock.runFor(1);
      return responses.at(-1)!;
    };
    return { stream, responses, watch };
  };
  return { clock, feeds, open };
}

test("a watcher beyond the limit is refused, and its call at the member ends", () => {
  const { feeds, open } = newRig();
  const { stream, responses, watch } = open("10.0.0.1:1");
  for (const key of "abca") assert.equal(watch(key).canceled, false);
  const end = watch("d");
  assert.equal(end.cancelReason, STATUS + TOO_MANY_WATCHES);
  assert.equal(end.compactRevision, CREATED_AT + 1, "Kubernetes pauses only after a compaction");
  assert.partialDeepStrictEqual(responses.at(-2), { created: true, watchId: end.watchId });
  assert.equal(feeds.size, WATCHES_MAX);
  stream.close();
  assert.equal(open("10.0.0.1:1").watch("d").canceled, false, "the closed call counts no more");
});

test("the heaviest client loses one watcher, but only to one that a member has accepted", () => {
  const { feeds, open } = newRig();
  const heavy = open("10.0.0.1:1");
  for (const key of "abc") heavy.watch(key);
  const light = open("10.0.0.2:1");
  light.watch("d", { canceled: true, cancelReason: "permission denied" });
  assert.equal(heavy.responses.length, WATCHES_MAX);
  assert.equal(light.watch("d").canceled, false);
  const [end, ...others] = heavy.responses.slice(WATCHES_MAX);
  assert.equal(end!.cancelReason, STATUS + TOO_MANY_WATCHES);
  assert.equal(end!.compactRevision, CREATED_AT + 1, "a client that resumes there misses nothing");
  assert.deepEqual(others, []);
  assert.equal(feeds.size, WATCHES_MAX);
});

test("a member's refusal for load ends the whole call of a client in Python", () => {
  const { open } = newRig();
  const refusal = { canceled: true, cancelReason: "skein: too many watchers" };
  assert.partialDeepStrictEqual(open("10.0.0.1:1", "grpc-go/1.70.0").watch("a", refusal), refusal);
  const { watch } = open("10.0.0.1:2", "grpc-python/1.70.0");
  assert.equal(watch("a", { canceled: true, cancelReason: "permission denied" }).canceled, true);
  assert.throws(() => watch("b", refusal), /the whole call has ended/);
});

for (const refusal of ["onPrefix", "onTooLarge"] as const) {
  test(`a response that is too large ends only its watchers, with no new call: ${refusal}`, () => {
    const { clock, feeds, open } = newRig();
    const clients = [open("10.0.0.1:1"), open("10.0.0.2:1")];
    for (const { watch } of clients) for (const key of ["large", "small"]) watch(key);
    const [large, small] = feeds;
    const how = { maxBytes: 1, hasBackpressure: true };
    const live = new LiveCall(1, null as never, { admits: () => false } as never, how);
    live[refusal](2);
    large!.onEnd(live.status as WireError);
    clock.runFor(1000);
    assert.deepEqual([...feeds], [small]);
    for (const { responses } of clients) {
      const [end, ...others] = responses.slice(2);
      assert.equal(end!.watchId, 0n);
      assert.equal(end!.compactRevision, REVISION + 1);
      assert.equal(end!.cancelReason, STATUS + live.status!.message);
      assert.deepEqual(others, []);
    }
  });
}
