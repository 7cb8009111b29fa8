import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { utf8Text } from "../../base/testing/bytes.ts";
import { FULL_TIER } from "../../base/testing/tier.ts";
import type { Client } from "../../client/index.ts";
import * as insight from "../../client/admin/insight.ts";
import { testMember } from "../../embed/testing.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import * as etcd from "../../proto/gen/etcdserverpb.ts";
import type * as pb from "../../proto/gen/skeinpb.ts";
import { Call } from "../../rpc/call.ts";
import { methodIdOf, METHODS } from "../../rpc/methods.ts";
import { anonymousCaller } from "../../rpc/rpc.ts";
import { SILENT_SINK } from "../../rpc/testing/silent-sink.ts";
import { HeavyHitters } from "./heavy-hitters.ts";
import { TrafficSampler } from "./traffic-sampler.ts";

const sizes = (client: Client, prefix: string) => insight.sizes(client, Buffer.from(prefix));
const { activity } = insight;

test(
  "one hot key among 100,000 is named with its client, at 50,000 requests a second",
  FULL_TIER,
  () => {
    let nowMs = 0;
    const prng = new Prng(1);
    const sampler = new TrafficSampler(
      { monotonicMs: () => nowMs } as Clock,
      { uint32: () => prng.below(2 ** 31) } as Random,
    );
    const call = new Call(1, METHODS[methodIdOf("etcdserverpb.KV/Range")]!, anonymousCaller(""));
    call.frontEnd = SILENT_SINK;
    for (let request = 0; request < 750_000; request++, nowMs += 0.02) {
      const isHot = request % 50 === 0;
      const key = Buffer.from(isHot ? "/hot/key" : `/cold/${prng.below(100_000)}`);
      const bytes = Buffer.concat([Uint8Array.of(0x0a, key.length), key]);
      call.caller = anonymousCaller(isHot ? "10.0.1.1:7" : `10.0.0.${prng.below(10)}:1`);
      sampler.admit(call, bytes, 0, bytes.length);
    }
    const { keys, prefixes, clients, requests, windowMs } = sampler.report();
    const [hot] = keys;
    assert.equal(utf8Text(hot!.key), "/hot/key");
    assert.equal(hot!.client, "10.0.1.1");
    assert.equal(hot!.address, "10.0.1.1:7");
    assert.ok(Math.abs(hot!.reads / 15_000 - 1) < 0.2, `${hot!.reads} reads`);
    assert.ok(Math.abs(requests / 750_000 - 1) < 0.05, `${requests} requests`);
    assert.equal(windowMs, 15_000);
    assert.ok(keys.slice(1).every(({ reads }) => reads < hot!.reads / 20));
    assert.deepEqual(
      prefixes.map(({ key }) => utf8Text(key)),
      ["/cold/", "/hot/"],
    );
    assert.equal(utf8Text(clients.find(({ client }) => client === "10.0.1.1")!.key), "/hot/key");
    // The other ten clients read all keys evenly.
    assert.equal(prefixes[0]!.client, "");
    assert.equal(utf8Text(clients[0]!.key), "");
    nowMs += 20_000;
    assert.deepEqual(sampler.report().keys, []);
  },
);

test("a client has a main key only if one stands out", async (t) => {
  const { client } = await testMember(t);
  const mainKeyAfter = async (keys: string): Promise<string> => {
    for (const key of keys) await client.kv.get(key);
    return utf8Text((await activity(client)).clients[0]?.key ?? new Uint8Array());
  };
  await activity(client);
  assert.equal(await mainKeyAfter("abcabcabca"), "");
  assert.equal(await mainKeyAfter("b".repeat(20)), "b");
});

test("the reads of the console and of skeinctl top are not reported, but writes are", async (t) => {
  const { client, endpoints } = await testMember(t);
  const headers = { "Grpc-Metadata-Skein-Console": "1" };
  const fromConsole = (method: string) =>
    fetch(`${endpoints[0]}/v3/kv/${method}`, { method: "POST", headers, body: '{"key":"YQ=="}' });
  await activity(client);
  await fromConsole("range");
  await client.maintenance.status();
  await client.cluster.memberList();
  assert.deepEqual((await activity(client)).clients, []);
  await fromConsole("put");
  assert.equal((await activity(client)).keys[0]!.writes, 1);
});

test("a client that floods the member cannot hide behind the console's mark", () => {
  const sampler = new TrafficSampler(
    { monotonicMs: () => 0 } as Clock,
    { uint32: () => 0 } as Random,
  );
  const call = new Call(1, METHODS[methodIdOf("etcdserverpb.KV/Range")]!, anonymousCaller("a:1"));
  call.frontEnd = { ...SILENT_SINK, metadata: () => "1" };
  for (let request = 0; request < 150; request++) sampler.admit(call, new Uint8Array(0), 0, 0);
  assert.equal(sampler.report().clients[0]!.client, "a");
});

test("a sketch stays bounded", () => {
  const sketch = new HeavyHitters();
  for (let item = 0; item < 10_000; item++) {
    sketch.add(String(item), { isWrite: false, weight: 1, address: "" });
    assert.ok(sketch.size <= 512);
  }
});

test("root sees users, writes, transactions and slow requests; others see nothing", async (t) => {
  const flags = { "warning-unary-request-duration": "1ns" };
  const { client, member, endpoints } = await testMember(t, { flags });
  for (const user of ["root", "ann"]) await client.auth.userAdd(user, "secret");
  await client.auth.userGrantRole("root", "root");
  await client.auth.enable();
  const [root, ann] = ["root", "ann"].map((username) =>
    member.client({ auth: { username, password: "secret" } }),
  ) as [Client, Client];
  await assert.rejects(activity(ann), /permission denied/);
  await assert.rejects(sizes(ann, ""), /permission denied/);
  const url = `${endpoints[0]}/v3/skein/insight/activity`;
  assert.match(await (await fetch(url, { method: "POST", body: "{}" })).text(), /name is empty/);

  assert.deepEqual((await activity(root)).keys, []);
  const put = { ...etcd.createPutRequest(), key: Buffer.from("a/b"), value: Buffer.from("VALUE") };
  const success = [{ request: { case: "requestPut", value: put } } as const];
  const txn = etcd.encodeTxnRequestToBytes({ compare: [], success, failure: [] });
  await root.call("/etcdserverpb.KV/Txn", txn);
  await root.kv.put("a/b", "VALUE");
  await root.kv.range("a/b");
  await assert.rejects(root.call("/etcdserverpb.KV/Put", Uint8Array.of(0x0a, 9)), /unmarshal/);
  await assert.rejects(ann.kv.put("c", "VALUE"), /permission denied/);
  const { keys, slowRequests } = await activity(root);
  assert.deepEqual(
    keys.map(({ key, client, reads, writes }) => [utf8Text(key), client, reads, writes]),
    [
      ["a/b", "root@in-process", 1, 2],
      ["c", "ann@in-process", 0, 1],
    ],
  );
  const { method, key, client: name, error } = slowRequests[0]!;
  assert.equal(method, "etcdserverpb.KV/Put");
  assert.equal(utf8Text(key), "c");
  assert.equal(name, "ann@in-process");
  assert.match(error, /permission denied/);
});

test("sizes lists the largest children of a prefix", async (t) => {
  const { client } = await testMember(t);
  const many = Array.from({ length: 3000 }, (_, at) => `/r/many/${at}`);
  await Promise.all(many.map((key) => client.kv.put(key, "")));
  const values = {
    "/r/": 10,
    "/r/a": 90_000,
    "/r/a/x": 100_000,
    "/r/ab": 20,
    "/s": 1,
    "/r/gone": 1,
  };
  for (const [key, bytes] of Object.entries(values)) await client.kv.put(key, "x".repeat(bytes));
  await client.kv.delete("/r/gone");
  const children = async (prefix: string): Promise<string[]> =>
    (await sizes(client, prefix)).children.map(
      (child) => `${utf8Text(child.prefix)} ${child.keys}`,
    );
  assert.deepEqual(await children(""), ["/r/ 3004", "/s 1"]);
  assert.deepEqual(await children("/r/"), [
    ...["/r/a/ 1", "/r/a 1", "/r/many/ 3000"],
    ...["/r/ab 1", "/r/ 1"],
  ]);
  const { keys, bytes, children: largest } = await sizes(client, "/r/many/");
  assert.equal(keys, 3000);
  assert.equal(largest.length, 20);
  assert.ok(bytes > many.join("").length && bytes < 2 * many.join("").length);
  assert.deepEqual(await children("/none"), []);
});

test("a watcher whose client does not read is listed as lagging", async (t) => {
  const { client, member } = await testMember(t);
  const watch = member.client().watch("w/", { prefix: true, createdNotify: true });
  await watch.next();
  assert.deepEqual((await activity(client)).laggingWatchers, []);
  let lagging: pb.LaggingWatcher | undefined;
  for (let puts = 0; puts < 200 && (lagging?.revisionsBehind ?? 0) < 3; puts++) {
    await client.kv.put("w/a", new Uint8Array(500_000));
    [lagging] = (await activity(client)).laggingWatchers;
  }
  const { key, rangeEnd, revisionsBehind } = lagging!;
  assert.equal(utf8Text(key), "w/");
  assert.equal(utf8Text(rangeEnd), "w0");
  assert.equal(revisionsBehind, 3);
});

test("a transaction counts for the key that it writes, and not for its guard", () => {
  const guard = Buffer.from("guard");
  const key = Buffer.from("written");
  const field = (number: number, ...parts: Uint8Array[]): Buffer => {
    const body = Buffer.concat(parts);
    return Buffer.concat([Uint8Array.of(8 * number + 2, body.length), body]);
  };
  const compare = field(1, field(3, guard));
  const get = field(1, field(1, guard));
  const put = field(2, field(1, key));
  for (const [why, branches, expected] of [
    ["a put after a read", [field(2, get), field(2, put)], "written"],
    ["a deletion on failure", [field(3, field(3, field(1, key)))], "written"],
    ["a nested put", [field(2, field(4, compare, field(2, put)))], "written"],
    ["no write", [field(2, get)], "guard"],
  ] as const) {
    const sampler = new TrafficSampler(
      { monotonicMs: () => 0 } as Clock,
      { uint32: () => 0 } as Random,
    );
    const call = new Call(1, METHODS[methodIdOf("etcdserverpb.KV/Txn")]!, anonymousCaller(""));
    call.frontEnd = SILENT_SINK;
    const bytes = Buffer.concat([compare, ...branches]);
    sampler.admit(call, bytes, 0, bytes.length);
    assert.equal(utf8Text(sampler.report().keys[0]!.key), expected, why);
  }
});
