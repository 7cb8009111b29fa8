import assert from "node:assert/strict";
import { test } from "node:test";
import { APPLY_BACKLOG_MAX } from "../../../src/consensus/group/proposals.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { ClusterWorld, putBytes } from "./world.ts";

const PUT = putBytes("k", "x".repeat(1024 * 1024));

/** A cluster whose follower is given puts of a mebibyte. `outcomes` counts them by their text. */
function throughFollower(seed: number) {
  const world = new ClusterWorld(seed, 2);
  world.start();
  const leader = world.newLeader();
  world.clock.runFor(2000);
  const follower = world.machines.find((machine) => machine !== leader)!;
  const outcomes: Record<string, number> = {};
  const put = (count: number): void => {
    for (let i = 0; i < count; i += 1) {
      follower.member!.call("Put", PUT, (outcome) => {
        const text = outcome.ok ? "ok" : outcome.text;
        outcomes[text] = (outcomes[text] ?? 0) + 1;
      });
      world.clock.runFor(2);
    }
  };
  return { world, leader, follower, put, outcomes };
}

test("a burst through a follower that is larger than the queue to the leader loses nothing", () => {
  const { world, leader, put, outcomes } = throughFollower(130);
  world.stall(leader);
  put(40);
  world.resume(leader);
  world.clock.runFor(10_000);
  assert.deepEqual(outcomes, { ok: 40 });
});

test("of 12,000 puts at a leader and a follower none is refused, and reads overtake", () => {
  const { world, leader, follower } = throughFollower(133);
  const ends: string[] = [];
  for (let i = 0; i < 12_000; i += 1) {
    const { member } = i % 2 === 0 ? leader : follower;
    member!.call("Put", putBytes("k", "v"), (each) => ends.push(each.ok ? "ok" : each.text));
  }
  const { group, service } = leader.member!.replica;
  world.clock.runUntil(() => group.lastIndex > APPLY_BACKLOG_MAX, 1000);
  let endedBeforeRead = Infinity;
  service.clusterReads.add(() => (endedBeforeRead = ends.length), assert.fail);
  world.clock.runUntil(() => {
    assert.ok(group.lastIndex - group.appliedIndex <= APPLY_BACKLOG_MAX);
    return ends.length === 12_000;
  }, 5000);
  assert.deepEqual([ends.length, ...new Set(ends)], [12_000, "ok"]);
  assert.ok(endedBeforeRead <= APPLY_BACKLOG_MAX);
});

test("while nothing is committed, a follower refuses what is beyond 128 MiB", () => {
  const { leader, put, outcomes } = throughFollower(131);
  Object.assign(leader.diskMs, { min: 1e9, max: 1e9 });
  put(140);
  assert.deepEqual(outcomes, { "etcdserver: too many requests": 12 });
});

test("a leader holds no more than 256 MiB of what others forward", () => {
  const { world, leader, follower } = throughFollower(132);
  for (const { diskMs } of world.machines) Object.assign(diskMs, { min: 1e9, max: 1e9 });
  const entry = pb.encodeInternalRaftRequestToBytes({
    ...pb.createInternalRaftRequest(),
    request: { case: "put", value: pb.decodePutRequest(PUT, 0, PUT.length) },
  });
  // Past the follower's own limit, which an etcd does not have.
  for (let i = 0; i < 300; i += 1) {
    follower.member!.replica.group.propose(entry);
    // All must leave within three ticks, because a leader with a full WAL is silent.
    world.clock.runFor(1);
  }
  world.clock.runFor(100);
  const { group } = leader.member!.replica;
  assert.equal(group.lastIndex - group.commitIndex, 256);
});
