import assert from "node:assert/strict";
import { test } from "node:test";
import { SESSIONS } from "../store/tables.ts";
import { testApi } from "../testing/api.ts";

const op = (Verb: string, Key: string, fields = {}) => ({ KV: { Verb, Key, ...fields } });

test("a write of a key answers true exactly if it took effect", async () => {
  const { cluster, ask } = testApi();
  cluster.add(SESSIONS, { ID: "s", LockDelay: 1e9 });
  cluster.add(SESSIONS, { ID: "t" });
  for (const [line, answer] of [
    ["PUT kv/k?cas=0", "200 true"],
    ["PUT kv/k?cas=0", "200 false"],
    ["DELETE kv/k?cas=3", "200 false"],
    ["DELETE kv/k?cas=4", "200 true"],
    ["PUT kv/k?acquire=t", "200 true"],
    ["PUT kv/k?acquire=s", "200 false"],
    ["PUT kv/k?release=s", "200 false"],
    ["PUT kv/k?release=t", "200 true"],
    ["PUT kv/k?acquire=s", "200 true"],
    ["PUT session/destroy/s", "200 true"],
    ["PUT kv/k?acquire=t", "200 false"],
    ["PUT kv/j?acquire=s", '500 invalid session "s"'],
    ["PUT kv/j?cas=x", "500 "],
    ["PUT kv/j?dc=other", "500 No path to datacenter"],
    [`PUT kv/${"j".repeat(2048)}?dc=dc1`, "200 true"],
    [`PUT kv/${"j".repeat(2049)}`, "413 A key is longer"],
    ["DELETE kv/k?token=x&recurse&cas=1&z", "400 Conflicting flags: cas=1&recurse=&z="],
    ["DELETE kv/", "400 Missing key name"],
    ["DELETE kv//?recurse", "400 Invalid URL path"],
    ["DELETE kv/?recurse", "200 true"],
  ]) {
    const { revision } = cluster.state;
    assert.equal((await ask(line)).slice(0, answer.length), answer, line);
    assert.equal(cluster.state.revision > revision, answer === "200 true", line);
  }
  assert.equal(await ask("GET kv/?keys"), "200 []");
});

test("a read gives a key, its value, a tree, or the names up to a separator", async () => {
  const { cluster, ask } = testApi();
  cluster.add(SESSIONS, { ID: "s" });
  for (const path of ["%C3%a9?flags=18446744073709551615&acquire=s", "a/b/1", "a/b/2", "a/c"])
    await ask(`PUT kv/${path}`, "é");
  await ask("DELETE kv/a");
  const pair =
    '{"LockIndex":1,"Key":"é","Flags":18446744073709551615,"Value":"w6k=","Session":"s",';
  for (const [path, answer] of [
    ["%C3%A9", `200 [${pair}"CreateIndex":3,"ModifyIndex":3}]`],
    ["%C3?recurse&raw", `200 [${pair}"CreateIndex":3,"ModifyIndex":3}]`],
    ["a/c?raw", "200 é"],
    ["a?keys", '200 ["a/b/1","a/b/2","a/c"]'],
    ["a/?keys&separator=/", '200 ["a/b/","a/c"]'],
    ["?keys&seperator=a", '200 ["a","é"]'],
    ["a", "404"],
    ["x?keys", "404"],
    ["", "400 Missing key name"],
  ])
    assert.equal(await ask(`GET kv/${path}`), answer);
});

test("a transaction runs all operations or none, and only its reads show values", async () => {
  const { cluster, send } = testApi();
  const run = async (...ops: object[]) => {
    const { status, text, headers } = await send("PUT txn", JSON.stringify(ops, null, 1));
    assert.deepEqual(headers, {
      "Content-Type": "application/json",
      "X-Consul-Knownleader": "true",
      "X-Consul-Lastcontact": "0",
    });
    return [status, JSON.parse(text) as unknown];
  };
  const set = op("set", "é", {
    Value: "MTIzNA==",
    Flags: 12,
    Namespace: "default",
    Partition: "default",
  });
  const Errors = [{ OpIndex: 1, What: `key "x" doesn't exist` }];
  assert.deepEqual(await run(set, op("get", "x")), [409, { Results: null, Errors }]);
  assert.deepEqual(cluster.keys("kv/"), []);
  const Results = [null, "MTIzNA=="].map((Value) => ({
    KV: { LockIndex: 0, Key: "é", Flags: 12, Value, CreateIndex: 2, ModifyIndex: 2 },
  }));
  assert.deepEqual(await run(set, op("get", "é")), [200, { Results, Errors: null }]);
  assert.deepEqual(await run(op("check-index", "é", { Index: 2 }), op("get-tree", "")), [
    200,
    { Results, Errors: null, Index: 0, LastContact: 0, KnownLeader: true, ConsistencyLevel: "" },
  ]);
});

test("a transaction must be well formed, and within the limits", async () => {
  const { cluster, ask, send } = testApi();
  for (let key = 0; key < 160; key++) cluster.putText(`kv/k${key}`, "");
  for (const fields of [{ Index: -1 }, { Value: "abc" }, { Value: "!abc" }, { Value: "a===" }])
    assert.match(await ask("PUT txn", [op("set", "k", fields)]), /^400 Failed to parse body/);
  for (const [ops, answer] of [
    [Array(128).fill(op("get-or-empty", "k")), /^200/],
    [Array(129).fill(op("get-or-empty", "k")), /^413 .*129 > 128/],
    [Array.from({ length: 127 }, (_, at) => op("set", `new${at}`)), /^200/],
    [Array(63).fill(op("get-tree", "k")), /^413 .* may read 10000 keys/],
    [[op("set", "k"), op("set", "k".repeat(2049))], /^413/],
    [[{ Node: {} }], /Transactions on nodes/],
  ] as const)
    assert.match(await ask("PUT txn", ops), answer);
  assert.ok((await send("PUT txn", [op("get-tree", "")])).account.bytes > 160 * 1024);
});

test("a caller that may only write can neither read a value nor confirm a guess", async () => {
  const { cluster, ask } = testApi();
  cluster.putText("kv/k", "guess");
  for (const [right, revision] of [
    ["readwrite kv/k", 2],
    ["write kv/k", 3],
  ] as const) {
    cluster.allow(right);
    assert.equal(await ask("PUT kv/k", "guess"), "200 true");
    assert.equal(cluster.state.revision, revision);
  }
  assert.match(await ask("GET kv/k"), /^403/);
  for (const verb of ["get", "get-tree", "check-index", "check-not-exists"])
    assert.match(await ask("PUT txn", [op("set", "k"), op(verb, "k")]), /^403/);
});

test("an unchanged key keeps its index beside the deletion of an unreadable key", async () => {
  const { cluster, ask } = testApi();
  cluster.putText("kv/k", "");
  cluster.allow("read kv/k", "write kv/*");
  assert.match(await ask("PUT txn", [op("set", "k"), op("delete", "j")]), /"ModifyIndex":2}/);
});

test("a name or a body that would be changed by decoding is refused", async () => {
  const { ask } = testApi();
  assert.equal(await ask("PUT kv/%ff", "v"), "200 true");
  assert.match(await ask("PUT txn", [op("set", "\ud800")]), /^400 the body has a lone surrogate/);
  assert.match(await ask("PUT agent/service/deregister/%ff"), /^400 the name is not valid UTF-8/);
});
