/** The change stream of a sharded cluster, in cases that the simulation's faults rarely make. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { Code } from "../../../src/rpc/rpc.ts";
import type { ClusterWorld, Machine } from "../cluster/world.ts";
import { controlStateOf } from "./backups.ts";
import { Recording } from "./recording.ts";
import { putOp } from "./requests.ts";
import { groupsOf, shardedWorld, shardingOf, splitAll } from "./world.ts";

const LIMIT_MS = 60_000;
const KEYS = Array.from({ length: 12 }, (_, at) => `k${at}`);

/** A cluster with one replica of each group, and a snapshot of its revision 2. */
function started(members: number) {
  const world = shardedWorld(1, { members, config: { shards: 3, shardReplicas: 1, maxWals: 0 } });
  world.start();
  const machine = world.newLeader();
  assert.ok(world.put(machine, "first", "").ok);
  const begun: Recording[] = [];
  Recording.begin(machine.member!, (recording) => begun.push(recording));
  assert.ok(world.clock.runUntil(() => begun.length > 0, LIMIT_MS));
  return { world, machine, recording: begun[0]! };
}

/** Follows the stream until it fails, or has everything that was committed before now. */
function follow({ clock }: ClusterWorld, recording: Recording, { member }: Machine, bare = false) {
  const nowMs = clock.wallMs();
  const isComplete = () => recording.batches.some(({ completeMs }) => completeMs > nowMs);
  recording.attach(member!, bare);
  assert.ok(clock.runUntil(() => recording.failure !== null || isComplete(), LIMIT_MS));
  recording.detach();
  return recording.failure?.code ?? Code.ok;
}

function putAll(world: ClusterWorld, keys: readonly string[], value: string, lease = 0n): void {
  const success = keys.map((key) => putOp({ key, value, lease }));
  const txn = pb.encodeTxnRequestToBytes({ compare: [], success, failure: [] });
  assert.ok(world.call(world.newLeader(), "Txn", txn).ok);
}

test("a stream that ends within a large revision restores none of it, and can continue", () => {
  const { world, machine, recording } = started(1);
  putAll(world, KEYS, "x".repeat(100_000));
  assert.equal(follow(world, recording, machine), Code.ok);
  const { batches } = recording;
  assert.ok(batches.flatMap(({ effects }) => effects).every(({ data }) => data.length < 400_000));
  batches.length = 1 + batches.findIndex(({ effects }) => effects[0]?.part === 1);
  assert.ok(batches.length > 1);
  assert.equal(recording.restore().store.keyCount, 1);
  // Neither the member's memory nor the group that took the write is left.
  splitAll(world);
  world.clock.runFor(10_000);
  world.kill(machine, "power");
  world.start();
  assert.equal(follow(world, recording, world.newLeader()), Code.ok);
  assert.equal(recording.restore().store.keyCount, 1 + KEYS.length);
});

test("a restore can stop between two revocations of one entry", () => {
  const { world, machine, recording } = started(1);
  for (const id of [1n, 2n]) {
    world.call(machine, "Lease/LeaseGrant", pb.encodeLeaseGrantRequestToBytes({ id, ttl: 60 }));
    putAll(world, [`k${id}`], "", id);
  }
  for (const id of [1n, 2n]) {
    machine.member!.call("Lease/LeaseRevoke", pb.encodeLeaseRevokeRequestToBytes({ id }), () => {});
  }
  world.clock.runFor(1000);
  follow(world, recording, machine);
  assert.ok(recording.batches.every(({ effects }) => effects.every((it) => it.revision !== 5)));
  assert.equal(controlStateOf(recording.restore(4)), "4 compacted -1 leases 1,2");
  assert.equal(controlStateOf(recording.restore(5)), "5 compacted -1 leases 2");
  assert.equal(controlStateOf(recording.restore(6)), "6 compacted -1 leases ");
});

test("compaction waits for a client that is away for 20 s, but not for one that is gone", () => {
  const { world, machine, recording } = started(1);
  follow(world, recording, machine);
  const codes = [20_000, 35_000].map((awayMs) => {
    for (const value of ["1", "2"]) putAll(world, KEYS, value);
    const revision = machine.member!.replica.store.currentRevision;
    world.call(machine, "Compact", pb.encodeCompactionRequestToBytes({ revision, physical: true }));
    world.clock.runFor(awayMs);
    return follow(world, recording, machine);
  });
  assert.deepEqual(codes, [Code.ok, Code.outOfRange]);
  assert.equal(
    follow(world, recording, machine, true),
    Code.ok,
    "the log still proves the history",
  );
});

test("a dead group stops the stream only if it has changes that were not sent", () => {
  const { world, machine, recording } = started(3);
  const down = world.machines.find((other) => other !== machine)!;
  const { routing } = shardingOf(machine.member!.host).ledger;
  const kept = KEYS.find((key) => !groupsOf(down.member!).has(routing.groupOf(utf8(key))))!;
  putAll(world, KEYS, "1");
  world.kill(down, "power");
  assert.equal(follow(world, recording, machine), Code.unavailable);
  assert.match(recording.failure!.text, /no replica of group \d answers/u);
  assert.ok(recording.batches.every(({ completeMs }) => completeMs === 0));
  world.start([down]);
  assert.equal(follow(world, recording, machine), Code.ok);
  world.kill(down, "power");
  putAll(world, [kept], "2");
  assert.equal(follow(world, recording, machine), Code.ok);
  assert.equal(recording.restore().store.currentRevision, 4);
});

test("a stream asks all groups at once, since they also take writes at once", () => {
  const { world, machine, recording } = started(3);
  for (let at = 0; at < 6; at += 1) putAll(world, KEYS, "x".repeat(50_000));
  const { link } = shardingOf(machine.member!.host).node;
  const ask = link.ask.bind(link);
  const asked: number[] = [];
  link.ask = (member, request, onAnswer) => {
    if (request.kind?.case === "history") asked.push(world.clock.monotonicMs());
    ask(member, request, onAnswer);
  };
  world.network.latencyMs = { min: 10, max: 10 };
  assert.equal(follow(world, recording, machine), Code.ok);
  assert.ok(asked[2]! - asked[0]! < 10 && asked.at(-1)! - asked[0]! < 150, String(asked));
  assert.equal(recording.restore().store.currentRevision, 8);
});
