import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeCompactionRequestToBytes } from "../../../src/proto/gen/etcdserverpb.ts";
import type { ClusterWorld, Machine } from "../cluster/world.ts";
import { readSnapshot, saveSnapshot } from "./snapshots.ts";
import { shardedWorld, groupsOf } from "./world.ts";

const LIMIT_MS = 60_000;
const KEYS = 24;
/** Two of them are more than a page of the history. */
const VALUE = "x".repeat(140_000);

function filled(shardReplicas: number, value: string): ClusterWorld {
  const world = shardedWorld(1, { members: 3, config: { shards: 3, shardReplicas } });
  world.start();
  putAll(world, value);
  return world;
}

function putAll(world: ClusterWorld, value: string): void {
  for (let at = 0; at < KEYS; at += 1) assert.ok(world.put(world.newLeader(), `k${at}`, value).ok);
}

/** Begins a snapshot. The returned function waits for its end. */
function saving(world: ClusterWorld, { member }: Machine): () => Uint8Array | string {
  let result: Uint8Array | string | null = null;
  saveSnapshot(member!, (file) => (result = file));
  return () => {
    assert.ok(world.clock.runUntil(() => result !== null, LIMIT_MS));
    return result!;
  };
}

test("a slow snapshot holds back compaction, and ends that hold", () => {
  const world = filled(1, VALUE);
  putAll(world, "new");
  const leader = world.newLeader();
  const compacted = (): number[] =>
    world.machines.flatMap(({ member }) =>
      [...groupsOf(member!).values()].map(({ keys }) => keys.store.compactRevision),
    );
  world.network.latencyMs = { min: 150, max: 150 };
  const saved = saving(world, leader);
  const sinceMs = world.clock.monotonicMs();
  const revision = 1 + 2 * KEYS;
  const compaction = encodeCompactionRequestToBytes({ revision, physical: false });
  assert.ok(world.call(leader, "Compact", compaction).ok);
  const file = saved();
  assert.ok(typeof file !== "string", String(file));
  assert.ok(world.clock.monotonicMs() - sinceMs > 6000, "the shards have had time to compact");
  const { currentRevision, compactRevision, changes } = readSnapshot(file);
  assert.equal(currentRevision, revision);
  assert.equal(compactRevision, -1);
  assert.equal(changes.length, 2 * KEYS);
  assert.ok(world.clock.runUntil(() => compacted().every((each) => each > 0), 2000));
});

test("a snapshot needs no quorum, but a replica of each shard", () => {
  for (const shardReplicas of [3, 1]) {
    const world = filled(shardReplicas, "v");
    const last = world.newLeader();
    const isExecuted = (): boolean =>
      [...groupsOf(last.member!).values()].every(({ pendingBytes }) => pendingBytes === 0);
    assert.ok(world.clock.runUntil(isExecuted, LIMIT_MS));
    for (const machine of world.machines) if (machine !== last) world.kill(machine, "power");
    const file = saving(world, last)();
    if (shardReplicas === 1) assert.match(String(file), /^skein: no replica of group \d answers/u);
    else assert.equal(readSnapshot(file as Uint8Array).changes.length, KEYS);
  }
});
