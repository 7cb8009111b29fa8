import assert from "node:assert/strict";
import { test } from "node:test";
import { AGENT_CHECK } from "../store/records.ts";
import { CHECKS, NODES, SESSIONS } from "../store/tables.ts";
import { testApi } from "../testing/api.ts";

function setUp() {
  const api = testApi();
  for (const Node of ["a", "b"]) api.cluster.add(NODES, { Node });
  for (const CheckID of [AGENT_CHECK, "c"]) api.cluster.add(CHECKS, { Node: "a", CheckID });
  return api;
}

test("a session has Consul's defaults and units, and lives for twice its TTL", async () => {
  const defaults = {
    Name: "",
    Node: "a",
    LockDelay: 15e9,
    Behavior: "release",
    TTL: "",
    Checks: [],
    NodeChecks: [AGENT_CHECK],
    ServiceChecks: null,
    Owner: "",
    LifetimeMs: 0,
  };
  const cases: [body: object, derived?: object][] = [
    [{}],
    [{ Name: "n", Behavior: "delete", NodeChecks: ["c"], TTL: "0s" }],
    [{ Behavior: "release", ServiceChecks: [{ ID: "c", Namespace: "" }] }],
    [{ TTL: "10s" }, { LifetimeMs: 20_000 }],
    [{ TTL: "24h" }, { LifetimeMs: 172_800_000 }],
    [{ LockDelay: 0 }],
    [{ LockDelay: 999 }, { LockDelay: 999e9 }],
    [{ LockDelay: 1000 }],
    [{ LockDelay: "2ms" }, { LockDelay: 2e6 }],
    [{ Node: "b", Checks: [] }, { NodeChecks: [] }],
    [{ Checks: Array(31).fill("c") }],
    [{ Owner: "bob" }, { Owner: "" }],
  ];
  for (const [body, derived] of cases) {
    const { cluster, send } = setUp();
    const answer = JSON.parse((await send("PUT session/create", body)).text) as object;
    assert.deepEqual(cluster.state.under(SESSIONS.dir)[0].record, {
      ...defaults,
      ...body,
      ...derived,
      ...answer,
    });
  }
});

test("a session that is not valid is not created", async () => {
  const { cluster, ask } = setUp();
  for (const [body, answer] of [
    [{ TTL: "9999ms" }, /^500 Invalid Session TTL '9999000000'/],
    [{ TTL: "24h1ms" }, /^500 Invalid Session TTL/],
    [{ TTL: "-10s" }, /^500 Invalid Session TTL/],
    [{ TTL: "soon" }, /^500 Session TTL 'soon' invalid/],
    [{ LockDelay: "5" }, /^400 .* LockDelay must be/],
    [{ Behavior: "keep" }, /^500 Invalid Behavior/],
    [{ Node: "b" }, /^500 Missing check 'serfHealth'/],
    [{ Checks: Array(32).fill("c") }, /^400 .* at most 32 checks/],
  ] as const)
    assert.match(await ask("PUT session/create", body), answer);
  assert.deepEqual(cluster.keys(SESSIONS.dir), []);
});

test("a caller that may not create sessions learns nothing about nodes", async () => {
  const { cluster, ask } = setUp();
  cluster.allow();
  assert.match(await ask("PUT session/create", { Node: "x" }), /^403/);
});

test("every renewal of a TTL is written, until the session is destroyed", async () => {
  const { cluster, ask } = setUp();
  cluster.add(SESSIONS, { ID: "s", Node: "a", LifetimeMs: 1 });
  cluster.add(SESSIONS, { ID: "t", Node: "b" });
  for (const [id, revision] of [
    ["s", 8],
    ["s", 9],
    ["t", 0],
  ] as const) {
    assert.equal(await ask(`PUT session/renew/${id}`), await ask(`GET session/info/${id}`));
    assert.equal(cluster.state.revisionOf(`state/renewals/${id}`), revision);
  }
  assert.equal(await ask("GET session/node/b"), await ask("GET session/info/t"));
  const waiting = ask("GET session/info/s?index=7");
  assert.equal(await ask("PUT session/destroy/s"), "200 true");
  assert.equal(await waiting, "200 []");
  assert.equal(await ask("PUT session/renew/s"), "404 Session id 's' not found");
  assert.deepEqual(cluster.keys(SESSIONS.dir), ["t"]);
  for (const line of [
    "PUT session/renew/",
    "PUT session/destroy/",
    "GET session/info/",
    "GET session/node/",
  ])
    assert.match(await ask(line), /^400 Missing (session|node name)$/);
});
