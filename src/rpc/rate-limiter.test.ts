import assert from "node:assert/strict";
import { test } from "node:test";
import { MetricsRegistry } from "../base/metrics/registry.ts";
import { MemoryBudget } from "../platform/sched/memory-budget.ts";
import { VirtualClock } from "../sim/world/clock.ts";
import { Dispatcher } from "./dispatcher.ts";
import { methodIdOf, METHODS } from "./methods.ts";
import { BUCKETS_MAX, RateLimiter, TokenBuckets } from "./rate-limiter.ts";
import { anonymousCaller, type FrontEnd } from "./rpc.ts";
import { SILENT_SINK } from "./testing/silent-sink.ts";

function newRig(rateLimitPerAddress: number, rateLimitPerUser: number) {
  const platform = {
    clock: new VirtualClock(),
    metrics: new MetricsRegistry(),
    memory: new MemoryBudget(),
  };
  const dispatcher = new Dispatcher(platform);
  dispatcher.intercept(new RateLimiter({ rateLimitPerAddress, rateLimitPerUser }, platform));
  dispatcher.attach({ handlers: METHODS.map(() => ({ request: () => {}, open: () => {} })) });
  /** Returns the error, or "ok". */
  const call = (address: string, user: string | null = null, path = "etcdserverpb.KV/Put") => {
    let result = "ok";
    const frontEnd: FrontEnd = {
      ...SILENT_SINK,
      finish: (_id, code, text) => (result = `${code} ${text}`),
    };
    dispatcher.open(
      dispatcher.begin(frontEnd, methodIdOf(path), { ...anonymousCaller(address), user }),
    );
    return result;
  };
  return { ...platform, call };
}

test("a bucket allows one second's burst, then the rate, however often it refuses", () => {
  for (const rate of [1, 7, 1000]) {
    const buckets = new TokenBuckets(rate);
    const drain = (ms: number): number => {
      let taken = 0;
      while (taken <= rate && buckets.take("a", 3e10 + 0.123 + ms)) taken += 1;
      return taken;
    };
    assert.equal(drain(0), rate);
    let taken = 0;
    for (let ms = 1; ms <= 10_000; ms++) taken += drain(ms);
    assert.equal(taken, 10 * rate);
    assert.equal(drain(99_000), rate);
  }
});

test("a flood of new keys neither grows the table nor refills an active bucket", () => {
  const buckets = new TokenBuckets(1);
  for (let i = 0; i < 4 * BUCKETS_MAX; i++) {
    assert.equal(buckets.take("active", 0), i === 0);
    assert.ok(buckets.take(`key${i}`, 0));
  }
  assert.ok(buckets.size <= 2 * BUCKETS_MAX);
});

test("all ports and spellings of an address share its limit", () => {
  const { call, metrics, clock } = newRig(1, 0);
  for (const address of ["10.0.0.1:1", "10.0.0.2:1", "[::1]:1", "[::2]:1", "@"])
    assert.equal(call(address), "ok");
  for (const address of ["10.0.0.1:2", "[::ffff:10.0.0.2]:2", "[::1]:2", "@"]) {
    assert.match(call(address), /^8 skein: address .*--rate-limit-per-address$/);
  }
  assert.match(metrics.expose(), /limit="address"\} 4/);
  clock.runFor(1000);
  assert.equal(call("10.0.0.1:2"), "ok");
});

test("a user has one limit over all addresses, and anonymous callers have none", () => {
  const { call } = newRig(0, 1);
  for (const user of ["alice", "bob", null, null]) assert.equal(call("a:1", user), "ok");
  assert.match(call("b:1", "alice"), /^8 skein: user alice exceeds 1 /);
});

test("a watch stream above the limit is told to try again", () => {
  const { call } = newRig(1, 0);
  assert.equal(call("a:1"), "ok");
  assert.match(call("a:1", null, "etcdserverpb.Watch/Watch"), /^14 skein: address a/);
});

test("the creations of watchers leave half of a bucket to other calls", () => {
  const buckets = new TokenBuckets(10);
  let taken = 0;
  while (buckets.hasSpare("a", 0) && buckets.take("a", 0)) taken += 1;
  assert.equal(taken, 5);
  assert.ok(buckets.hasSpare("a", 100));
});

test("renewals and health checks are neither counted nor refused", () => {
  const { call } = newRig(1, 1);
  for (const expected of [/^ok/, /^8/]) {
    assert.equal(call("a:1", "alice", "etcdserverpb.Lease/LeaseKeepAlive"), "ok");
    assert.equal(call("a:1", "alice", "grpc.health.v1.Health/Check"), "ok");
    assert.match(call("a:1", "alice"), expected);
  }
});
