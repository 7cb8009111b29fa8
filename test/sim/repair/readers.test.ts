// Readers that need a state of their own to meet damage. `policy.ts` has the others.

import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { encodeCampaignRequestToBytes } from "../../../src/proto/gen/v3electionpb.ts";
import { Watcher } from "../../../src/state/mvcc/watch/watcher.ts";
import { ClusterWorld } from "../cluster/world.ts";
import { RepairCluster, replicaOf } from "./cluster.ts";
import { flipValue } from "./damage.ts";

const VALUE = "damaged-here".padStart(70_000);
/** The key of lease 1 in the election `e`. */
const KEY = "e/1";

/** A single member with damage in the current value of KEY, which no read has found yet. */
function damagedMember() {
  const world = new ClusterWorld(1, 1);
  const host = new RepairCluster(world).machines[0]!;
  host.start();
  assert.ok(world.put(world.newLeader(), KEY, VALUE).ok);
  assert.ok(world.put(host.machine, "later", "value").ok);
  world.clock.runFor(1500);
  flipValue(host, "damaged-here");
  const call = (method: string, request: Uint8Array): void =>
    assert.ok(world.call(host.machine, method, request).ok, method);
  const assertServes = (): void => {
    assert.equal(replicaOf(host)?.store.hasDamage, true, "the reader has met the damage");
    assert.ok(world.put(host.machine, "last", "write").ok);
  };
  return { world, host, call, assertServes };
}

test("a candidate that campaigns again replaces its damaged value", () => {
  const { world, host, call, assertServes } = damagedMember();
  call("Lease/LeaseGrant", pb.encodeLeaseGrantRequestToBytes({ id: 1n, ttl: 60 }));
  const request = { name: utf8("e"), lease: 1n, value: utf8(VALUE) };
  call("v3electionpb.Election/Campaign", encodeCampaignRequestToBytes(request));
  assertServes();
  assert.equal(world.get(host.machine, KEY), VALUE);
});

test("damage in the branch that a transaction does not take stops nothing", () => {
  const { call, assertServes } = damagedMember();
  const putOf = (key: string, ignoreValue: boolean): pb.RequestOp => ({
    request: {
      case: "requestPut",
      value: { ...pb.createPutRequest(), key: utf8(key), ignoreValue },
    },
  });
  const target = pb.CompareCompareTarget.VALUE;
  const compare = [{ ...pb.createCompare(), key: utf8("l"), rangeEnd: utf8("m"), target }];
  const txn = { compare, success: [putOf(KEY, true)], failure: [putOf("other", false)] };
  call("Txn", pb.encodeTxnRequestToBytes(txn));
  assertServes();
});

test("a watcher of the member itself, as for a lock, learns that its history is lost", () => {
  const { world, host, assertServes } = damagedMember();
  let isLost = false;
  const owner = {
    liveWatchers: 0,
    deliver: () => assert.fail("the damaged event was skipped"),
    compacted: () => void (isLost = true),
  };
  const watcher = new Watcher(owner, { key: utf8("a"), end: utf8("z"), flags: 0 });
  replicaOf(host)!.service.watch.hub.add(watcher, 2);
  assert.ok(world.clock.runUntil(() => isLost, 1000));
  assertServes();
});

const PUT = { ...pb.createPutRequest(), key: utf8(KEY), value: utf8("new"), prevKv: true };
const DELETE = { key: utf8(KEY), rangeEnd: utf8("m"), prevKv: true };
const GET = { ...pb.createRangeRequest(), key: utf8(KEY) };

/** A transaction that runs `request`, and then writes the key `z`. */
function txnOf(request: NonNullable<pb.RequestOp["request"]>): Uint8Array {
  const last = { case: "requestPut", value: { ...PUT, key: utf8("z") } } as const;
  const success = [{ request }, { request: last }];
  return pb.encodeTxnRequestToBytes({ compare: [], success, failure: [] });
}

/** Each write whose reply has stored values, with a key and the value that the write leaves it. */
const REPLIES: Record<string, [method: string, request: Uint8Array, key: string, value?: string]> =
  {
    "a put": ["Put", pb.encodePutRequestToBytes(PUT), KEY, "new"],
    "a deletion": ["DeleteRange", pb.encodeDeleteRangeRequestToBytes(DELETE), "later"],
    "a transaction's put": ["Txn", txnOf({ case: "requestPut", value: PUT }), KEY, "new"],
    "a transaction's deletion": ["Txn", txnOf({ case: "requestDeleteRange", value: DELETE }), KEY],
    "a transaction's get": ["Txn", txnOf({ case: "requestRange", value: GET }), "z", "new"],
    "a transaction's list": [
      "Txn",
      txnOf({ case: "requestRange", value: { ...GET, rangeEnd: utf8("m") } }),
      "z",
      "new",
    ],
  };

for (const [name, [method, request, key, value]] of Object.entries(REPLIES)) {
  test(`damage in the reply to ${name} fails the call, and all its writes take effect`, () => {
    const { world, host, assertServes } = damagedMember();
    const outcome = world.call(host.machine, method, request);
    assert.match(outcome.ok ? "" : outcome.text, /DAMAGED_PAGE: the request was applied/u);
    assertServes();
    assert.equal(world.get(host.machine, key), value);
  });
}

for (const [holds, writes, text] of [
  [true, true, /the request was applied/u],
  [true, false, /compares held and it wrote nothing/u],
  [false, true, /compare failed and the writes of the else branch were applied/u],
  [false, false, /compare failed and the transaction wrote nothing/u],
] as const) {
  test(`the error for a transaction's damaged reply says: ${text.source}`, () => {
    const { world, host } = damagedMember();
    const get = { request: { case: "requestRange", value: GET } } as const;
    const put = { request: { case: "requestPut", value: { ...PUT, key: utf8("z") } } } as const;
    const taken = writes ? [get, put] : [get];
    const compare = [{ ...pb.createCompare(), key: utf8(holds ? "absent" : KEY) }];
    const txn = { compare, success: holds ? taken : [put], failure: holds ? [put] : taken };
    const outcome = world.call(host.machine, "Txn", pb.encodeTxnRequestToBytes(txn));
    assert.match(outcome.ok ? "" : outcome.text, text);
    assert.equal(world.get(host.machine, "z"), writes ? "new" : undefined);
  });
}
