import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryType, NO_DATA } from "../../raft/types.ts";
import { TestCluster } from "./testing/cluster.ts";

const SLOW_MS = 400;

/** A cluster in which the syncs of member `id` are slow. Member 1 leads. */
function withSlowDisk(id: number) {
  const cluster = new TestCluster();
  const slow = cluster.member(id);
  slow.syncMs = SLOW_MS;
  /** Proposes at the slow member. Returns whether it applies the entry before its disk has it. */
  const appliesAhead = (): boolean => {
    slow.propose(7);
    cluster.clock.runFor(20);
    const isAhead = slow.applied.includes(7);
    cluster.clock.runFor(2 * SLOW_MS);
    assert.deepEqual(slow.applied, [7]);
    return isAhead;
  };
  return { cluster, slow, appliesAhead };
}

for (const [role, id] of Object.entries({ leader: 1, follower: 2 })) {
  test(`a ${role} applies what a quorum of other members has, without its own disk`, () => {
    assert.equal(withSlowDisk(id).appliesAhead(), true);
  });

  test(`the unsynced entry of a ${role} does not count for the quorum`, () => {
    const { cluster, appliesAhead } = withSlowDisk(id);
    cluster.isolate(3n);
    assert.equal(appliesAhead(), false);
  });
}

test("entries wait for the disk if the key space asks for that", () => {
  const { slow, appliesAhead } = withSlowDisk(2);
  slow.appliesUnsynced = false;
  assert.equal(appliesAhead(), false);
});

test("entries wait for the disk once the lead takes half of the WAL's memory", () => {
  const { slow, appliesAhead } = withSlowDisk(2);
  slow.log.unsyncedBytes = slow.memory.capBytes("wal") / 2;
  assert.equal(appliesAhead(), false);
});

test("the log notes as committed only what its own disk has", () => {
  const { cluster, slow } = withSlowDisk(2);
  const noted = (): number => Math.max(...slow.log.states.map((state) => state?.commit ?? 0));
  const durableIndex = slow.group.lastIndex;
  slow.propose(7);
  cluster.clock.runFor(20);
  assert.equal(slow.group.commitIndex, durableIndex + 1);
  assert.equal(noted(), durableIndex);
  cluster.clock.runFor(2 * SLOW_MS);
  slow.propose(8);
  cluster.clock.runFor(20);
  assert.equal(noted(), durableIndex + 1);
});

test("a change of membership waits for the disk", () => {
  const { cluster, slow } = withSlowDisk(2);
  cluster.member(1).group.proposeConfChange({ type: EntryType.confChange, data: NO_DATA });
  cluster.clock.runFor(20);
  assert.equal(slow.group.appliedIndex, slow.group.commitIndex - 1);
  cluster.clock.runFor(SLOW_MS);
  assert.equal(slow.group.appliedIndex, slow.group.commitIndex);
});

test("a slow former leader goes on applying before it can answer its successor", () => {
  const { cluster, slow } = withSlowDisk(1);
  slow.syncMs = 10 * SLOW_MS;
  cluster.handOver(1, 2);
  for (const id of [1, 2, 3]) {
    slow.propose(id);
    cluster.clock.runFor(SLOW_MS);
    assert.equal(slow.applied.at(-1), id);
  }
  assert.equal(cluster.member(2).group.matchOf(1n), 0);
});
