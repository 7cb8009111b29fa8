// Thesis, 3.8 and 10.2.1: what must be persisted before something else, with slow storage.
import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageType } from "../message.ts";
import { AsyncTestNode } from "../testing/async-test-node.ts";
import { entry, TestNode } from "../testing/test-node.ts";
import { NONE, StateType } from "../types.ts";

const VOTERS = [1n, 2n, 3n];
const DATA = new Uint8Array([7]);

test("3.8: a vote leaves after the term and the vote are durable", () => {
  const testNode = new AsyncTestNode({ id: 1n, voters: VOTERS });
  testNode.receive(MessageType.vote, 2n, { term: 3 });
  assert.deepEqual(testNode.send(), []);
  assert.deepEqual(testNode.pendingHardState, { term: 3, vote: 2n, commit: 0 });
  testNode.syncOne();
  assert.deepEqual(
    testNode.send().map(({ type, to, reject }) => [type, to, reject]),
    [[MessageType.voteResp, 2n, false]],
  );
});

test("3.8: entries are durable before they are acknowledged", () => {
  const testNode = new AsyncTestNode({ id: 1n, voters: VOTERS, term: 1 });
  testNode.receive(MessageType.app, 2n, { entries: [entry(1, 1)] });
  assert.deepEqual(testNode.send(), []);
  testNode.syncOne();
  assert.deepEqual(
    testNode.send().map(({ type, index }) => [type, index]),
    [[MessageType.appResp, 1]],
  );
});

test("3.8: a rejection also waits until the state it is based on is durable", () => {
  const testNode = new AsyncTestNode({ id: 1n, voters: VOTERS });
  testNode.receive(MessageType.vote, 2n, { term: 3 });
  testNode.receive(MessageType.vote, 3n, { term: 3 });
  assert.deepEqual(testNode.send(), []);
  testNode.syncOne();
  assert.deepEqual(
    testNode.send().map(({ to, reject }) => [to, reject]),
    [
      [2n, false],
      [3n, true],
    ],
  );
});

test("3.8: a candidate counts its own vote when it is durable", () => {
  const testNode = new AsyncTestNode({ id: 1n, voters: [1n] });
  testNode.node.campaign();
  testNode.send();
  assert.equal(testNode.node.core.state, StateType.candidate);
  testNode.syncOne();
  assert.equal(testNode.node.core.state, StateType.leader);
});

test("3.8: what is not synced is lost in a crash, and nobody was told of it", () => {
  const testNode = new AsyncTestNode({ id: 1n, voters: VOTERS });
  testNode.receive(MessageType.vote, 2n, { term: 3 });
  testNode.send();
  testNode.crash();
  assert.equal(testNode.node.core.term, 0);
  assert.equal(testNode.node.core.vote, NONE);
  testNode.receive(MessageType.vote, 3n, { term: 3 });
  testNode.send();
  testNode.syncOne();
  assert.deepEqual(
    testNode.send().map(({ to, reject }) => [to, reject]),
    [[3n, false]],
  );
});

test("3.8: a restart loses neither term nor vote nor acknowledged entries", () => {
  const testNode = new TestNode({ id: 1n, voters: VOTERS });
  testNode.receive(MessageType.vote, 2n, { term: 5, index: 9, logTerm: 5 });
  testNode.receive(MessageType.app, 2n, { term: 5, entries: [entry(5, 1), entry(5, 2)] });
  testNode.work();
  testNode.restart();
  const { term, vote } = testNode.node.status();
  assert.equal(term, 5);
  assert.equal(vote, 2n);
  assert.deepEqual(testNode.logTerms, [5, 5]);
});

test("10.2.1: the leader sends entries while its own disk writes them", () => {
  const testNode = AsyncTestNode.leader(VOTERS);
  testNode.node.propose(DATA);
  const sent = testNode.send();
  assert.deepEqual(
    sent.map(({ type, to }) => [type, to]),
    [
      [MessageType.app, 2n],
      [MessageType.app, 3n],
    ],
  );
});

test("10.2.1: the leader counts itself when its own write is durable", () => {
  const testNode = AsyncTestNode.leader(VOTERS);
  testNode.node.propose(DATA);
  testNode.send();
  testNode.receive(MessageType.appResp, 2n, { index: 2 });
  assert.equal(testNode.node.status().commit, 1);
  testNode.syncAll();
  assert.equal(testNode.node.status().commit, 2);
});

test("10.2.1: the others may commit an entry before the leader's disk has it", () => {
  const testNode = AsyncTestNode.leader(VOTERS);
  testNode.node.propose(DATA);
  testNode.send();
  testNode.receive(MessageType.appResp, 2n, { index: 2 });
  testNode.receive(MessageType.appResp, 3n, { index: 2 });
  assert.equal(testNode.node.status().commit, 2);
  testNode.send();
  assert.deepEqual(
    testNode.applied.map(({ index }) => index),
    [1],
    "and applies it when it has",
  );
  testNode.syncAll();
  testNode.send();
  assert.deepEqual(
    testNode.applied.map(({ index }) => index),
    [1, 2],
  );
});

test("an acknowledgement of an older term does not make entries stable (ABA)", () => {
  const testNode = new AsyncTestNode({ id: 1n, voters: VOTERS });
  testNode.receive(MessageType.app, 2n, { term: 1, entries: [entry(1, 1, DATA)] });
  testNode.send();
  testNode.receive(MessageType.app, 3n, { term: 2, entries: [entry(2, 1)] });
  testNode.send();
  testNode.receive(MessageType.app, 2n, { term: 3, entries: [entry(1, 1, DATA)] });
  testNode.send();
  const { unstable } = testNode.node.core.log;
  testNode.syncOne();
  testNode.syncOne();
  assert.equal(unstable.length, 1, "the disk's last write is that of the other entry");
  testNode.syncOne();
  assert.equal(unstable.length, 0);
  assert.equal(testNode.storage.term(1), 1);
});

test("messages held for durability leave in the order in which they were promised", () => {
  const testNode = new AsyncTestNode({ id: 1n, voters: VOTERS, term: 1 });
  testNode.receive(MessageType.app, 2n, { entries: [entry(1, 1)] });
  testNode.send();
  testNode.receive(MessageType.app, 2n, { index: 1, logTerm: 1, entries: [entry(1, 2)] });
  testNode.send();
  testNode.syncAll();
  assert.deepEqual(
    testNode.send().map(({ index }) => index),
    [1, 2],
  );
});
