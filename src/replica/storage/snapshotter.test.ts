import assert from "node:assert/strict";
import { test } from "node:test";
import { Committer } from "../../state/apply/committer.ts";
import { Membership } from "../../state/membership/membership.ts";
import { entryOf, LogRig } from "../../sim/world/log-rig.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { snapName } from "../../storage/snap/names.ts";
import { segmentName } from "../../storage/wal/format.ts";
import { openWal, validSnapshots, type WalStart } from "../../storage/wal/wal.ts";
import { Snapshotter } from "./snapshotter.ts";

const SNAP_DIR = "/data/member/snap";
const SILENT = { enabled: () => false, log: () => {}, with: () => SILENT };

/** A snapshotter with a snapshot count of 10, or so many `bytes`. */
function snapshotterOf(rig: LogRig, bytes: number) {
  const committer = new Committer(openMemoryBackend());
  const snapshotter = new Snapshotter({
    disk: rig.disk,
    logger: SILENT,
    dir: SNAP_DIR,
    wal: rig.wal,
    committer,
    membership: new Membership(),
    startIndex: 0,
    entries: 10,
    bytes,
    snapshotsMax: 1,
    segmentsMax: 1,
  });
  return { committer, snapshotter };
}

/** A log with `entries` entries, and snapshots of it as they are applied one by one. */
function applyAll(rig: LogRig, entries: number, perTick = 1): void {
  const { committer, snapshotter } = snapshotterOf(rig, Number.POSITIVE_INFINITY);
  // A follower on a slow disk is told of commits before it has the entries, and then of none.
  const state = { term: 1, vote: 1n, commit: 1 };
  for (let i = 1; i <= entries; i++) rig.saveNow(state, [entryOf(i, 1, 99)]);
  for (let i = 1; i <= entries; i++) {
    committer.advance(i, 1);
    if (i % perTick !== 0) continue;
    committer.commit();
    snapshotter.tick();
    rig.clock.runFor(1);
  }
  snapshotter.tick();
  rig.clock.runFor(1);
}

test("the log says that its snapshots are committed, also when its leader fell silent", () => {
  const rig = new LogRig({ wal: { segmentBytes: 1024 } });
  rig.disk.mkdirSync(SNAP_DIR);
  applyAll(rig, 66);
  const [first] = rig.disk.listSync(rig.dir).filter((name) => name.endsWith(".wal"));
  assert.ok(first! > segmentName(3, 0), `${first} is the first segment`);
  rig.crash("power");
  const choose = (newest: WalStart | undefined): WalStart => newest!;
  const { start } = openWal(rig.walOptions(), { appliedIndex: 66, choose });
  assert.equal(start.index, 66);
});

test("the file of the log's snapshot stays, whatever an interrupted install left", () => {
  const rig = new LogRig();
  rig.disk.mkdirSync(SNAP_DIR);
  const left = `${SNAP_DIR}/${snapName(1, 1000)}`;
  rig.disk.closeSync(rig.disk.openSync(left, { write: true, create: true }));
  applyAll(rig, 44);
  const own = validSnapshots(rig).at(-1)!;
  assert.equal(own.index, 44);
  assert.ok(rig.disk.existsSync(`${SNAP_DIR}/${snapName(own.term, own.index)}`));
});

test("few large entries make a snapshot, too, and the terms of a single member do not", () => {
  const rig = new LogRig();
  rig.disk.mkdirSync(SNAP_DIR);
  const { committer, snapshotter } = snapshotterOf(rig, 25_000);
  for (let i = 1; i <= 8; i++) {
    rig.saveNow({ term: i, vote: 1n, commit: i - 1 }, [entryOf(i, i, 10_000)]);
    committer.advance(i, i);
    committer.commit();
    snapshotter.tick();
    rig.clock.runFor(1);
  }
  assert.deepEqual(
    validSnapshots(rig).map(({ index }) => index),
    [0, 3, 6],
  );
});

test("a snapshot count of 10 gives snapshots at 11, 22 and 33, as in etcd", () => {
  for (const perTick of [1, 5]) {
    const rig = new LogRig();
    rig.disk.mkdirSync(SNAP_DIR);
    applyAll(rig, 40, perTick);
    assert.deepEqual(
      validSnapshots(rig).map(({ index }) => index),
      [0, 11, 22, 33],
    );
  }
});

test("a snapshot that is due on a frozen file system waits without a blocking call", () => {
  for (const isStopped of [false, true]) {
    const rig = new LogRig();
    rig.disk.mkdirSync(SNAP_DIR);
    const { committer, snapshotter } = snapshotterOf(rig, 1);
    rig.saveNow({ term: 1, vote: 1n, commit: 1 }, [entryOf(1, 1, 99)]);
    committer.advance(1, 1);
    committer.commit();
    const thaw = rig.disk.faults.hang();
    snapshotter.tick();
    rig.clock.runFor(10);
    assert.deepEqual(rig.disk.faults.blockedCalls, []);
    if (isStopped) snapshotter.stop();
    thaw();
    rig.clock.runFor(10);
    assert.deepEqual(rig.disk.listSync(SNAP_DIR), isStopped ? [] : [snapName(1, 1)]);
  }
});

for (const isRestarted of [false, true]) {
  test(`no snapshot lets etcd revive overwritten entries (restarted: ${isRestarted})`, () => {
    const rig = new LogRig();
    rig.disk.mkdirSync(SNAP_DIR);
    const save = (term: number, first: number, last: number): void => {
      for (let index = first; index <= last; index++)
        rig.saveNow({ term, vote: 1n, commit: 1 }, [entryOf(index, term, 99)]);
    };
    save(1, 1, 30);
    save(2, 5, 11);
    if (isRestarted) {
      rig.crash("power");
      rig.open();
    }
    const { committer, snapshotter } = snapshotterOf(rig, Number.POSITIVE_INFINITY);
    committer.advance(11, 2);
    committer.commit();
    const newestSnapshot = (): number => {
      snapshotter.tick();
      rig.clock.runFor(1);
      return validSnapshots(rig).at(-1)!.index;
    };
    assert.equal(newestSnapshot(), 0, "etcd would read the entries 12 to 30 of term 1");
    save(2, 12, 12);
    assert.equal(newestSnapshot(), 11);
  });
}
