import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageType } from "../../raft/message.ts";
import { TestCluster } from "./testing/cluster.ts";

/** Cuts off member 1, and tells the members in `ids` that its port refuses connections. */
function killLeader(cluster: TestCluster, ...ids: number[]): void {
  cluster.isolate(1n);
  for (const id of ids) cluster.member(id).group.reportStreams(1n, "refused");
}

/** Waits for a leader other than member 1, and returns its id; undefined if there is none. */
function nextLeader({ clock, members }: TestCluster, limitMs: number): bigint | undefined {
  const find = () => members.slice(1).find(({ group }) => group.isLeader)?.id;
  clock.runUntil(() => find() !== undefined, limitMs);
  return find();
}

test("a dead leader is replaced within two round trips, and only the first voter campaigns", () => {
  const cluster = new TestCluster({ size: 5 });
  killLeader(cluster, 5, 4, 3, 2);
  assert.equal(nextLeader(cluster, 6), 2n);
  const asked = cluster.dropped.filter(({ type }) => type === MessageType.preVote);
  assert.equal(asked.length, 1);
  assert.deepEqual(cluster.member(3).group.earlyElections, { refused: 1, silent: 0 });
});

test("a voter that has granted a pre-vote lets its own turn pass", () => {
  const cluster = new TestCluster({ size: 5 });
  cluster.latencyMs = 15;
  killLeader(cluster, 2, 3, 4, 5);
  assert.equal(nextLeader(cluster, 65), 2n);
  assert.equal(cluster.dropped.filter(({ type }) => type === MessageType.preVote).length, 1);
});

test("two voters never split the vote, at any distance and whenever each of them notices", () => {
  for (const latencyMs of [1, 15, 30, 60]) {
    for (let laterMs = -120; laterMs <= 120; laterMs += 10) {
      const cluster = new TestCluster();
      cluster.latencyMs = latencyMs;
      killLeader(cluster, laterMs < 0 ? 3 : 2);
      cluster.clock.runFor(Math.abs(laterMs));
      killLeader(cluster, 2, 3);
      const sample = `latency ${latencyMs} ms, member 3 notices ${laterMs} ms later`;
      assert.ok(nextLeader(cluster, 50 + 6 * latencyMs), sample);
      assert.equal(cluster.member(2).group.term, 2, sample);
    }
  }
});

test("nor do they split it while their answers wait for slow disks", () => {
  const syncsMs = [0, 100, 350, 450];
  for (const firstMs of syncsMs) {
    for (const secondMs of syncsMs) {
      const cluster = new TestCluster();
      cluster.member(2).syncMs = firstMs;
      cluster.member(3).syncMs = secondMs;
      cluster.member(1).propose(1);
      cluster.clock.runFor(5);
      killLeader(cluster, 2, 3);
      const sample = `syncs of ${firstMs} and ${secondMs} ms`;
      assert.ok(nextLeader(cluster, 50 + 3 * Math.max(firstMs, secondMs)), sample);
      assert.equal(cluster.member(2).group.term, 2, sample);
    }
  }
});

test("if the first voter is behind, the one that has rejected it goes next", () => {
  const cluster = new TestCluster();
  cluster.isolate(2n);
  cluster.member(1).propose(1);
  cluster.clock.runFor(10);
  killLeader(cluster, 2, 3);
  assert.equal(nextLeader(cluster, 30), 3n);
});

test("the only voter that can win asks again if it has asked too early", () => {
  const cluster = new TestCluster();
  cluster.isolate(3n);
  cluster.member(1).propose(1);
  cluster.clock.runFor(10);
  killLeader(cluster, 2);
  cluster.clock.runFor(10);
  killLeader(cluster, 3);
  assert.equal(nextLeader(cluster, 60), 2n);
});

test("a candidate whose votes are slow does not begin again", () => {
  const cluster = new TestCluster();
  killLeader(cluster, 2, 3);
  cluster.clock.runUntil(() => cluster.member(2).group.term === 2, 10);
  cluster.latencyMs = 200;
  assert.equal(nextLeader(cluster, 450), 2n);
  assert.equal(cluster.member(2).group.term, 2);
});

test("a rival that cannot win delays the others only once", () => {
  const cluster = new TestCluster({ size: 5 });
  killLeader(cluster, 2, 3, 4, 5);
  cluster.drops = ({ from, to }) => from === 1n || to === 1n || to === 2n;
  assert.equal(nextLeader(cluster, 400), 3n);
});

test("a silent leader is replaced just after the election timeout, and never before it", () => {
  const cluster = new TestCluster();
  cluster.member(1).propose(1);
  cluster.clock.runFor(10);
  cluster.isolate(1n);
  assert.equal(nextLeader(cluster, 990), undefined);
  assert.equal(nextLeader(cluster, 120), 2n);
  assert.deepEqual(cluster.member(2).group.earlyElections, { refused: 0, silent: 1 });
});

test("when the early tries have failed, the random timer elects a leader", () => {
  const cluster = new TestCluster();
  killLeader(cluster, 2, 3);
  cluster.isolate(1n, 2n);
  cluster.clock.runFor(800);
  cluster.isolate(1n);
  assert.ok(nextLeader(cluster, 4000));
});

test("the false alarm of one voter changes no leader, and counts as no change", () => {
  const cluster = new TestCluster();
  const { group } = cluster.member(2);
  group.reportStreams(3n, "refused");
  assert.equal(group.leader, 1n, "a refusal by a follower means nothing");
  group.reportStreams(1n, "refused");
  assert.equal(nextLeader(cluster, 3000), undefined);
  assert.equal(group.leader, 1n);
  assert.equal(group.leaderChanges, 1);
});

test("refusals are ignored for ever longer after false alarms, but not after restarts", () => {
  for (const [change, expected] of [
    ["resumed", 3],
    ["restarted", 20],
  ] as const) {
    const cluster = new TestCluster();
    const { group } = cluster.member(2);
    for (let round = 0; round < 20; round += 1) {
      group.reportStreams(1n, "refused");
      group.reportStreams(1n, change);
      cluster.clock.runFor(11_000);
    }
    assert.equal(group.earlyElections.refused, expected, change);
  }
});

test("there is no early election without pre-vote, or after an etcd leader", () => {
  for (const isEtcd of [false, true]) {
    const cluster = new TestCluster({ preVote: isEtcd });
    cluster.handOver(1, 2);
    cluster.member(1).supportsFailover = !isEtcd;
    cluster.handOver(2, 1);
    killLeader(cluster, 2, 3);
    assert.equal(nextLeader(cluster, 850), undefined);
    assert.ok(nextLeader(cluster, 5000));
    assert.deepEqual(cluster.member(2).group.earlyElections, { refused: 0, silent: 0 });
  }
});
