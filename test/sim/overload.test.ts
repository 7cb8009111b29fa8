import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../src/base/testing/bytes.ts";
import * as pb from "../../src/proto/gen/etcdserverpb.ts";
import { DEFAULT_FEATURE_GATES } from "../../src/replica/config.ts";
import { methodIdOf } from "../../src/rpc/methods.ts";
import { anonymousCaller } from "../../src/rpc/rpc.ts";
import { SILENT_SINK } from "../../src/rpc/testing/silent-sink.ts";
import { LeaseWorld } from "./lease/world.ts";
import { WatchWorld } from "./watch/world.ts";

const RENEWAL = pb.encodeLeaseKeepAliveRequestToBytes({ id: 1n });

function put(key: string, valueBytes: number): Uint8Array {
  const value = new Uint8Array(valueBytes);
  return pb.encodePutRequestToBytes({ ...pb.createPutRequest(), key: utf8(key), value });
}

/** The next renewal of lease 1 must go through the log, and later ones queue behind it. */
function worldWithCheckpointedLease(memoryLimitBytes: number): LeaseWorld {
  const featureGates = { ...DEFAULT_FEATURE_GATES, LeaseCheckpoint: true };
  const world = new LeaseWorld(1, { msPerRead: 0.02, config: { featureGates, memoryLimitBytes } });
  assert.ok(world.grant(1n, 1000).ok);
  world.clock.runFor(301_000);
  return world;
}

test("renewals and health checks succeed while the proposal queue refuses writes", () => {
  const world = worldWithCheckpointedLease(128 * 2 ** 20);
  const refusals: string[] = [];
  while (refusals.length === 0) {
    world.member.call("Put", put("k", 1), (outcome) => outcome.ok || refusals.push(outcome.text));
  }
  assert.deepEqual(refusals, ["etcdserver: too many requests"]);
  assert.ok(world.call("grpc.health.v1.Health/Check", new Uint8Array(0)).ok);
  assert.equal(world.keepAlive(1n), 1000);
});

/** Stores keys. The returned function makes 200 clients sort them; answers go to `order`. */
function prepareRanges({ member, clock }: LeaseWorld | WatchWorld, order: string[]): () => void {
  for (let i = 0; i < 1000; i++) member.call("Put", put(`k${i}`, 200), () => {});
  clock.runFor(1000);
  const all = { key: utf8("k"), rangeEnd: utf8("l"), sortTarget: 4, sortOrder: 2, limit: 1 };
  const range = pb.encodeRangeRequestToBytes({ ...pb.createRangeRequest(), ...all });
  const answered = (): void => void order.push("range");
  const frontEnd = { ...SILENT_SINK, reply: answered, replyFrom: answered };
  return () => {
    for (let i = 0; i < 200; i++) {
      const caller = anonymousCaller(`client${i}`);
      const callId = member.dispatcher.begin(frontEnd, methodIdOf("etcdserverpb.KV/Range"), caller);
      member.dispatcher.request(callId, range, 0, range.length);
    }
  };
}

test("queued renewals finish before large ranges", () => {
  const world = worldWithCheckpointedLease(0);
  const order: string[] = [];
  const startRanges = prepareRanges(world, order);
  const stream = world.member.open("Lease/LeaseKeepAlive", () => {
    // Virtual time stands still while tasks run, so the ranges start after the disk has answered.
    if (order.push("renewal") === 1) startRanges();
  });
  for (let i = 0; i < 5000; i++) world.member.send(stream, RENEWAL);
  assert.ok(world.clock.runUntil(() => order.length === 5200, 5000));
  assert.equal(order.indexOf("range"), 5000);
});

test("writes finish before the large ranges that arrived earlier", () => {
  // This world's disk has no latency.
  const world = new WatchWorld({ seed: 1, msPerRead: 0.02 });
  const order: string[] = [];
  prepareRanges(world, order)();
  for (let i = 0; i < 4000; i++) {
    world.member.call("Put", put("other", 1), (outcome) => outcome.ok && order.push("write"));
  }
  assert.ok(world.clock.runUntil(() => order.length === 4200, 5000));
  assert.equal(order.indexOf("range"), 4000);
});
