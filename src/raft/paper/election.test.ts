// Raft paper (extended version), sections 5.2 and 5.4.1: elections and the election restriction.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { MessageType } from "../message.ts";
import { Lab } from "../testing/lab.ts";
import { TestNode } from "../testing/test-node.ts";
import { NONE, StateType } from "../types.ts";

const VOTERS = [1n, 2n, 3n];
const { follower, candidate, leader } = StateType;

function votersOf(count: number): readonly bigint[] {
  return Array.from({ length: count }, (_, at) => BigInt(at + 1));
}

test("5.2: when servers start up, they begin as followers", () => {
  const testNode = new TestNode({ id: 1n, voters: VOTERS, term: 4, vote: 1n });
  assert.equal(testNode.node.core.state, follower);
  assert.equal(testNode.node.core.lead, NONE);
});

test("5.2: leaders send periodic heartbeats to all followers to maintain their authority", () => {
  const lab = new Lab(3, { heartbeatTicks: 3 });
  const { node } = lab.elect(1);
  const beats: string[] = [];
  for (let tick = 1; tick <= 6; tick += 1) {
    node.tick();
    for (const { type, to } of lab.testNode(1).work()) {
      if (type === MessageType.heartbeat) beats.push(`${tick}->${to}`);
    }
  }
  assert.deepEqual(beats, ["3->2", "3->3", "6->2", "6->3"]);
});

for (const start of [follower, candidate]) {
  test(`5.2: without communication over an election timeout a ${
    start === follower ? "follower" : "candidate"
  } begins an election`, () => {
    const testNode = new TestNode({ id: 1n, voters: VOTERS, term: 1 });
    if (start === candidate) testNode.node.campaign();
    testNode.work();
    const { term } = testNode.node.core;
    testNode.tick(9);
    assert.equal(testNode.work().length, 0, "not before the timeout");
    testNode.tick(1);
    const sent = testNode.work();
    assert.equal(testNode.node.core.term, term + 1, "it increments its term");
    assert.equal(testNode.node.core.state, candidate, "becomes a candidate");
    assert.equal(testNode.node.core.vote, 1n, "votes for itself");
    assert.deepEqual(
      sent.map(({ type, to, term: asked }) => [type, to, asked]),
      [
        [MessageType.vote, 2n, term + 1],
        [MessageType.vote, 3n, term + 1],
      ],
      "and asks all others for their votes",
    );
  });
}

test("5.2: a candidate wins with votes of a majority of the servers in the full cluster", () => {
  const cases: [size: number, granted: number, rejected: number, state: StateType][] = [
    [1, 0, 0, leader],
    [3, 2, 0, leader],
    [3, 1, 0, leader],
    [3, 0, 2, follower],
    [3, 0, 1, candidate],
    [5, 4, 0, leader],
    [5, 2, 0, leader],
    [5, 1, 0, candidate],
    [5, 2, 2, leader],
    [5, 1, 3, follower],
    [5, 0, 4, follower],
    [5, 0, 2, candidate],
  ];
  for (const [size, granted, rejected, state] of cases) {
    const testNode = new TestNode({ id: 1n, voters: votersOf(size) });
    testNode.node.campaign();
    testNode.work();
    for (let at = 0; at < granted + rejected; at += 1) {
      testNode.receive(MessageType.voteResp, BigInt(at + 2), { term: 1, reject: at >= granted });
    }
    assert.equal(testNode.node.core.state, state, `${size}: ${granted} for, ${rejected} against`);
    assert.equal(testNode.node.core.term, 1);
  }
});

test("5.2: the vote of a server counts once, and the first one counts", () => {
  const testNode = new TestNode({ id: 1n, voters: votersOf(5) });
  testNode.node.campaign();
  testNode.work();
  for (let time = 0; time < 5; time += 1) testNode.receive(MessageType.voteResp, 2n);
  assert.equal(testNode.node.core.state, candidate);
  testNode.receive(MessageType.voteResp, 3n, { reject: true });
  testNode.receive(MessageType.voteResp, 3n);
  assert.equal(testNode.node.core.state, candidate);
});

test("5.2: each server votes for at most one candidate in a term, first come, first served", () => {
  const cases: [vote: bigint, candidate: bigint, isRejected: boolean][] = [
    [NONE, 2n, false],
    [NONE, 3n, false],
    [2n, 2n, false],
    [3n, 3n, false],
    [2n, 3n, true],
    [3n, 2n, true],
  ];
  for (const [vote, candidate, isRejected] of cases) {
    const testNode = new TestNode({ id: 1n, voters: VOTERS, term: 1, vote });
    testNode.receive(MessageType.vote, candidate, { term: 1 });
    const [answer] = testNode.work();
    assert.equal(answer!.reject, isRejected, `voted for ${vote}, asked by ${candidate}`);
  }
});

test("5.2: a server that grants a vote waits an election timeout before it campaigns", () => {
  const testNode = new TestNode({ id: 1n, voters: VOTERS, term: 1 });
  testNode.tick(9);
  testNode.receive(MessageType.vote, 2n, { term: 1 });
  testNode.work();
  testNode.tick(9);
  assert.equal(testNode.node.core.term, 1);
});

test("5.2: the vote is kept over a restart", () => {
  const testNode = new TestNode({ id: 1n, voters: VOTERS });
  testNode.receive(MessageType.vote, 2n, { term: 3 });
  assert.equal(testNode.work()[0]!.reject, false);
  testNode.restart();
  testNode.receive(MessageType.vote, 3n, { term: 3 });
  assert.equal(testNode.work()[0]!.reject, true);
});

test("5.2: a candidate that hears of a leader of its term or a newer one follows it", () => {
  for (const term of [1, 2]) {
    const testNode = new TestNode({ id: 1n, voters: VOTERS });
    testNode.node.campaign();
    testNode.work();
    testNode.receive(MessageType.app, 2n, { term });
    assert.equal(testNode.node.core.state, follower);
    assert.equal(testNode.node.core.lead, 2n);
    assert.equal(testNode.node.core.term, term);
  }
});

test("5.2: a candidate continues when the leader's term is smaller than its own", () => {
  const testNode = new TestNode({ id: 1n, voters: VOTERS, term: 4 });
  testNode.node.campaign();
  testNode.work();
  testNode.receive(MessageType.app, 2n, { term: 4 });
  assert.equal(testNode.node.core.state, candidate);
});

test("5.2: there is at most one leader in a term, whoever campaigns", () => {
  for (let seed = 1; seed <= 200; seed += 1) {
    const prng = new Prng(seed);
    const lab = new Lab(5);
    const leaderOf = new Map<number, bigint>();
    lab.isLost = () => prng.chance(0.3);
    for (let round = 0; round < 12; round += 1) {
      lab.testNode(prng.between(1, 5)).node.campaign();
      if (prng.chance(0.5)) lab.testNode(prng.between(1, 5)).node.campaign();
      lab.settle();
      for (const { id, node } of lab.leaders) {
        const { term } = node.core;
        assert.equal(leaderOf.get(term) ?? id, id, `seed ${seed}, term ${term}`);
        leaderOf.set(term, id);
      }
    }
  }
});

test("5.2: election timeouts are chosen randomly from a fixed interval", () => {
  const prng = new Prng(5);
  const random = (bound: number): number => prng.below(bound);
  const testNode = new TestNode({ id: 1n, voters: VOTERS, config: { random } });
  const seen = new Set<number>();
  for (let time = 0; time < 500; time += 1) {
    const { term } = testNode.node.core;
    let ticks = 0;
    while (testNode.node.core.term === term) {
      testNode.node.tick();
      ticks += 1;
    }
    seen.add(ticks);
    testNode.work();
  }
  assert.deepEqual(
    [...seen].toSorted((a, b) => a - b),
    [10, 11, 12, 13, 14, 15, 16, 17, 18, 19],
  );
});

test("5.2: so split votes are rare, and resolved: a leader is found within few timeouts", () => {
  for (let seed = 1; seed <= 50; seed += 1) {
    const prng = new Prng(seed);
    const lab = new Lab(5, { random: (bound) => prng.below(bound) });
    let ticks = 0;
    while (lab.leaders.length === 0 && ticks < 100) {
      lab.tick(1);
      ticks += 1;
    }
    assert.ok(ticks < 100, `seed ${seed}: ${ticks} ticks`);
  }
});

test("5.2: a candidate that wins sends to all others, to prevent new elections", () => {
  const lab = new Lab(3);
  lab.elect(2);
  for (const id of [1, 3]) assert.equal(lab.testNode(id).node.core.lead, 2n);
  lab.tick(50);
  assert.equal(
    lab.testNode(2).node.core.term,
    1,
    "as long as its heartbeats arrive nobody campaigns",
  );
});

test("5.4.1: the request for a vote tells of the candidate's log", () => {
  const testNode = new TestNode({ id: 1n, voters: VOTERS, term: 4, log: [1, 1, 3] });
  testNode.node.campaign();
  for (const { index, logTerm } of testNode.work()) {
    assert.equal(index, 3);
    assert.equal(logTerm, 3);
  }
});

test("5.4.1: a voter denies its vote if its own log is more up-to-date", () => {
  const cases: [log: number[], logTerm: number, index: number, isRejected: boolean][] = [
    [[1], 1, 1, false],
    [[1], 1, 2, false],
    [[1, 1], 1, 1, true],
    [[1], 2, 1, false],
    [[1], 2, 2, false],
    [[1, 1], 2, 1, false],
    [[2], 1, 1, true],
    [[2], 1, 2, true],
    [[2, 1], 1, 1, true],
    [[], 0, 0, false],
  ];
  for (const [log, logTerm, index, isRejected] of cases) {
    const testNode = new TestNode({ id: 1n, voters: [1n, 2n], term: 3, log });
    testNode.receive(MessageType.vote, 2n, { term: 4, logTerm, index });
    assert.equal(
      testNode.work()[0]!.reject,
      isRejected,
      `${log} asked with ${index} of ${logTerm}`,
    );
  }
});

test("5.4.1: a candidate that lacks a committed entry cannot win", () => {
  const lab = new Lab(3);
  lab.elect(1);
  lab.isolate(3);
  lab.testNode(1).node.propose(new Uint8Array(1));
  lab.settle();
  assert.equal(lab.testNode(2).applied.length, 2);
  lab.heal();
  lab.elect(3);
  assert.notEqual(lab.testNode(3).node.core.state, leader);
  lab.elect(2);
  assert.equal(lab.testNode(2).node.core.state, leader);
});

test("figure 2: a candidate whose log is behind does not put off a better one", () => {
  for (const refusalRestartsTimer of [false, true]) {
    const config = { refusalRestartsTimer };
    const testNode = new TestNode({ id: 1n, voters: VOTERS, term: 1, log: [1, 1], config });
    testNode.tick(9);
    testNode.receive(MessageType.vote, 2n, { term: 2, index: 1, logTerm: 1 });
    testNode.tick(1);
    assert.equal(testNode.node.core.state, refusalRestartsTimer ? follower : candidate);
  }
});
