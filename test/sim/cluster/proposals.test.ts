import assert from "node:assert/strict";
import { test } from "node:test";
import { Transport } from "../../../src/consensus/transport/transport.ts";
import { Message, MessageType } from "../../../src/raft/message.ts";
import { EntryType, NO_DATA } from "../../../src/raft/types.ts";
import { DELETE_THEN_KEEP_VALUE, replacedDeepTxn } from "../../compat/fuzz/odd-requests.ts";
import { field, message } from "../../compat/errors/proto-writer.ts";
import { ClusterWorld, type Machine, putBytes } from "./world.ts";

function started(): { world: ClusterWorld; leader: Machine; follower: Machine } {
  const world = new ClusterWorld(91, 3);
  world.start();
  const leader = world.newLeader();
  // By then, the members propose nothing by themselves.
  world.clock.runFor(6000);
  return { world, leader, follower: world.machines.find((machine) => machine !== leader)! };
}

function request(number: number, body: Uint8Array): [EntryType, Uint8Array] {
  return [EntryType.normal, message([number, body], [100, field(1, 1n)])];
}

function change(type: bigint, context: string, id = 1n): [EntryType, Uint8Array] {
  return [EntryType.confChange, message([1, id], [2, type], [3, 7n], [4, context])];
}

const MALFORMED: Record<string, [EntryType, Uint8Array]> = {
  "no protobuf": [EntryType.normal, Uint8Array.of(0xff)],
  "empty entry": [EntryType.normal, NO_DATA],
  "truncated put": request(4, Uint8Array.of(0x0a, 5, 1)),
  "put without a key": request(4, field(2, "v")),
  "v2 key": [EntryType.normal, message([2, "PUT"], [3, "/1/lock"])],
  "unknown request": request(999, NO_DATA),
  "too deep": request(6, replacedDeepTxn(9998)),
  "invalid version": request(1300, field(1, "three")),
  "new user with a plain-text password": request(1100, message([1, "ann"], [2, "secret"])),
  "change to a plain-text password": request(1103, message([1, "ann"], [2, "secret"])),
  "user name beyond bbolt's key size": request(1100, field(1, "x".repeat(40_000))),
  "role name beyond bbolt's key size": request(1200, field(1, "x".repeat(40_000))),
  "truncated settings change": request(2047, Uint8Array.of(0x0a, 5, 1)),
  "shard entry without shards": request(2046, NO_DATA),
  "federation entry without a federation": request(2045, NO_DATA),
  "empty settings change": request(2047, NO_DATA),
  "unknown feature": request(2047, field(1, field(1, "unknown"))),
  "invalid UTF-8": [
    EntryType.normal,
    message([4, putBytes("k", "v")], [100, field(2, Uint8Array.of(0xff))]),
  ],
  "joint change": [EntryType.confChangeV2, NO_DATA],
  "truncated change": [EntryType.confChange, Uint8Array.of(8)],
  "unknown change": change(9n, '{"id":7,"peerURLs":["http://a:1"]}'),
  "forced removal": change(1n, "", 0n),
  "another id": change(0n, '{"id":8,"peerURLs":["http://a:1"]}'),
  "no URL list": change(0n, '{"id":7,"peerURLs":3}'),
  "invalid URL": change(0n, '{"id":7,"peerURLs":["a"]}'),
  "voter added as a learner": change(3n, '{"id":7,"peerURLs":["http://a:1"]}'),
};

test("a malformed proposal from a peer is dropped, and the rest of its batch is applied", (t) => {
  const receive = t.mock.method(Transport.prototype, "receive");
  const { world, leader, follower } = started();
  const { group } = leader.member!.replica;
  const call = receive.mock.calls.find(({ arguments: [{ to }] }) => to === group.id);
  const transport = call!.this as Transport;
  for (const [name, malformed] of Object.entries(MALFORMED)) {
    const { lastIndex } = group;
    const proposal = new Message(MessageType.prop, group.id);
    proposal.from = follower.member!.replica.group.id;
    const batch = [malformed, request(4, putBytes("k", name))];
    proposal.entries = batch.map(([type, data]) => ({ type, data, term: 0, index: 0 }));
    transport.receive(proposal);
    world.clock.runFor(100);
    assert.equal(group.lastIndex, lastIndex + 1, name);
    assert.equal(world.get(follower, "k"), name);
  }
  assert.deepEqual(world.fatal, []);
});

test("the log has only encodings that every etcd version decodes alike", (t) => {
  const { world, leader } = started();
  const save = t.mock.method(leader.member!.replica.storage.wal, "save");
  const put = putBytes("a", "deep");
  const txn = field(2, field(2, put));
  const keyAsVarint = Buffer.concat([field(1, 5n), put]);
  for (const [method, sent, expected] of [
    ["Txn", replacedDeepTxn(9997), field(6, txn)],
    ["Txn", field(2, field(2, keyAsVarint)), field(6, txn)],
    ["Put", keyAsVarint, field(4, put)],
    ["Compact", message([1, "x"], [1, 2n]), field(7, field(1, 2n))],
  ] as const) {
    const outcome = world.call(leader, method, sent);
    assert.ok(outcome.ok, `${method}: ${JSON.stringify(outcome)}`);
    const { data } = save.mock.calls.flatMap((call) => call.arguments[1]).at(-1)!;
    assert.ok(Buffer.from(data).includes(Buffer.from(expected)), method);
  }
  const tooDeep = world.call(leader, "Txn", replacedDeepTxn(9998));
  assert.match(JSON.stringify(tooDeep), /maximum recursion depth/u);
  const large = Buffer.concat([replacedDeepTxn(9997), field(15, "x".repeat(200_000))]);
  assert.match(JSON.stringify(world.call(leader, "Txn", large)), /too many operations/u);
});

test("a Txn may not keep the value of a key that it has deleted", () => {
  const { world, leader } = started();
  assert.ok(world.put(leader, "a", "1").ok);
  assert.match(JSON.stringify(world.call(leader, "Txn", DELETE_THEN_KEEP_VALUE)), /duplicate key/u);
  const keep = field(2, message([1, "a"], [5, true]));
  const deleteFrom = (key: string): Uint8Array => field(3, message([1, key], [2, "\0"]));
  assert.ok(world.call(leader, "Txn", message([2, deleteFrom("b")], [2, keep])).ok);
  assert.ok(world.call(leader, "Txn", message([2, keep], [2, deleteFrom("a")])).ok);
});
