/** Nothing of a member's files is cached, and its device is slow or completes no read at all. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { Code } from "../../../src/rpc/rpc.ts";
import { PageStore } from "../../../src/storage/bolt/pages/page-store.ts";
import { probe } from "../probe.ts";
import type { Outcome } from "../sim-member.ts";
import { groupsOf, shardedWorld } from "../shards/world.ts";
import { ClusterWorld, type Machine } from "./world.ts";

const KEYS = 60;
const LEASE = 7n;
const ALL = { key: utf8("k/"), rangeEnd: utf8("k0") };
const FEW = { key: utf8("k/20"), rangeEnd: utf8("k/24") };
const ONE = { key: utf8("k/21") };
/** Only the first values have leases. A start reads the current values that have one. */
const LEASED_KEYS = { keysOnly: true, revision: KEYS + 1 };
const NO_BYTES = new Uint8Array(0);
/** Small values, values with a leaf of their own, and a few that go out in several parts. */
const valueOf = (at: number, round: number): string =>
  `${(at * 7) % 10}/${round}`.padEnd(at % 25 === 0 ? 140_000 : at % 2 === 0 ? 300 : 5000, "x");

const rangeOf = (fields: Partial<pb.RangeRequest>) => ({ ...pb.createRangeRequest(), ...fields });
const range = (fields: Partial<pb.RangeRequest>) => pb.encodeRangeRequestToBytes(rangeOf(fields));
function txn(compared: Partial<pb.Compare>, fields: Partial<pb.RangeRequest>): Uint8Array {
  const compare = [{ ...pb.createCompare(), result: 3, ...compared }];
  const success: pb.RequestOp[] = [{ request: { case: "requestRange", value: rangeOf(fields) } }];
  return pb.encodeTxnRequestToBytes({ compare, success, failure: [] });
}
function watch(fields: Partial<pb.WatchCreateRequest>): Uint8Array {
  const value = { ...pb.createWatchCreateRequest(), ...ALL, ...fields };
  return pb.encodeWatchRequestToBytes({ requestUnion: { case: "createRequest", value } });
}

type Read = readonly [name: string, method: string, request: Uint8Array];
const READS: readonly Read[] = [
  ["a get", "Range", range(ONE)],
  ["a get of a leased key only", "Range", range({ ...ONE, ...LEASED_KEYS })],
  ["a small range", "Range", range(FEW)],
  ["a large range", "Range", range({ ...ALL, revision: KEYS + 10 })],
  ["a page", "Range", range({ ...ALL, limit: 20, revision: KEYS + 10 })],
  ["leased keys only", "Range", range({ ...ALL, ...LEASED_KEYS })],
  ["a sort by value", "Range", range({ ...ALL, sortTarget: 4, sortOrder: 1 })],
  ["a sort by key", "Range", range({ ...ALL, sortOrder: 2 })],
  ["a sort of keys only", "Range", range({ ...ALL, sortOrder: 2, ...LEASED_KEYS })],
  ["a stream", "RangeStream", range(ALL)],
  ["a stream of keys", "RangeStream", range({ ...ALL, ...LEASED_KEYS })],
  ["a sorted stream", "RangeStream", range({ ...FEW, sortTarget: 4 })],
  ["a short txn", "Txn", txn({ key: utf8("k/41"), target: 3 }, ONE)],
  ["a txn that compares a range", "Txn", txn({ ...FEW, target: 3 }, ALL)],
  ["a txn that sorts", "Txn", txn(ONE, { ...ALL, sortTarget: 4, sortOrder: 2 })],
  ["a txn in reverse", "Txn", txn(ONE, { ...ALL, sortOrder: 2 })],
  ["a txn of keys only", "Txn", txn(ONE, { ...ALL, ...LEASED_KEYS })],
  ["a watch with prev_kv", "Watch/Watch", watch({ startRevision: KEYS, prevKv: true })],
  ["an election's leader", "v3electionpb.Election/Leader", Uint8Array.of(0x0a, 1, 0x6b)],
];
const UNSHARDED_READS: readonly Read[] = [
  ["HashKV", "Maintenance/HashKV", NO_BYTES],
  ["Hash", "Maintenance/Hash", NO_BYTES],
];
const SNAPSHOT: Read = ["a snapshot", "Maintenance/Snapshot", NO_BYTES];

function newWorld(
  kind: string,
  members: number,
  config: ClusterWorld["config"] = {},
): ClusterWorld {
  const shardLogTuning = { logBytes: 128 * 1024, segmentBytes: 64 * 1024 };
  const world =
    kind === "shards"
      ? shardedWorld(3, { members, config: { ...config, shards: 2 }, shardLogTuning })
      : new ClusterWorld(3, members, { config });
  world.isEncrypted = kind === "encrypted";
  world.tuning = { ...world.tuning, walSegmentBytes: 256 * 1024 };
  world.start();
  world.newLeader();
  world.clock.runFor(3000);
  return world;
}

function fill(world: ClusterWorld, machine: Machine): void {
  world.call(
    machine,
    "Lease/LeaseGrant",
    pb.encodeLeaseGrantRequestToBytes({ id: LEASE, ttl: 600 }),
  );
  for (let at = 0; at < 2 * KEYS; at += 1) {
    const key = utf8(`k/${at % KEYS}`);
    const value = utf8(valueOf(at % KEYS, Math.floor(at / KEYS)));
    const put = {
      ...pb.createPutRequest(),
      key,
      value,
      lease: at < KEYS && at % 3 === 0 ? LEASE : 0n,
    };
    assert.ok(world.call(machine, "Put", pb.encodePutRequestToBytes(put)).ok);
  }
  world.put(machine, "warm", "value");
  world.clock.runFor(2000);
}

/** Restarts the member, which empties its own caches. Returns the reads that block from then on. */
function makeCold(world: ClusterWorld, machine: Machine): string[] {
  world.kill(machine, "kill");
  world.start([machine]);
  world.clock.runFor(3000);
  assert.equal(world.get(machine, "warm"), "value");
  const blocked: string[] = [];
  machine.disk.cache.drop();
  machine.disk.cache.onBlocked = (path) => void blocked.push(new Error(path).stack!);
  return blocked;
}

/** Starts a read. The returned function gives all that it has received so far. */
function begin(
  { member }: Machine,
  [, method, request]: Read,
  onEnd = (outcome: Outcome): void => assert.equal(outcome.ok ? "" : outcome.text, ""),
): () => Buffer {
  const parts: Uint8Array[] = [];
  if (method === "Watch/Watch") {
    // The events are the same, but the responses may divide them differently.
    const callId = member!.open(
      method,
      (bytes) => {
        for (const { kv, prevKv } of pb.decodeWatchResponse(bytes, 0, bytes.length).events) {
          parts.push(kv!.key, kv!.value, prevKv?.value ?? NO_BYTES);
        }
      },
      onEnd,
    );
    member!.send(callId, request);
  } else {
    member!.call(
      method,
      request,
      (outcome) => {
        if (outcome.ok) parts.push(outcome.message);
        onEnd(outcome);
      },
      (bytes) => parts.push(bytes),
    );
  }
  return () => Buffer.concat(parts);
}

function answerOf(world: ClusterWorld, machine: Machine, read: Read): Buffer {
  const received = begin(machine, read);
  world.clock.runFor(1000);
  return received();
}

function assertServes(world: ClusterWorld, machine: Machine): void {
  let live = "";
  let renewals = 0;
  const member = machine.member!;
  probe(member, "/livez", (text) => (live = text));
  const callId = member.open("Lease/LeaseKeepAlive", () => (renewals += 1));
  member.send(callId, pb.encodeLeaseKeepAliveRequestToBytes({ id: LEASE }));
  assert.equal(world.get(machine, "warm"), "value");
  world.clock.runFor(300);
  assert.equal(live.slice(0, 3), "200");
  assert.equal(renewals, 1);
}

function assertHasValues(message: Uint8Array, round: number): void {
  const { kvs } = pb.decodeRangeResponse(message, 0, message.length);
  assert.equal(kvs.length, KEYS);
  for (const { key, value } of kvs) {
    const wanted = valueOf(Number(Buffer.from(key).toString().slice(2)), round);
    assert.ok(Buffer.from(value).toString() === wanted);
  }
}

for (const kind of ["plain", "encrypted", "shards"]) {
  test(`${kind}: each kind of read waits alone for the device, and has the usual answer`, () => {
    const world = newWorld(kind, 1);
    const machine = world.machines[0]!;
    fill(world, machine);
    for (const read of [...READS, ...(kind === "shards" ? [] : UNSHARDED_READS), SNAPSHOT]) {
      const blocked = makeCold(world, machine);
      const endStall = machine.disk.cache.stall();
      const received = begin(machine, read);
      assertServes(world, machine);
      const earlyBytes = received().length;
      endStall();
      world.clock.runFor(1000);
      assert.deepEqual(blocked, [], read[0]);
      assert.ok(earlyBytes < received().length, `${read[0]} has waited`);
      // Each snapshot makes a commit of its own.
      if (read !== SNAPSHOT) assert.ok(received().equals(answerOf(world, machine, read)), read[0]);
    }
  });

  test(`${kind}: compaction, defragmentation, commits and self-checks block on no read`, () => {
    const world = newWorld(kind, 1, { selfRepairIntervalMs: 6000 });
    const machine = world.machines[0]!;
    fill(world, machine);
    const blocked = makeCold(world, machine);
    const { cache } = machine.disk;
    cache.evictsAfterMs = 150;
    const endStall = cache.stall();
    // Shards answer a read below a compaction with an error, even if it began earlier.
    const round = kind === "shards" ? 1 : 0;
    const list = begin(machine, ["", "Range", range({ ...ALL, revision: (round + 1) * KEYS + 1 })]);
    const compaction = pb.encodeCompactionRequestToBytes({ revision: 2 * KEYS, physical: true });
    const compacted = begin(machine, ["", "Compact", compaction]);
    assert.ok(world.put(machine, "new", "value").ok);
    // Longer than an idle read view lasts.
    world.clock.runFor(kind === "shards" ? 500 : 40_000);
    assertServes(world, machine);
    endStall();
    assert.ok(world.clock.runUntil(() => compacted().length > 0, 30_000));
    assert.ok(world.call(machine, "Maintenance/Defragment", NO_BYTES).ok);
    world.clock.runFor(20_000);
    assert.deepEqual(blocked, []);
    assert.deepEqual(world.fatal, []);
    assertHasValues(list(), round);
    makeCold(world, machine);
    assertHasValues(answerOf(world, machine, ["", "Range", range(ALL)]), 1);
  });

  test(`${kind}: a follower catches up from a cold Raft snapshot and a cold log`, () => {
    const world = newWorld(kind, 3, { snapshotCatchupEntries: 2, snapshotCount: 10 });
    const behind = world.machines.find((each) => each !== world.leader)!;
    const others = world.machines.filter((each) => each !== behind);
    world.kill(behind, "kill");
    world.clock.runFor(4000);
    fill(world, world.leader!);
    const blocked = others.map((machine) => makeCold(world, machine));
    Object.assign(behind.diskMs, { min: 10, max: 10 });
    world.start([behind]);
    // These entries leave the leader's memory while the snapshot is installed.
    for (let at = 0; at < 150; at += 1) world.put(others[0]!, "warm", "x".repeat(3000));
    world.clock.runFor(8000);
    assert.deepEqual(blocked.flat(), []);
    assert.deepEqual(world.fatal, []);
    assert.ok(others.some(({ disk }) => disk.reads.fetchedBlocks > 50));
    assertHasValues(answerOf(world, behind, ["", "Range", range(ALL)]), 1);
  });
}

/** The stores that hold the member's keys. Installing a Raft snapshot replaces one. */
function storesOf(kind: string, { member }: Machine): object[] {
  return kind === "shards" ? [...groupsOf(member!).values()] : [member!.replica.store];
}

/** Cuts a follower off until it needs Raft snapshots, and runs until an install begins. */
function beginInstall(world: ClusterWorld, kind: string, machine: Machine): void {
  const others = world.machines.filter((each) => each !== machine);
  const old = storesOf(kind, machine);
  const names = others.map(({ name }) => name);
  world.network.partition([machine.name], names);
  for (let at = 0; at < 20; at += 1) {
    assert.ok(world.put(others[0]!, `w${at}`, "x".repeat(40_000)).ok);
  }
  world.clock.runFor(1500);
  // The entries in the buffers of the connections are lost.
  for (const name of names) world.network.reset(machine.name, name);
  world.network.heal();
  const hasBegun = (): boolean =>
    !machine.member!.host.isOpen || storesOf(kind, machine).some((each) => !old.includes(each));
  assert.ok(world.clock.runUntil(hasBegun, 5000), "a Raft snapshot is installed");
}

for (const kind of ["plain", "encrypted", "shards"]) {
  test(`${kind}: a read that waits during an install is answered, or may be retried`, () => {
    // On shards only the groups get snapshots. That of the control group ends calls as usual.
    const config = kind === "shards" ? {} : { snapshotCatchupEntries: 2, snapshotCount: 10 };
    const world = newWorld(kind, 3, config);
    const machine = world.machines.findLast((each) => each !== world.leader)!;
    fill(world, world.leader!);
    const reads = [...READS, ...(kind === "shards" ? [] : UNSHARDED_READS), SNAPSHOT];
    const answers = (): Buffer[] => {
      const received = reads.map((read) => begin(machine, read));
      world.clock.runFor(2000);
      return received.map((each) => each());
    };
    let before = answers();
    // The device answers while the old file is still open, or long after it was closed.
    for (const stallMs of [0, 1000]) {
      makeCold(world, machine);
      const endStall = machine.disk.cache.stall();
      const codes: Code[] = [];
      const received = reads.map((read, at) =>
        begin(machine, read, (outcome) => (codes[at] = outcome.ok ? Code.ok : outcome.code)),
      );
      world.clock.runFor(50);
      // Apply waits too. This transaction changes nothing.
      if (kind !== "shards") machine.member!.call("Txn", update({ target: 3 }), () => {});
      world.clock.runFor(50);
      assert.deepEqual(codes, []);
      beginInstall(world, kind, machine);
      world.clock.runFor(stallMs);
      endStall();
      world.clock.runFor(5000);
      const after = answers();
      for (const [at, [name, method]] of reads.entries()) {
        const bytes = received[at]!();
        const mustContinue = kind === "shards" || method === "Watch/Watch";
        if (codes[at] === Code.unavailable && !mustContinue) continue;
        assert.equal(codes[at], method === "Watch/Watch" ? undefined : Code.ok, name);
        assert.ok(bytes.equals(before[at]!) || bytes.equals(after[at]!), name);
      }
      assert.deepEqual(world.fatal, []);
      assert.equal(machine.disk.reads.pendingBlocks, 0);
      before = after;
    }
    assertHasValues(answerOf(world, machine, ["", "Range", range(ALL)]), 1);
  });
}

const putOf = (fields: Partial<pb.PutRequest>) => ({ ...pb.createPutRequest(), ...ONE, ...fields });
/** Kubernetes' update: it puts the key if the compare holds, and reads the key otherwise. */
function update(compared: Partial<pb.Compare>): Uint8Array {
  return pb.encodeTxnRequestToBytes({
    compare: [{ ...pb.createCompare(), ...ONE, ...compared }],
    success: [{ request: { case: "requestPut", value: putOf({}) } }],
    failure: [{ request: { case: "requestRange", value: rangeOf(ONE) } }],
  });
}

test("a leader whose apply waits for the device keeps the leases, says so, and hands over", () => {
  const world = newWorld("plain", 3);
  const machine = world.machines.find((each) => each !== world.leader)!;
  fill(world, machine);
  const blocked = makeCold(world, machine);
  const member = machine.member!;
  const move = pb.encodeMoveLeaderRequestToBytes({ targetID: member.replica.start.memberId });
  assert.ok(world.call(world.leader!, "Maintenance/MoveLeader", move).ok);
  world.call(machine, "Lease/LeaseGrant", pb.encodeLeaseGrantRequestToBytes({ id: 8n, ttl: 2 }));
  const endStall = machine.disk.cache.stall();
  member.call("Txn", update({ target: 2 }), () => {});
  member.call("Put", pb.encodePutRequestToBytes(putOf({ value: utf8("later") })), () => {});
  const ttls: number[] = [];
  const callId = member.open("Lease/LeaseKeepAlive", (bytes) => {
    ttls.push(pb.decodeLeaseKeepAliveResponse(bytes, 0, bytes.length).ttl);
  });
  for (let at = 0; at < 16; at += 1) {
    member.send(callId, pb.encodeLeaseKeepAliveRequestToBytes({ id: 8n }));
    world.clock.runFor(500);
    assert.deepEqual(ttls.splice(0), [2], `renewal ${at}`);
  }
  assert.equal(world.get(machine, "warm", true), "value");
  assert.equal(member.dispatcher.refusals()[0]?.name, "DISK_HUNG");
  assert.ok(world.put(world.newLeader(machine), "new", "value").ok);
  endStall();
  assert.equal(world.get(machine, "k/21"), "later");
  assert.deepEqual(blocked, []);
  assert.deepEqual(world.fatal, []);
  assert.deepEqual(member.dispatcher.refusals(), []);
});

test("puts fill the batch while its pages are not cached, then wait with a reason", (t) => {
  const world = newWorld("plain", 1, { memoryLimitBytes: 256 * 1024 * 1024 });
  const machine = world.machines[0]!;
  fill(world, machine);
  const blocked = makeCold(world, machine);
  const endStall = machine.disk.cache.stall();
  const { replica, dispatcher } = machine.member!;
  // The member's own cache keeps all pages of so small a tree, so the test adds the miss.
  const file = machine.disk.openSync("data/member/snap/db", {});
  const page = Reflect.get(PageStore.prototype, "page");
  t.mock.method(PageStore.prototype, "page", function (this: PageStore, id: number) {
    machine.disk.readSync(file, new Uint8Array(1), 0);
    return page.call(this, id);
  });
  for (let at = 0; at < 100 && !replica.storage.committer.isBehind; at += 1) {
    assert.ok(world.put(machine, "large", "x".repeat(200_000)).ok);
  }
  world.clock.runFor(7000);
  assert.deepEqual(blocked, []);
  assert.equal(dispatcher.refusals()[0]?.name, "DISK_HUNG");
  endStall();
  world.clock.runFor(100);
  assert.ok(world.put(machine, "new", "value").ok);
});
