// How events are cut into responses, and what a slow client survives. etcd 3.7 does the same.

import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryBudget } from "../../../src/platform/sched/memory-budget.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { AuthWorld, watchBytes } from "../auth/world.ts";
import { putBytes } from "../cluster/world.ts";
import { WatchWorld } from "./world.ts";

const MIB = 1024 * 1024;

/** Each response with events, as "first-last@header". */
function shapesOf(responses: readonly pb.WatchResponse[]): string[] {
  return responses
    .filter(({ events }) => events.length > 0)
    .map(({ events, header }) => {
      const first = events[0]!.kv!.modRevision;
      return `${first}-${events.at(-1)!.kv!.modRevision}@${header!.revision}`;
    });
}

/** The shapes of `count` responses of a synced watcher. */
function singles(first: number, count: number): string[] {
  return Array.from({ length: count }, (_, at) => `${first + at}-${first + at}@${first + at}`);
}

function putMany(world: WatchWorld, key: string, count: number, valueBytes: number): void {
  for (let at = 0; at < count; at += 1) world.put(key, new Uint8Array(valueBytes));
}

for (const shards of [0, 2]) {
  test(`with ${shards} shards, a burst gives a response per revision, and a replay one`, () => {
    const world = new AuthWorld(1, 3, shards > 0 ? { shards } : {});
    const shapesAt = ({ messages }: { messages: Uint8Array[] }): string[] =>
      shapesOf(messages.map((bytes) => pb.decodeWatchResponse(bytes, 0, bytes.length)));
    const synced = world.root.start("Watch", watchBytes("a", "b"));
    world.clock.runFor(1000);
    // A value that is streamed must not take its neighbours along.
    for (let at = 0; at < 40; at += 1) {
      world.root.start("Put", putBytes(`a${at}`, "v".repeat(at === 20 ? 300_000 : 10)));
    }
    world.clock.runFor(2000);
    assert.deepEqual(shapesAt(synced), singles(2, 40));
    world.root.put("other");
    const replay = world.root.start("Watch", watchBytes("a", "b"));
    world.clock.runFor(2000);
    assert.deepEqual(shapesAt(replay), ["2-41@42"]);
  });
}

test("each replay gets batches of 1,000 of its own revisions, with the store's header", () => {
  const world = new WatchWorld({ seed: 1 });
  putMany(world, "rare", 2, 10);
  putMany(world, "k", 2100, 500);
  putMany(world, "rare", 1, 10);
  putMany(world, "other", 1, 10);
  const all = world.open();
  const later = world.open();
  const rare = world.open();
  world.watch(all, "k", { startRevision: 2 });
  world.watch(later, "k", { startRevision: 1500 });
  world.watch(rare, "rare", { startRevision: 2 });
  world.drain(all, later, rare);
  const batches = ["4-1003@2105", "1004-2003@2105", "2004-2103@2105"];
  assert.deepEqual(shapesOf(world.responses(all)), batches);
  assert.deepEqual(shapesOf(world.responses(later)), ["1500-2103@2105"]);
  assert.deepEqual(shapesOf(world.responses(rare)), ["2-2104@2105"]);
});

const GRPC_JS = { "user-agent": "grpc-node-js/1.14.7" };

test("for grpc-js, no header passes the events that were sent", () => {
  const world = new WatchWorld({ seed: 1 });
  putMany(world, "k", 1100, 10);
  putMany(world, "other", 1, 10);
  const callId = world.open(GRPC_JS);
  world.watch(callId, "k", { startRevision: 1 });
  world.drain(callId);
  assert.deepEqual(shapesOf(world.responses(callId)), ["2-1001@1001", "1002-1101@1101"]);
  for (const startRevision of [1102, 0, 5000]) world.watch(callId, "none", { startRevision });
  const other = world.open();
  world.watch(other, "none", { startRevision: 2 });
  world.drain(callId, other);
  const createdAt = (call: number): number[] =>
    world.responses(call).flatMap(({ created, header }) => (created ? [header!.revision] : []));
  assert.deepEqual(createdAt(callId), [0, 1101, 1102, 1102]);
  assert.deepEqual(createdAt(other), [1102]);
});

test("for grpc-js, only a single revision exceeds 4 MiB", () => {
  const world = new WatchWorld({ seed: 1 });
  putMany(world, "k", 900, 5000);
  for (const at of [1, 2, 3, 4, 5]) putMany(world, `k${at}`, 1, 1_000_000);
  world.delete("k1", "k6");
  putMany(world, "k", 1, 10);
  const callId = world.open(GRPC_JS);
  world.watch(callId, "k", { rangeEnd: Buffer.from("l"), startRevision: 2, prevKv: true });
  world.drain(callId);
  const responses = world.responses(callId);
  const { messages } = world.reader(callId);
  assert.deepEqual(shapesOf(responses.filter((_, at) => messages[at]!.length > 4 * MIB)), [
    "907-907@907",
  ]);
  assert.equal(responses.flatMap(({ events }) => events).length, 911);
});

test("a batch that the memory budget cuts short names its own last revision", () => {
  const memory = new MemoryBudget(Infinity, { watchers: 8 * MIB });
  const world = new WatchWorld({ seed: 1, memory });
  putMany(world, "k", 25, 100_000);
  putMany(world, "other", 1, 10);
  const callId = world.open();
  world.watch(callId, "k", { startRevision: 2 });
  world.drain(callId);
  assert.deepEqual(shapesOf(world.responses(callId)), ["2-11@11", "12-21@21", "22-26@27"]);
});

for (const [count, valueBytes] of [
  [30, 20_000],
  [100, 8000],
  [129, 150_000],
] as const) {
  test(`a pause for ${count} events of ${valueBytes} bytes survives a compaction`, () => {
    const world = new WatchWorld({ seed: 1 });
    const callId = world.open();
    world.watch(callId, "k");
    putMany(world, "k", count, valueBytes);
    world.compact(world.revision);
    world.clock.runFor(60_000);
    world.drain(callId);
    assert.deepEqual(shapesOf(world.responses(callId)), singles(2, count));
  });
}

test("a replay that nobody reads survives a compaction", () => {
  const world = new WatchWorld({ seed: 1 });
  putMany(world, "k", 1100, 200);
  const callId = world.open();
  world.watch(callId, "k", { startRevision: 2 });
  world.clock.runFor(500);
  world.compact(world.revision);
  world.drain(callId);
  assert.deepEqual(shapesOf(world.responses(callId)), ["2-1001@1101", "1002-1101@1101"]);
});

test("stalled clients hold a quarter of the watchers' memory, and then return it", () => {
  const memory = new MemoryBudget(Infinity, { watchers: 8 * MIB });
  const world = new WatchWorld({ seed: 1, memory });
  const account = world.member.replica.service.watch.memory;
  const stalled = Array.from({ length: 20 }, () => world.open());
  for (const callId of stalled) world.watch(callId, "k");
  putMany(world, "k", 50, 20_000);
  assert.ok(account.usedBytes > MIB);
  assert.ok(account.usedBytes < 2.01 * MIB);
  const replay = world.open();
  world.watch(replay, "k", { startRevision: 2 });
  world.drain(replay);
  assert.deepEqual(shapesOf(world.responses(replay)), ["2-51@51"], "they cut no batch");
  const unread = Array.from({ length: 20 }, () => world.open());
  for (const callId of unread) world.watch(callId, "k", { startRevision: 2 });
  world.clock.runFor(500);
  assert.ok(account.usedBytes < 4.1 * MIB, "unread replays hold up to half");
  for (const callId of [...stalled, ...unread, replay]) {
    // Like a front end, release the message that was being read.
    for (const { source } of world.reader(callId).queue) source?.release();
    world.member.dispatcher.cancel(callId);
  }
  world.clock.runFor(500);
  assert.equal(account.usedBytes, 0);
});
