import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../src/base/testing/bytes.ts";
import { FULL_TIER } from "../../src/base/testing/tier.ts";
import * as pb from "../../src/proto/gen/etcdserverpb.ts";
import { encodeLockRequestToBytes } from "../../src/proto/gen/v3lockpb.ts";
import { AuditLog } from "../../src/rpc/audit/audit-log.ts";
import { prefixQuotaExceeded, WIRE_ERRORS } from "../../src/rpc/errors.ts";
import { RateLimiter } from "../../src/rpc/rate-limiter.ts";
import { Code } from "../../src/rpc/rpc.ts";
import { auditRig, parseLines } from "../../src/rpc/testing/audit-rig.ts";
import { LeaseWorld } from "./lease/world.ts";

const key = utf8("k");
const PUT = { ...pb.createPutRequest(), key };
const RANGE = { ...pb.createRangeRequest(), key, rangeEnd: utf8("l") };

function creationUpTo(end: string): Uint8Array {
  const value = { ...pb.createWatchCreateRequest(), key, rangeEnd: utf8(end) };
  return pb.encodeWatchRequestToBytes({ requestUnion: { case: "createRequest", value } });
}

function newRig(rateLimitPerAddress = 0) {
  const world = new LeaseWorld(1);
  const { member, clock } = world;
  const rig = auditRig(clock);
  member.dispatcher.intercept(new RateLimiter({ rateLimitPerAddress, rateLimitPerUser: 0 }, rig));
  member.dispatcher.intercept(
    new AuditLog(rig, rig.file, { fileBytes: 0, isAuthEnabled: () => false }),
  );
  const expectRecords = (...expected: object[]): void => {
    clock.runFor(100);
    const records = parseLines(rig.file.text);
    assert.partialDeepStrictEqual(records, expected);
    assert.equal(records.length, expected.length);
    assert.equal(rig.memory.usedBytes, 0);
  };
  return { ...rig, world, member, expectRecords };
}

test("records have the revision and the branch, also for responses that are pulled", (t) => {
  const { world, member, expectRecords } = newRig();
  const pulled = t.mock.method(member.dispatcher.calls, "replyFrom");
  world.call("Put", pb.encodePutRequestToBytes({ ...PUT, value: new Uint8Array(1_400_000) }));
  world.call("Range", pb.encodeRangeRequestToBytes(RANGE));
  const ops: pb.RequestOp[] = [{ request: { case: "requestRange", value: RANGE } }];
  for (const compare of [[], [{ ...pb.createCompare(), key }]]) {
    world.call("Txn", pb.encodeTxnRequestToBytes({ compare, success: ops, failure: ops }));
  }
  assert.equal(pulled.mock.callCount(), 3);
  expectRecords(
    { method: "etcdserverpb.KV/Put", user: null, address: "sim", code: "OK", revision: 2 },
    { outcome: "success", revision: 2, request: { key: "k", range_end: "l" } },
    { revision: 2, succeeded: true },
    {
      succeeded: false,
      request: { ops: [{ op: "compare" }, { branch: "success" }, { branch: "failure" }] },
    },
  );
});

test("an abandoned write has an unknown outcome, unless it never started", () => {
  const { world, member, expectRecords } = newRig();
  const put = () => member.call("Put", pb.encodePutRequestToBytes(PUT), () => {});
  const first = put();
  const second = put();
  const { group } = member.replica;
  const { lastIndex } = group;
  assert.ok(world.clock.runUntil(() => group.lastIndex === lastIndex + 2, 1000));
  member.cancel(first);
  member.dispatcher.cancel(second, Code.deadlineExceeded, "context deadline exceeded");
  world.put("k", 99n);
  assert.equal(member.replica.store.currentRevision, 3, "both were applied");
  put();
  member.dispatcher.detach();
  member.cancel(put());
  expectRecords(
    { outcome: "unknown", code: "Canceled", request: { key: "k" } },
    { outcome: "unknown", code: "DeadlineExceeded" },
    { outcome: "failure", code: "NotFound", request: { lease: "63" } },
    { outcome: "unknown", code: "Unavailable" },
    { outcome: "failure", code: "Canceled", request: { key: "k" } },
  );
});

test("a write that the prefix quota has refused is a failure, and not unknown", () => {
  const { member, expectRecords } = newRig();
  const { code, message } = prefixQuotaExceeded("/app/");
  const callId = member.call("Put", pb.encodePutRequestToBytes(PUT), () => {});
  member.dispatcher.cancel(callId, code, message);
  expectRecords({ outcome: "failure", code: "ResourceExhausted" });
});

test("each watch creation is recorded, and one above the rate waits for its turn", () => {
  const { member, world, expectRecords } = newRig(4);
  const stream = member.open("Watch/Watch", () => {});
  for (const end of ["l", "a", "m"]) member.send(stream, creationUpTo(end));
  const admitted = [
    { outcome: "success", revision: 1, request: { key: "k", range_end: "l" } },
    { outcome: "failure", error: "mvcc: watcher range is empty", request: { range_end: "a" } },
  ];
  expectRecords(...admitted);
  world.clock.runFor(500);
  expectRecords(...admitted, { outcome: "success", request: { range_end: "m" } });
  member.cancel(stream);
});

test("calls at the limit leave one watch creation a second", () => {
  const { member, world } = newRig(10);
  let created = 0;
  const stream = member.open("Watch/Watch", () => (created += 1));
  const read = () => member.call("Range", pb.encodeRangeRequestToBytes(RANGE), () => {});
  for (let i = 0; i < 9; i++) read();
  for (let i = 0; i < 9; i++) member.send(stream, creationUpTo("l"));
  for (let ms = 0; ms < 3500; ms += 50) {
    read();
    world.clock.runFor(50);
  }
  assert.equal(created, 4);
});

test("a caller without the permission gets no more refusals than its rate allows", (t) => {
  const { member, world } = newRig(10);
  const { access } = member.replica.service.shared;
  t.mock.method(access, "check", () => WIRE_ERRORS.permissionDenied);
  let refusals = 0;
  let end: Code | null = null;
  const stream = member.open(
    "Watch/Watch",
    () => (refusals += 1),
    (outcome) => (end = outcome.ok ? Code.ok : outcome.code),
  );
  for (let i = 0; i < 100; i++) member.send(stream, creationUpTo("l"));
  world.clock.runFor(100);
  assert.equal(refusals, 6);
  assert.equal(end, Code.unavailable);
});

test("a lock is one record and one request, and a renewal is none", () => {
  const { world, expectRecords } = newRig(2);
  world.grant(255n, 60);
  world.call("v3lockpb.Lock/Lock", encodeLockRequestToBytes({ name: key, lease: 255n }));
  assert.equal(world.keepAlive(255n), 60);
  world.put("refused");
  expectRecords(
    { lease: "ff", request: { ttl: 60 } },
    { outcome: "success", request: { name: "k", lease: "ff" } },
    { outcome: "failure", code: "ResourceExhausted", request: { key: "refused" } },
  );
});

test("a stream is recorded when it starts, and a malformed request as a failure", () => {
  const { world, member, expectRecords } = newRig();
  const request = encodeLockRequestToBytes({ name: key, lease: 0n });
  member.call(
    "v3electionpb.Election/Observe",
    request,
    () => {},
    () => {},
  );
  world.call("Put", Uint8Array.of(0xff));
  expectRecords(
    { outcome: "started", request: { name: "k" } },
    { outcome: "failure", code: "Internal" },
  );
});

test("calls in flight cannot take the memory that records need", FULL_TIER, () => {
  const { world, member, memory, file } = newRig();
  const request = pb.encodePutRequestToBytes({ ...PUT, key: new Uint8Array(1000) });
  for (let i = 0; i < 2000; i++) member.call("Put", request, () => {});
  assert.ok(memory.usedBytes < 0.51 * memory.capBytes("audit"));
  world.clock.runFor(1000);
  assert.equal(parseLines(file.text).length, 2000);
  assert.equal(memory.usedBytes, 0);
});

test("padding cannot hide a key: a transaction is listed in full, or refused", () => {
  const encode = (success: pb.RequestOp[]) =>
    pb.encodeTxnRequestToBytes({ compare: [], success, failure: [] });
  const get = (name: Uint8Array): pb.RequestOp => ({
    request: { case: "requestRange", value: { ...RANGE, key: name, rangeEnd: name } },
  });
  const gets = (count: number) =>
    encode(Array.from({ length: count }, () => get(new Uint8Array(1024))));
  const unknownFields = (count: number) => Buffer.from("7800".repeat(count), "hex");
  const target = encode([get(utf8("target")), { request: { case: "requestPut", value: PUT } }]);
  for (const [padding, runs] of [
    [gets(40), true],
    [gets(120), false],
    [unknownFields(3000), true],
    [unknownFields(30_000), false],
  ] as const) {
    const { world, member, file, expectRecords } = newRig();
    world.call("Txn", Buffer.concat([padding, target]));
    expectRecords(runs ? { code: "OK" } : { outcome: "failure", code: "InvalidArgument" });
    assert.equal(file.text.includes("target"), runs);
    assert.equal(member.replica.store.currentRevision, runs ? 2 : 1);
  }
});
