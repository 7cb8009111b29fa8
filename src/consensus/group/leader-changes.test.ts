import assert from "node:assert/strict";
import { test } from "node:test";
import { NONE } from "../../raft/types.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { LeaderChanges } from "./leader-changes.ts";

function rig() {
  const clock = new VirtualClock();
  const lines: string[] = [];
  const info = (text: string): void => void lines.push(text);
  const logger = { debug: assert.fail, info, warning: assert.fail, error: assert.fail };
  return { clock, lines, changes: new LeaderChanges({ id: 0xan, clock, logger }) };
}

test("each change of the leader gets etcd's line, and nothing else does", () => {
  const { changes, lines } = rig();
  changes.note(NONE, 1);
  changes.note(0xbn, 2);
  changes.note(0xbn, 2);
  changes.note(0xcn, 3);
  changes.note(NONE, 4);
  assert.deepEqual(lines, [
    "raft.node: a elected leader b at term 2",
    "raft.node: a changed leader from b to c at term 3",
    "raft.node: a lost leader c at term 4",
  ]);
});

test("a flood of changes is counted in full, and logged at a bounded rate", () => {
  const { changes, lines, clock } = rig();
  for (let term = 1; term <= 1000; term += 1) changes.note(BigInt(term), term);
  assert.equal(changes.count, 1000);
  assert.equal(lines.length, 32);
  clock.runFor(10_000);
  changes.note(NONE, 1001);
  assert.equal(lines.length, 33);
});
