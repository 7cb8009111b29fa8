// Raft paper (extended version), section 7: log compaction.
import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageType } from "../message.ts";
import { ProgressState } from "../tracker/progress.ts";
import { Lab } from "../testing/lab.ts";
import { TestNode } from "../testing/test-node.ts";
import type { ConfState, Snapshot } from "../types.ts";

const VOTERS = [1n, 2n, 3n];
const DATA = new Uint8Array([7]);

function confStateOf(voters: readonly bigint[]): ConfState {
  return { voters, learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false };
}

function snapshotOf(index: number, term: number, voters: readonly bigint[] = VOTERS): Snapshot {
  return { data: DATA, metadata: { confState: confStateOf(voters), index, term } };
}

/** Member 1 leads; member 3 lacks entries that the leader has already compacted. */
function compactedLab(): Lab {
  const lab = new Lab(3);
  lab.elect(1);
  lab.isolate(3);
  for (let at = 0; at < 10; at += 1) lab.testNode(1).node.propose(DATA);
  lab.settle();
  const { storage } = lab.testNode(1);
  storage.createSnapshot(9, confStateOf(VOTERS), DATA);
  storage.compact(9);
  return lab;
}

test("7: the leader sends a snapshot when it has discarded the next entry to send", () => {
  const lab = compactedLab();
  lab.heal();
  lab.tick(2);
  const snapshots = lab.sent.filter(({ type }) => type === MessageType.snap);
  assert.equal(snapshots.length, 1);
  assert.deepEqual(snapshots[0]!.snapshot!.metadata.index, 9);
  assert.deepEqual(lab.testNode(3).logTerms, [1, 1], "the entries after it follow");
  assert.equal(lab.testNode(3).node.status().commit, 11);
  const peer = lab.testNode(1).node.status().progress.get(3n)!;
  assert.equal(peer.state, ProgressState.replicate);
});

test("7: it is not sent to a member that was silent since the leader came to power", () => {
  const lab = compactedLab();
  lab.testNode(1).node.core.tracker.progress(3n)!.recentActive = false;
  lab.testNode(1).node.reportUnreachable(3n);
  lab.heal();
  lab.testNode(1).node.propose(DATA);
  lab.settle();
  assert.ok(lab.sent.every(({ type }) => type !== MessageType.snap));
});

test("7: while it is in flight nothing else is sent; a report of failure tries again", () => {
  const lab = compactedLab();
  const { node } = lab.testNode(1);
  lab.isLost = ({ type, to }) => to === 3n && type === MessageType.snap;
  lab.tick(2);
  const peer = node.status().progress.get(3n)!;
  assert.equal(peer.state, ProgressState.snapshot);
  const before = lab.sent.length;
  node.propose(DATA);
  lab.settle();
  const appends = lab.sent.slice(before).filter(({ type, to }) => {
    return to === 3n && type === MessageType.app;
  });
  assert.equal(appends.length, 0);
  node.reportSnapshot(3n, false);
  assert.equal(peer.state, ProgressState.probe);
  assert.equal(peer.next, 2, "from where it was known to be");
  lab.heal();
  lab.tick(2);
  assert.deepEqual(lab.testNode(3).node.status().commit, 12);
});

test("7: a report of success resumes after the snapshot, once the member responds", () => {
  const lab = compactedLab();
  const { node } = lab.testNode(1);
  lab.isLost = ({ type, to }) => to === 3n && type === MessageType.snap;
  lab.tick(2);
  node.reportSnapshot(3n, true);
  const peer = node.status().progress.get(3n)!;
  assert.equal(peer.state, ProgressState.probe);
  assert.equal(peer.next, 10);
  assert.equal(peer.isPaused, true);
});

test("7: a snapshot of what is not in the log replaces the entire log", () => {
  const testNode = new TestNode({ id: 1n, voters: VOTERS, term: 2, log: [1, 1, 1] });
  testNode.receive(MessageType.snap, 2n, { snapshot: snapshotOf(7, 2, [1n, 2n, 4n]) });
  assert.equal(testNode.node.hasReady(), true);
  const sent = testNode.work();
  assert.equal(testNode.storage.firstIndex(), 8);
  assert.equal(testNode.storage.lastIndex(), 7);
  assert.equal(String(testNode.node.status().config.voters), "(1 2 4)");
  assert.deepEqual(
    sent.map(({ type, index }) => [type, index]),
    [[MessageType.appResp, 7]],
  );
  assert.equal(testNode.node.status().applied, 7);
});

test("7: of a snapshot of a prefix of the log the entries that follow are retained", () => {
  const testNode = new TestNode({ id: 1n, voters: VOTERS, term: 2, log: [1, 1, 2, 2] });
  testNode.receive(MessageType.snap, 2n, { snapshot: snapshotOf(3, 2) });
  testNode.work();
  assert.deepEqual(testNode.logTerms, [1, 1, 2, 2]);
  assert.equal(testNode.node.status().commit, 3);
});

test("7: a snapshot not newer than what is committed is answered, and ignored", () => {
  const testNode = new TestNode({ id: 1n, voters: VOTERS, term: 2, log: [1, 1, 2], commit: 3 });
  testNode.receive(MessageType.snap, 2n, { snapshot: snapshotOf(2, 1, [2n]) });
  const [answer] = testNode.work();
  assert.equal(answer!.index, 3);
  assert.equal(answer!.reject, false);
  assert.equal(String(testNode.node.status().config.voters), "(1 2 3)");
});

test("7: a snapshot older than the compacted log does not roll the state back", () => {
  const testNode = new TestNode({ id: 1n, voters: VOTERS, term: 2 });
  testNode.receive(MessageType.snap, 2n, { snapshot: snapshotOf(7, 2) });
  testNode.work();
  testNode.receive(MessageType.snap, 2n, { snapshot: snapshotOf(3, 1) });
  testNode.work();
  assert.equal(testNode.storage.lastIndex(), 7);
  assert.equal(testNode.node.status().commit, 7);
});

test("a snapshot whose configuration lacks the receiver is ignored", () => {
  const testNode = new TestNode({ id: 1n, voters: VOTERS, term: 2 });
  testNode.receive(MessageType.snap, 2n, { snapshot: snapshotOf(7, 2, [2n, 3n]) });
  testNode.work();
  assert.equal(testNode.storage.lastIndex(), 0);
});

test("a member does not campaign while a snapshot waits to be persisted", () => {
  const testNode = new TestNode({ id: 1n, voters: VOTERS, term: 2 });
  testNode.receive(MessageType.snap, 2n, { snapshot: snapshotOf(7, 2) });
  testNode.tick(100);
  testNode.node.campaign();
  assert.equal(testNode.node.core.term, 2);
  testNode.work();
  testNode.node.campaign();
  assert.equal(testNode.node.core.term, 3);
});

test("a configuration within a joint phase comes back from a snapshot as it was", () => {
  const confState: ConfState = {
    voters: [1n, 2n, 4n],
    learners: [5n],
    votersOutgoing: [1n, 2n, 3n],
    learnersNext: [3n],
    autoLeave: true,
  };
  const testNode = new TestNode({ id: 1n, voters: VOTERS, term: 2 });
  const snapshot = { data: DATA, metadata: { confState, index: 7, term: 2 } };
  testNode.receive(MessageType.snap, 2n, { snapshot });
  testNode.work();
  testNode.restart();
  const { voters, learners, learnersNext, autoLeave } = testNode.node.status().config;
  assert.equal(String(voters), "(1 2 4)&&(1 2 3)");
  assert.deepEqual(learners, [5n]);
  assert.deepEqual(learnersNext, [3n]);
  assert.equal(autoLeave, true);
});
