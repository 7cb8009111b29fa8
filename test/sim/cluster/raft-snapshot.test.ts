import assert from "node:assert/strict";
import { test } from "node:test";
import { SnapshotReceiver } from "../../../src/consensus/transport/snapshot-receiver.ts";
import type { Logger } from "../../../src/platform/logger.ts";
import { parseSnapDatabaseName, TEMPORARY_PREFIX } from "../../../src/storage/snap/names.ts";
import { segmentName } from "../../../src/storage/wal/format.ts";
import { ClusterWorld, type Machine } from "./world.ts";

const SNAP_DIR = "data/member/snap";

/**
 * Starts three members and kills one of them, until the others' logs no longer contain what it
 * lacks.
 */
function withLate(world: ClusterWorld): { readonly leader: Machine; readonly late: Machine } {
  world.start();
  const leader = world.newLeader();
  const late = world.machines.find((machine) => machine !== leader)!;
  assert.ok(world.put(leader, "first", "needle".repeat(500)).ok);
  world.kill(late, "kill");
  for (let i = 0; i < 30; i += 1) assert.ok(world.put(leader, `k${i}`, "x".repeat(5000)).ok);
  // Wait until the changes are on the disk.
  world.clock.runFor(1000);
  return { leader, late };
}

function hasReceived({ disk }: Machine): boolean {
  return disk.listSync(SNAP_DIR).some((name) => parseSnapDatabaseName(name) !== null);
}

test("a member may be stopped at any moment in which it installs a Raft snapshot", () => {
  for (let steps = 0; steps < 12; steps += 1) {
    const world = new ClusterWorld(71, 3, {
      config: { snapshotCatchupEntries: 2 },
      diskMs: { min: 2, max: 2 },
    });
    const { late } = withLate(world);
    world.start([late]);
    assert.ok(world.clock.runUntil(() => hasReceived(late), 30_000));
    world.clock.runFor(steps * 2);
    const { member } = late;
    let isClosed = false;
    member!.host.close(() => {
      isClosed = true;
    });
    assert.ok(world.clock.runUntil(() => isClosed, 30_000));
    world.clock.runFor(1000);
    world.kill(late, "kill");
    world.start([late]);
    const isThere = (): boolean => late.member?.replica.store.currentRevision === 32;
    assert.ok(world.clock.runUntil(isThere, 30_000), `after ${steps} steps`);
    assert.deepEqual(world.fatal, []);
  }
});

test("the power may fail at any moment in which a member installs a Raft snapshot", () => {
  for (let ms = 0, isThrough = false; !isThrough; ms += 2) {
    const world = new ClusterWorld(73 + ms, 3, {
      config: { snapshotCatchupEntries: 2 },
      diskMs: { min: 2, max: 2 },
    });
    const { late } = withLate(world);
    world.start([late]);
    const isReceiving = (): boolean =>
      late.disk.listSync(SNAP_DIR).some((name) => name.startsWith(TEMPORARY_PREFIX));
    assert.ok(world.clock.runUntil(isReceiving, 30_000));
    world.clock.runFor(ms);
    const isThere = (): boolean => late.member?.replica.store.currentRevision === 32;
    isThrough = isThere();
    world.kill(late, "power");
    world.start([late]);
    assert.ok(world.clock.runUntil(isThere, 60_000), `after ${ms} ms`);
    assert.equal(world.get(late, "first"), "needle".repeat(500));
    assert.deepEqual(world.fatal, []);
  }
});

test("a leader whose state has a damaged page lets another one send it", () => {
  const world = new ClusterWorld(72, 3, { config: { snapshotCatchupEntries: 2 } });
  const { late } = withLate(world);
  // After a restart, no page is in memory, so the damaged ones are read from the disk.
  const others = world.machines.filter((machine) => machine !== late);
  for (const machine of others) world.kill(machine, "kill");
  world.start(others);
  const damaged = world.newLeader();
  world.clock.runFor(1000);
  damage(damaged, "needle");
  world.start([late]);
  const isThere = (): boolean => (late.member?.replica.store.currentRevision ?? 0) >= 32;
  assert.ok(world.clock.runUntil(isThere, 60_000), "it catches up");
  assert.equal(world.get(late, "first", true), "needle".repeat(500));
  // It would stop by itself at the next change of a damaged page.
  world.kill(damaged, "kill");
  // The next leader may send another Raft snapshot; the member then starts anew.
  const appliedOf = (machine?: Machine): number =>
    machine?.member?.replica.group.appliedIndex ?? -1;
  const isLevel = (): boolean => appliedOf(late) === appliedOf(world.leader);
  assert.ok(
    world.clock.runUntil(() => late.member?.replica.isReady === true && isLevel(), 60_000),
    "it has all that the next leader has",
  );
  assert.ok(world.put(late, "after", "1").ok);
  assert.deepEqual(world.fatal, []);
});

test("a damaged segment that no start needs does not block a snapshot install", () => {
  const world = new ClusterWorld(77, 3, {
    config: { snapshotCatchupEntries: 2, snapshotCount: 10, maxWals: 0 },
  });
  world.tuning = { walSegmentBytes: 32 * 1024 };
  world.start();
  const leader = world.newLeader();
  const late = world.machines.find((machine) => machine !== leader)!;
  const write = (value: string): void => {
    for (let i = 0; i < 40; i += 1) assert.ok(world.put(leader, `k${i}`, value.repeat(5000)).ok);
    world.clock.runFor(1000);
  };
  write("x");
  world.kill(late, "kill");
  late.disk.flip(`data/member/wal/${segmentName(0, 0)}`, 10_000, 1);
  write("y");
  world.start([late]);
  const isThere = (): boolean => late.member?.replica.store.currentRevision === 81;
  assert.ok(world.clock.runUntil(isThere, 30_000), "it catches up");
  assert.equal(world.replaced, 1);
  assert.equal(world.get(late, "k0"), "y".repeat(5000));
  assert.deepEqual(world.fatal, []);
});

test("a leader that is none any more sends no state: the next one's is all that comes", () => {
  const world = new ClusterWorld(73, 3, { config: { snapshotCatchupEntries: 2 } });
  const { leader, late } = withLate(world);
  // More data than can be in flight at a time.
  for (let i = 0; i < 20; i += 1) {
    assert.ok(world.put(leader, `large${i}`, "x".repeat(1024 * 1024)).ok);
  }
  Object.assign(late.diskMs, { min: 100, max: 100 });
  world.start([late]);
  // Snapshots of its own log have temporary names, too.
  const isState = (name: string) => name.startsWith(TEMPORARY_PREFIX) && name.includes(".snap.db");
  const arriving = (): number => late.disk.listSync(SNAP_DIR).filter(isState).length;
  assert.ok(world.clock.runUntil(() => arriving() > 0, 30_000));
  const next = world.machines.find((machine) => machine !== leader && machine !== late)!;
  const { group, start } = next.member!.replica;
  leader.member!.replica.group.transferLeadership(start.memberId);
  assert.ok(world.clock.runUntil(() => group.isLeader, 1000));
  // Wait for the data that was on its way to the disk.
  assert.ok(
    world.clock.runUntil(() => arriving() === 0, 3000),
    "the old leader's state is dropped",
  );
  assert.ok(
    world.clock.runUntil(() => arriving() === 1, 3000),
    "the next leader's state arrives",
  );
  assert.equal(world.replaced, 0);
  const isThere = (): boolean => (late.member?.replica.store.currentRevision ?? 0) >= 52;
  assert.ok(world.clock.runUntil(isThere, 60_000), "it catches up");
  assert.deepEqual(world.fatal, []);
});

test("a Raft snapshot that does not fit leaves the disk usable, and is installed later", () => {
  const world = new ClusterWorld(74, 3, {
    config: { snapshotCatchupEntries: 2 },
    diskBytes: 1024 * 1024 * 1024,
  });
  const { leader, late } = withLate(world);
  for (let i = 0; i < 20; i += 1) {
    assert.ok(world.put(leader, `large${i}`, "x".repeat(1024 * 1024)).ok);
  }
  const free = (): number => late.disk.freeBytesSync();
  const ballast = late.disk.openSync("ballast", { write: true, create: true });
  late.disk.allocateSync(ballast, free() - 10 * 1024 * 1024);
  late.disk.closeSync(ballast);
  let least = free();
  world.start([late]);
  const lowest = (): boolean => {
    least = Math.min(least, free());
    return world.fatal.length > 0;
  };
  world.clock.runUntil(lowest, 5000);
  assert.ok(least > 8 * 1024 * 1024, `${least} bytes were left`);
  late.disk.unlinkSync("ballast");
  const isThere = (): boolean => (late.member?.replica.store.currentRevision ?? 0) >= 52;
  assert.ok(world.clock.runUntil(isThere, 60_000), "it catches up");
  assert.deepEqual(world.fatal, []);
});

test("entries written during a snapshot install are sent from the log on the disk", () => {
  const world = new ClusterWorld(75, 3, {
    // Only two entries are kept in memory for slow members, and only the log segments that a
    // restart needs.
    config: { snapshotCatchupEntries: 2, maxWals: 1 },
  });
  world.tuning = { walSegmentBytes: 32 * 1024, snapshotCount: 10 };
  const { leader, late } = withLate(world);
  Object.assign(late.diskMs, { min: 100, max: 100 });
  world.start([late]);
  const begin = leader.member!.replica.group.lastIndex;
  const segments = (): number =>
    leader.disk.listSync("data/member/wal").filter((name) => name.endsWith(".wal")).length;
  let most = 0;
  const write = (): void => {
    assert.ok(world.put(leader, "often", "x".repeat(5000)).ok);
    most = Math.max(most, segments());
  };
  while (world.replaced === 0) write();
  const during = leader.member!.replica.group.lastIndex - begin;
  assert.ok(during > 100, `${during} entries`);
  for (let i = 0; i < 100; i += 1) write();
  const revision = leader.member!.replica.store.currentRevision;
  const isThere = (): boolean => (late.member?.replica.store.currentRevision ?? 0) >= revision;
  assert.ok(world.clock.runUntil(isThere, 60_000), "it catches up");
  assert.equal(world.replaced, 1, "one state was enough");
  assert.ok(most > 50, `${most} segments`);
  // The member is ahead of its slow disk, and the leader keeps what it has not acknowledged.
  const { group } = late.member!.replica;
  assert.ok(world.clock.runUntil(() => group.durableIndex === group.lastIndex, 600_000));
  // Now no member needs the old segments any more.
  for (let i = 0; i < 20; i += 1) write();
  world.clock.runFor(1000);
  assert.ok(segments() < 10, `${segments()} segments`);
  assert.deepEqual(world.fatal, []);
});

test("an abandoned Raft snapshot does not block a forced new cluster", () => {
  const world = new ClusterWorld(76, 3, {
    config: { snapshotCatchupEntries: 2 },
    diskMs: { min: 0.1, max: 0.1 },
  });
  const { leader, late } = withLate(world);
  const stateIndex = leader.member!.replica.group.appliedIndex;
  world.start([late]);
  assert.ok(world.clock.runUntil(() => hasReceived(late), 30_000));
  // The snapshot record is in the log, the commit index that makes it count is not.
  const { wal } = late.member!.replica.storage;
  const ticket = wal.durableTicket();
  assert.ok(world.clock.runUntil(() => wal.durableTicket() > ticket, 1000));
  for (const machine of world.machines) world.kill(machine, "power");
  world.config = { forceNewCluster: true };
  world.start([late]);
  world.newLeader();
  const { group, storage } = late.member!.replica;
  assert.ok(group.lastIndex < stateIndex, "the snapshot was abandoned");
  while (group.lastIndex < stateIndex + 3) assert.ok(world.put(late, "own", "1").ok);
  assert.ok(storage.committer.durable.index < stateIndex);
  world.config = {};
  // First only the log is beyond the index of that state, then the database too.
  for (let starts = 0; starts < 2; starts += 1) {
    world.kill(late, "power");
    world.start([late]);
    assert.equal(world.get(late, "own"), "1");
    world.clock.runFor(1000);
  }
  assert.deepEqual(world.fatal, []);
});

/** Expects a follower to refuse snapshots for `reason`, and to catch up once `repair` is called. */
function assertRefused(
  reason: RegExp,
  inject: (leader: Machine) => void,
  repair: () => void,
): void {
  let refusal = "";
  const logger: Logger = {
    enabled: () => true,
    with: () => logger,
    log: (_, text, fields) => {
      if (text.startsWith("failed to receive")) refusal = JSON.stringify(fields);
    },
  };
  const world = new ClusterWorld(77, 3, { logger, config: { snapshotCatchupEntries: 2 } });
  const { leader, late } = withLate(world);
  inject(leader);
  world.start([late]);
  world.clock.runUntil(() => refusal !== "", 10_000);
  assert.match(refusal, reason);
  assert.equal(world.replaced, 0);
  repair();
  assert.ok(world.clock.runUntil(() => world.replaced === 1, 30_000));
  world.clock.runFor(1000);
  assert.equal(world.get(late, "first"), "needle".repeat(500));
  assert.deepEqual(world.fatal, []);
}

const DAMAGES: readonly [string, RegExp, (database: Buffer) => Buffer][] = [
  ["half a database", /database has \d+ bytes of/u, (bytes) => bytes.subarray(0, bytes.length / 2)],
  ["zeroed pages", /page \d+ at byte/u, (bytes) => bytes.fill(0, bytes.length / 2)],
  [
    "an undecodable value",
    /proto/u,
    (bytes) => {
      const at = bytes.indexOf("first");
      return bytes.fill(0xff, at, at + 30);
    },
  ],
  [
    "a gap in its history",
    /stored change 2\.1 is without the one before it/u,
    (bytes) => {
      const revisionKey = Buffer.from(`${"2".padStart(16, "0")}5f${"0".repeat(16)}`, "hex");
      const at = bytes.indexOf(revisionKey) + revisionKey.length - 1;
      return bytes.fill(1, at, at + 1);
    },
  ],
  [
    "an outdated database",
    /ends at entry 0/u,
    (bytes) => {
      const at = bytes.indexOf("consistent_index") + "consistent_index".length;
      return bytes.fill(0, at, at + 8);
    },
  ],
];

for (const [name, reason, damaged] of DAMAGES) {
  test(`a Raft snapshot with ${name} replaces nothing`, (t) => {
    const inject = ({ member }: Machine): void => {
      const { storage } = member!.replica;
      const database = storage.openSnapshot()!;
      const whole = Buffer.alloc(database.totalBytes);
      database.read(whole);
      database.close();
      const bytes = damaged(whole);
      t.mock.method(storage, "openSnapshot", () => {
        let offset = 0;
        const read = (into: Uint8Array): number => {
          const count = bytes.copy(into, 0, offset);
          offset += count;
          return count;
        };
        return { totalBytes: bytes.length, prepare: () => true, read, close: () => {} };
      });
    };
    assertRefused(reason, inject, () => t.mock.restoreAll());
  });
}

test("a Raft snapshot with a bit flipped in transit replaces nothing", (t) => {
  const onBody = Reflect.get(SnapshotReceiver.prototype, "onBody");
  function flipping(this: SnapshotReceiver, bytes: Uint8Array, start: number, end: number): void {
    const copy = Buffer.from(bytes);
    const at = copy.indexOf("needle");
    if (at >= 0) copy[at] ^= 1;
    onBody.call(this, copy, start, end);
  }
  const inject = (): void => void t.mock.method(SnapshotReceiver.prototype, "onBody", flipping);
  assertRefused(/checksum mismatch/u, inject, () => t.mock.restoreAll());
});

/** Flips a bit in each page of the database that contains `text`. */
function damage({ disk }: Machine, text: string): void {
  const path = `${SNAP_DIR}/db`;
  const file = disk.openSync(path, {});
  const bytes = Buffer.alloc(disk.sizeSync(file));
  disk.readSync(file, bytes, 0);
  disk.closeSync(file);
  let at = bytes.indexOf(text);
  assert.ok(at > 0);
  for (; at >= 0; at = bytes.indexOf(text, at + 4096)) disk.flip(path, at, 1);
}
