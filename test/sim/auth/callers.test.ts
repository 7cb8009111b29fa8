/** What callers without a login, or with read access only, can make a cluster do. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { AssertionError } from "../../../src/base/assert.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { AnonymousStreams } from "../../../src/rpc/anonymous-streams.ts";
import { AuditLog } from "../../../src/rpc/audit/audit-log.ts";
import { METHODS } from "../../../src/rpc/methods.ts";
import { auditRig, parseLines } from "../../../src/rpc/testing/audit-rig.ts";
import { LIMIT_BYTES_PER_LEASE } from "../../../src/service/lease/lease-service.ts";
import { READER_PROPOSALS_MAX } from "../../../src/service/propose/proposer.ts";
import { DamagedStoreError } from "../../../src/state/mvcc/store/restore.ts";
import { costlyRequest, field, repeat } from "../../integration/abuse/requests.ts";
import { putBytes } from "../cluster/world.ts";
import { AuthWorld, DENIED, EMPTY, NO_USER, rangeBytes, received, User } from "./world.ts";

const PUT = field(2, field(2, putBytes("a", "v")));
const list = (key = "a/", end = "a0"): Buffer => field(2, field(1, rangeBytes(key, end)));
const nest = (count: number, txn: Uint8Array): Buffer => repeat(count, field(2, field(4, txn)));
/** All values below `a/` are greater than the empty one. */
const COMPARE = field(1, Buffer.of(0x08, 1, 0x10, 3), costlyRequest("etcdserverpb.Compare"));
const LONG_READ = nest(30, nest(30, repeat(3, COMPARE)));
const TXNS = [PUT, nest(1, EMPTY), nest(1, PUT), LONG_READ, Buffer.concat([LONG_READ, PUT])];

const indexOf = ({ first }: AuthWorld): number => first.member!.replica.group.commitIndex;

function readerOf(world: AuthWorld): User {
  world.addUser("reader");
  world.grant("reader", 0, "a", "b");
  return world.login("reader");
}

/** Calls every method, and returns the names of those that have added a log entry. */
function loggedMethods(world: AuthWorld, user: User): string[] {
  const logged = METHODS.filter(({ name, path, request, kind }) => {
    const before = indexOf(world);
    for (const bytes of [EMPTY, costlyRequest(request), ...(name === "Txn" ? TXNS : [])]) {
      const call = user.start(path, bytes);
      if (kind === "unary") assert.notEqual(world.settle(call), "open", path);
      // The expiry of a lease must not count for a later method.
      world.clock.runFor(name === "LeaseGrant" ? 4000 : 20);
    }
    return indexOf(world) > before;
  });
  return logged.map(({ name }) => name);
}

test("no call without a user enters the log, and no denied call of a user", () => {
  const world = new AuthWorld(1, 3);
  const reader = readerOf(world).at(world.follower);
  for (const token of [null, "x.1"]) {
    assert.deepEqual(loggedMethods(world, new User(world, world.follower, token)), []);
  }
  // etcd permits these to every user. Locks and elections begin by granting a lease.
  const permitted = ["LeaseGrant", "LeaseRevoke", "Alarm", "AuthStatus"];
  permitted.push("Lock", "Campaign", "Proclaim", "Resign");
  assert.deepEqual(loggedMethods(world, reader).sort(), permitted.sort());
});

test("a read-only user has few entries in flight, and a writer has no such limit", () => {
  const world = new AuthWorld(9, 1);
  const refusals = (user: User): number =>
    Array.from({ length: READER_PROPOSALS_MAX + 7 }, () => user.start("LeaseGrant")).filter(
      (call) => world.settle(call) !== "ok",
    ).length;
  const reader = readerOf(world);
  assert.equal(refusals(reader), 7);
  assert.equal(refusals(reader), 7);
  assert.equal(refusals(world.newUser("ann")), 0);
});

test("a read-only user cannot fill the queue of proposals with cancelled or padded calls", () => {
  const world = new AuthWorld(10, 1);
  const reader = readerOf(world);
  const { dispatcher, platform } = world.first.member!;
  const before = indexOf(world);
  for (let i = 0; i < 2 * READER_PROPOSALS_MAX; i++) dispatcher.cancel(reader.start("Alarm").id);
  assert.equal(world.first.member!.replica.service.proposer.pending, READER_PROPOSALS_MAX);
  assert.equal(world.root.put("a"), "ok");
  assert.equal(indexOf(world), before + 1, "the cancelled calls leave no entries");
  const padding = field(99, Buffer.alloc(1_400_000));
  const count = platform.memory.capBytes("proposals") / padding.length + 1;
  const calls = Array.from({ length: count }, () => reader.start("Alarm", padding));
  const small = reader.start("Alarm");
  assert.equal(world.root.put("a"), "ok");
  for (const call of [calls[0]!, small]) assert.equal(world.settle(call), "ok");
});

test("a read-only user's leases take a small part of the quota, and raise no alarm", () => {
  const grant = pb.encodeLeaseGrantRequestToBytes({ ttl: 900_000_000, id: 0n });
  const world = new AuthWorld(11, 1, { quotaBackendBytes: 200 * LIMIT_BYTES_PER_LEASE });
  const reader = readerOf(world);
  for (let i = 0; i < 200; i++) reader.must("LeaseGrant", grant);
  assert.match(reader.call("LeaseGrant", grant), /too many leases/u);
  assert.match(reader.call("Lock", field(1, Buffer.from("a"))), /too many leases/u);
  world.newUser("ann").must("LeaseGrant", grant);

  const full = new AuthWorld(12, 1, { quotaBackendBytes: 1 });
  const late = readerOf(full);
  const before = indexOf(full);
  assert.match(late.call("LeaseGrant", grant), /space exceeded/u);
  assert.equal(indexOf(full), before);
});

for (const shards of [0, 2]) {
  test(`only a permitted write raises the quota's alarm, with ${shards} shards`, () => {
    const world = new AuthWorld(2, 1, { quotaBackendBytes: 1_000_000, shards });
    const put = putBytes("a", "v".repeat(1_200_000));
    const txn = field(2, field(2, put));
    const statuses = (user: User): string[] => [
      user.call("Put", put),
      user.call("Txn", txn),
      user.call("Txn", Buffer.concat([LONG_READ, txn])),
    ];
    assert.deepEqual(statuses(world.nobody), [NO_USER, NO_USER, NO_USER]);
    assert.deepEqual(statuses(readerOf(world)), [DENIED, DENIED, DENIED]);
    assert.equal(world.nobody.call("Txn", repeat(500_000, field(1))), NO_USER, "it is not decoded");
    assert.equal(world.root.put("a"), "ok");
    for (const status of statuses(world.newUser("ann"))) assert.match(status, /space exceeded/u);
  });
}

test("a member that is behind catches up before it denies a write or reads", () => {
  for (const isAnonymous of [true, false]) {
    const world = new AuthWorld(3, 3);
    const user = (isAnonymous ? world.nobody : readerOf(world)).at(world.follower);
    assert.equal(user.put("a"), isAnonymous ? NO_USER : DENIED);
    world.network.block(world.first.name, world.follower.name);
    if (isAnonymous) world.root.must("AuthDisable");
    else world.grant("reader", 2, "a", "b");
    world.root.put("a/new");
    const read = user.start("Txn", nest(1, field(2, field(1, rangeBytes("a/new", "", true)))));
    const calls = [read, user.start("Put", putBytes("a", "v"))];
    calls.push(user.start("LeaseGrant"));
    if (isAnonymous) calls.push(user.start("Compact", Buffer.of(0x08, 1)));
    calls.push(...TXNS.map((txn) => user.start("Txn", txn)));
    world.clock.runFor(100);
    world.network.heal();
    for (const call of calls) assert.equal(world.settle(call), "ok");
    assert.match(received(read), /<a\/new>/u);
  }
});

test("a nested read is checked against the state that it reads", () => {
  const world = new AuthWorld(4, 3);
  const reader = readerOf(world).at(world.follower);
  reader.must("Txn", LONG_READ);
  world.network.block(world.first.name, world.follower.name);
  world.root.must("RoleDelete", pb.encodeAuthRoleDeleteRequestToBytes({ role: "reader" }));
  const calls = [LONG_READ, nest(1, list())].map((txn) => reader.start("Txn", txn));
  world.clock.runFor(100);
  world.network.heal();
  for (const call of calls) assert.equal(world.settle(call), DENIED);
});

test("only repeated work of a transaction with writes is bounded", () => {
  const world = new AuthWorld(5, 1, { maxTxnRepeatedKeys: 100 });
  const { root } = world;
  const digits = "0123456789".split("");
  const puts = (prefix: string): Buffer[] =>
    Array.from({ length: 50 }, (_, at) => field(2, field(2, putBytes(`${prefix}/${at}`, "v"))));
  for (const digit of digits) root.must("Txn", Buffer.concat(puts(`a/${digit}`)));
  root.put("large", 0n, "v".repeat(100_000));
  const withPut = (txn: Uint8Array): Buffer => Buffer.concat([txn, PUT]);
  const sorted = field(2, field(1, rangeBytes("a/", "a0"), Buffer.of(0x28, 2)));
  const deletion = field(2, field(3, rangeBytes("a/", "a0")));
  const reads = [repeat(3, COMPARE), repeat(3, list()), repeat(2, sorted), nest(3, COMPARE)];
  reads.push(LONG_READ, repeat(9, list("large", "")));
  const ownKeys = Buffer.concat([...puts("n"), repeat(9, list("n", "o"))]);
  const before = indexOf(world);
  for (const txn of reads) root.must("Txn", txn);
  for (const txn of [...reads, ownKeys, nest(50, repeat(50, deletion))]) {
    assert.match(root.call("Txn", withPut(txn)), /raise --max-txn-repeated-keys/u);
  }
  assert.equal(world.nobody.call("Txn", withPut(reads[0]!)), NO_USER, "sizes stay secret");
  assert.equal(indexOf(world), before);
  const disjoint = Buffer.concat(digits.map((digit) => list(`a/${digit}/`, `a/${digit}0`)));
  const eitherBranch = Buffer.concat([sorted, Buffer.of(0x1a), sorted.subarray(1)]);
  for (const txn of [COMPARE, disjoint, eitherBranch, deletion]) root.must("Txn", withPut(txn));
});

test("a short transaction cannot make the members rewrite any amount of stored values", () => {
  const world = new AuthWorld(5, 1, { maxTxnRepeatedKeys: 1000 });
  const { root } = world;
  const ignoreValue = Buffer.of(0x28, 1);
  const keys = "abcdefgh".split("");
  for (const key of keys) root.put(key, 0n, "v".repeat(5000));
  const rewrites = keys.map((key) => field(2, field(2, putBytes(key, ""), ignoreValue)));
  const before = indexOf(world);
  assert.match(root.call("Txn", Buffer.concat(rewrites)), /rewrites so much/u);
  assert.equal(indexOf(world), before);
  root.must("Txn", Buffer.concat(rewrites.slice(0, 6)));
  root.must("Txn", Buffer.concat(keys.map((key) => field(2, field(2, putBytes(key, "new"))))));
});

test("refused calls of any method cannot fill the audit log, and their number is recorded", () => {
  const world = new AuthWorld(6, 1);
  const reader = readerOf(world);
  const rig = auditRig(world.clock);
  const options = { fileBytes: 200_000, isAuthEnabled: () => true };
  world.first.member!.dispatcher.intercept(new AuditLog(rig, rig.file, options));
  for (const length of [3000, 90_000, 1, 1]) {
    for (const { path } of METHODS) world.nobody.start(path, field(1, Buffer.alloc(length, 1)));
  }
  for (let i = 0; i < 100; i++) reader.put("k".repeat(1000));
  world.login("root").put("after", 0n, "v".repeat(10_000));
  world.clock.runFor(61_000);
  assert.ok(rig.file.text.length < 42_000, `${rig.file.text.length} bytes`);
  const records = parseLines(rig.file.text);
  assert.ok(records.every((each) => each["user"] !== null || JSON.stringify(each).length < 512));
  assert.partialDeepStrictEqual(records.slice(-4), [
    { outcome: "success", request: { user: "root" } },
    { user: "root", request: { key: "after" } },
    { user: null },
    { user: "reader", omitted: 101 - records.filter(({ user }) => user === "reader").length },
  ]);
});

test("streams without a login have a small account, only while authentication is enabled", () => {
  const world = new AuthWorld(7, 1);
  const { dispatcher, platform } = world.first.member!;
  const memory = platform.memory.account("anonymousStreams");
  dispatcher.intercept(new AnonymousStreams(memory));
  memory.take(memory.capBytes - 1024);
  const watch = (user: User) => user.start("grpc.health.v1.Health/Watch");
  dispatcher.cancel(watch(world.nobody).id);
  assert.equal(world.settle(watch(world.nobody)), "open");
  assert.match(world.settle(watch(world.nobody)), /too many streams without a login/u);
  assert.equal(world.settle(watch(world.root)), "open");
  world.root.must("AuthDisable");
  assert.equal(world.settle(watch(world.nobody)), "open");
});

test("an exception in a later step of a read is reported for that call", (t) => {
  const world = new AuthWorld(8, 3);
  const { dispatcher, replica } = world.first.member!;
  world.root.put("a/1", 0n, "v".repeat(1_000_000));
  t.mock.method(dispatcher, "fault", (callId: number) => dispatcher.calls.evict(callId));
  for (const broken of ["openView", "newCursor"] as const) {
    const { mock } = t.mock.method(replica.store, broken, () => JSON.parse("") as never);
    for (const name of ["Range", "RangeStream", "Txn"]) {
      const request = name === "Txn" ? LONG_READ : rangeBytes("a/", "a0");
      assert.match(world.root.call(name, request), /the call was ended/u);
    }
    mock.restore();
  }
  const errors = [new RangeError(""), new AssertionError(""), new DamagedStoreError("")];
  assert.deepEqual(
    errors.map((error) => replica.service.isFatal(error)),
    [false, true, true],
  );
  world.root.must("Txn", LONG_READ);
});

test("a handler that forgets its permission check cannot answer, in any way", () => {
  const world = new AuthWorld(7, 1);
  const reader = readerOf(world);
  const { dispatcher, replica } = world.first.member!;
  const { calls } = dispatcher;
  const secret = Buffer.from("\0\0\0\0\x06secret");
  const source = { read: () => assert.fail("the response was read"), release: () => {} };
  const answers: ((callId: number) => void)[] = [
    (callId) => calls.reply(callId, secret, 0, secret.length),
    (callId) => calls.replyFrom(callId, secret.length, source),
    (callId) => calls.send(callId, secret, 0, secret.length),
    (callId) => calls.sendFramed(callId, secret, 0, secret.length, 1),
    (callId) => calls.sendFrom(callId, secret.length, source),
  ];
  const rules = ["keys", "leaseKeys", "perMessage", "atApply"];
  for (const answer of answers) {
    replica.service.handlers = METHODS.map(() => ({ request: answer, message: answer, open() {} }));
    for (const { path } of METHODS.filter(({ access }) => rules.includes(access))) {
      // In the simulator, the fault of a handler is thrown.
      assert.throws(() => reader.start(path), /answered without a permission check/u, path);
    }
  }
});
