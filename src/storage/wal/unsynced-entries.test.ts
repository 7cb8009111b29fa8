import assert from "node:assert/strict";
import { test } from "node:test";
import { type Entry, EntryType, NO_DATA } from "../../raft/types.ts";
import { LogRig } from "../../sim/world/log-rig.ts";

function entries(term: number, ...indexes: number[]): Entry[] {
  return indexes.map((index) => ({ type: EntryType.normal, term, index, data: NO_DATA }));
}

/** A log with three durable entries of term 1, whose further syncs take 100 ms. */
function newLog() {
  const rig = new LogRig();
  rig.saveNow({ term: 1, vote: 0n, commit: 0 }, entries(1, 1, 2, 3));
  rig.clock.runFor(10);
  rig.disk.faults.syncDelayMs.log = 100;
  const outcomes: string[] = [];
  const awaitIndex = (index: number): void =>
    rig.wal.whenDurable(index, (error) =>
      outcomes.push(`${index} ${error ? "failed" : "durable"}`),
    );
  const save = (term: number, index: number): void => {
    rig.wal.save(null, entries(term, index));
    rig.wal.flush();
  };
  return { rig, outcomes, awaitIndex, save };
}

test("work waits for the sync of its own index, and for no later one", () => {
  const { rig, outcomes, awaitIndex, save } = newLog();
  save(1, 4);
  save(1, 5);
  for (const index of [5, 4, 3]) awaitIndex(index);
  assert.deepEqual(outcomes.splice(0), ["3 durable"]);
  rig.clock.runFor(150);
  assert.deepEqual(outcomes.splice(0), ["4 durable"]);
  rig.clock.runFor(100);
  assert.deepEqual(outcomes, ["5 durable"], "zeros that extend the log get no slow sync");
});

test("an index is not durable while the disk has an earlier leader's entry there", () => {
  const { rig, outcomes, awaitIndex, save } = newLog();
  save(1, 4);
  save(2, 2);
  awaitIndex(2);
  rig.clock.runFor(150);
  assert.deepEqual(outcomes, []);
  rig.clock.runFor(100);
  assert.deepEqual(outcomes, ["2 durable"]);
});

test("a failed sync fails the work that waits, and all later work", () => {
  const { rig, outcomes, awaitIndex, save } = newLog();
  rig.disk.faults.add({ op: "sync", code: "EIO" });
  save(1, 4);
  awaitIndex(4);
  rig.clock.runFor(150);
  save(1, 5);
  awaitIndex(5);
  assert.deepEqual(outcomes, ["4 failed", "5 failed"]);
});

test("the log does not wait for the disk's other queue, except when it closes", () => {
  const { rig } = newLog();
  rig.disk.faults.syncDelayMs.data = 2000;
  let isSynced = false;
  const file = rig.disk.openSync("/data/other", { write: true, create: true });
  rig.disk.submit([{ op: "sync", file }], () => (isSynced = true));
  rig.saveNow(null, entries(1, 4));
  assert.equal(isSynced, false);
  rig.close();
  assert.equal(isSynced, true);
});
