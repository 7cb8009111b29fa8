import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { Message, MessageType } from "../../raft/message.ts";
import { EntryType } from "../../raft/types.ts";
import { BatchReceiver, RUNS_MAX } from "./batch-numbers.ts";
import { TestCluster } from "./testing/cluster.ts";

const isProposal = ({ type }: Message): boolean => type === MessageType.prop;
const nothing = (): boolean => false;

/** Lets `member` send each of `ids` in a message that does not arrive. Returns the messages. */
function loseProposals(cluster: TestCluster, member: number, ...ids: number[]): Message[] {
  cluster.drops = isProposal;
  for (const id of ids) {
    cluster.member(member).propose(id);
    cluster.clock.runFor(1);
  }
  cluster.drops = nothing;
  return cluster.dropped.splice(0);
}

test("what a cut-off leader was given commits under the next one, and so do its own writes", () => {
  const cluster = new TestCluster();
  cluster.isolate(1n);
  for (const id of [1, 2, 3]) cluster.member(id).propose(id);
  cluster.clock.runFor(1300);
  assert.deepEqual(cluster.member(3).applied, [2, 3]);
  cluster.isolate();
  cluster.clock.runFor(300);
  for (const { applied, lost, group } of cluster.members) {
    assert.deepEqual(applied, [2, 3, 1]);
    assert.deepEqual(lost, []);
    assert.equal(group.repeatedProposals, 1);
  }
});

test("a committed proposal is not repeated, although its call still waits", () => {
  const cluster = new TestCluster();
  cluster.member(3).propose(1);
  cluster.clock.runFor(10);
  cluster.handOver(1, 2);
  assert.deepEqual(cluster.member(3).applied, [1]);
});

test("a proposal that the next leader finds in its log is not repeated", () => {
  const cluster = new TestCluster();
  cluster.drops = ({ type, to }) => type === MessageType.appResp || to === 3n;
  cluster.member(3).propose(1);
  cluster.clock.runFor(10);
  cluster.isolate(1n);
  cluster.clock.runFor(2000);
  assert.deepEqual(cluster.member(3).applied, [1]);
});

test("a proposal that is cut from its member's log may still commit, so it is not repeated", () => {
  const cluster = new TestCluster({ size: 5 });
  const within = (ids: bigint[], { from, to }: Message) => ids.includes(from) && ids.includes(to);
  cluster.drops = (message) => !within([1n, 2n], message);
  cluster.member(1).propose(1);
  cluster.clock.runFor(10);
  // Member 3 wins without the entry, and reaches only the log of member 1.
  cluster.drops = (message) => !within([3n, 4n, 5n], message) || message.type === MessageType.app;
  assert.ok(cluster.clock.runUntil(() => cluster.member(3).group.isLeader, 2000));
  cluster.drops = (message) => !within([1n, 3n], message);
  cluster.clock.runFor(300);
  assert.equal(cluster.member(1).group.leader, 3n);
  assert.equal(cluster.member(1).group.repeatedProposals, 0);
  // Member 2 still has the entry, and wins the next term.
  cluster.drops = (message) =>
    !within([2n, 4n, 5n], message) || (message.type === MessageType.preVote && message.from !== 2n);
  assert.ok(cluster.clock.runUntil(() => cluster.member(2).applied.length > 0, 5000));
  cluster.isolate();
  cluster.clock.runFor(500);
  assert.deepEqual(cluster.member(1).applied, [1]);
});

test("a late batch is neither passed on, nor appended in a later term of the same leader", () => {
  const cluster = new TestCluster();
  const [late] = loseProposals(cluster, 3, 1);
  cluster.handOver(1, 2);
  cluster.deliver(late!);
  cluster.handOver(2, 1);
  cluster.deliver(late!);
  cluster.clock.runFor(20);
  assert.deepEqual(cluster.member(3).applied, [1]);
});

test("a batch that waits in the leader's queue is dropped when its term ends", () => {
  const cluster = new TestCluster();
  const [queued] = loseProposals(cluster, 3, 1);
  cluster.member(1).canReach = false;
  cluster.member(1).group.transferLeadership(2n);
  cluster.deliver(queued!);
  cluster.clock.runFor(20);
  cluster.handOver(2, 1);
  assert.deepEqual(cluster.member(3).applied, [1]);
});

test("an etcd leader gets proposals without a term, and those are never sent again", () => {
  const cluster = new TestCluster();
  cluster.handOver(1, 2);
  // Member 1 has led as Skein, and returns as etcd under the same id.
  cluster.member(1).supportsFailover = false;
  cluster.handOver(2, 1);
  const [late] = loseProposals(cluster, 3, 1);
  assert.equal(late!.term, 0);
  assert.equal(late!.context.length, 0);
  cluster.member(3).group.reportStreams(1n, "attached");
  cluster.handOver(1, 2);
  assert.deepEqual(cluster.member(3).lost, [], "the old leader may still pass it on");
  cluster.clock.runFor(1200);
  assert.deepEqual(cluster.member(3).lost, [1]);
  cluster.deliver(late!);
  cluster.clock.runFor(20);
  assert.deepEqual(cluster.member(3).applied, [1]);
});

test("a proposal of an etcd follower is passed on without a term, and is not repeated", () => {
  const cluster = new TestCluster();
  const entries = [{ type: EntryType.normal, term: 0, index: 0, data: Uint8Array.of(3, 1) }];
  cluster.member(2).propose(2);
  cluster.deliver(Object.assign(new Message(MessageType.prop, 2n), { from: 3n, entries }));
  const terms = loseProposals(cluster, 2, 3).map(({ term }) => term);
  assert.deepEqual(terms, [1, 0, 1]);
  cluster.handOver(1, 3);
  assert.deepEqual(cluster.member(3).applied, [2, 3]);
});

test("a proposal whose call has ended is not sent again, in this term or the next", () => {
  for (const isNewTerm of [false, true]) {
    const cluster = new TestCluster();
    loseProposals(cluster, 3, 1, 2);
    cluster.member(3).ended.add(1);
    if (isNewTerm) cluster.handOver(1, 2);
    cluster.clock.runFor(1000);
    assert.deepEqual(cluster.member(3).applied, [2]);
  }
});

test("a call may also end while its lost proposal waits for the next leader", () => {
  const cluster = new TestCluster();
  const member = cluster.member(3);
  loseProposals(cluster, 3, 1, 2);
  member.canReach = false;
  cluster.handOver(1, 2);
  member.ended.add(1);
  member.canReach = true;
  cluster.clock.runFor(200);
  assert.deepEqual(member.applied, [2]);
  assert.deepEqual(member.lost, [1]);
});

test("newer proposals do not overtake lost ones", () => {
  const cluster = new TestCluster();
  loseProposals(cluster, 3, 1, 2);
  cluster.member(1).group.transferLeadership(2n);
  cluster.clock.runUntil(() => cluster.member(3).group.leader === 2n, 20);
  cluster.member(3).propose(3);
  cluster.clock.runFor(20);
  assert.deepEqual(cluster.member(3).applied, [1, 2, 3]);
});

test("after a reset, batches are sent again at once, and are appended once and in order", () => {
  const cluster = new TestCluster();
  const late = loseProposals(cluster, 3, 1, 2);
  cluster.member(3).propose(3);
  cluster.clock.runFor(10);
  cluster.member(3).group.reportStreams(1n, "attached");
  cluster.clock.runFor(10);
  assert.deepEqual(cluster.member(3).applied, [1, 2, 3]);
  cluster.member(1).group.reportStreams(3n, "resumed");
  for (const message of late) cluster.deliver(message);
  cluster.clock.runFor(10);
  assert.deepEqual(cluster.member(3).applied, [1, 2, 3]);
});

test("a batch that has timed out frees its memory, and does not block later batches", () => {
  const cluster = new TestCluster();
  const member = cluster.member(3);
  cluster.drops = isProposal;
  member.propose(1);
  cluster.clock.runFor(10);
  assert.ok(member.memory.usedBytes > cluster.member(2).memory.usedBytes);
  cluster.clock.runFor(7200);
  assert.equal(cluster.dropped.length, 6, "the pauses between the sendings double, up to 2 s");
  assert.equal(member.memory.usedBytes, cluster.member(2).memory.usedBytes);
  cluster.drops = nothing;
  member.propose(2);
  cluster.clock.runFor(10);
  assert.deepEqual(member.applied, [2]);
});

for (const seconds of [1, 3, 5, 7, 9, 20, 33]) {
  test(`steady writes resume soon after their batches were lost for ${seconds} s`, () => {
    const cluster = new TestCluster();
    let lastId = 0;
    const writeFor = (ms: number): void => {
      for (let left = ms; left > 0; left -= 200) {
        cluster.member(3).propose(++lastId);
        cluster.clock.runFor(200);
      }
    };
    cluster.drops = isProposal;
    writeFor(seconds * 1000);
    cluster.drops = nothing;
    writeFor(2200);
    const { applied } = cluster.member(3);
    assert.equal(applied.at(-1), lastId);
    assert.ok(applied.every((id, at) => id === applied[0]! + at));
  });
}

test("a leader numbers each run of a member by itself, and remembers a bounded number", () => {
  const receiver = new BatchReceiver();
  const takesFirstOf = (run: number): boolean => {
    const context = new Uint8Array(new Float64Array([run]).buffer);
    const fields = { from: 2n, term: 1, index: 1, commit: 1, context };
    return receiver.take(Object.assign(new Message(MessageType.prop, 1n), fields));
  };
  for (let run = 0; run <= RUNS_MAX; run += 1) assert.ok(takesFirstOf(run));
  assert.equal(takesFirstOf(1), false, "a late duplicate of an earlier run");
  assert.equal(takesFirstOf(0), true, "the oldest run is forgotten");
  assert.equal(receiver.take(new Message(MessageType.prop, 1n)), false, "no run id");
});

test("with lost, late and doubled batches and many leaders, writes commit once, in order", () => {
  for (let seed = 1; seed <= 20; seed += 1) {
    const prng = new Prng(seed);
    const cluster = new TestCluster({ size: seed % 2 === 0 ? 3 : 5 });
    const { members, dropped } = cluster;
    const anyone = () => members[prng.below(members.length)]!;
    const proposed = new Map(members.map((member) => [member, [] as number[]]));
    cluster.drops = (message) => isProposal(message) && prng.chance(0.3);
    for (let id = 1; id <= 100; id += 1) {
      const member = anyone();
      member.propose(id);
      proposed.get(member)!.push(id);
      if (prng.chance(0.15)) member.group.transferLeadership(anyone().id);
      if (prng.chance(0.3)) member.group.reportStreams(member.group.leader, "attached");
      if (dropped.length > 0) cluster.deliver(dropped[prng.below(dropped.length)]!);
      cluster.clock.runFor(3 * prng.float());
    }
    cluster.drops = nothing;
    cluster.clock.runFor(5000);
    for (const [{ applied }, ids] of proposed) {
      const own = applied.filter((id) => ids.includes(id));
      assert.deepEqual(own, ids, `seed ${seed}`);
    }
  }
});

test("only a proposal that has not left the queue can be withdrawn, or ends with its call", () => {
  const cluster = new TestCluster();
  const member = cluster.member(3);
  const [late] = loseProposals(cluster, 3, 1);
  member.canReach = false;
  for (const id of [2, 3, 4]) member.propose(id);
  cluster.clock.runFor(10);
  assert.deepEqual(
    member.group.withdraw((id) => id <= 2),
    [2],
  );
  member.ended.add(3);
  cluster.deliver(late!);
  member.canReach = true;
  cluster.clock.runFor(200);
  assert.deepEqual(member.applied, [1, 4]);
  assert.deepEqual(member.lost, [3]);
});

test("the queue keeps an old proposal only while its owner waits for it", () => {
  const cluster = new TestCluster();
  const member = cluster.member(3);
  member.canReach = false;
  for (const id of [1, 2]) member.propose(id);
  member.ended.add(1);
  cluster.clock.runFor(7200);
  assert.deepEqual(
    member.group.withdraw(() => true),
    [2],
  );
});

test("a proposal that a replaced etcd leader passes on can commit after a later one", () => {
  const cluster = new TestCluster();
  cluster.member(2).supportsFailover = false;
  cluster.handOver(1, 2);
  const [late] = loseProposals(cluster, 3, 1);
  cluster.handOver(2, 1);
  cluster.member(3).propose(2);
  cluster.clock.runFor(10);
  cluster.deliver(late!);
  cluster.clock.runFor(10);
  assert.deepEqual(cluster.member(3).applied, [2, 1]);
});

test("a large batch gets time to cross a slow link, and is then sent again", () => {
  const cluster = new TestCluster();
  const data = new Uint8Array(1_200_000);
  data.set([3, 1]);
  cluster.drops = isProposal;
  cluster.member(3).group.propose(data);
  cluster.clock.runFor(2500);
  assert.equal(cluster.dropped.length, 1);
  cluster.clock.runFor(1000);
  assert.equal(cluster.dropped.length, 2);
});
