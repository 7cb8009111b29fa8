// The option `sharesReadRounds`. The rules for all read requests are tested in paper/reads.test.ts.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ConfChangeTransition, ConfChangeType } from "../conf-change.ts";
import { encodeConfChangeV2 } from "../conf-change-codec.ts";
import { type Message, MessageType } from "../message.ts";
import { Lab } from "../testing/lab.ts";
import { NO_DATA } from "../types.ts";

const VOTERS = [1n, 2n, 3n];
const LEARNERS = [4n, 5n, 6n, 7n, 8n, 9n];

/** Three voters and six learners. Member 1 leads, and nothing is recorded as sent. */
function labWithLearners(sharesReadRounds = true): Lab {
  const members = [...VOTERS, ...LEARNERS].map(() => ({ voters: VOTERS, learners: LEARNERS }));
  const lab = new Lab(members.length, { sharesReadRounds }, members);
  lab.elect(1);
  lab.sent.length = 0;
  return lab;
}

function read(lab: Lab, ...ids: readonly number[]): void {
  for (const id of ids) lab.testNode(id).node.readIndex(Uint8Array.of(id));
}

function deliver(lab: Lab, messages: readonly Message[]): void {
  for (const message of messages) lab.testNode(Number(message.to)).node.step(message);
}

function heartbeatReceivers({ sent }: Lab): bigint[] {
  return sent.filter(({ type }) => type === MessageType.heartbeat).map(({ to }) => to);
}

test("one round to the other voters confirms the requests of all learners", () => {
  const lab = labWithLearners();
  read(lab, ...LEARNERS.map(Number));
  lab.settle();
  assert.deepEqual(heartbeatReceivers(lab), [2n, 3n]);
  for (const id of LEARNERS) assert.equal(lab.testNode(Number(id)).reads.length, 1);
});

test("without the option, each request is a round to all members, as in etcd's library", () => {
  const lab = labWithLearners(false);
  read(lab, ...LEARNERS.map(Number));
  lab.settle();
  assert.equal(heartbeatReceivers(lab).length, 6 * 8);
});

test("a request that arrives after a round has begun gets the next round at once", () => {
  const lab = labWithLearners();
  const leader = lab.testNode(1);
  read(lab, 1);
  const first = leader.work();
  read(lab, 1);
  const second = leader.work();
  assert.equal(second.length, 2, "the second round does not wait for the first");
  deliver(lab, first);
  lab.settle();
  assert.equal(leader.reads.length, 1, "the first round confirms only the first request");
  deliver(lab, second);
  lab.settle();
  assert.equal(leader.reads.length, 2);
});

test("the heartbeats of a tick are the round for the requests before it", () => {
  const lab = labWithLearners();
  read(lab, 1);
  lab.tick(1);
  assert.equal(lab.testNode(1).reads.length, 1);
  assert.equal(heartbeatReceivers(lab).length, 8);
});

test("the answers of learners confirm nothing, and a lost round is repeated by a tick", () => {
  const lab = labWithLearners();
  lab.isolate(2, 3);
  read(lab, 4);
  lab.settle();
  lab.tick(2);
  assert.equal(lab.testNode(4).reads.length, 0);
  lab.heal();
  lab.tick(1);
  assert.equal(lab.testNode(4).reads.length, 1);
});

test("in a joint configuration, the round goes to both halves and needs both", () => {
  const lab = labWithLearners();
  const { addNode, addLearnerNode } = ConfChangeType;
  const changes = [
    ...[4n, 5n].map((nodeId) => ({ type: addNode, nodeId })),
    ...[2n, 3n].map((nodeId) => ({ type: addLearnerNode, nodeId })),
  ];
  const transition = ConfChangeTransition.jointExplicit;
  const leader = lab.testNode(1);
  leader.node.proposeConfChange(encodeConfChangeV2({ transition, changes, context: NO_DATA }));
  lab.settle();
  lab.sent.length = 0;
  read(lab, 1);
  lab.settle();
  assert.deepEqual(heartbeatReceivers(lab), [2n, 3n, 4n, 5n]);
  assert.equal(leader.reads.length, 1);
  for (const half of [
    [2, 3],
    [4, 5],
  ]) {
    lab.isolate(...half);
    read(lab, 1);
    lab.settle();
    assert.equal(leader.reads.length, half[0] === 2 ? 1 : 2, `without ${half}`);
    lab.heal();
    lab.tick(1);
  }
});

test("a leader that is elected again begins rounds for its first requests", () => {
  const lab = labWithLearners();
  read(lab, 1, 1, 1);
  lab.settle();
  lab.elect(2);
  lab.elect(1);
  read(lab, 4);
  lab.settle();
  assert.equal(lab.testNode(4).reads.length, 1);
});
