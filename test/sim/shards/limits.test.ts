/** Large requests pause, and stay within the memory budget. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import type { MemberConfig } from "../../../src/replica/config.ts";
import { GroupReader } from "../../../src/shards/protocol/group-reader.ts";
import { Quota } from "../../../src/state/apply/quota.ts";
import { text } from "../cluster/simulation/keys.ts";
import type { ClusterWorld, Machine } from "../cluster/world.ts";
import type { Outcome } from "../sim-member.ts";
import { groupsOf, shardedWorld, shardingOf, splitAll } from "./world.ts";

const ALL = { key: utf8("k"), rangeEnd: utf8("l") };
const DELETION = pb.encodeDeleteRangeRequestToBytes({ ...ALL, prevKv: true });
const LIMIT_MS = 30_000;
const MIB = 1024 * 1024;
const LARGE_DISK = { freeBytes: Infinity, isShort: false };

/** Each look at the clock takes `ms`, so that time slices end. */
function started(members: number, config: Partial<MemberConfig> & { shards: number }, ms = 0) {
  // During each sync, the world's clock catches up with the member's.
  const diskMs = { min: 1 + 50 * ms, max: 1 + 50 * ms };
  const world = shardedWorld(1, { members, diskMs, config: { maxTxnOps: 5000, ...config } });
  if (ms > 0) world.tuning = { ...world.tuning, msPerRead: ms };
  world.start();
  splitAll(world);
  return { world, machine: world.machines[0]! };
}

function bytesOf(outcome: Outcome): [Uint8Array, number, number] {
  assert.ok(outcome.ok, JSON.stringify(outcome));
  return [outcome.message, 0, outcome.message.length];
}

/** Puts k0000, k0001, … in one transaction, and returns these keys. */
function fill(world: ClusterWorld, count: number): string[] {
  const keys = Array.from({ length: count }, (_, at) => `k${String(at).padStart(4, "0")}`);
  const success = keys.map((key): pb.RequestOp => {
    const value = { ...pb.createPutRequest(), key: utf8(key), value: utf8("v") };
    return { request: { case: "requestPut", value } };
  });
  const txn = pb.encodeTxnRequestToBytes({ compare: [], success, failure: [] });
  bytesOf(world.call(world.machines[0]!, "Txn", txn));
  // The member's clock has run ahead, and stands still until the world's has caught up.
  world.clock.runFor(2050);
  return keys;
}

function rangeBytes(fields: Partial<pb.RangeRequest> = {}): Uint8Array {
  return pb.encodeRangeRequestToBytes({ ...pb.createRangeRequest(), ...ALL, ...fields });
}

function namesOf(kvs: readonly { key: Uint8Array }[]): string[] {
  return kvs.map(({ key }) => text(key));
}

function usedBytes({ member }: Machine, name: "replies" | "replicaAnswers" | "ranges"): number {
  return member!.platform.memory.account(name).usedBytes;
}

test("a large deletion pauses, and half of it is neither read nor committed", () => {
  const { world, machine } = started(1, { shards: 1 }, 0.6);
  const keys = fill(world, 2500);
  const member = machine.member!;
  const { files, node } = shardingOf(member.host);
  const database = files.open(0);
  const { store } = groupsOf(member).get(0)!.keys;
  const deletions: Outcome[] = [];
  member.call("DeleteRange", DELETION, (outcome) => deletions.push(outcome));
  assert.ok(world.clock.runUntil(() => store.pendingChanges > 0, LIMIT_MS));
  const { pendingOps } = database.backend;
  database.flush(() => {});
  database.tick(Infinity, () => new Quota(database.backend, -1, LARGE_DISK));
  node.driver.compactNow(() => {});
  assert.ok(database.backend.pendingOps >= pendingOps && pendingOps > 0);
  const count = world.call(machine, "Range", rangeBytes({ countOnly: true, revision: 2 }));
  assert.equal(pb.decodeRangeResponse(...bytesOf(count)).count, keys.length);
  assert.ok(world.clock.runUntil(() => deletions.length > 0, LIMIT_MS));
  assert.deepEqual(namesOf(pb.decodeDeleteRangeResponse(...bytesOf(deletions[0]!)).prevKvs), keys);
});

test("a Raft snapshot that is taken within a large write has all of it", () => {
  const { world, machine } = started(1, { shards: 1 }, 0.6);
  fill(world, 1500);
  const replica = shardingOf(machine.member!.host).node.raft.stateMachine(0)!;
  machine.member!.call("DeleteRange", DELETION, () => {});
  assert.ok(world.clock.runUntil(() => replica.state.keys.store.pendingChanges > 0, LIMIT_MS));
  const chunks = [...replica.snapshot()];
  const sink = replica.restore(replica.state.progress.index);
  for (const chunk of chunks) sink.write(chunk);
  let steps = 0;
  while (!sink.prepare!()) steps += 1;
  sink.finish();
  assert.ok(steps > 10, "the index is built in steps");
  assert.equal(replica.state.keys.store.keyCount, 0);
});

test("a large range lets a get pass, is counted, and has the same answer in a Txn", () => {
  const { world, machine } = started(1, { shards: 2 }, 0.2);
  const keys = fill(world, 3000).toReversed();
  const order: string[] = [];
  const request = rangeBytes({ sortOrder: 2 });
  machine.member!.call("Range", request, (outcome) => {
    order.push("range");
    assert.deepEqual(namesOf(pb.decodeRangeResponse(...bytesOf(outcome)).kvs), keys);
  });
  assert.ok(world.clock.runUntil(() => usedBytes(machine, "replicaAnswers") > 0, LIMIT_MS));
  order.push(world.get(machine, "k0001")!);
  assert.ok(world.clock.runUntil(() => usedBytes(machine, "ranges") > MIB / 2, LIMIT_MS));
  assert.ok(world.clock.runUntil(() => order.length === 2, LIMIT_MS));
  assert.deepEqual(order, ["v", "range"]);

  const value = pb.decodeRangeRequest(request, 0, request.length);
  const txnOf = (op: pb.RequestOpRequest) => ({
    ...pb.createTxnRequest(),
    success: [{ request: op }],
  });
  const txn = txnOf({ case: "requestTxn", value: txnOf({ case: "requestRange", value }) });
  const answer = bytesOf(world.call(machine, "Txn", pb.encodeTxnRequestToBytes(txn)));
  const outer = pb.decodeTxnResponse(...answer);
  const inner = outer.responses[0]!.response!.value as pb.TxnResponse;
  assert.deepEqual(namesOf((inner.responses[0]!.response!.value as pb.RangeResponse).kvs), keys);
  assert.deepEqual([...pb.encodeTxnResponseToBytes(outer)], [...answer[0]]);
  for (const name of ["replies", "replicaAnswers", "ranges"] as const)
    assert.equal(usedBytes(machine, name), 0);
});

test("a large range is read from each group in pages", (t) => {
  const { world, machine } = started(1, { shards: 2 });
  const keys = Array.from({ length: 30 }, (_, at) => `k${10 + at}`);
  for (const key of keys) bytesOf(world.put(machine, key, "x".repeat(200_000)));
  const reads = t.mock.method(GroupReader.prototype, "read");
  for (const limit of [0, 6, 23, 30]) {
    const answer = bytesOf(world.call(machine, "Range", rangeBytes({ limit })));
    const { kvs, count, more } = pb.decodeRangeResponse(...answer);
    assert.deepEqual(namesOf(kvs), keys.slice(0, limit || 30));
    assert.equal(count, 30);
    assert.equal(more, kvs.length < 30);
    if (limit === 0) assert.ok(reads.mock.callCount() >= 7);
  }
  assert.equal(usedBytes(machine, "ranges"), 0);
});

test("a client's reads wait on the coordinator, and end there if they are cancelled", (t) => {
  const { world, machine } = started(1, { shards: 1 });
  const member = machine.member!;
  const reads = t.mock.method(GroupReader.prototype, "read");
  let answers = 0;
  const request = rangeBytes({ serializable: true });
  const calls = Array.from({ length: 200 }, () =>
    member.call("Range", request, ({ ok }) => (answers += Number(ok))),
  );
  for (const callId of calls.slice(50, 150)) member.cancel(callId);
  world.clock.runFor(100);
  assert.equal(answers, 100);
  assert.equal(reads.mock.callCount(), 100);
  assert.equal(usedBytes(machine, "ranges"), 0);
});

test("gets wait on the coordinator too, and end there if they are cancelled", (t) => {
  const { world, machine } = started(1, { shards: 1 });
  const member = machine.member!;
  const messages = t.mock.method(GroupReader.prototype, "gets");
  let answers = 0;
  const request = rangeBytes({ rangeEnd: utf8(""), serializable: true });
  const calls = Array.from({ length: 5000 }, () =>
    member.call("Range", request, ({ ok }) => (answers += Number(ok))),
  );
  assert.ok(world.clock.runUntil(() => messages.mock.callCount() > 0, LIMIT_MS));
  for (const callId of calls.slice(2500, 4500)) member.cancel(callId);
  world.clock.runFor(100);
  const keys = messages.mock.calls.flatMap((call) => call.arguments[0].keys);
  assert.equal(answers, 3000);
  assert.equal(keys.length, 3000);
});

for (const [name, fields] of Object.entries({
  gets: { key: utf8("k0"), rangeEnd: utf8("") },
  "sorted ranges": { sortOrder: 2, sortTarget: 4 },
})) {
  test(`a replica holds bounded answers to the ${name} of a member that has stalled`, () => {
    const { world } = started(2, { shards: 1, shardReplicas: 1, memoryLimitBytes: 256 * MIB });
    const holder = world.machines.find(({ member }) => groupsOf(member!).size > 0)!;
    const other = world.machines.find((machine) => machine !== holder)!;
    for (let at = 0; at < 30; at += 1) bytesOf(world.put(other, `k${at}`, "x".repeat(60_000)));
    const request = rangeBytes({ ...fields, serializable: true });
    for (let at = 0; at < 6000; at += 1) other.member!.call("Range", request, () => {});
    const { counts } = groupsOf(holder.member!).get(0)!.keys.store;
    const before = counts.ranges;
    assert.ok(world.clock.runUntil(() => counts.ranges > before, LIMIT_MS));
    world.stall(other);
    world.clock.runFor(500);
    const heldBytes = usedBytes(holder, "replicaAnswers");
    assert.ok(
      heldBytes < holder.member!.platform.memory.capBytes("replicaAnswers"),
      `${heldBytes} bytes`,
    );
  });
}

test("answers for other members do not take the memory for a member's own responses", () => {
  const { world } = started(2, { shards: 1, shardReplicas: 1, memoryLimitBytes: 128 * MIB });
  const holder = world.machines.find(({ member }) => groupsOf(member!).size > 0)!;
  const other = world.machines.find((machine) => machine !== holder)!;
  for (let at = 0; at < 4; at += 1) bytesOf(world.put(other, `k${at}`, "x".repeat(1_000_000)));
  const { memory } = holder.member!.platform;
  world.clock.runFor(1000);
  const beforeBytes = memory.usedBytes;
  other.member!.call("Range", rangeBytes({ sortOrder: 2, sortTarget: 4 }), () => {});
  assert.ok(world.clock.runUntil(() => memory.usedBytes > beforeBytes + 3 * MIB, LIMIT_MS));
  world.stall(other);
  bytesOf(world.call(holder, "Range", rangeBytes({ limit: 1, serializable: true })));
});

test("a range without memory for its response does not claim to have written", () => {
  const { world, machine } = started(1, { shards: 1 });
  bytesOf(world.put(machine, "k", "x".repeat(MIB)));
  const replies = machine.member!.platform.memory.account("replies");
  replies.take(replies.capBytes);
  const outcome = world.call(machine, "Range", rangeBytes({}));
  assert.equal(outcome.ok || outcome.text, "etcdserver: too many requests");
});

test("a read above the memory budget is refused", () => {
  // This limit gives the smallest budget, 16 MiB.
  const { world, machine } = started(1, { shards: 4, memoryLimitBytes: 100 * MIB });
  for (let at = 0; at < 8; at += 1) bytesOf(world.put(machine, `k${at}`, "x".repeat(MIB / 16)));
  const request = { case: "requestRange", value: { ...pb.createRangeRequest(), ...ALL } } as const;
  const txn = {
    ...pb.createTxnRequest(),
    success: Array.from({ length: 33 }, () => ({ request })),
  };
  const outcome = world.call(machine, "Txn", pb.encodeTxnRequestToBytes(txn));
  assert.match(outcome.ok ? "" : outcome.text, /above this member's memory budget; use a limit/u);
  const page = world.call(machine, "Range", rangeBytes({ limit: 2 }));
  assert.deepEqual(namesOf(pb.decodeRangeResponse(...bytesOf(page)).kvs), ["k0", "k1"]);
  assert.equal(usedBytes(machine, "ranges"), 0);
});

test("a write costs the same whatever the number of watchers of other keys", (t) => {
  const { world, machine } = started(1, { shards: 4 });
  const member = machine.member!;
  let events = 0;
  const callId = member.open("Watch/Watch", (bytes) => {
    events += pb.decodeWatchResponse(bytes, 0, bytes.length).events.length;
  });
  for (let at = 0; at < 300; at += 1) {
    const value = { ...pb.createWatchCreateRequest(), key: utf8(`k${at}`) };
    const requestUnion = { case: "createRequest", value } as const;
    member.send(callId, pb.encodeWatchRequestToBytes({ requestUnion }));
  }
  assert.ok(
    world.clock.runUntil(() => member.replica.service.watch.hub.watchers === 300, LIMIT_MS),
  );
  bytesOf(world.put(machine, "other", "v"));
  world.clock.runFor(100);
  const routed = t.mock.method(shardingOf(member.host).ledger.routing, "shardOf");
  const scans = t.mock.method(GroupReader.prototype, "scan");
  for (let at = 0; at < 10; at += 1) bytesOf(world.put(machine, `k${at}`, "v"));
  assert.ok(world.clock.runUntil(() => events === 10, LIMIT_MS));
  assert.ok(routed.mock.callCount() < 100 && scans.mock.callCount() === 0);
  assert.equal(usedBytes(machine, "replicaAnswers"), 0);
});

test("a member with an almost full disk refuses puts to its shards, but not deletions", (t) => {
  const { world, machine } = started(2, { shards: 2, shardReplicas: 1 });
  const full = world.machines[1]!.member!;
  const { routing } = shardingOf(full.host).ledger;
  const keys = Array.from({ length: 20 }, (_, at) => `k${at}`);
  const isThere = (key: string): boolean => groupsOf(full).has(routing.shardOf(utf8(key)));
  const there = keys.find(isThere)!;
  const here = keys.find((key) => !isThere(key))!;
  bytesOf(world.put(machine, there, "1"));
  t.mock.getter(full.replica.storage.quota.disk, "isShort", () => true);
  const outcome = world.put(machine, there, "2");
  assert.match(outcome.ok ? "" : outcome.text, /disk/u);
  bytesOf(world.put(machine, here, "1"));
  const deletion = { ...pb.createDeleteRangeRequest(), key: utf8(there) };
  bytesOf(world.call(machine, "DeleteRange", pb.encodeDeleteRangeRequestToBytes(deletion)));
  assert.equal(world.get(machine, there), undefined);
});

test("1,200 waiters of a lock read at once in a small container, and none is refused", () => {
  const { world, machine } = started(1, { shards: 2, memoryLimitBytes: 256 * MIB });
  fill(world, 3);
  const value = { ...pb.createRangeRequest(), ...ALL, limit: 1, sortOrder: 2, sortTarget: 2 };
  const success = [{ request: { case: "requestRange", value } } as const];
  const txn = pb.encodeTxnRequestToBytes({ compare: [], success, failure: [] });
  const ends: string[] = [];
  const onEnd = (outcome: Outcome): void => void ends.push(outcome.ok ? "ok" : outcome.text);
  for (let pair = 0; pair < 600; pair++) {
    machine.member!.call("Range", rangeBytes(value), onEnd);
    machine.member!.call("Txn", txn, onEnd);
  }
  assert.ok(world.clock.runUntil(() => ends.length === 1200, LIMIT_MS));
  assert.deepEqual([...new Set(ends)], ["ok"]);
});
