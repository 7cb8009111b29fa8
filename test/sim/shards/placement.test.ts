import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { AnswerStatus } from "../../../src/proto/gen/shardpb.ts";
import * as skein from "../../../src/proto/gen/skeinpb.ts";
import { answerOf } from "../../../src/shards/protocol/group-reader.ts";
import { type ClusterWorld, type Machine, peerUrl } from "../cluster/world.ts";
import { placementProblem } from "./placement-check.ts";
import { shardedWorld, groupsOf, shardingOf, splitAll } from "./world.ts";

const LIMIT_MS = 60_000;

function settle(world: ClusterWorld, isReady = (): boolean => true): void {
  const members = world.machines.flatMap(({ member }) => member ?? []);
  const problem = () => (isReady() ? placementProblem(members) : "not ready");
  for (let ms = 0; ms < LIMIT_MS && problem() !== null; ms += 500) world.clock.runFor(500);
  assert.equal(problem(), null);
}

function idOf({ member }: Machine): bigint {
  return member!.replica.start.memberId;
}

function ledBy({ member }: Machine): number[] {
  const { raft } = shardingOf(member!.host).node;
  return raft.groups().filter((shard) => raft.status(shard)!.leader === raft.id);
}

function statusAt(world: ClusterWorld, machine: Machine): skein.ShardStatus {
  const request = skein.encodeShardStatusRequestToBytes({ all: true });
  const outcome = world.call(machine, "skeinpb.Shards/Status", request);
  assert.ok(outcome.ok, JSON.stringify(outcome));
  return skein.decodeShardStatus(outcome.message, 0, outcome.message.length);
}

test("replicas and votes spread over the zones, and leave a member that stays down", () => {
  const config = { shards: 2, shardReplaceAfterMs: 3000, strictReconfigCheck: false };
  const world = shardedWorld(1, { members: 4, config });
  const zones = ["a", "b", "c", "c"];
  for (const [at, machine] of world.machines.entries()) {
    world.config = { ...config, shardZone: zones[at]! };
    world.start([machine]);
  }
  const [a, b, ...inC] = world.machines as [Machine, Machine, Machine, Machine];
  const held = (): number[] =>
    world.machines.map(({ member }) => (member ? groupsOf(member).size : 0));
  settle(world, () => String(held()) === "2,2,1,1");
  const { membership } = a.member!.replica;
  const learner = inC.find((machine) => membership.get(idOf(machine))!.isLearner)!;
  assert.ok(world.put(learner, "k", "v").ok);
  world.kill(b, "power");
  settle(world, () => !membership.get(idOf(learner))!.isLearner);
  assert.deepEqual(held(), [2, 0, 2, 2]);
  assert.equal(world.get(learner, "k"), "v");
});

test("the status calls a shard moving until its replicas are on the members that it names", () => {
  const world = shardedWorld(1, { members: 4, config: { shards: 4 } });
  world.start();
  settle(world);
  const asked = world.newLeader();
  const drained = world.machines.find((machine) => machine !== asked)!;
  const action = skein.ShardDrainRequestAction.DRAIN;
  const request = skein.encodeShardDrainRequestToBytes({ id: idOf(drained), action });
  assert.ok(world.call(asked, "skeinpb.Shards/Drain", request).ok);
  const endMs = world.clock.monotonicMs() + LIMIT_MS;
  for (let isDone = false; !isDone; world.clock.runFor(1)) {
    assert.ok(world.clock.monotonicMs() < endMs, "the drain ends");
    const { shards } = statusAt(world, asked);
    for (const { shard, members, available, moving } of shards) {
      if (!moving) assert.deepEqual(new Set(available), new Set(members), `shard ${shard}`);
    }
    isDone = shards.every(({ members, moving }) => !moving && !members.includes(idOf(drained)));
  }
});

test("leaderships leave before a graceful shutdown, and return to the member's new URL", () => {
  const world = shardedWorld(1, { members: 3, config: { shards: 3 } });
  world.start();
  settle(world);
  const [leaving, ...others] = world.machines as [Machine, Machine, Machine];
  const update = { id: idOf(leaving), peerURLs: [peerUrl("moved")] };
  assert.equal(ledBy(leaving).length, 1);
  let isClosed = false;
  leaving.member!.host.close(() => (isClosed = true));
  assert.ok(world.clock.runUntil(() => isClosed, LIMIT_MS));
  assert.equal(others.flatMap(ledBy).length, 3);
  world.kill(leaving, "kill");
  const request = pb.encodeMemberUpdateRequestToBytes(update);
  assert.ok(world.call(world.newLeader(), "Cluster/MemberUpdate", request).ok);
  Object.assign(leaving, { name: "moved" });
  world.start([leaving]);
  settle(world);
  assert.equal(ledBy(leaving).length, 1);
});

test("also without strict checks, a removal that costs a shard its quorum is refused", () => {
  const world = shardedWorld(1, { members: 3, config: { shards: 1, strictReconfigCheck: false } });
  world.start();
  const leader = world.newLeader();
  const outcomes = world.machines
    .filter((machine) => machine !== leader)
    .map((machine) => pb.encodeMemberRemoveRequestToBytes({ id: idOf(machine) }))
    .map((request) => world.call(leader, "Cluster/MemberRemove", request));
  assert.ok(outcomes[0]!.ok);
  assert.match(JSON.stringify(outcomes[1]), /a shard would lose its quorum/u);
});

test("a member that does not know of the shards joins a cluster with several learners", () => {
  const world = shardedWorld(1, { members: 2, config: { shards: 1, strictReconfigCheck: false } });
  world.start();
  const first = world.newLeader();
  world.clock.runFor(5000);
  const added = [world.newMachine(), world.newMachine(["m0", "m1", "m2", "m3"])];
  for (const { name } of added) {
    const request = pb.encodeMemberAddRequestToBytes({
      peerURLs: [peerUrl(name)],
      isLearner: true,
    });
    assert.ok(world.call(first, "Cluster/MemberAdd", request).ok);
  }
  world.clock.runFor(1000);
  const shards = world.tuning.shards!;
  const controlConfig: typeof shards.controlConfig = (disk, config) =>
    disk.existsSync("data/shards") ? shards.controlConfig(disk, config) : config;
  world.tuning = { ...world.tuning, shards: { ...shards, controlConfig } };
  assert.equal(world.join(added[1]!), undefined);
});

test("a split on slow disks proposes each page once, and repeats only a page in doubt", () => {
  const world = shardedWorld(1, { members: 1, config: { shards: 2 } });
  world.start();
  const machine = world.newLeader();
  assert.ok(world.put(machine, "k", "v").ok);
  const { node, ledger } = shardingOf(machine.member!.host);
  const ask = node.link.ask.bind(node.link);
  const pages: string[] = [];
  node.link.ask = (member, request, onAnswer) => {
    const { group, kind } = request;
    const page = kind?.case === "import" ? `${group}/${kind.value.slot}` : "";
    const isLost = page === "1/2" && !pages.includes(page);
    pages.push(page);
    if (page === "1/3") Object.assign(machine.diskMs, { min: 100, max: 100 });
    if (isLost) onAnswer!(answerOf({ status: AnswerStatus.IN_DOUBT }));
    else ask(member, request, onAnswer);
  };
  splitAll(world);
  const groups = ledger.routing.all;
  assert.equal(world.get(machine, "k"), "v");
  assert.deepEqual(groups, [1, 2]);
  assert.deepEqual(
    pages.filter((page) => page.endsWith("/3")),
    ["1/3", "2/3"],
  );
});
