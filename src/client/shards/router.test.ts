import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { utf8 } from "../../base/testing/bytes.ts";
import { createResponseHeader } from "../../proto/gen/etcdserverpb.ts";
import { encodeShardRoutesToBytes } from "../../proto/gen/skeinpb.ts";
import { shardOf } from "../../proto/shard-hash.ts";
import { type ClientOptions, compare, ops } from "../index.ts";
import type { Behaviour, FakeServer, SeenCall } from "../testing/fake-cluster.ts";
import { answer, outcome, rig, unavailable } from "../testing/rig.ts";
import { keysOf } from "./request-keys.ts";

const RULES = [{ prefix: utf8("d/"), segments: 2 }];
const NAMES = Array.from({ length: 20 }, (_, at) => `d/${at}`);
/** A directory of each group. */
const [A, B] = [0, 1].map((shard) => NAMES.find((key) => shardOf(utf8(key), RULES, 2) === shard)!);
const isAsking = ({ path }: SeenCall): boolean => path.endsWith("/Routes");
const idOf = ({ port }: FakeServer): bigint => BigInt(port - 999);

/** Members 1 to 3, and two groups. */
async function sharded(options: ClientOptions = {}, onAsk?: Behaviour) {
  const { cluster, client } = await rig(3, options);
  const groups = [
    { group: 7, first: 0, end: 1, leader: 1n, replicas: [1n, 2n] },
    { group: 4, first: 1, end: 2, leader: 3n, replicas: [2n, 3n] },
  ];
  const routes: Behaviour = ({ server, connection, streamId }) => {
    const header = { ...createResponseHeader(), memberId: idOf(server) };
    connection.reply(
      streamId,
      encodeShardRoutesToBytes({ header, groups, rules: RULES, members: [] }),
    );
  };
  for (const server of cluster.servers) {
    server.behaviour = (call) => (isAsking(call) ? (onAsk ?? routes) : answer)(call);
  }
  const put = (at: number): Promise<unknown> => client.kv.put(`${A}/${at}`, "v");
  /** Makes 12 calls. Returns the members that got them, and how many calls have not succeeded. */
  const targets = async (call = put): Promise<string> => {
    const from = cluster.seen.length;
    const calls = Array.from({ length: 12 }, (_, at) => outcome(call(at)));
    await cluster.run();
    const seen = cluster.seen.slice(from).filter(({ path }) => path.includes(".KV/"));
    const ids = [...new Set(seen.map(({ server }) => String(idOf(server))))].sort().join();
    const failed = calls.filter(({ state }) => state !== "done").length;
    return failed === 0 ? ids : `${ids}; ${failed} failed`;
  };
  const load = async (ms: number, call = put, pauseMs = 200): Promise<void> => {
    for (let at = 0; at < ms; at += pauseMs) {
      await targets(call);
      await cluster.advance(pauseMs);
    }
  };
  return { cluster, client, groups, put, targets, load, asks: () => cluster.seen.filter(isAsking) };
}

test("writes go to the leader, gets to the replicas, and other requests anywhere", async () => {
  const { cluster, client, targets, load, asks } = await sharded({ token: "t" });
  const { kv } = client;
  const guarded = (key: string) => kv.txn().if(compare.version(key, "=", 0));
  assert.equal(await targets(), "1,2,3");
  await load(1000);
  const cases: [string, (at: number) => Promise<unknown>][] = [
    ["1", (at) => client.namespace(`${A}/`).kv.put(`${at}`, "v")],
    ["3", () => kv.delete(B)],
    ["1,2", () => kv.get(A)],
    ["2,3", () => guarded(B).then(ops.get(B)).commit()],
    [
      "3",
      () =>
        guarded(B)
          .else(ops.put(`${B}/x`, "v"))
          .commit(),
    ],
    ["1,2,3", () => guarded(A).then(ops.put(B, "v")).commit()],
    ["1,2,3", () => guarded(B).then(ops.put(A, "v")).commit()],
    ["1,2,3", () => kv.getAll(A)],
    ["1,2,3", () => kv.delete(A, { prefix: true })],
    ["1,2,3", () => client.call("/etcdserverpb.KV/Put", Uint8Array.of(10, 9))],
  ];
  for (const [expected, call] of cases) assert.equal(await targets(call), expected, String(call));
  const sent = asks().map(({ headers }) => `${headers.get("token")} ${headers.get("hasleader")}`);
  assert.deepEqual(sent, ["t true", "t true", "t true"]);
  client.close();
  await cluster.run();
  assert.equal(cluster.pending, 0);
});

test("writes follow a new leader, and go anywhere if it is not an endpoint", async () => {
  const { groups, targets, load } = await sharded();
  for (const leader of [1n, 2n, 9n]) {
    groups[0]!.leader = leader;
    await load(1200);
    assert.equal(await targets(), leader === 9n ? "1,2,3" : String(leader));
  }
});

test("a dead or frozen leader is avoided before its answer has expired", async () => {
  for (const isDead of [true, false]) {
    const { cluster, targets, load } = await sharded();
    await load(800);
    const leader = cluster.servers[0]!;
    leader.up = !isDead;
    leader.frozen = !isDead;
    if (isDead) for (const connection of leader.connections) connection.drop("reset");
    await load(isDead ? 200 : 1000);
    assert.equal(await targets(), "2,3");
  }
});

test("a retry is not routed, and a member without a leader loses its routed calls", async () => {
  const { cluster, put, targets, load } = await sharded();
  await load(800);
  const leader = cluster.servers[0]!;
  const REFUSED_STREAM = 7;
  leader.behaviour = ({ connection, streamId }) => connection.reset(streamId, REFUSED_STREAM);
  assert.match(await targets(), /^1,2,3/u);
  leader.behaviour = unavailable;
  // The last answer expires between two rounds.
  await load(1800, put, 300);
  assert.equal(await targets(), "1,2,3; 4 failed");
});

test("etcd and a cluster without shards are asked once", async () => {
  const etcd: Behaviour = ({ connection, streamId }) => connection.fail(streamId, 12, "unknown");
  for (const onAsk of [etcd, answer]) {
    const { targets, load, asks } = await sharded({}, onAsk);
    await load(3000);
    assert.equal(await targets(), "1,2,3");
    assert.equal(asks().length, 3);
  }
});

test("a client never asks if it is quiet, has one endpoint or clusters, or opts out", async () => {
  const clusters = ["10.0.0.1:1000,10.0.0.1:1001"];
  const cases: [ClientOptions, number][] = [
    [{}, 1000],
    [{ endpoints: "10.0.0.1:1000" }, 200],
    [{ endpoints: undefined, clusters }, 200],
    [{ shardRouting: false }, 200],
  ];
  for (const [options, pauseMs] of cases) {
    const { client, put, load, asks } = await sharded(options);
    await load(6 * pauseMs, put, pauseMs);
    assert.equal(asks().length, 0, JSON.stringify(options));
    client.close();
  }
});

test("the search for keys gives up on a long request, and survives any bytes", () => {
  const puts = (count: number) => Buffer.from("120512030a0161".repeat(count), "hex");
  assert.equal(keysOf("txn", puts(128))?.keys.length, 128);
  assert.equal(keysOf("txn", puts(1000)), null);
  const prng = new Prng(1);
  for (let round = 0; round < 2000; round++) {
    const bytes = puts(3).map((byte) => (prng.float() < 0.1 ? prng.uint32() : byte));
    assert.doesNotThrow(() => keysOf("txn", bytes));
  }
});
