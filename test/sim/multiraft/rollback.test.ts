// A node on an older copy of its directory must never stay a voter that has no replica.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Scheduler } from "../../../src/platform/sched/scheduler.ts";
import { contentOf } from "../repair/files.ts";
import { writeFile } from "../repair/operator.ts";
import { commandOf } from "./journal.ts";
import { DIR, World } from "./world.ts";

const SETTLE_MS = 5000;
const OLDER = `${DIR}-older`;

/** Four nodes, and the reasons for which they have stopped. */
function started() {
  const failures: string[] = [];
  const options = { onFailure: ({ message }: Error) => failures.push(message) };
  const world = new World({ seed: 1, nodes: 4, options }).start();
  const create = (nodes: bigint[]): void => {
    for (const node of world.nodes) node.createGroup(0, nodes, () => {});
    world.clock.runFor(SETTLE_MS);
  };
  const move = (nodes: bigint[]): void => {
    world.node(1n).setReplicas(0, nodes, () => {});
    world.clock.runFor(SETTLE_MS);
  };
  return { world, failures, create, move };
}

/** Copies the directory of node 4. The result kills the node and puts the copy back. */
function remember(world: World): () => void {
  const machine = world.machine(4n);
  const { disk } = machine.running!;
  disk.mkdirSync(OLDER);
  for (const name of disk.listSync(DIR)) {
    writeFile(disk, `${OLDER}/${name}`, contentOf(disk, `${DIR}/${name}`));
  }
  return () => {
    disk.removeTreeSync(DIR);
    disk.renameSync(OLDER, DIR);
    machine.crash("kill");
  };
}

/** A node without replicas is silent and counts as down, so a sleeping group sends it nothing. */
function write(world: World): void {
  world.ledger(0).proposed(7);
  world.node(1n).propose(0, commandOf(7, 4), () => {});
  world.clock.runFor(SETTLE_MS);
}

const WITHOUT = [1n, 2n, 3n];
const WITH = [1n, 2n, 4n];
/** The first replicas of the group, and its moves after the copy. */
const HISTORIES = {
  "its first replica": [WITHOUT, WITH],
  "its second replica": [WITH, WITHOUT, WITH],
};
/** What happens to the leader, which knows what node 4 has acknowledged. */
const LEADERS: Record<string, (world: World) => void> = {
  stays: () => {},
  changes: (world) => world.node(1n).transferLeader(0, 2n, () => {}),
  restarts: (world) => {
    world.machine(1n).crash("kill");
    world.machine(1n).start();
  },
};

for (const [history, [first, ...moves]] of Object.entries(HISTORIES)) {
  for (const [fate, change] of Object.entries(LEADERS)) {
    test(`a node that returns to the time before ${history} stops; the leader ${fate}`, () => {
      const { world, failures, create, move } = started();
      create(first!);
      const rollBack = remember(world);
      for (const nodes of moves) move(nodes);
      rollBack();
      change(world);
      world.clock.runFor(SETTLE_MS);
      assert.deepEqual(failures, []);
      world.machine(4n).start();
      write(world);
      assert.match(failures.join("\n"), /^node 4 lacks its earlier state.* group 0\b.*$/u);
    });
  }
}

test("a node that returns to the time before it created a group stops", () => {
  const { world, failures, create } = started();
  const rollBack = remember(world);
  create(WITH);
  rollBack();
  world.machine(4n).start();
  write(world);
  assert.match(failures.join("\n"), /^node 4 lacks its earlier state.* group 0\b.*$/u);
});

test("a node that creates a group late has lost nothing", () => {
  const { world, failures, create } = started();
  const nodes = [4n, 1n, 2n];
  for (const id of [1n, 2n]) world.node(id).createGroup(0, nodes, () => {});
  write(world);
  create(nodes);
  assert.deepEqual(failures, []);
  assert.deepEqual(world.node(4n).stateMachine(0)!.ids, [7]);
});

test("a learner without a replica has lost nothing, also when its leader steps down", (t) => {
  const { world, failures, create } = started();
  create(WITHOUT);
  world.machine(4n).crash("kill");
  world.node(1n).setReplicas(0, WITH, () => {});
  world.clock.runFor(SETTLE_MS);
  assert.deepEqual(world.node(1n).status(0)!.learners, [4n]);
  world.machine(4n).start();
  // While the scheduler runs nothing, the leader makes heartbeats, and then misses its quorum.
  const { mock } = t.mock.method(Scheduler.prototype, "add", () => {});
  world.clock.runFor(SETTLE_MS);
  assert.equal(world.node(1n).status(0)!.leader, null);
  mock.restore();
  world.clock.runFor(SETTLE_MS);
  assert.deepEqual(failures, []);
  assert.deepEqual(world.node(4n).status(0)?.voters, WITH);
});
