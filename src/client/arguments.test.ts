import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, compare, Mutex, ops, transact } from "./index.ts";
import { FakeCluster } from "./testing/fake-cluster.ts";
import { rig } from "./testing/rig.ts";

/** Passes what only a JavaScript caller could. */
const wrong = (value: unknown): never => value as never;

test("a wrong argument is named, and nothing is sent", async () => {
  const { cluster, client } = await rig();
  const { kv, lease, auth } = client;
  const cases: [() => Promise<unknown>, RegExp][] = [
    [() => kv.get(wrong(undefined)), /^TypeError: key must be a string .*, but is undefined$/],
    [() => kv.put("k", wrong({}), { ttl: 5 }), /^TypeError: value must .* an object; use putJson/],
    [() => kv.delete("😀".slice(0, 1)), /^TypeError: key has a lone surrogate/],
    [() => kv.put("k", "a\udc00"), /^TypeError: value has a lone surrogate/],
    [() => auth.userAdd("u", "secret\ud800"), /^TypeError: password has a lone surrogate/],
    [() => kv.put("k", Number.NaN), /value must .*, but is NaN$/],
    [() => kv.put("k", wrong(Promise.resolve())), /is an await missing/],
    [() => kv.putJson("k", undefined), /value must be a JSON value/],
    [() => kv.putJson("k", { id: 1n }), /value cannot be stored as JSON/],
    [() => kv.putJson("k", Promise.resolve(1)), /is an await missing/],
    [() => kv.putJson("k", { tags: new Set([1]) }), /a Map or Set would become/],
    [() => kv.put("k", "v", { ttl: 0 }), /ttl \(in seconds\) must be at least 1/],
    [async () => client.watch("k", wrong(String)), /watch takes no callback/],
    // @ts-expect-error Only a JavaScript caller can pass options.
    [() => transact(client, async (txn) => txn.delete("k", { prefix: true })), /single keys/],
    [() => kv.put("k", "v", { lease: wrong(7) }), /lease must be a lease or its id/],
    [() => kv.put("k", "v", { ttl: 0.5 }), /ttl \(in seconds\) must be a whole number/],
    [() => kv.put("k", "v", wrong(10)), /options must be an object, but is 10/],
    [() => kv.getAll(wrong(undefined)), /prefix must be a string/],
    [() => kv.delete("", { prefix: wrong("a/") }), /pass the prefix as the key/],
    [() => kv.range("k", { limit: wrong("5") }), /limit must be a whole number, but is "5"/],
    [() => kv.range("k", { sortOrder: wrong("desc") }), /sortOrder must be one of .*"descend"/],
    [() => kv.get("k", { timeoutMs: wrong("1s") }), /timeoutMs must be a number/],
    [() => kv.get("k", { signal: wrong(new AbortController()) }), /signal must be an AbortSignal/],
    [() => kv.compact(wrong(5n)), /revision must be a whole number, but is 5n/],
    [() => kv.txn().if(wrong(true)).commit(), /a condition must be made by `compare`/],
    [() => kv.runTxn({ success: [wrong("put")] }), /an operation must be made by `ops`/],
    [async () => compare.version("k", wrong("=="), 1), /relation must be one of "="/],
    [async () => ops.put("k", "v", { ttl: 5 }), /ttl does not work in a transaction/],
    [() => client.watch("k", { startRevision: 1.5 }).next(), /startRevision must be/],
    [() => lease.revoke(wrong("694d")), /lease must be/],
    [() => client.cluster.memberRemove(wrong(1)), /id must be a bigint/],
    [() => client.cluster.memberAdd(wrong("http://a:1")), /peerUrls must be an array/],
    [() => auth.userAdd("ann", wrong(undefined)), /password must be a string/],
    [() => auth.userGrantRole("ann", wrong(1)), /role must be a string/],
    [async () => new Mutex(client, wrong(undefined)), /name must be a string/],
    [() => transact(client, async () => {}, { isolation: wrong("snapshot") }), /isolation must be/],
  ];
  for (const [call, message] of cases) await assert.rejects(call, message);
  await cluster.run();
  assert.deepEqual(cluster.seen, []);
  client.close();
});

test("wrong options of the client are named", () => {
  assert.throws(() => new Client(wrong(["a:1"])), /options must be a URL, or an object such as/);
  assert.throws(() => new Client(wrong({ hosts: "a:1" })), /option "hosts"; .* are endpoints,/);
  assert.throws(() => new Client({ endpoints: wrong(2379) }), /endpoints must be a string or/);
  assert.throws(() => new Client({ endpoints: "" }), /no endpoints given/);
  assert.throws(() => new Client({ auth: wrong({ user: "a" }) }), /auth\.username must be/);
});

test("endpoints have a default, and may be one string", () => {
  const cases = [
    [{}, ["127.0.0.1:2379"]],
    [{ endpoints: "a:1, b:2" }, ["a:1", "b:2"]],
  ] as const;
  for (const [options, expected] of cases) {
    const dialled: string[] = [];
    const platform = new FakeCluster(0);
    platform.connect = (target) => {
      if (target.kind === "tcp") dialled.push(`${target.host}:${target.port}`);
      return { write: () => true, pause() {}, resume() {}, destroy() {} };
    };
    new Client({ ...options, platform }).close();
    assert.deepEqual(dialled, expected);
  }
});
