import assert from "node:assert/strict";
import { test } from "node:test";
import { LogRig, entryOf } from "../../sim/world/log-rig.ts";
import type { Fault } from "../../sim/world/faults.ts";

/** Entries saved in each run; with small segments two cuts happen on the way. */
const SAVES = 30;
const WAL = { segmentBytes: 2048 };

/**
 * Saves until the log fails or everything is saved; returns how many entries were reported durable.
 * Asserts that a failure is reported once, and nothing after it.
 */
function load(rig: LogRig): number {
  let acknowledged = 0;
  for (let i = 1; i <= SAVES && rig.failures.length === 0; i++) {
    const ticket = rig.wal.save({ term: 1, vote: 0n, commit: i - 1 }, [entryOf(i, 1, 150)]);
    rig.wal.flush();
    rig.clock.runUntilIdle();
    if (rig.wal.durableTicket() >= ticket) acknowledged = i;
  }
  const durable = rig.wal.durableTicket();
  if (rig.failures.length > 0) {
    const ticket = rig.wal.save(null, [entryOf(SAVES + 1, 1, 10)]);
    rig.wal.flush();
    rig.clock.runUntilIdle();
    assert.ok(rig.wal.durableTicket() < ticket);
    assert.equal(rig.failures.length, 1, "told once");
  }
  assert.equal(rig.wal.durableTicket(), durable);
  return acknowledged;
}

/** Lets each call of the disk fail in turn; then the power goes, and the log is opened again. */
function everyCall(fault: Omit<Fault, "after">): { failed: number; runs: number } {
  let failed = 0;
  let runs = 0;
  for (let after = 0; ; after++) {
    runs++;
    const rig = new LogRig({ seed: after, wal: WAL });
    rig.disk.faults.add({ ...fault, after });
    const acknowledged = load(rig);
    const done = rig.failures.length === 0 && acknowledged === SAVES;
    if (rig.failures.length > 0) failed++;
    rig.disk.faults.clear();
    rig.crash("power");
    const { entries } = rig.open();
    assert.ok(entries.length >= acknowledged, `after ${after}: ${entries.length} entries`);
    entries.forEach((entry, i) => assert.deepEqual(entry, entryOf(i + 1, 1, 150)));
    rig.saveNow(null, [entryOf(entries.length + 1, 2, 10)]);
    if (done) return { failed, runs };
  }
}

test("every sync that fails stops the log; what was acknowledged is there", () => {
  const { failed } = everyCall({ op: "sync", code: "EIO" });
  assert.ok(failed >= SAVES);
});

test("ENOSPC in a sync is fatal, also after preallocation", () => {
  const { failed } = everyCall({ op: "sync", code: "EIO" });
  assert.equal(everyCall({ op: "sync", code: "ENOSPC" }).failed, failed);
});

test("every write that fails, with some of its bytes written, stops the log", () => {
  assert.ok(everyCall({ op: "write", code: "EIO" }).failed >= SAVES);
});

test("every failing truncate, rename and directory sync of a cut stops the log", () => {
  for (const op of ["truncate", "rename", "syncDir"] as const) {
    assert.ok(everyCall({ op, code: "EIO" }).failed >= 2, op);
  }
});

test("a next segment that cannot be opened is tried again at the cut, then stops the log", () => {
  assert.equal(everyCall({ op: "open", path: ".tmp", code: "EMFILE" }).failed, 0);
  assert.ok(everyCall({ op: "open", path: ".tmp", times: 2, code: "EMFILE" }).failed > 0);
});

test("ENOSPC is harmless for preallocation and fatal for records", () => {
  const roomy = new LogRig({ wal: { segmentBytes: 4_000_000 }, capacityBytes: 600_000 });
  assert.equal(load(roomy), SAVES);
  for (let i = SAVES + 1; roomy.failures.length === 0; i++) {
    roomy.wal.save(null, [entryOf(i, 1, 50_000)]);
    roomy.wal.flush();
    roomy.clock.runUntilIdle();
    assert.ok(i < SAVES + 20);
  }
  assert.equal(roomy.failures[0].code, "ENOSPC");
  roomy.crash("power");
  assert.ok(roomy.open().entries.length >= SAVES);
});

test("a device that turns read-only", () => {
  const rig = new LogRig({ wal: WAL });
  rig.saveNow(null, [entryOf(1, 1, 10)]);
  rig.disk.faults.readOnly = true;
  rig.wal.save(null, [entryOf(2, 1, 10)]);
  rig.wal.flush();
  rig.clock.runUntilIdle();
  assert.equal(rig.failures[0].code, "EROFS");
  assert.match(String(rig.close()), /EROFS/);
});

test("close reports a failure that comes while it waits, and works after one", () => {
  const rig = new LogRig({ latencyMs: { min: 1, max: 1 } });
  rig.disk.faults.add({ op: "sync", code: "EIO" });
  rig.wal.save(null, [entryOf(1, 1, 10)]);
  assert.match(String(rig.close()), /EIO/);
  assert.equal(rig.failures.length, 1);
  assert.deepEqual(rig.durable, []);
});

/**
 * When only the process is killed, and not the machine, the next one finds data in the page cache
 * that was never synced, and answers with it. So it must be made durable first. Found by
 * crash.property.test, seed 71.
 */
test("what a killed process left in the page cache is durable once it was read", () => {
  for (let seed = 0; seed < 48; seed++) {
    const rig = new LogRig({ seed, latencyMs: { min: 1, max: 1 }, wal: WAL, writeBackChance: 0 });
    for (let i = 1; i <= 20; i++) rig.wal.save(null, [entryOf(i, 1, 150)]);
    rig.wal.flush();
    rig.clock.runFor((seed % 12) + 0.5);
    rig.crash("kill");
    const first = rig.open().entries;
    rig.crash("power");
    assert.deepEqual(rig.open().entries, first, `seed ${seed}`);
  }
});

/**
 * After a failed sync the kernel may mark unwritten pages as clean. The next process reads them and
 * syncs without an error, but a power loss drops them. Found by the cluster simulation, seed 21.
 */
test("what a failed sync left in the page cache is durable once it was read", () => {
  for (let run = 0; run < 2 * SAVES; run += 1) {
    const after = run >> 1;
    const rig = new LogRig({ seed: run, wal: { ...WAL, commitIsDurable: run % 2 === 0 } });
    rig.disk.faults.add({ op: "sync", after, code: "EIO" });
    load(rig);
    rig.disk.faults.clear();
    rig.crash("kill");
    const { entries } = rig.open();
    rig.saveNow(null, [entryOf(entries.length + 1, 2, 10)]);
    rig.crash("power");
    assert.equal(rig.open().entries.length, entries.length + 1, `run ${run}`);
  }
});

/**
 * A later sync succeeds although the failed one has lost pages. If those held the header of an
 * encrypted file, the log could not be opened any more.
 */
test("a prepared segment does not join the log after its sync has failed", () => {
  for (let after = 0; after < SAVES; after++) {
    const rig = new LogRig({ seed: after, wal: WAL, latencyMs: { min: 1, max: 1 } });
    const segments = (): string[] =>
      rig.disk.listSync(rig.dir).filter((name) => name.endsWith(".wal"));
    let atFailure: string[] | null = null;
    rig.disk.faults.onHit = () => (atFailure = segments());
    rig.disk.faults.add({ op: "sync", code: "EIO", after });
    // Two saves at a time: the second one cuts the segment while the first one is written.
    for (let i = 1; rig.failures.length === 0; i += 2) {
      for (const index of [i, i + 1]) {
        rig.wal.save(null, [entryOf(index, 1, 1100)]);
        rig.wal.flush();
      }
      rig.clock.runUntilIdle();
    }
    assert.deepEqual(segments(), atFailure, `after ${after}`);
  }
});
