import assert from "node:assert/strict";
import { test } from "node:test";
import { Op } from "../protocol/codes.ts";
import { AclTable } from "../state/acl.ts";
import type { Command } from "../state/machine.ts";
import { nodeRecord } from "../state/tree.ts";
import { callerOf, newMachine } from "../testing/machine-rig.ts";
import { create, type Field, jute, OPEN } from "../testing/peer.ts";
import { BatchEncoder, decodeBatch, decodeCheckpoint, decodeDelta, decodeNode } from "./formats.ts";
import { encodeDelta, type EncodedRequest, encodeNode, firstCheckpoint } from "./formats.ts";
import { type Capture, LOG_MAX, ZkLog } from "./log.ts";

const JOIN: Command = { type: "join", isRestored: false };

function request(fields: Field[], caller = callerOf()): EncodedRequest {
  return { type: "request", session: 26, fence: 4196, caller, frame: jute(0, ...fields) };
}

function batchOf(...entries: (Command | EncodedRequest)[]): Buffer {
  const encoder = new BatchEncoder(1, 77);
  for (const entry of entries) encoder.add(entry);
  return encoder.finish();
}

function setUp() {
  const machine = newMachine();
  const log = new ZkLog(machine, { ...firstCheckpoint(machine), base: 100 });
  const apply = (name: string, revision: number, ...entries: (Command | EncodedRequest)[]) => [
    ...log.apply({ name, revision, value: batchOf(...entries) }),
  ];
  const capture = () => new Promise<Capture>((resolve) => log.capture(resolve));
  apply("a/1", 1, { type: "open", id: 26, timeoutMs: 1, passwordHash: "" }, request(create("/a")));
  return { log, apply, capture };
}

const keysOf = ({ writes }: Capture) =>
  [...writes].map(([key, value]) => (value ? key : `-${key}`));

test("a zxid comes from base, revision and index, and a batch out of order is refused", () => {
  const { log, apply } = setUp();
  const { czxid, ctime } = log.machine.tree.get("/a")!.record;
  assert.equal(czxid, 100 + 4096 + 1);
  assert.equal(ctime, 77);
  for (const [name, revision] of [
    ["a/1", 2],
    ["a/3", 2],
    ["a/2", 1],
  ] as const) {
    assert.throws(() => apply(name, revision), /out of order/);
  }
});

test("a capture has the changes since the checkpoint, as of the end of a batch", async () => {
  const { log, apply, capture } = setUp();
  const steps = log.apply({
    name: "b/7",
    revision: 2,
    value: batchOf(JOIN, request(create("/b"))),
  });
  steps.next();
  const captured = capture();
  Array.from(steps);
  apply("a/2", 3, request([Op.delete, "/a", 0]));
  const first = await captured;
  assert.deepEqual(keysOf(first), ["sessions/1a", "tree/a", "tree/", "tree/b"]);
  assert.deepEqual(first.covered, { a: 1, b: 7 });
  log.cover(first.checkpoint);
  const second = await capture();
  assert.deepEqual(keysOf(second), ["-tree/a", "tree/"]);
  assert.deepEqual(second.covered, { a: 2 });
  assert.equal(log.fullness, 1 / LOG_MAX.batches);
  log.cover(second.checkpoint);
  assert.equal(log.fullness, 0);
  assert.equal(log.includes(first.checkpoint), false);
  apply("a/3", 4, request(create("/c", 0, "x".repeat(LOG_MAX.bytes / 100))));
  assert.equal(log.fullness.toFixed(3), "0.010");
});

test("a checkpoint of another state or history is refused", async () => {
  const { log, capture } = setUp();
  const { checkpoint } = await capture();
  for (const change of [{ digest: 0 }, { head: "b/1" }, { revision: 2 }, { batches: 2 }]) {
    assert.throws(() => log.cover({ ...checkpoint, ...change }), /differs/);
  }
});

test("each request of a batch keeps its own caller", () => {
  const callers = ["a", "b", "a", "c", "b"].map((name) => callerOf(`sasl:${name}`));
  const { entries } = decodeBatch(
    "",
    batchOf(...callers.map((each) => request(create("/"), each))),
  );
  assert.deepEqual(
    entries.map((each) => "caller" in each && each.caller),
    callers,
  );
});

test("batches and deltas are split at their limits, and a large item goes alone", () => {
  const fitting = (bytes: number): number => {
    const encoder = new BatchEncoder(1, 0);
    const entry = request(["x".repeat(bytes)]);
    for (let count = 0; ; count++) if (!encoder.add(entry)) return count;
  };
  assert.equal(fitting(0), 4096);
  assert.equal(fitting(500_000), 2);
  assert.equal(fitting(1_100_000), 1);
  const writes = [11, 5, 5, 1, 0].map((size): [string, string] => ["k", "x".repeat(size * 1e5)]);
  assert.deepEqual(
    [...encodeDelta(writes)].map((chunk) => decodeDelta(chunk).length),
    [1, 2, 2],
  );
  assert.deepEqual([...encodeDelta([])], []);
});

test("a stored node keeps all fields, and shows its data unchanged after the first line", () => {
  const acls = new AclTable();
  const plain = nodeRecord({ path: "/a", data: "x", acl: acls.of(OPEN), czxid: 1, ctime: 2 });
  assert.equal(encodeNode(plain), '{"czxid":1,"ctime":2,"acl":[["world","anyone",31]]}\nx');
  const numbers = Object.entries(plain).filter(([, value]) => typeof value === "number");
  const changes = [{ data: null }, { data: "" }, { data: "\n\xff" }];
  for (const change of [...changes, ...numbers.map(([name]) => ({ [name]: 2 ** 52 }))]) {
    const record = { ...plain, ...change };
    assert.deepEqual(decodeNode("/a", Buffer.from(encodeNode(record), "latin1"), acls), record);
  }
});

test("data that is malformed or follows newer rules is refused with a remedy", () => {
  for (const value of [jute(2, 0n), batchOf({ type: "settings", rules: 2 })]) {
    assert.throws(() => decodeBatch("a/1", value), /^ZkDataError: the data .* upgrade/);
  }
  for (const value of [jute(1), jute(1, 0n, -1, "{}"), batchOf(request([Op.ping]))]) {
    assert.throws(() => decodeBatch("a/1", value), /"log\/a\/1" is not understood.*repair/);
  }
  assert.throws(() => decodeCheckpoint(Buffer.from('{"rules":2}')), /upgrade/);
  assert.throws(() => decodeCheckpoint(Buffer.from('{"rules":1,"gaps":[]}')), /not understood/);
});

test("jumps of the revision leave zxids exact and rising, until those are used up", async () => {
  const { log, apply, capture } = setUp();
  const jump = 2 ** 30 + 2 ** 36;
  apply("b/1", 1 + jump, JOIN, JOIN);
  const first = log.machine.zxid;
  for (let jumps = 2; jumps <= 1000; jumps++) apply(`b/${jumps}`, 1 + jumps * jump, JOIN, JOIN);
  assert.equal(log.machine.zxid, first + 999 * 2 ** 43);
  const loaded = new ZkLog(log.machine, (await capture()).checkpoint);
  assert.equal(loaded.zxidAt(2 + 1000 * jump), log.machine.zxid + 4095);
  assert.throws(() => {
    for (let jumps = 1001; jumps < 1100; jumps++) apply(`b/${jumps}`, jumps * jump, JOIN);
  }, /ZkDataError.*used up/);
});

test("a restore with a higher bump begins with higher zxids, and no bump uses them up", () => {
  const { log } = setUp();
  const byClock = 22_132_542_244_101;
  for (const [first, second] of [
    [2e9, 3e9],
    [byClock, byClock + 100_000],
  ]) {
    assert.ok(log.zxidAt(second) > log.zxidAt(first) + 1000 * 4096, `after a bump of ${first}`);
  }
  assert.ok(log.zxidAt(2 ** 53) < 0.51 * 2 ** 53);
});
