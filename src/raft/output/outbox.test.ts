import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageType } from "../message.ts";
import { AsyncTestNode } from "../testing/async-test-node.ts";
import { entry, TestNode } from "../testing/test-node.ts";
import { LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD, StateType } from "../types.ts";
import { Gathered } from "./gathered.ts";

const VOTERS = [1n, 2n, 3n];

test("a Ready asks for a sync when entries, the term or the vote are in it", () => {
  const testNode = new TestNode({ id: 1n, voters: VOTERS, term: 1, log: [1] });
  const mustSync = (): boolean => {
    const ready = testNode.node.ready();
    testNode.persist(ready);
    testNode.node.advance();
    return ready.mustSync;
  };
  testNode.receive(MessageType.vote, 2n, { term: 1, index: 1, logTerm: 1 });
  assert.equal(mustSync(), true, "the vote");
  testNode.receive(MessageType.heartbeat, 2n, { term: 2 });
  assert.equal(mustSync(), true, "the term");
  testNode.receive(MessageType.app, 2n, { index: 1, logTerm: 1, entries: [entry(2, 2)] });
  assert.equal(mustSync(), true, "entries");
  testNode.receive(MessageType.heartbeat, 2n, { commit: 2 });
  assert.equal(mustSync(), false, "the commit index alone");
});

test("a node with nothing to do has no Ready, and hands nothing out twice", () => {
  const testNode = new TestNode({ id: 1n, voters: [1n] });
  assert.equal(testNode.node.hasReady(), false);
  testNode.node.campaign();
  assert.equal(testNode.node.hasReady(), true);
  const ready = testNode.node.ready();
  assert.deepEqual(ready.hardState, { term: 1, vote: 1n, commit: 0 });
  assert.deepEqual(ready.softState, { lead: 0n, state: StateType.candidate });
  assert.throws(() => testNode.node.ready(), /without call to Advance/);
  testNode.node.advance();
  testNode.work();
  assert.equal(testNode.node.hasReady(), false);
  assert.equal(testNode.node.ready().messages.length, 0);
});

test("in asynchronous mode the work of storage comes behind the other messages", () => {
  const testNode = AsyncTestNode.leader(VOTERS);
  testNode.node.propose(new Uint8Array(1));
  testNode.receive(MessageType.appResp, 2n, { index: 1 });
  const { messages } = testNode.node.ready();
  assert.deepEqual(
    messages.map(({ type, to }) => [type, to]),
    [
      [MessageType.app, 2n],
      [MessageType.app, 3n],
      [MessageType.storageAppend, LOCAL_APPEND_THREAD],
    ],
  );
  const responses = messages.at(-1)!.responses.map(({ type, from, to }) => [type, from, to]);
  assert.deepEqual(responses, [
    [MessageType.appResp, 1n, 1n],
    [MessageType.storageAppendResp, LOCAL_APPEND_THREAD, 1n],
  ]);
  assert.throws(() => testNode.node.advance(), /AsyncStorageWrites/);
});

test("no more is handed out for apply than the limit, until some is acknowledged", () => {
  const config = { asyncStorageWrites: true, committedBytesPerReadyMax: 30 };
  const log = [1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1];
  const testNode = new TestNode({ id: 1n, voters: VOTERS, term: 1, log, commit: 12, config });
  const batches: number[] = [];
  for (let at = 0; testNode.node.hasReady(); at += 1) {
    const { committedEntries, messages } = testNode.node.ready();
    if (committedEntries.length === 0) continue;
    batches.push(committedEntries.length);
    assert.equal(testNode.node.ready().committedEntries.length, 0);
    const apply = messages.find(({ to }) => to === LOCAL_APPLY_THREAD)!;
    for (const response of apply.responses) testNode.node.step(response);
  }
  assert.deepEqual(batches, [7, 5]);
  assert.equal(testNode.node.status().applied, 12);
});

test("messages of storage are taken from the pseudo-nodes only, answers from members only", () => {
  const { node } = new TestNode({ id: 1n, voters: VOTERS });
  const testNode = new TestNode({ id: 2n, voters: VOTERS });
  for (const type of [MessageType.hup, MessageType.beat, MessageType.storageAppendResp]) {
    testNode.node.campaign();
    const [message] = testNode.work().filter(({ to }) => to === 1n);
    assert.equal(
      node.step(Object.assign(message!, { type })),
      "raft: cannot step raft local message",
    );
  }
  const [message] = testNode.work();
  assert.equal(message, undefined);
  testNode.node.campaign();
  const answer = Object.assign(testNode.work()[0]!, { type: MessageType.appResp, from: 9n });
  assert.equal(node.step(answer), "raft: cannot step as peer not found");
});

test("with a message size limit of 0, entries are applied one at a time", () => {
  const testNode = new TestNode({ id: 1n, voters: [1n], config: { bytesPerMessageMax: 0 } });
  testNode.node.campaign();
  testNode.work();
  for (let at = 0; at < 3; at += 1) testNode.node.propose(new Uint8Array(10));
  const applied: number[] = [];
  while (testNode.node.hasReady()) {
    const ready = testNode.node.ready();
    testNode.persist(ready);
    if (ready.committedEntries.length > 0) applied.push(ready.committedEntries.length);
    testNode.node.advance();
  }
  assert.deepEqual(applied, [1, 1, 1]);
});

test("a burst of messages leaves in order, and so does what follows it", () => {
  const gathered = new Gathered<number>();
  const burst = Array.from({ length: 100 }, (_, at) => at);
  for (const items of [[1, 2], burst, [3], [], burst]) {
    for (const item of items) gathered.push(item);
    assert.equal(gathered.length, items.length);
    assert.deepEqual(gathered.take(), items);
    assert.equal(gathered.length, 0);
  }
});
