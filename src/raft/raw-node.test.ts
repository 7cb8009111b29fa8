// The methods that etcd's library lacks. `raft-sim` calls them under faults.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ConfChangeType } from "./conf-change.ts";
import { encodeConfChange } from "./conf-change-codec.ts";
import { Message, MessageType } from "./message.ts";
import { Lab } from "./testing/lab.ts";
import { StateType } from "./types.ts";

const DATA = new Uint8Array([7]);
const LONG_TICKS = 100;

test("ticks without a campaign count, so that the next usual tick begins one", () => {
  const { node } = new Lab(3).testNode(1);
  for (let tick = 0; tick < LONG_TICKS; tick += 1) node.tickWithoutCampaign();
  assert.equal(node.core.state, StateType.follower);
  node.tick();
  assert.equal(node.core.state, StateType.candidate);
});

test("the election timer is advanced only without a leader", () => {
  const lab = new Lab(3);
  lab.elect(1);
  const { node } = lab.testNode(2);
  node.advanceElection(LONG_TICKS);
  node.tick();
  assert.equal(node.core.state, StateType.follower);
  node.forgetLeader();
  node.advanceElection(LONG_TICKS);
  node.tick();
  assert.equal(node.core.state, StateType.candidate);
});

test("the application's snapshot pauses only a follower that lacks its entries", () => {
  const lab = new Lab(3);
  lab.isolate(3);
  const { node } = lab.elect(1);
  lab.heal();
  for (const id of [2n, 3n, 9n]) node.reportSnapshotStarted(id, 1);
  node.propose(DATA);
  lab.tick(2);
  assert.deepEqual(lab.testNode(2).logTerms, [1, 1]);
  assert.deepEqual(lab.testNode(3).logTerms, []);
  node.reportSnapshot(3n, false);
  lab.tick(2);
  assert.deepEqual(lab.testNode(3).logTerms, [1, 1]);
});

test("a reported commit counts only if the log has that entry", () => {
  const lab = new Lab(3);
  lab.isLost = ({ from }) => from === 3n;
  lab.elect(1);
  const { node } = lab.testNode(3);
  node.reportCommitted(1, 2);
  node.reportCommitted(2, 1);
  assert.equal(node.core.log.committed, 0);
  node.reportCommitted(1, 1);
  assert.equal(node.core.log.committed, 1);
});

test("an append that begins with committed entries is accepted without them", () => {
  const lab = new Lab(3);
  const leader = lab.elect(1).node;
  leader.propose(DATA);
  const append = new Message(MessageType.app, 2n);
  append.from = 1n;
  append.term = 1;
  append.entries = leader.core.log.slice(1, 3, Number.POSITIVE_INFINITY)!;
  const { node } = lab.testNode(2);
  node.step(append);
  assert.equal(node.core.log.lastIndex(), 1);
  node.dropCommittedPrefix(append);
  node.step(append);
  assert.equal(node.core.log.lastIndex(), 2);
});

test("a candidate gives up when a reported commit changes its configuration", () => {
  const lab = new Lab(3);
  const leader = lab.elect(1).node;
  lab.isLost = ({ from }) => from !== 1n;
  leader.propose(DATA);
  const removal = { id: 0n, type: ConfChangeType.removeNode, nodeId: 2n, context: DATA };
  leader.proposeConfChange(encodeConfChange(removal));
  lab.settle();
  const { node } = lab.testNode(3);
  node.campaign();
  node.reportCommitted(2, 1);
  assert.equal(node.core.state, StateType.candidate, "an ordinary entry ends no campaign");
  node.reportCommitted(3, 1);
  assert.equal(node.core.state, StateType.follower);
  assert.equal(node.core.vote, 3n, "the vote of this term stays");
});
