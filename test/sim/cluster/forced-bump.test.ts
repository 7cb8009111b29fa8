// A forced start that removes voters bumps the revision, with the real start sequence.

import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import * as skein from "../../../src/proto/gen/skeinpb.ts";
import { EntryType, NO_DATA } from "../../../src/raft/types.ts";
import type { MemberConfig } from "../../../src/replica/config.ts";
import { Marks } from "../../../src/storage/marks.ts";
import { Code } from "../../../src/rpc/rpc.ts";
import { positionOf } from "../../../src/service/changes/change-streams.ts";
import { restoredRevision } from "../../../src/storage/restore/restored-revisions.ts";
import { validSnapshots } from "../../../src/storage/wal/wal.ts";
import type { Outcome } from "../sim-member.ts";
import { ClusterWorld, type Machine, peerUrl } from "./world.ts";

const LONG_MS = 60_000;
const SETTLED_MS = 6000;
const FORCE = { forceNewCluster: true };
/** The survivor has one put. The five after it are lost with the other members. */
const KEPT_REVISION = 2;
const LOST_REVISION = 7;

interface Disaster {
  readonly world: ClusterWorld;
  readonly left: Machine;
}

/** Three members without power, of which `left` lacks the last writes. */
function disaster(seed = 61, beforeLoss = (_world: ClusterWorld, _left: Machine) => {}): Disaster {
  const world = new ClusterWorld(seed, 3);
  world.start();
  const leader = world.newLeader();
  const left = world.machines.find((machine) => machine !== leader)!;
  world.clock.runFor(SETTLED_MS);
  assert.ok(world.put(left, "kept", "1").ok);
  beforeLoss(world, left);
  world.kill(left, "power");
  for (let count = 0; count < 5; count += 1) assert.ok(world.put(leader, "k", "lost").ok);
  assert.equal(storeOf(leader).currentRevision, LOST_REVISION);
  for (const machine of world.machines) world.kill(machine, "power");
  return { world, left };
}

function storeOf({ member }: Machine) {
  return member!.replica.store;
}

/** Starts `machine`, and returns the error that has ended it, or null once it serves. */
function boot(world: ClusterWorld, machine: Machine, flags: Partial<MemberConfig> = {}) {
  let outcome: Error | null | undefined;
  const events = { onServing: () => (outcome = null), onExit: (error: Error) => (outcome = error) };
  world.boot(machine, events, flags);
  assert.ok(
    world.clock.runUntil(() => outcome !== undefined, LONG_MS),
    "the start has ended",
  );
  return outcome as Error | null;
}

function assertBumped(world: ClusterWorld, machine: Machine, what = ""): void {
  const { currentRevision, compactRevision } = storeOf(machine);
  assert.ok(currentRevision > restoredRevision(0, world.clock.wallMs() - LONG_MS), what);
  assert.ok(currentRevision <= restoredRevision(0, world.clock.wallMs()), what);
  assert.equal(compactRevision, currentRevision, what);
  assert.equal(world.get(machine, "kept"), "1", what);
}

/** Adds a member to the cluster of `via`, and waits until it serves. */
function grow(world: ClusterWorld, via: Machine, isLearner = false): Machine {
  const added = { peerURLs: [peerUrl(`m${world.machines.length}`)], isLearner };
  assert.ok(world.call(via, "Cluster/MemberAdd", pb.encodeMemberAddRequestToBytes(added)).ok);
  const fresh = world.newMachine();
  assert.equal(world.join(fresh), undefined);
  world.publish(fresh);
  return fresh;
}

/** What a watcher of "k" that resumes after the lost writes gets when "k" is written again. */
function resumedWatch({ world, left }: Disaster): pb.WatchResponse[] {
  const responses: pb.WatchResponse[] = [];
  const onMessage = (bytes: Uint8Array) =>
    void responses.push(pb.decodeWatchResponse(bytes, 0, bytes.length));
  const callId = left.member!.open("Watch/Watch", onMessage, () => {});
  const key = Buffer.from("k");
  const value = { ...pb.createWatchCreateRequest(), key, startRevision: LOST_REVISION + 1 };
  const request = { requestUnion: { case: "createRequest", value } } as const;
  left.member!.send(callId, pb.encodeWatchRequestToBytes(request));
  assert.ok(world.put(left, "k", "next").ok);
  world.clock.runFor(1000);
  return responses.filter(({ created }) => !created);
}

test("a watcher that has seen the lost writes is told to resync", () => {
  const { world, left } = disaster();
  assert.equal(boot(world, left, FORCE), null);
  const [response] = resumedWatch({ world, left });
  assert.ok(response?.canceled);
  assert.ok(response.compactRevision > LOST_REVISION);
});

test("--force-new-cluster-no-bump keeps the revision and the history, as etcd does", () => {
  const { world, left } = disaster();
  assert.equal(boot(world, left, { ...FORCE, forceNewClusterNoBump: true }), null);
  assert.equal(storeOf(left).currentRevision, KEPT_REVISION);
  assert.equal(storeOf(left).compactRevision, -1);
  assert.deepEqual(resumedWatch({ world, left }), []);
});

test("it bumps once, also if the flag stays, and not for the removal of a learner", () => {
  const { world, left } = disaster();
  assert.equal(boot(world, left, FORCE), null);
  assertBumped(world, left);
  const bumped = storeOf(left).currentRevision;
  assert.ok(world.put(left, "k", "next").ok);
  for (const flags of [FORCE, {}]) {
    world.kill(left, "power");
    assert.equal(boot(world, left, flags), null);
    assert.equal(storeOf(left).currentRevision, bumped + 1);
  }
  world.kill(grow(world, left, true), "power");
  world.kill(left, "power");
  assert.equal(boot(world, left, FORCE), null);
  assert.equal(left.member!.replica.membership.list().length, 1);
  assert.equal(storeOf(left).currentRevision, bumped + 1);
});

test("forcing an older copy later gives higher revisions than the first attempt has", () => {
  const { world, left } = disaster();
  assert.equal(boot(world, left, FORCE), null);
  for (let count = 0; count < 20; count += 1) assert.ok(world.put(left, "k", "first").ok);
  const seen = storeOf(left).currentRevision;
  world.kill(left, "power");
  const other = world.machines.find((machine) => machine !== left)!;
  assert.equal(boot(world, other, FORCE), null);
  assert.ok(storeOf(other).compactRevision > seen);
});

for (const restarts of [false, true]) {
  test(`a new member gets a snapshot${restarts ? ", also after a restart" : ""}`, () => {
    const { world, left } = disaster();
    assert.equal(boot(world, left, FORCE), null);
    assert.ok(world.put(left, "k", "next").ok);
    if (restarts) {
      world.kill(left, "power");
      assert.equal(boot(world, left), null);
    }
    const fresh = grow(world, left);
    assert.equal(world.get(fresh, "k"), "next");
    assert.equal(world.replaced, 1);
    assert.equal(storeOf(fresh).currentRevision, storeOf(left).currentRevision);
    const request = pb.encodeHashKVRequestToBytes({ revision: 0 });
    const [own, theirs] = [left, fresh].map((machine) => {
      const outcome = world.call(machine, "Maintenance/HashKV", request);
      assert.ok(outcome.ok);
      return pb.decodeHashKVResponse(outcome.message, 0, outcome.message.length).hash;
    });
    assert.equal(theirs, own);
  });
}

test("a change stream gets the survivor's last writes, and then ends with its history", () => {
  let after!: skein.Position;
  const { world, left } = disaster(61, (_, { member }) => {
    const { group, start } = member!.replica;
    after = positionOf(start.clusterId, group.recent.entry(group.appliedIndex - 1)!);
  });
  assert.equal(boot(world, left, FORCE), null);
  assert.ok(world.put(left, "k", "next").ok);
  const indexes: number[] = [];
  let outcome: Outcome | undefined;
  left.member!.call(
    "skeinpb.Changes/Stream",
    skein.encodeChangesRequestToBytes({ after, withoutEffects: false }),
    (result) => (outcome = result),
    (bytes) => {
      const { entries } = skein.decodeChangesResponse(bytes, 0, bytes.length);
      indexes.push(...entries.map(({ index }) => index));
    },
  );
  assert.ok(world.clock.runUntil(() => outcome !== undefined, SETTLED_MS));
  assert.deepEqual(indexes, [after.index + 1]);
  assert.ok(outcome?.ok === false);
  assert.equal(outcome.code, Code.failedPrecondition);
});

test("the power fails after each event of the start: no client is served without the bump", () => {
  const marksOf = ({ disk }: Machine) => new Marks(disk, "data");
  let hasServed = false;
  for (let events = 0; !hasServed; events += 1) {
    const { world, left } = disaster();
    world.boot(left, { onServing: () => (hasServed = true) }, FORCE);
    assert.ok(world.clock.runUntil(() => left.member !== null, LONG_MS));
    // Only moments with another state of the files are worth a restart.
    const stateOf = (): string => {
      const { wal, backend, committer, snapshotIndex } = left.member!.replica.storage;
      const { isFree, lastBatch } = committer;
      const log = [wal.lastTicket(), wal.durableTicket(), snapshotIndex];
      return [log, isFree, lastBatch, backend.durableBatch, marksOf(left).has("bump-due")].join();
    };
    let lastState = stateOf();
    for (let count = 0; count < events && !hasServed; count += 1) {
      assert.ok(world.clock.runUntil(() => hasServed || stateOf() !== lastState, LONG_MS));
      lastState = stateOf();
    }
    const wasBumped = storeOf(left).compactRevision > 0;
    const forcedIndex = left.member!.replica.start.lastIndex;
    world.kill(left, "power");
    const what = `after ${events} events`;
    // etcd would send a new member all entries after the last snapshot.
    const snapshot = validSnapshots({ disk: left.disk, dir: "data/member/wal" }).at(-1)!;
    if (wasBumped) assert.ok(snapshot.index >= forcedIndex, what);
    // The operator may have removed the flag, which is enough once the removals are committed.
    world.boot(left);
    world.clock.runFor(SETTLED_MS);
    if (left.run?.host.isServing !== true) {
      assert.ok(!wasBumped, what);
      world.kill(left, "kill");
      assert.equal(boot(world, left, FORCE), null, what);
    }
    assertBumped(world, left, what);
    assert.ok(!marksOf(left).has("bump-due"), what);
  }
});

test("a force that has left only its mark does not bump a member of the old cluster", () => {
  const { world, left } = disaster();
  new Marks(left.disk, "data").set("bump-due");
  world.start(world.machines.filter((machine) => machine !== left));
  assert.equal(boot(world, left), null);
  assert.equal(storeOf(left).currentRevision, LOST_REVISION);
  assert.ok(!new Marks(left.disk, "data").has("bump-due"));
});

test("the log is cut although overwritten entries reach beyond its end", () => {
  const { world, left } = disaster(61, ({ clock }, { member }) => {
    const { group, storage } = member!.replica;
    const { wal } = storage;
    const entryAt = (index: number) => {
      return { type: EntryType.normal, data: NO_DATA, term: group.term, index };
    };
    for (let at = 1; at <= 20; at += 1) wal.save(null, [entryAt(group.lastIndex + at)]);
    const ticket = wal.save(null, [entryAt(group.lastIndex + 1)]);
    wal.flush();
    assert.ok(clock.runUntil(() => wal.durableTicket() >= ticket, LONG_MS));
  });
  assert.equal(boot(world, left, FORCE), null);
  assertBumped(world, left);
});

test("a snapshot of the log that fails is repeated", () => {
  const { world, left } = disaster();
  left.disk.faults.add({ op: "rename", path: "member/snap/", code: "EIO" });
  assert.equal(boot(world, left, FORCE), null);
  assertBumped(world, left);
});
