// Which calls the gRPC proxy moves away from a sick member, and which it leaves there.
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { methodIdOf, type MethodPath, METHODS } from "../../../src/rpc/methods.ts";
import { NAMES } from "../client/three-members.ts";
import { PROXY, ProxyWorld, putRequest, rangeOf } from "./world.ts";

const GET = pb.encodeRangeRequestToBytes(rangeOf("k"));
const LIST = pb.encodeRangeRequestToBytes(rangeOf("a", "z"));
const KEEP_ALIVE = "etcdserverpb.Lease/LeaseKeepAlive";
const NEEDS_LEADER = { hasleader: "true" };

function txnOf(request: pb.RequestOp["request"]): Uint8Array {
  return pb.encodeTxnRequestToBytes({ compare: [], success: [], failure: [{ request }] });
}

const READS: readonly (readonly [MethodPath, Uint8Array])[] = [
  ["etcdserverpb.KV/Range", GET],
  ["etcdserverpb.KV/Range", LIST],
  ["etcdserverpb.KV/RangeStream", LIST],
  ["etcdserverpb.KV/Txn", txnOf({ case: "requestRange", value: rangeOf("k") })],
  ["etcdserverpb.Lease/LeaseTimeToLive", new Uint8Array(0)],
  ["etcdserverpb.Maintenance/Status", new Uint8Array(0)],
  [
    "etcdserverpb.Auth/Authenticate",
    pb.encodeAuthenticateRequestToBytes({ name: "root", password: "secret" }),
  ],
];

test("every kind of read gets past a frozen follower, with users", () =>
  ProxyWorld.run(async (world) => {
    await world.enableAuth();
    const login = await world.logIn("root");
    world.freeze(world.follower);
    // Calls go round-robin, so each member gets one of each kind.
    const calls = READS.flatMap(([path, request]) =>
      NAMES.map(() => ({ path, call: world.open(path, request, login) })),
    );
    await world.sleep(1500);
    for (const { path, call } of calls) assert.equal(call.end, "", path);
  }));

test("no write of any method is sent twice or ended, and new writes avoid a frozen member", () =>
  ProxyWorld.run(async (world) => {
    const put = { ...pb.createPutRequest(), key: utf8("k") };
    const writes = METHODS.filter(({ kind, effect }) => kind === "unary" && effect === "write");
    const requests = [
      ...writes.map(({ path }) => [path as MethodPath, new Uint8Array(0)] as const),
      ["etcdserverpb.KV/Txn", txnOf({ case: "requestPut", value: put })] as const,
      ["etcdserverpb.KV/Txn", Uint8Array.of(0xff)] as const,
    ];
    // No member gets a request, so the calls of all methods stay open.
    const thaws = NAMES.map((name) => world.freeze(name));
    const calls = requests.map(([path, request]) => NAMES.map(() => world.open(path, request)));
    await world.sleep(100);
    const frozen = NAMES.indexOf(world.follower);
    for (const thaw of thaws.toSpliced(frozen, 1)) thaw();
    await world.sleep(12_000);
    for (const [at, [path]] of requests.entries()) {
      const { name } = METHODS[methodIdOf(path)]!;
      assert.ok(world.started(name) <= (name === "Txn" ? 4 : 2), `${path} was repeated`);
      assert.ok(
        calls[at]!.some(({ end }) => end === null),
        `${path} has not waited`,
      );
    }
    const later = NAMES.map(() => world.open("etcdserverpb.KV/Put", putRequest("later")));
    await world.sleep(500);
    for (const call of later) assert.equal(call.end, "");
  }));

test("while a frozen leader is replaced, writes go to the other members", () =>
  ProxyWorld.run(
    async (world) => {
      world.freeze(world.leader);
      for (const _ of NAMES) world.open("etcdserverpb.KV/Range", GET);
      await world.sleep(1200);
      assert.equal(new Set(world.setAside).size, 3, "all members are slow");
      const puts = NAMES.map((name) => world.open("etcdserverpb.KV/Put", putRequest(name)));
      await world.sleep(6000);
      for (const put of puts) assert.equal(put.end, "");
    },
    { flags: { electionTimeoutMs: 2000 } },
  ));

test("a member that is slow but alive is set aside, but keeps its lists", () =>
  ProxyWorld.run(async (world) => {
    const slow = world.follower;
    world.net.slow(world.leader, slow, 900);
    const lists = NAMES.map(() => world.open("etcdserverpb.KV/RangeStream", LIST));
    await world.sleep(3000);
    assert.deepEqual(world.setAside, [`${slow}:2379`]);
    for (const call of lists) assert.equal(call.end, "");
    assert.equal(world.started("RangeStream"), 3);
  }));

test("a pause of the proxy is blamed on no member", () =>
  ProxyWorld.run(async (world) => {
    const watch = await world.watch(["k"]);
    const gets = NAMES.map(() => world.open("etcdserverpb.KV/Range", GET));
    const thaw = world.freeze(PROXY);
    await world.sleep(8000);
    thaw();
    await world.sleep(3000);
    for (const get of gets) assert.equal(get.end, "");
    assert.deepEqual(world.setAside, []);
    assert.equal(watch.end, null);
  }));

test("renewals get past a frozen member, and outlast a short absence of the leader", () =>
  ProxyWorld.run(async (world) => {
    using client = world.direct("");
    const { id } = await client.lease.grant(60);
    const stream = world.open(KEEP_ALIVE, null, NEEDS_LEADER);
    const renew = () => world.send(stream, pb.encodeLeaseKeepAliveRequestToBytes({ id }));
    const thaw = world.freeze(world.follower);
    for (const _ of NAMES) {
      renew();
      await world.sleep(1100);
    }
    assert.equal(stream.messages.length, 3);
    thaw();
    await world.sleep(1000);

    const heal = world.cut(...NAMES);
    await world.sleep(4500);
    renew();
    await world.sleep(500);
    heal();
    await world.sleep(4000);
    assert.equal(stream.end, null);
    assert.equal(stream.messages.length, 4);
  }));
