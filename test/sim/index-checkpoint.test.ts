import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../src/base/span.ts";
import { newKeyState } from "../../src/state/mvcc/types.ts";
import type { Logger } from "../../src/platform/logger.ts";
import * as pb from "../../src/proto/gen/etcdserverpb.ts";
import { VirtualClock } from "../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../src/sim/world/disk.ts";
import { type Outcome, SILENT, SimMember } from "./sim-member.ts";

const SEED = 20261225;
const LIMIT_MS = 60_000;
const DB = "data/member/snap/db";
const INDEX = "data/member/db.index";
/** Together enough for an index that is worth a checkpoint. */
const KEYS = 48;
const KEY_BYTES = 100_000;
const LEASE = 5n;

/** A member with a large index, history, and a lease. */
class World {
  readonly clock = new VirtualClock();
  disk = new VirtualDisk({ clock: this.clock, seed: SEED });
  member!: SimMember;

  constructor() {
    this.start();
    const grant = { ...pb.createLeaseGrantRequest(), id: LEASE, ttl: 3600 };
    this.call("Lease/LeaseGrant", pb.encodeLeaseGrantRequestToBytes(grant));
    for (let i = 0; i < KEYS; i++) this.put(String(i).padEnd(KEY_BYTES, "k"));
    for (const key of ["a", "b", "a", "a"]) this.put(key);
    this.put("leased", LEASE);
    const remove = { ...pb.createDeleteRangeRequest(), key: Buffer.from("b") };
    this.call("DeleteRange", pb.encodeDeleteRangeRequestToBytes(remove));
  }

  /** Returns where the index came from. */
  start(): "read" | "built" {
    const { clock, disk } = this;
    const said: string[] = [];
    const logger: Logger = { ...SILENT, log: (_level, text) => void said.push(text) };
    this.member = new SimMember({
      clock,
      disk,
      logger,
      seed: SEED,
      msPerRead: 1,
      onFatal: () => {},
    });
    assert.ok(clock.runUntil(() => this.member.replica.isReady, LIMIT_MS));
    assert.equal(disk.existsSync(INDEX), false);
    return said.includes("read the index from its checkpoint") ? "read" : "built";
  }

  /** Returns whether a checkpoint was left. */
  stop(): boolean {
    const errors: (Error | null)[] = [];
    this.member.replica.close((error) => errors.push(error));
    this.clock.runUntil(() => errors.length > 0, LIMIT_MS);
    assert.deepEqual(errors, [null]);
    this.member.die();
    return this.disk.existsSync(INDEX);
  }

  call(method: string, request: Uint8Array): void {
    const outcomes: Outcome[] = [];
    this.member.call(method, request, (outcome) => outcomes.push(outcome));
    this.clock.runUntil(() => outcomes.length > 0, LIMIT_MS);
    assert.equal(outcomes[0]?.ok, true, method);
  }

  put(key: string, lease = 0n): void {
    const request = { ...pb.createPutRequest(), key: Buffer.from(key), lease };
    this.call("Put", pb.encodePutRequestToBytes(request));
  }

  compact(physical: boolean): void {
    this.call("Compact", pb.encodeCompactionRequestToBytes({ revision: KEYS + 4, physical }));
  }

  /** The revision, the number of keys, HashKV, and the short keys at the last revisions. */
  state(): unknown[] {
    const { store } = this.member.replica;
    const job = store.newHash(store.currentRevision, 0);
    while (!job.step(1000, 0));
    const state: unknown[] = [store.currentRevision, store.keyCount, job.hash];
    for (let revision = KEYS + 4; revision <= store.currentRevision; revision++) {
      for (const key of ["a", "b", "c", "d", "leased"]) {
        const found = newKeyState();
        state.push(store.find(newSpan(Buffer.from(key)), revision, found) && found);
      }
    }
    return state;
  }

  read(path: string): Buffer {
    const file = this.disk.openSync(path, {});
    const bytes = Buffer.alloc(this.disk.sizeSync(file));
    this.disk.readSync(file, bytes, 0);
    this.disk.closeSync(file);
    return bytes;
  }

  replaceIndex(bytes: Uint8Array): void {
    const file = this.disk.openSync(INDEX, { write: true });
    this.disk.truncateSync(file, 0);
    this.disk.writeSync(file, bytes, 0);
    this.disk.closeSync(file);
  }
}

test("a restart from the checkpoint has the same keys, history, leases and hash", () => {
  const world = new World();
  const defragment = () => world.call("Maintenance/Defragment", new Uint8Array(0));
  for (const work of [() => {}, () => world.put("c"), () => world.compact(true), defragment]) {
    work();
    const state = world.state();
    world.stop();
    assert.equal(world.start(), "read");
    assert.deepEqual(world.state(), state);
  }
  const { keyCount } = world.member.replica.store;
  world.call("Lease/LeaseRevoke", pb.encodeLeaseRevokeRequestToBytes({ id: LEASE }));
  assert.equal(world.member.replica.store.keyCount, keyCount - 1);
});

test("a checkpoint that is stale, foreign, damaged, torn or unreadable is not used", () => {
  const world = new World();
  const other = new World();
  other.put("d");
  other.stop();
  world.put("c");
  let stale: Uint8Array = new Uint8Array(0);
  const harms = {
    "of as many other commits": () => {
      stale = world.read(INDEX);
      world.replaceIndex(other.read(INDEX));
    },
    stale: () => world.replaceIndex(stale),
    damaged: () => world.disk.flip(INDEX, 60, 1),
    torn: () => (world.disk = world.disk.crash("power")),
    unreadable: () => world.disk.faults.add({ op: "read", path: INDEX, after: 5, code: "EIO" }),
    "without page checksums": () => world.disk.unlinkSync("data/member/db.sums"),
  };
  for (const [name, harm] of Object.entries(harms)) {
    const state = world.state();
    assert.ok(world.stop(), name);
    world.disk.syncDirSync("data/member");
    harm();
    assert.equal(world.start(), "built", name);
    assert.deepEqual(world.state(), state, name);
    world.put("c");
  }
});

test("no checkpoint is left during a compaction", () => {
  const world = new World();
  // An open view holds the compaction up.
  world.member.replica.store.openView(2, world.clock.monotonicMs());
  world.compact(false);
  assert.equal(world.stop(), false);
});

test("no checkpoint is left inside an entry", () => {
  const world = new World();
  const { store } = world.member.replica;
  // Before the first commit there is no fingerprint, and so no checkpoint anyway.
  world.clock.runFor(1000);
  store.begin();
  store.put(newSpan(Buffer.from("c")), newSpan(), 0n);
  assert.equal(world.stop(), false);
});

test("a full disk at the stop leaves no checkpoint, and loses nothing", () => {
  const world = new World();
  for (const path of [INDEX, "db.sums", DB]) {
    world.clock.runFor(1000);
    world.put("c");
    const state = world.state();
    world.disk.faults.add({ op: "write", path, times: Infinity, code: "ENOSPC" });
    assert.equal(world.stop(), false, path);
    world.disk.faults.clear();
    world.start();
    assert.deepEqual(world.state(), state, path);
  }
});

test("a damaged page of the database is refused in spite of a checkpoint", () => {
  const world = new World();
  assert.ok(world.stop());
  const bytes = world.read(DB);
  for (let at = bytes.indexOf("20kk"); at >= 0; at = bytes.indexOf("20kk", at + 1)) {
    world.disk.flip(DB, at, 1);
  }
  assert.throws(() => world.start(), { code: "damaged" });
});
