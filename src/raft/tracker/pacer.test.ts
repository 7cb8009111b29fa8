import assert from "node:assert/strict";
import { test } from "node:test";
import { type Message, MessageType } from "../message.ts";
import { Lab } from "../testing/lab.ts";

const DATA = new Uint8Array([7]);

/** Member 1 leads and has three entries. It hears nothing from member 3, so it probes it. */
function probing(isAlsoLost = (_message: Message): boolean => false): Lab {
  const lab = new Lab(3, { pacesRepetitions: true, inflightMessagesMax: 4 });
  lab.isLost = (message) => message.from === 3n || isAlsoLost(message);
  lab.elect(1);
  propose(lab, 2);
  return lab;
}

function propose(lab: Lab, count: number): void {
  for (let at = 0; at < count; at += 1) {
    lab.testNode(1).node.propose(DATA);
    lab.settle();
  }
}

/** The indexes of all entries that were sent to member 3. */
function sentIndexes({ sent }: Lab): number[] {
  return sent.flatMap(({ to, entries }) => (to === 3n ? entries : [])).map(({ index }) => index);
}

test("a probed follower gets the commit index, and each entry once, up to the window", () => {
  const lab = probing();
  assert.equal(lab.testNode(3).node.core.log.committed, 3);
  propose(lab, 2);
  assert.deepEqual(sentIndexes(lab), [1, 2, 3, 4]);
  lab.heal();
  lab.tick(1);
  assert.deepEqual(sentIndexes(lab), [1, 2, 3, 4, 5]);
});

test("an unreachable follower gets no probes until it is heard from", () => {
  const lab = probing(({ to }) => to === 3n);
  lab.testNode(1).node.reportUnreachable(3n);
  propose(lab, 1);
  assert.deepEqual(sentIndexes(lab), [1, 2, 3]);
  lab.heal();
  lab.tick(1);
  assert.deepEqual(sentIndexes(lab), [1, 2, 3, 1, 2, 3, 4]);
});

test("entries that are always lost are repeated after growing pauses, under any traffic", () => {
  const isLost = ({ to, entries }: Message): boolean => to === 3n && entries.length > 0;
  const lab = probing(isLost);
  lab.isLost = isLost;
  for (let tick = 0; tick < 20; tick += 1) {
    lab.tick(1);
    propose(lab, 3);
  }
  const repetitions = sentIndexes(lab).filter((index) => index === 1).length - 1;
  assert.equal(repetitions, 5, "one at once, and then after 1, 2, 4 and 8 ticks");
  lab.heal();
  lab.tick(10);
  assert.deepEqual(lab.testNode(3).logTerms, lab.testNode(1).logTerms);
});

test("a snapshot that always fails is repeated after growing pauses", () => {
  const lab = new Lab(3, { pacesRepetitions: true });
  const { node, storage } = lab.elect(1);
  lab.isolate(3);
  propose(lab, 3);
  storage.createSnapshot(4, storage.initialState().confState, DATA);
  storage.compact(4);
  lab.isLost = ({ type }) => type === MessageType.snap;
  const ticks: number[] = [];
  for (let tick = 0; tick < 20; tick += 1) {
    lab.sent.length = 0;
    lab.tick(1);
    if (!lab.sent.some(lab.isLost)) continue;
    ticks.push(tick);
    node.reportSnapshot(3n, false);
  }
  assert.deepEqual(ticks, [0, 1, 3, 7, 15]);
  lab.heal();
  lab.tick(16);
  assert.equal(lab.testNode(3).node.status().commit, 4);
});
