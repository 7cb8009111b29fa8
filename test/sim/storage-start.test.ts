import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { test } from "node:test";
import { copyOfSpan } from "../../src/base/span.ts";
import {
  createLeaseGrantRequest,
  createPutRequest,
  encodeLeaseGrantRequestToBytes,
  encodePutRequestToBytes,
} from "../../src/proto/gen/etcdserverpb.ts";
import type { MemberConfig } from "../../src/replica/config.ts";
import type { Logger } from "../../src/platform/logger.ts";
import { EntryType, NO_DATA } from "../../src/raft/types.ts";
import { VirtualClock } from "../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../src/sim/world/disk.ts";
import { VirtualSwitch } from "../../src/sim/world/network.ts";
import { openBolt } from "../../src/storage/bolt/tree/bolt-backend.ts";
import { openWal, validSnapshots } from "../../src/storage/wal/wal.ts";
import { writeConsistentIndex } from "../../src/storage/schema/consistent-index.ts";
import { bytesOf } from "./flip/target.ts";
import { SILENT, SimMember, type SimMemberOptions } from "./sim-member.ts";

const LIMIT_MS = 60_000;
const DB = "data/member/snap/db";
const WAL = "data/member/wal";

/** A data directory with a database, snapshots of the log and removed segments. */
class World {
  readonly clock = new VirtualClock();
  readonly disk = new VirtualDisk({ clock: this.clock, seed: 5 });

  start(more: Partial<SimMemberOptions> = {}): SimMember {
    const member = new SimMember({
      clock: this.clock,
      disk: this.disk,
      seed: 5,
      snapshotCount: 50,
      walSegmentBytes: 8192,
      ...more,
    });
    assert.ok(this.clock.runUntil(() => member.replica.isReady, LIMIT_MS));
    return member;
  }

  /** Puts keys, with commits and snapshots in between. */
  fill(member: SimMember): void {
    for (let put = 0; put < 400; put += 1) {
      let isDone = false;
      const key = new TextEncoder().encode(`k${put}`);
      const request = { ...createPutRequest(), key, value: new Uint8Array(100) };
      member.call("Put", encodePutRequestToBytes(request), (outcome) => {
        assert.ok(outcome.ok);
        isDone = true;
      });
      assert.ok(this.clock.runUntil(() => isDone, LIMIT_MS));
      if (put % 50 === 49) this.clock.runFor(500);
    }
  }

  stop(member: SimMember): void {
    let isClosed = false;
    member.replica.close((error) => {
      assert.equal(error, null);
      isClosed = true;
    });
    assert.ok(this.clock.runUntil(() => isClosed, LIMIT_MS));
    member.die();
  }

  /** A world in which a member has run and was closed. */
  static used(): World {
    const world = new World();
    const member = world.start();
    world.fill(member);
    world.stop(member);
    return world;
  }

  /** Changes the database without writing to the log. */
  edit(change: (db: ReturnType<typeof openBolt>) => void): void {
    const fail = (error: Error): never => {
      throw error;
    };
    const db = openBolt({ disk: this.disk, path: DB, onFailure: fail });
    change(db);
    db.commit();
    assert.ok(this.clock.runUntil(() => db.isIdle, LIMIT_MS));
    db.close();
  }
}

test("a directory that ended orderly starts again, without its first segments", () => {
  const world = World.used();
  const [first] = world.disk.listSync(WAL);
  assert.notEqual(first, "0000000000000000-0000000000000000.wal", "no segment was removed");
  const member = world.start();
  assert.equal(member.replica.store.currentRevision, 401);
  assert.equal(member.replica.store.keyCount, 400);
});

test("a second member on the directory is refused", () => {
  const world = new World();
  world.start();
  assert.throws(() => world.start(), /locked by another process/);
});

test("a database without its log is refused", () => {
  const world = World.used();
  world.disk.removeTreeSync(WAL);
  assert.throws(() => world.start(), /has entries up to \d+, and .* has no log/);
});

test("a log without its database, or with one behind its snapshot, is refused", () => {
  const world = World.used();
  world.disk.unlinkSync(DB);
  assert.throws(
    () => world.start(),
    /database file \(.* index 0\) does not match with snapshot \(index \d+\)/,
  );
});

test("a database ahead of its log is refused", () => {
  const world = World.used();
  const index = new Uint8Array(8);
  new DataView(index.buffer).setBigUint64(0, 100_000n);
  world.edit((db) => db.put("meta", new TextEncoder().encode("consistent_index"), index));
  assert.throws(() => world.start(), /has entries up to 100000, and the log in .* ends at \d+/);
});

test("a database without the term of its last entry, or with an old one, gets the log's", () => {
  const key = new TextEncoder().encode("term");
  for (const isStale of [false, true]) {
    const world = World.used();
    let member = world.start();
    world.stop(member);
    const { applied } = member.replica.storage.committer;
    const first = Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 1);
    world.edit((db) => (isStale ? db.put("meta", key, first) : db.delete("meta", key)));
    const beforeRun: SimMemberOptions["beforeRun"] = (replica, _surroundings, run) => {
      assert.deepEqual(replica.storage.committer.applied, applied);
      run();
    };
    // A snapshot of the log is due at once, and has to name that term.
    member = world.start({ snapshotCount: 1, beforeRun });
    world.fill(member);
  }
});

test("a lease under another's id is refused", () => {
  const world = World.used();
  world.edit((db) => db.put("lease", new Uint8Array(8).fill(1), new Uint8Array([8, 1, 16, 60])));
  assert.throws(() => world.start(), /snap\/db: the entry is not a lease under its own id/);
  // That is found late, when log and database are open. Neither may stay locked.
  world.clock.runFor(1000);
  assert.throws(() => world.start(), /not a lease under its own id/);
});

test("a start that fails at any read or removal leaves nothing locked", () => {
  for (const op of ["read", "unlink"] as const) {
    const world = World.used();
    const { disk } = world;
    const member = world.start();
    const grant = { ...createLeaseGrantRequest(), id: 1n, ttl: 3600 };
    member.call("Lease/LeaseGrant", encodeLeaseGrantRequestToBytes(grant), () => {});
    world.clock.runFor(1000);
    world.stop(member);
    const beforeRun: SimMemberOptions["beforeRun"] = (_replica, _surroundings, run) => {
      disk.faults.clear();
      run();
    };
    for (let after = 0, hits = -1; disk.faults.hits > hits; after += 1) {
      disk.closeSync(disk.openSync(`${DB}.tmp.offline`, { write: true, create: true }));
      hits = disk.faults.hits;
      disk.faults.add({ op, after, code: "EIO" });
      try {
        world.stop(world.start({ beforeRun }));
      } catch (error) {
        assert.match(String(error), /EIO/, `${op} ${after}`);
      }
      disk.faults.clear();
      // The log is closed by the disk's thread.
      world.clock.runFor(1000);
    }
  }
});

test("a database that does not know the member of the log is refused", () => {
  const others = World.used();
  const id = "8e9e05c52164694e";
  const member = `{"id":${BigInt(`0x${id}`)},"peerURLs":["http://localhost:1"],"name":"b"}`;
  const encoder = new TextEncoder();
  others.edit((db) => {
    const cursor = db.cursor("members");
    assert.ok(cursor.next());
    db.delete("members", copyOfSpan(cursor.key));
    db.put("members", encoder.encode(id), encoder.encode(member));
  });
  assert.throws(() => others.start(), /a cluster of the members 8e9e05c52164694e, the log to/);
});

/**
 * The disks that a member leaves when power fails during its first start, before a sync of the log.
 */
function cutOffFirstStarts(config: Partial<MemberConfig>): readonly VirtualDisk[] {
  const left: VirtualDisk[] = [];
  const clock = new VirtualClock();
  const disk = new VirtualDisk({
    clock,
    seed: 7,
    beforeChange: (op, path) => {
      if (op !== "sync" || !path.startsWith(WAL)) return;
      for (let copy = 0; copy < 8; copy += 1) {
        left.push(disk.fork("power", { clock: new VirtualClock(), seed: left.length }));
      }
    },
  });
  const network = new VirtualSwitch({ clock, seed: 7 }).host("m0");
  const member = new SimMember({ clock, disk, seed: 7, config, network, beforeRun: () => {} });
  clock.runFor(100);
  member.die();
  return left;
}

test("a first start that was cut off at any sector begins again", () => {
  const initialCluster = Array.from({ length: 7 }, (_, at) => ({
    name: `member-${at}.of-a-cluster`,
    peerUrls: [`http://10.0.0.${at}:2380`],
  }));
  const config = { name: initialCluster[0]!.name, initialCluster };
  for (const disk of cutOffFirstStarts(config)) {
    const clock = new VirtualClock();
    const member = new SimMember({ clock, disk, seed: 7, config, beforeRun: () => {} });
    const { lastIndex, hardState } = member.replica.start;
    assert.equal(lastIndex, 7);
    assert.equal(hardState.commit, 7);
    member.die();
  }
});

test("the log of an etcd that lost power as it caught up is cut where it is torn", () => {
  const world = World.used();
  const { clock, disk } = world;
  // Writes to the database directly, so that it has no valid checksums, as after etcd has written.
  const utf8 = new TextEncoder();
  world.edit((db) => db.put("meta", utf8.encode("storageVersion"), utf8.encode("3.6.0")));
  const place = { disk, clock, dir: WAL, onDurable: () => {}, onFailure: assert.fail };
  const { wal, hardState, lastEntryIndex } = openWal(place, validSnapshots(place).at(-1)!);
  const { term, vote } = hardState!;
  const entries = Array.from({ length: 60 }, (_, at) => {
    return { type: 0, term, index: lastEntryIndex + at + 1, data: new Uint8Array(0) } as const;
  });
  wal.save({ term, vote, commit: lastEntryIndex + 60 }, entries);
  wal.flush();
  // The entries are written but not synced.
  clock.step();
  const kept = new Set<number>();
  for (let seed = 0; seed < 12; seed += 1) {
    const lives = new VirtualClock();
    const member = new SimMember({
      clock: lives,
      disk: disk.fork("power", { clock: lives, seed }),
      seed,
    });
    assert.ok(lives.runUntil(() => member.replica.isReady, LIMIT_MS));
    assert.equal(member.replica.store.keyCount, 400);
    kept.add(member.replica.start.lastIndex - lastEntryIndex);
    member.die();
  }
  assert.ok(kept.size > 2, `kept ${[...kept].join(", ")}`);
});

test("a member that was to join, and began a cluster instead, starts again", () => {
  const world = new World();
  // Power was lost after this file was created and before anything was written into it.
  world.disk.mkdirSync("data/member");
  const path = "data/member/joining";
  world.disk.closeSync(world.disk.openSync(path, { write: true, create: true }));
  world.stop(world.start());
  world.stop(world.start());
});

test("entries of a term whose hard state was torn off are not followed by an earlier term", () => {
  const world = World.used();
  const log = { disk: world.disk, dir: WAL };
  const options = { ...log, clock: world.clock, onDurable: () => {}, onFailure: assert.ifError };
  const { wal, lastEntryIndex } = openWal(options, validSnapshots(log).at(-1)!);
  wal.save(null, [{ type: EntryType.normal, term: 9, index: lastEntryIndex + 1, data: NO_DATA }]);
  wal.close(assert.ifError);
  world.clock.runFor(1000);
  assert.equal(world.start().replica.group.term, 10);
});

test("a first start leaves the directory to a rival that locks a database meanwhile", (t) => {
  const world = new World();
  const { disk } = world;
  let rival = -1;
  // The first file that is synced is not in its place yet.
  t.mock.method(
    disk,
    "syncSync",
    () => {
      rival = disk.openSync(DB, { write: true, create: true, exclusive: true });
      assert.ok(disk.tryLockSync(rival));
    },
    { times: 1 },
  );
  assert.throws(() => world.start(), /locked by another process/);
  assert.equal(disk.existsSync(WAL), false);
  assert.deepEqual(disk.listSync("data/member/snap"), ["db"]);
  disk.closeSync(rival);
  world.stop(world.start());
});

test("a start removes the copy that an interrupted defragmentation has left", () => {
  const world = World.used();
  const copy = `${DB}.tmp.offline`;
  world.disk.closeSync(world.disk.openSync(copy, { write: true, create: true }));
  world.start();
  assert.equal(world.disk.existsSync(copy), false);
});

test("leftovers that cannot be removed are warned of, and the member starts", () => {
  const world = World.used();
  const { disk } = world;
  const stuck = [`${DB}.tmp.1`, "data/member/snap/tmp1"];
  const file = "data/member/snap/tmp2";
  for (const dir of stuck) disk.mkdirSync(dir);
  disk.closeSync(disk.openSync(file, { write: true, create: true }));
  const warned: unknown[] = [];
  const log: Logger["log"] = (level, _message, fields) => {
    if (level === "warn" && fields?.["remedy"] !== undefined) warned.push(fields["error"]);
  };
  const member = world.start({ logger: { ...SILENT, log } });
  assert.equal(member.replica.store.keyCount, 400);
  assert.deepEqual(
    warned,
    stuck.map((dir) => `unlink ${dir}: EISDIR`),
  );
  assert.equal(disk.existsSync(file), false);
});

/**
 * Starts a member that keeps a short tail of the log, and returns the files that it complains of.
 */
function damagedSegments(world: World, snapshotCount = 50): unknown[] {
  const paths: unknown[] = [];
  const member = world.start({
    snapshotCount,
    config: { snapshotCatchupEntries: 1 },
    logger: {
      ...SILENT,
      log: (level, _, fields) => {
        if (level === "error") paths.push(fields?.["path"]);
      },
    },
  });
  assert.equal(member.replica.store.keyCount, 400);
  world.clock.runFor(1000);
  return paths;
}

test("damage in a segment that no start needs is reported, and all keys are served", () => {
  assert.deepEqual(damagedSegments(World.used()), []);
  // Frames are multiples of eight bytes, so one of these cuts is between two records.
  for (const cut of [0, ...Array.from({ length: 25 }, (_, at) => 4000 + 8 * at)]) {
    const world = World.used();
    const { disk } = world;
    const oldest = `${WAL}/${disk.listSync(WAL)[0]}`;
    if (cut > 0) disk.truncateSync(disk.openSync(oldest, { write: true }), cut);
    else disk.flip(oldest, 4001, 1);
    assert.deepEqual(damagedSegments(world), [oldest]);
  }
});

test("a start finds a snapshot that is much older than it expects", () => {
  for (const snapshotCount of [250, 100_000]) {
    const world = new World();
    const member = world.start({ snapshotCount });
    world.fill(member);
    world.stop(member);
    assert.deepEqual(damagedSegments(world, 1), []);
  }
});

function digestsOf(disk: VirtualDisk): Map<string, string> {
  const paths = [WAL, "data/member/snap"].flatMap((dir) =>
    disk.listSync(dir).map((name) => `${dir}/${name}`),
  );
  return new Map(paths.map((path) => [path, hash("sha256", bytesOf(disk, path))]));
}

const REFUSALS: Readonly<Record<string, Parameters<World["edit"]>[0]>> = {
  "has lost keys": (db) => db.deleteChange(401, 0),
  "without the revision before it": (db) => db.deleteChange(200, 0),
  "has entries up to 9999": (db) => writeConsistentIndex(db, { index: 9999, term: 2 }),
  "not a lease": (db) => db.put("lease", new Uint8Array(8), new Uint8Array(1)),
};
for (const [message, damage] of Object.entries(REFUSALS)) {
  test(`the refusal "${message}" keeps the log's tail and a received database`, () => {
    const world = World.used();
    const { disk } = world;
    world.edit(damage);
    const last = disk.listSync(WAL).findLast((name) => name.endsWith(".wal"))!;
    for (const path of [`${WAL}/${last}`, "data/member/snap/0000000000009999.snap.db"]) {
      const file = disk.openSync(path, { write: true, create: true });
      disk.writeSync(file, Buffer.from("behind a hole"), 20_000);
      disk.closeSync(file);
    }
    const before = digestsOf(disk);
    assert.throws(() => world.start(), new RegExp(message));
    assert.deepEqual(digestsOf(disk), before);
  });
}
