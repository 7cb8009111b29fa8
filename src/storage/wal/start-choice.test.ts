import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { pausesOf } from "../../base/testing/pauses-of.ts";
import { entryOf, LogRig } from "../../sim/world/log-rig.ts";
import { openingWal, openWal, validSnapshots, WalError, type WalStart } from "./wal.ts";

const SEED = 11;
const LOGS = 40;
const SEGMENT_BYTES = 4096;
const CONF = {
  voters: [1n],
  learners: [],
  votersOutgoing: [],
  learnersNext: [],
  autoLeave: false,
};

/** A log with several snapshot records, some of them beyond the commit index. */
function randomLog(prng: Prng): { rig: LogRig; last: number } {
  const rig = new LogRig({ wal: { segmentBytes: SEGMENT_BYTES } });
  const last = 20 + prng.below(150);
  const snapshotsEvery = 3 + prng.below(120);
  for (let i = 1; i <= last; i++) {
    // Only the last entries may be uncommitted.
    const commit = prng.below(8) === 0 ? Math.max(0, i - 1 - prng.below(5)) : i - 1;
    rig.saveNow({ term: 1, vote: 0n, commit }, [entryOf(i, 1, 20 + prng.below(400))]);
    if (prng.below(snapshotsEvery) !== 0) continue;
    const index = Math.max(1, i - prng.below(30));
    rig.wal.saveSnapshot({ index, term: 1, confState: CONF });
  }
  rig.close();
  return { rig, last };
}

test(`a start that is chosen is that of the newest valid snapshot (seed ${SEED})`, () => {
  const prng = new Prng(SEED);
  for (let log = 0; log < LOGS; log++) {
    const { rig, last } = randomLog(prng);
    const newest = validSnapshots(rig).at(-1)!;
    const whole = rig.open(newest);
    rig.close();
    for (let round = 0; round < 4; round++) {
      const appliedIndex = newest.index + prng.below(last - newest.index + 3);
      const opened = openWal(rig.walOptions(), {
        appliedIndex,
        choose: (found) => {
          assert.deepEqual(found, newest);
          return newest;
        },
      });
      rig.wal = opened.wal;
      assert.deepEqual(opened.start, newest);
      assert.deepEqual(opened.hardState, whole.hardState);
      assert.equal(opened.lastEntryIndex, whole.lastEntryIndex);
      assert.equal(opened.snapshotFound, true);
      const wanted = whole.entries.filter(({ index }) => index > appliedIndex);
      assert.deepEqual(opened.entries, wanted, `log ${log}, applied ${appliedIndex}`);
      rig.close();
    }
  }
});

function openApplied(rig: LogRig, appliedIndex: number): WalStart {
  const choice = { appliedIndex, choose: (newest: WalStart | undefined) => newest! };
  const opened = openWal(rig.walOptions(), choice);
  rig.wal = opened.wal;
  rig.close();
  return opened.start;
}

test("start choice: entries between the start and the applied index must exist", () => {
  const rig = new LogRig();
  for (let i = 1; i <= 5; i++) rig.saveNow(null, [entryOf(i, 1, 9)]);
  rig.saveNow({ term: 1, vote: 0n, commit: 9 }, [entryOf(8, 1, 9), entryOf(9, 1, 9)]);
  rig.close();
  const isGap = (error: unknown) => error instanceof WalError && error.code === "entry-gap";
  assert.throws(() => openApplied(rig, 9), isGap);
  const again = new LogRig();
  for (let i = 1; i <= 5; i++) again.saveNow(null, [entryOf(i, 1, 9)]);
  // A Raft snapshot sent to a follower that was offline.
  again.wal.saveSnapshot({ index: 7, term: 1, confState: CONF });
  again.saveNow({ term: 1, vote: 0n, commit: 9 }, [entryOf(8, 1, 9), entryOf(9, 1, 9)]);
  again.close();
  assert.equal(openApplied(again, 9).index, 7);
});

test("start choice: an uninstalled snapshot is ignored once the log has caught up", () => {
  const snapshot = { index: 7, term: 2, confState: CONF };
  for (const term of [1, 2]) {
    const rig = new LogRig();
    for (let i = 1; i <= 5; i++) rig.saveNow(null, [entryOf(i, 1, 9)]);
    rig.wal.saveSnapshot({ index: 3, term: 1, confState: CONF });
    // The process ended here: the log does not say that the snapshot's entry is committed.
    rig.wal.saveSnapshot(snapshot);
    for (let i = 6; i <= 9; i++) rig.saveNow(null, [entryOf(i, term, 9)]);
    rig.saveNow({ term: 2, vote: 1n, commit: 9 }, []);
    rig.close();
    // Entries of another term are those of a forced new cluster.
    assert.equal(openApplied(rig, 4).index, 3);
    assert.equal(openApplied(rig, 8).index, 7);
  }
});

test("the same where the log went on behind it, with entries that were never committed", () => {
  const rig = new LogRig();
  for (let i = 1; i <= 9; i++) rig.saveNow(null, [entryOf(i, 1, 9)]);
  rig.wal.saveSnapshot({ index: 3, term: 1, confState: CONF });
  rig.wal.saveSnapshot({ index: 7, term: 2, confState: CONF });
  for (let i = 5; i <= 9; i++) rig.saveNow(null, [entryOf(i, 2, 9)]);
  rig.saveNow({ term: 2, vote: 1n, commit: 9 }, []);
  rig.close();
  assert.equal(openApplied(rig, 4).index, 3);
  assert.equal(openApplied(rig, 8).index, 7);
});

test("what was replaced does not come back where the log was replaced up to its start", () => {
  // The log continues with entries or a Raft snapshot from the next leader.
  for (const isSent of [false, true]) {
    const rig = new LogRig();
    for (let i = 1; i <= 9; i++) rig.saveNow({ term: 1, vote: 0n, commit: 3 }, [entryOf(i, 1, 9)]);
    if (!isSent) rig.saveNow(null, [entryOf(4, 2, 9), entryOf(5, 2, 9)]);
    rig.wal.saveSnapshot({ index: 5, term: 2, confState: CONF });
    rig.saveNow({ term: 2, vote: 0n, commit: 5 }, []);
    rig.close();
    const choose = (newest: WalStart | undefined): WalStart => newest!;
    // The first start is used when a log is read again after a torn end was cut off.
    for (const start of [
      { index: 5, term: 2 },
      { appliedIndex: 5, choose },
    ]) {
      const { entries, wal } = openWal(rig.walOptions(), start);
      assert.deepEqual(entries, [], `${isSent}`);
      rig.wal = wal;
      rig.close();
    }
  }
});

test("start choice: corruption is also detected in obsolete segments", () => {
  const rig = new LogRig({ wal: { segmentBytes: SEGMENT_BYTES } });
  for (let i = 1; i <= 60; i++) {
    rig.saveNow({ term: 1, vote: 0n, commit: i - 1 }, [entryOf(i, 1, 300)]);
    if (i % 10 === 0) rig.wal.saveSnapshot({ index: i - 1, term: 1, confState: CONF });
  }
  rig.close();
  const names = rig.disk.listSync(rig.dir).filter((name) => name.endsWith(".wal"));
  assert.ok(names.length > 3);
  assert.equal(openApplied(rig, 60).index, 59);
  rig.disk.flip(`${rig.dir}/${names[0]}`, 1000, 1);
  for (const applied of [60, 1]) assert.throws(() => openApplied(rig, applied), WalError);
  rig.disk.flip(`${rig.dir}/${names[0]}`, 1000, 1);
  assert.equal(openApplied(rig, 60).index, 59);
  rig.disk.unlinkSync(`${rig.dir}/${names[1]}`);
  const isHole = (error: unknown) => error instanceof WalError && error.code === "file-gap";
  assert.throws(() => openApplied(rig, 60), isHole);
});

test("reading a log pauses now and then", () => {
  const rig = new LogRig();
  for (let i = 1; i <= 40; i++) rig.saveNow(null, [entryOf(i, 1, 100_000)]);
  rig.close();
  const pauses = pausesOf(openingWal(rig.walOptions(), { index: 0, term: 0 }));
  assert.ok(pauses >= 12, `${pauses} pauses in 4 MB`);
});

test("entries replaced by a Raft snapshot are not applied", () => {
  const rig = new LogRig();
  for (let i = 1; i <= 9; i++) rig.saveNow(null, [entryOf(i, 1, 9)]);
  rig.wal.saveSnapshot({ index: 7, term: 2, confState: CONF });
  rig.saveNow({ term: 2, vote: 0n, commit: 7 }, []);
  rig.close();
  assert.equal(openApplied(rig, 4).index, 7);
});

test("a Raft snapshot replaces an old leader's entries at any later applied index", () => {
  for (const [own, sent] of [
    [1, 2],
    [300, 200],
    [200, 200],
  ] as const) {
    const rig = new LogRig();
    for (let i = 1; i <= 9; i++) rig.saveNow(null, [entryOf(i, i < 4 ? 1 : own, 9)]);
    rig.wal.saveSnapshot({ index: 7, term: sent, confState: CONF });
    rig.saveNow({ term: 400, vote: 0n, commit: 7 }, []);
    rig.close();
    const choose = (newest: WalStart | undefined): WalStart => newest!;
    const { lastEntryIndex } = openWal(rig.walOptions(), { appliedIndex: 9000, choose });
    assert.equal(lastEntryIndex, own === sent ? 9 : 7);
  }
});

test("a Raft snapshot counts as abandoned if the old log continues", () => {
  // It may have been sent twice, and a forced start may have cut the log's last entry off.
  for (const { records, next } of [
    { records: 1, next: 10 },
    { records: 2, next: 10 },
    { records: 1, next: 9 },
  ]) {
    const rig = new LogRig();
    for (let i = 1; i <= 9; i++) rig.saveNow(null, [entryOf(i, 1, 9)]);
    for (let i = 0; i < records; i++) rig.wal.saveSnapshot({ index: 7, term: 2, confState: CONF });
    for (let i = next; i <= 11; i++) rig.saveNow(null, [entryOf(i, 1, 9)]);
    rig.saveNow({ term: 1, vote: 0n, commit: 11 }, []);
    rig.close();
    assert.equal(openApplied(rig, 4).index, 0);
    for (const applied of [7, 8, 11]) assert.doesNotThrow(() => openApplied(rig, applied));
  }
});

test("a local snapshot may reuse an abandoned one's index with another term", () => {
  const rig = new LogRig();
  for (let i = 1; i <= 5; i++) rig.saveNow(null, [entryOf(i, 1, 9)]);
  rig.wal.saveSnapshot({ index: 7, term: 2, confState: CONF });
  rig.saveNow({ term: 1, vote: 0n, commit: 7 }, [entryOf(6, 1, 9), entryOf(7, 1, 9)]);
  rig.wal.saveSnapshot({ index: 7, term: 1, confState: CONF });
  rig.saveNow(null, [entryOf(8, 1, 9)]);
  rig.close();
  assert.equal(openApplied(rig, 7).index, 7);
});

test("the record of the start may be in an earlier segment than its entry, in a torn log", () => {
  // A Raft snapshot was recorded and abandoned. Then the entries arrived and filled a segment.
  const rig = new LogRig({ wal: { segmentBytes: SEGMENT_BYTES } });
  rig.wal.saveSnapshot({ index: 20, term: 1, confState: CONF });
  for (let i = 1; i <= 22; i++)
    rig.saveNow({ term: 1, vote: 0n, commit: i - 1 }, [entryOf(i, 1, 300)]);
  rig.saveNow(null, [entryOf(23, 1, 300)]);
  rig.close();
  const name = rig.disk.listSync(rig.dir).findLast((each) => each.endsWith(".wal"))!;
  const bytes = rig.readFile(name);
  rig.writeFile(name, bytes.subarray(0, bytes.findLastIndex((byte) => byte !== 0) - 100));
  const opened = openWal(rig.walOptions(), { appliedIndex: 21, choose: (newest) => newest! });
  rig.wal = opened.wal;
  assert.equal(opened.start.index, 20);
  assert.equal(opened.repaired, true);
  assert.equal(opened.snapshotFound, true);
  rig.close();
});

test("the oldest segment is read, too, when later ones have lower indexes in their names", () => {
  const rig = new LogRig({ wal: { segmentBytes: SEGMENT_BYTES } });
  const uncommitted = Array.from({ length: 100 }, (_, at) => entryOf(at + 1, 1, 100));
  rig.saveNow({ term: 1, vote: 0n, commit: 0 }, uncommitted);
  for (let i = 1; i <= 30; i++) {
    rig.saveNow({ term: 2, vote: 0n, commit: i - 1 }, [entryOf(i, 2, 1000)]);
    if (i === 11) rig.wal.saveSnapshot({ index: 10, term: 2, confState: CONF });
  }
  rig.close();
  rig.disk.unlinkSync(`${rig.dir}/0000000000000000-0000000000000000.wal`);
  const opened = openWal(rig.walOptions(), { appliedIndex: 10, choose: (newest) => newest! });
  assert.equal(opened.start.index, 10);
  assert.equal(opened.entries.length, 20);
});
