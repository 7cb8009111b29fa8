// Raft paper (extended version), section 5.1: terms. Quotations are of the paper.
import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageType } from "../message.ts";
import { TestNode } from "../testing/test-node.ts";
import { NONE, StateType } from "../types.ts";

const VOTERS = [1n, 2n, 3n];

function testNodeIn(state: StateType): TestNode {
  const testNode = new TestNode({ id: 1n, voters: VOTERS, term: 1 });
  if (state === StateType.follower) return testNode;
  testNode.node.campaign();
  testNode.work();
  if (state === StateType.leader) testNode.receive(MessageType.voteResp, 2n);
  testNode.work();
  assert.equal(testNode.node.core.state, state);
  return testNode;
}

const ROLES = [StateType.follower, StateType.candidate, StateType.leader];

test("5.1: a server with a smaller term updates it to the larger one, and follows", () => {
  const types = [MessageType.app, MessageType.appResp, MessageType.vote, MessageType.heartbeat];
  for (const role of ROLES) {
    for (const type of types) {
      const testNode = testNodeIn(role);
      testNode.receive(type, 2n, { term: 7 });
      assert.equal(testNode.node.core.term, 7);
      assert.equal(testNode.node.core.state, StateType.follower);
    }
  }
});

test("5.1: only leader messages identify the leader of a newer term", () => {
  for (const [type, lead] of [
    [MessageType.app, 2n],
    [MessageType.heartbeat, 2n],
    [MessageType.appResp, NONE],
    [MessageType.vote, NONE],
  ] as const) {
    const testNode = testNodeIn(StateType.leader);
    testNode.receive(type, 2n, { term: 9 });
    assert.equal(testNode.node.core.lead, lead);
  }
});

test("5.1: a request with a stale term changes nothing", () => {
  for (const role of ROLES) {
    const testNode = testNodeIn(role);
    const { term, vote, lead } = testNode.node.status();
    const log = testNode.logTerms;
    const entries = [{ type: 0, term: term - 1, index: 1, data: new Uint8Array(0) } as const];
    testNode.receive(MessageType.app, 2n, { term: term - 1 || 1, entries, commit: 1 });
    if (term === 1) continue;
    testNode.receive(MessageType.vote, 3n, { term: term - 1, index: 100, logTerm: 100 });
    const sent = testNode.work();
    assert.deepEqual(testNode.logTerms, log);
    assert.equal(sent.length, 0);
    const after = testNode.node.status();
    assert.equal(after.term, term);
    assert.equal(after.vote, vote);
    assert.equal(after.lead, lead);
    assert.equal(after.state, role);
  }
});

test("5.1: the term increases monotonically over time, restarts included", () => {
  const testNode = new TestNode({ id: 1n, voters: VOTERS });
  let last = 0;
  for (const term of [3, 2, 5, 1, 5, 8]) {
    testNode.receive(MessageType.heartbeat, 2n, { term });
    testNode.work();
    testNode.restart();
    assert.ok(testNode.node.core.term >= last);
    last = testNode.node.core.term;
  }
  assert.equal(last, 8);
});
