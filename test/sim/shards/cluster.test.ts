import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { encodeCommandToBytes } from "../../../src/proto/gen/shardpb.ts";
import { memberConfig, type MemberConfig } from "../../../src/replica/config.ts";
import { Code } from "../../../src/rpc/rpc.ts";
import { Routing } from "../../../src/shards/protocol/routing.ts";
import { controlConfig } from "../../../src/shards/sharding.ts";
import { text } from "../cluster/simulation/keys.ts";
import { ClusterWorld, type Machine, putBytes } from "../cluster/world.ts";
import type { Outcome } from "../sim-member.ts";
import { groupsOf, shardedWorld, shardingOf, splitAll } from "./world.ts";

const ALL = { key: utf8("k"), rangeEnd: utf8("l") };
const LIMIT_MS = 30_000;

function started(
  members: number,
  config: Partial<MemberConfig> & { shards: number },
): ClusterWorld {
  const world = shardedWorld(1, { members, config });
  world.start();
  world.newLeader();
  if (members === 1) splitAll(world);
  return world;
}

function decoded<T>(
  outcome: Outcome,
  decode: (bytes: Uint8Array, start: number, end: number) => T,
): T {
  assert.ok(outcome.ok, JSON.stringify(outcome));
  return decode(outcome.message, 0, outcome.message.length);
}

/** Puts k0, k1, … all at once. Returns their revisions. */
function putMany(world: ClusterWorld, count: number, value = "v"): number[] {
  const revisions: number[] = [];
  for (let at = 0; at < count; at += 1) {
    world.machines[at % world.machines.length]!.member!.call(
      "Put",
      putBytes(`k${at}`, value),
      (outcome) => {
        revisions.push(decoded(outcome, pb.decodePutResponse).header!.revision);
      },
    );
  }
  assert.ok(world.clock.runUntil(() => revisions.length === count, LIMIT_MS));
  return revisions;
}

function rangeAll(world: ClusterWorld, machine: Machine): pb.RangeResponse {
  const request = pb.encodeRangeRequestToBytes({ ...pb.createRangeRequest(), ...ALL });
  return decoded(world.call(machine, "Range", request), pb.decodeRangeResponse);
}

/** Collects the responses with events. */
function watch({ member }: Machine, fields: Partial<pb.WatchCreateRequest>): pb.WatchResponse[] {
  const responses: pb.WatchResponse[] = [];
  const callId = member!.open("Watch/Watch", (bytes) => {
    const response = pb.decodeWatchResponse(bytes, 0, bytes.length);
    if (response.events.length > 0) responses.push(response);
  });
  const value = { ...pb.createWatchCreateRequest(), ...fields };
  member!.send(
    callId,
    pb.encodeWatchRequestToBytes({ requestUnion: { case: "createRequest", value } }),
  );
  return responses;
}

test("each of six members holds half of the keys, and all survive a loss of power", () => {
  const world = started(6, { shards: 12 });
  const revisions = putMany(world, 120);
  assert.deepEqual(
    revisions.toSorted((a, b) => a - b),
    Array.from(revisions, (_, at) => at + 2),
  );
  for (const machine of world.machines) world.kill(machine, "power");
  world.start();
  const { kvs, header } = rangeAll(world, world.newLeader());
  assert.equal(kvs.length, 120);
  assert.equal(header!.revision, 121);
  const held = (): number[] =>
    world.machines.map(({ member }) => {
      return [...groupsOf(member!).values()].reduce(
        (sum, { keys }) => sum + keys.store.keyCount,
        0,
      );
    });
  assert.ok(world.clock.runUntil(() => held().reduce((a, b) => a + b) === 3 * 120, LIMIT_MS));
  assert.ok(Math.max(...held()) <= 0.6 * 120, String(held()));
});

test("a shard that is down stops only the requests and the watchers that need it", () => {
  const world = started(3, { shards: 3, shardReplicas: 1 });
  const [up, , down] = world.machines as [Machine, Machine, Machine];
  const routing = Routing.even(3, 3);
  const isLost = (key: string): boolean => groupsOf(down.member!).has(routing.shardOf(utf8(key)));
  const keys = Array.from({ length: 20 }, (_, at) => `k${at}`);
  const lost = keys.find(isLost)!;
  const kept = keys.find((key) => !isLost(key))!;
  assert.ok(world.put(up, lost, "1").ok);
  world.kill(down, "power");
  const ofAll = watch(up, { ...ALL, startRevision: 1 });
  const ofOne = watch(up, { key: utf8(kept) });
  const deletion = pb.encodeDeleteRangeRequestToBytes({ ...ALL, prevKv: false });
  for (const outcome of [world.put(up, lost, "2"), world.call(up, "DeleteRange", deletion)]) {
    assert.deepEqual(outcome, {
      ok: false,
      code: Code.unavailable,
      text: "etcdserver: request timed out",
    });
  }
  assert.ok(world.put(up, kept, "3").ok);
  assert.equal(world.get(up, kept), "3");
  assert.ok(world.clock.runUntil(() => ofOne.length === 1, LIMIT_MS));
  assert.equal(ofAll.length, 0);
  world.start([down]);
  const seen = (): string[] =>
    ofAll.flatMap(({ events }) => events.map(({ kv }) => text(kv!.value)));
  assert.ok(world.clock.runUntil(() => seen().length >= 2, LIMIT_MS));
  assert.deepEqual(seen().slice(0, 2), ["1", "3"]);
});

test("many freezes without a coordinator hold a write up for one timeout, not one each", () => {
  const world = started(3, { shards: 1 });
  const [machine] = world.machines as [Machine];
  assert.ok(world.put(machine, "k", "1").ok);
  const freeze = encodeCommandToBytes({ command: { case: "freeze", value: { fence: 0 } } });
  for (let at = 0; at < 100; at += 1)
    shardingOf(machine.member!.host).node.raft.propose(0, freeze, () => {});
  assert.ok(world.put(machine, "k", "2").ok);
});

test("a revision that needs several scans of each shard is watched whole and in order", () => {
  const world = started(1, { shards: 2 });
  const [machine] = world.machines as [Machine];
  putMany(world, 30, "x".repeat(40_000));
  const responses = watch(machine, { ...ALL, prevKv: true });
  const keys = rangeAll(world, machine).kvs.map(({ key }) => text(key));
  const deletion = pb.encodeDeleteRangeRequestToBytes({ ...ALL, prevKv: false });
  assert.equal(
    decoded(world.call(machine, "DeleteRange", deletion), pb.decodeDeleteRangeResponse).deleted,
    30,
  );
  assert.ok(world.clock.runUntil(() => responses.length > 0, LIMIT_MS));
  assert.deepEqual(
    responses[0]!.events.map(({ prevKv }) => text(prevKv!.key)),
    keys,
  );
});

test("a full shard database raises the alarm, and compaction frees its space", () => {
  const world = started(1, { shards: 2, quotaBackendBytes: 400_000 });
  const [machine] = world.machines as [Machine];
  let outcome: Outcome;
  do outcome = world.put(machine, "k", "x".repeat(30_000));
  while (outcome.ok);
  assert.match(outcome.text, /database space exceeded/u);
  assert.equal(machine.member!.replica.alarms.list(0).length, 1);
  const status = () =>
    decoded(world.call(machine, "Maintenance/Status", utf8("")), pb.decodeStatusResponse);
  const { revision } = status().header!;
  assert.ok(
    world.call(machine, "Compact", pb.encodeCompactionRequestToBytes({ revision, physical: true }))
      .ok,
  );
  assert.ok(world.call(machine, "Maintenance/Defragment", utf8("")).ok);
  assert.ok(status().dbSize < 200_000, String(status().dbSize));
});

test("a stream of one chunk is sorted as asked", () => {
  const world = started(1, { shards: 2 });
  const [machine] = world.machines as [Machine];
  for (const key of ["k2", "k3", "k1"]) world.put(machine, key, "v");
  const byModRevision = { ...pb.createRangeRequest(), ...ALL, sortTarget: 3 };
  const keys: string[] = [];
  machine.member!.call(
    "RangeStream",
    pb.encodeRangeRequestToBytes(byModRevision),
    () => {},
    (bytes) => {
      const { rangeResponse } = pb.decodeRangeStreamResponse(bytes, 0, bytes.length);
      keys.push(...rangeResponse!.kvs.map(({ key }) => text(key)));
    },
  );
  assert.ok(world.clock.runUntil(() => keys.length > 0, LIMIT_MS));
  assert.deepEqual(keys, ["k2", "k3", "k1"]);
});

test("what does not work with shards is refused", () => {
  const world = started(1, { shards: 2 });
  for (const method of ["Maintenance/Downgrade"]) {
    const refusal = `skein: a sharded cluster does not support etcdserverpb.${method} yet`;
    const outcome = world.call(world.machines[0]!, method, utf8(""));
    assert.deepEqual(outcome, { ok: false, code: Code.unimplemented, text: refusal });
  }
});

test("a directory keeps its layout, and one without shards gets none", () => {
  const [{ disk }] = started(1, { shards: 2 }).machines as [Machine];
  const open = (fields: Partial<MemberConfig>, on = disk) =>
    controlConfig(on, memberConfig({ dataDir: "data", ...fields }));
  assert.equal(open({}).shards, 2);
  assert.throws(() => open({ shards: 3 }), /created with other values/u);
  assert.throws(() => open({ forceNewCluster: true }), /does not support --force-new-cluster/u);
  assert.throws(() => open({ leaderPriority: 1 }), /--leader-priority cannot be used with shards/u);
  disk.renameSync("data/member", "data/marker");
  for (const dir of ["data/member", "data/member/snap"]) disk.mkdirSync(dir);
  disk.closeSync(disk.openSync("data/member/snap/db", { write: true, create: true }));
  assert.throws(() => open({}), /has two stores/u);
  disk.removeTreeSync("data/member");
  disk.removeTreeSync("data/shards/control");
  assert.throws(() => open({}), /control\/member\/wal is missing/u);
  disk.closeSync(disk.openSync("data/shards/db", { write: true, create: true }));
  assert.throws(() => open({}), /written by an earlier version/u);
  const plain = new ClusterWorld(1, 1);
  plain.start();
  assert.throws(() => open({ shards: 2 }, plain.machines[0]!.disk), /a cluster without shards/u);
});

test("a member that has lost all files of its shards does not start with empty ones", () => {
  const world = started(1, { shards: 2 });
  const [machine] = world.machines as [Machine];
  assert.ok(world.put(machine, "k", "v").ok);
  world.kill(machine, "kill");
  machine.disk.removeTreeSync("data/shards/log");
  machine.disk.removeTreeSync("data/shards/groups");
  assert.throws(() => world.start([machine]), /shards\/groups are missing/u);
});
