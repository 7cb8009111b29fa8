import assert from "node:assert/strict";
import { mock, test } from "node:test";
import {
  createCompactionRequest,
  createDeleteRangeRequest,
  createPutRequest,
  encodeCompactionRequestToBytes,
  encodeDeleteRangeRequestToBytes,
  encodePutRequestToBytes,
} from "../../src/proto/gen/etcdserverpb.ts";
import type { DatabaseSnapshot } from "../../src/service/maintenance/snapshot-streams.ts";
import { VirtualClock } from "../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../src/sim/world/disk.ts";
import { type Outcome, SimMember } from "./sim-member.ts";

const LIMIT_MS = 120_000;
const DB = "data/member/snap/db";
const NO_BYTES = new Uint8Array(0);
const DEFRAGMENT = "Maintenance/Defragment";
const encoder = new TextEncoder();

/** A member whose database file is mostly free. */
class World {
  readonly clock = new VirtualClock();
  disk = new VirtualDisk({
    clock: this.clock,
    seed: 11,
    latencyMs: { min: 0, max: 1 },
  });
  member: SimMember;

  /** `beforeCompaction`: called when the keys are deleted. */
  constructor(valueBytes = 700, beforeCompaction = (_member: SimMember): void => {}) {
    this.member = this.start();
    for (let i = 0; i < 1200; i += 1) {
      const key = encoder.encode(`k${i}`);
      const request = { ...createPutRequest(), key, value: new Uint8Array(valueBytes).fill(i) };
      this.answered(this.member.call("Put", encodePutRequestToBytes(request), this.#keep));
    }
    const range = { key: encoder.encode("k"), rangeEnd: encoder.encode("k9") };
    const remove = { ...createDeleteRangeRequest(), ...range };
    this.call("DeleteRange", encodeDeleteRangeRequestToBytes(remove));
    beforeCompaction(this.member);
    const revision = this.member.replica.store.currentRevision;
    const compact = { ...createCompactionRequest(), revision, physical: true };
    this.call("Compact", encodeCompactionRequestToBytes(compact));
    this.clock.runFor(1000);
  }

  #outcome: Outcome | null = null;
  readonly #keep = (outcome: Outcome): void => {
    this.#outcome = outcome;
  };

  start(): SimMember {
    const { clock, disk } = this;
    const member = new SimMember({ clock, disk, seed: 11 });
    assert.ok(clock.runUntil(() => member.replica.isReady, LIMIT_MS));
    return member;
  }

  /** Waits for the answer to a call, which must be a success. */
  answered(_callId: number): Uint8Array {
    assert.ok(this.clock.runUntil(() => this.#outcome !== null, LIMIT_MS));
    const outcome = this.#outcome!;
    this.#outcome = null;
    assert.ok(outcome.ok, JSON.stringify(outcome));
    return outcome.message;
  }

  call(method: string, request: Uint8Array): Uint8Array {
    return this.answered(this.member.call(method, request, this.#keep));
  }

  get fileBytes(): number {
    const file = this.disk.openSync(DB, {});
    const bytes = this.disk.sizeSync(file);
    this.disk.closeSync(file);
    return bytes;
  }
}

test("Defragment answers when the file has shrunk, without a header as etcd does", () => {
  const world = new World();
  const { store, storage } = world.member.replica;
  const before = { bytes: world.fileBytes, keys: store.keyCount, revision: store.currentRevision };
  assert.equal(world.call(DEFRAGMENT, NO_BYTES).length, 0);
  assert.ok(world.fileBytes < before.bytes / 4, `${before.bytes}, then ${world.fileBytes}`);
  assert.equal(storage.backend.sizeBytes, world.fileBytes);
  assert.deepEqual(
    { bytes: before.bytes, keys: store.keyCount, revision: store.currentRevision },
    before,
  );
});

for (const when of ["before", "after"]) {
  test(`it shrinks the file if a snapshot from ${when} the compaction ends while it waits`, () => {
    let snapshot: DatabaseSnapshot | null = null;
    const open = ({ replica }: SimMember): void =>
      void (snapshot ??= replica.storage.openSnapshot());
    const world = new World(20_000, when === "before" ? open : undefined);
    open(world.member);
    const bytes = world.fileBytes;
    world.clock.startTimer(3000, () => snapshot!.close());
    world.call(DEFRAGMENT, NO_BYTES);
    assert.ok(world.fileBytes < bytes / 4, `${bytes}, then ${world.fileBytes}`);
  });
}

test("free space is kept at first, and is given back at once when the quota needs it", () => {
  const world = new World(70_000);
  const { backend, quota } = world.member.replica.storage;
  const bytes = world.fileBytes;
  world.clock.runFor(30_000);
  assert.equal(world.fileBytes, bytes);
  Object.assign(quota, { configuredBytes: backend.sizeBytes * 1.01 });
  world.clock.runFor(5000);
  assert.ok(world.fileBytes < bytes / 4, `${bytes}, then ${world.fileBytes}`);
});

test("a cut that a crash has interrupted is finished without anybody asking", () => {
  const world = new World(100_000);
  const bytes = world.fileBytes;
  world.member.call(DEFRAGMENT, NO_BYTES, () => {});
  assert.ok(world.clock.runUntil(() => world.fileBytes < 0.9 * bytes, LIMIT_MS));
  world.disk = world.disk.crash("power");
  world.member.die();
  world.start();
  world.clock.runFor(150_000);
  assert.ok(world.fileBytes < bytes / 4, `${bytes}, then ${world.fileBytes}`);
});

test("puts are answered meanwhile, each call is answered once, and a restart finds all", () => {
  const world = new World();
  const { member, clock } = world;
  const ends: number[] = [];
  const startMs = clock.monotonicMs();
  for (let i = 0; i < 3; i += 1) {
    member.call(DEFRAGMENT, NO_BYTES, (outcome) => {
      assert.ok(outcome.ok);
      ends.push(clock.monotonicMs() - startMs);
    });
  }
  let slowestMs = 0;
  let puts = 0;
  while (ends.length < 3) {
    const request = { ...createPutRequest(), key: encoder.encode(`n${puts}`), value: NO_BYTES };
    const sentMs = clock.monotonicMs();
    world.call("Put", encodePutRequestToBytes(request));
    slowestMs = Math.max(slowestMs, clock.monotonicMs() - sentMs);
    puts += 1;
  }
  assert.ok(puts > 20, `${puts} puts`);
  // The time of a commit's operations on this disk, at most 1 ms each, and of those of the log.
  assert.ok(slowestMs < 60, `a put took ${slowestMs} ms`);
  const { keyCount, currentRevision } = member.replica.store;
  world.disk = world.disk.crash("power");
  member.die();
  const again = world.start();
  assert.equal(again.replica.store.keyCount, keyCount);
  assert.equal(again.replica.store.currentRevision, currentRevision);
});

/** The part of a defragmentation's virtual time in which no commit is in flight. */
function pausedFraction(putEveryMs: number, isHurried = false): number {
  const { clock, member } = new World(3000);
  const put = encodePutRequestToBytes({ ...createPutRequest(), key: encoder.encode("load") });
  const outcomes: Outcome[] = [];
  member.call(DEFRAGMENT, NO_BYTES, (outcome) => outcomes.push(outcome));
  if (!isHurried) {
    // A slow commit uses up the time in which a requested run hurries.
    const slow = mock.getter(member.replica.storage.backend, "durableBatch", () => -1);
    clock.runFor(10_000);
    slow.mock.restore();
  }
  let totalMs = 0;
  let pausedMs = 0;
  while (outcomes.length === 0) {
    totalMs += 1;
    if (totalMs % putEveryMs === 0) member.call("Put", put, () => {});
    clock.runFor(1);
    if (member.replica.storage.committer.isFree) pausedMs += 1;
  }
  return pausedMs / totalMs;
}

test("defragmentation pauses only as much as the load needs", () => {
  const idle = pausedFraction(Infinity);
  assert.ok(idle < 0.15, `idle: ${idle}`);
  const light = pausedFraction(20);
  assert.ok(light < 0.4, `50 puts a second: ${light}`);
  const heavy = pausedFraction(1);
  assert.ok(heavy > 0.6, `1000 puts a second: ${heavy}`);
});

test("a requested defragmentation does not pause at first, whatever the load", () => {
  const paused = pausedFraction(1, true);
  assert.ok(paused < 0.15, `1000 puts a second: ${paused}`);
});

test("a compaction that rewrites every leaf reuses the pages that it frees", () => {
  const world = new World();
  const { store, storage } = world.member.replica;
  const value = new Uint8Array(1400);
  for (let i = 0; i < 6000; i += 1) {
    const key = encoder.encode(i % 2 === 0 ? `kept ${i}` : "replaced");
    world.call("Put", encodePutRequestToBytes({ ...createPutRequest(), key, value }));
  }
  world.clock.runFor(1000);
  const before = storage.backend.sizeBytes;
  const compaction = { revision: store.currentRevision, physical: true };
  world.call("Compact", encodeCompactionRequestToBytes(compaction));
  const after = storage.backend.sizeBytes;
  // One commit for all would add a half. Each batch of 1,000 revisions rewrites a twelfth.
  assert.ok(after < (1 + 2 / 12) * before, `${before}, then ${after}`);
});
