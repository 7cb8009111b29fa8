/** A client chooses the bytes of a log entry, which etcd members must be able to decode. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter } from "../../../src/base/byte-writer.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { AuthWorld, DENIED, EMPTY, rangeBytes, received } from "./world.ts";

const hex = (text: string): Buffer => Buffer.from(text, "hex");

function field(tag: number, ...parts: Uint8Array[]): Uint8Array {
  const out = new ByteWriter();
  out.byte(tag);
  out.varint(parts.reduce((sum, { length }) => sum + length, 0));
  return Buffer.concat([out.bytes.subarray(0, out.length), ...parts]);
}

test("a transaction is refused if its log entry would be nested too deeply for etcd", () => {
  const { root } = new AuthWorld(1, 1);
  const send = (innermost: Uint8Array): string => {
    let txn = innermost;
    for (let i = 0; i < 4998; i++) txn = field(0x12, field(0x22, txn));
    // The put replaces the nested transaction, so that no limit on operations applies.
    return root.call("Txn", field(0x12, field(0x22, txn), field(0x12, hex("0a0161"))));
  };
  assert.equal(send(EMPTY), "ok");
  assert.match(send(field(0x12)), /recursion depth/);
});

// Also at 3.7: a lagging follower's proposal can enter the log after a downgrade.
test("at every cluster version, entries have no encoding that older etcd misreads", (t) => {
  const { root, first } = new AuthWorld(1, 1);
  const { group, membership } = first.member!.replica;
  const proposals = t.mock.method(group, "propose");
  const bare = (request: Uint8Array) => request;
  const inTxn = (request: Uint8Array) => field(0x12, field(0x1a, request));
  const inLongTxn = (request: Uint8Array) => {
    const nested = field(0x22, ...Array.from({ length: 60 }, () => inTxn(request)));
    const ops = Array.from({ length: 120 }, (_, i) => field(i < 60 ? 0x12 : 0x1a, nested));
    return Buffer.concat([field(0x0a, hex("1a0161")), ...ops]);
  };
  const inRange = (request: Uint8Array) =>
    Buffer.concat([field(0x12, field(0x0a, request)), inTxn(hex("0a0161"))]);
  const inCompare = (request: Uint8Array) =>
    Buffer.concat([field(0x0a, request), inTxn(hex("0a0161"))]);
  // A key, then an empty range_end or a range_end with the wrong wire type.
  const range = ["0a0161", "1200", "1000"] as const;
  const compare = ["1a0161", "820400", "800400"] as const;
  for (const [method, tag, wrap, [key, ...odds]] of [
    ["DeleteRange", 0x2a, bare, range],
    ["Txn", 0x32, inTxn, range],
    ["Txn", 0x32, inLongTxn, range],
    ["Txn", 0x32, inRange, range],
    ["Txn", 0x32, inCompare, compare],
  ] as const) {
    for (const odd of odds) {
      for (const version of ["3.6.0", "3.7.0"]) {
        membership.clusterVersion = version;
        proposals.mock.resetCalls();
        assert.equal(root.call(method, wrap(hex(key + odd))), "ok");
        const entry = Buffer.from(proposals.mock.calls[0]!.arguments[0]);
        assert.equal(entry.indexOf(field(tag, wrap(hex(key)))), 0);
      }
    }
  }
});

// etcd has checked the permission for one key, and then served all keys from it on (its PR 23024).
test("an empty range_end that is on the wire reaches only the key that was checked", () => {
  const world = new AuthWorld(1, 1);
  const ann = world.newUser("ann");
  const inTxn = (tag: number, op: Uint8Array) => field(0x12, field(tag, op));
  const withPrevious = (range: Uint8Array) => Buffer.concat([range, hex("1801")]);
  // The key "a" and an empty range_end, which may replace an open one. The last field counts.
  for (const range of [hex("0a01611200"), hex("0a01611201001200")]) {
    const watcher = ann.start("Watch", field(0x0a, range));
    for (const [method, request] of [
      ["Range", range],
      ["RangeStream", range],
      ["DeleteRange", withPrevious(range)],
      ["Txn", inTxn(0x0a, range)],
      ["Txn", inTxn(0x1a, withPrevious(range))],
    ] as const) {
      for (const key of ["a", "secret"]) assert.equal(world.root.put(key), "ok");
      const call = ann.start(method, request);
      assert.equal(world.settle(call), "ok", method);
      assert.match(received(call), /<a>/, method);
      assert.doesNotMatch(received(call), /secret/, method);
      assert.match(
        Buffer.from(world.root.must("Range", rangeBytes("secret"))).toString(),
        /<secret>/,
      );
    }
    assert.match(received(watcher), /<a>/);
    assert.doesNotMatch(received(watcher), /secret/);
  }
  // The compare `value("a") = "<a>"` would fail if it also met the secret.
  assert.equal(world.root.put("a"), "ok");
  const compare = Buffer.concat([
    hex("10031a0161"),
    field(0x3a, Buffer.from("<a>")),
    hex("820400"),
  ]);
  const response = ann.must("Txn", field(0x0a, compare));
  assert.ok(pb.decodeTxnResponse(response, 0, response.length).succeeded);
  assert.equal(ann.call("Range", hex("0a01611200120100")), DENIED);
});
