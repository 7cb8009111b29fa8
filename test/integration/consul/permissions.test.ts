// Every endpoint, for callers with no or few permissions.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { Client } from "../../../src/client/index.ts";
import { testMember } from "../../../src/embed/testing.ts";
import { ROUTES } from "../../../src/programs/consul/http/api.ts";
import { until } from "../../until.ts";
import { startAgent } from "./rig.ts";

const ROLES = {
  root: [],
  agent: ["consul/", "services/"],
  keys: ["consul/kv/own/"],
  app: ["consul/kv/own/", "consul/services/own/", "consul/sessions/app/"],
};

/** Authentication is enabled while the agent runs. Root's data contains the word "secret". */
async function setUp(t: TestContext, flags = {}) {
  const { endpoints, client } = await testMember(t, { flags });
  for (const [name, keys] of Object.entries(ROLES)) {
    await client.auth.userAdd(name, "pw");
    await client.auth.roleAdd(name);
    await client.auth.userGrantRole(name, name);
    for (const key of keys)
      await client.auth.roleGrantPermission(name, { type: "readwrite", key, prefix: true });
  }
  const a = await startAgent(t, endpoints, {
    auth: { username: "agent", password: "pw" },
    dnsLogin: "app:pw",
  });
  await a.http.ok("PUT kv/x", "secret");
  await client.auth.enable();
  assert.equal((await a.http.send("GET kv/x?stale")).status, 403);
  const admin = new Client({ endpoints, auth: { username: "root", password: "pw" } });
  t.after(() => admin.close());
  const root = a.http.as("root:pw");
  const Check = { CheckID: "x", TTL: "1h", Notes: "secret", Status: "passing" };
  await root.ok("PUT agent/service/register", { Name: "x", Tags: ["secret"], Check });
  await root.ok("PUT catalog/register", { Node: "x", Address: "secret" });
  await root.ok("PUT kv/x/secret");
  const session = await root.session({ Name: "secret", TTL: "1h" });
  await a.advance(0);
  return { a, endpoints, admin, root, session, app: a.http.as("app:pw") };
}

test("no endpoint shows or changes the data of others", async (t) => {
  const { a, admin, session } = await setUp(t);
  const probe = { TCP: "127.0.0.1:1", Interval: "1s" };
  const verbs = ["get", "get-tree", "set", "delete", "delete-tree"];
  const bodies: Record<string, unknown[]> = {
    txn: [
      ...verbs.map((Verb) => [{ KV: { Verb, Key: "x" } }]),
      [{ KV: { Verb: "lock", Key: "own/k", Session: session } }],
    ],
    "agent/service/register": [
      { Name: "new", Check: probe },
      { Name: "own", ID: "x" },
      { Name: "own", Check: { ...probe, CheckID: "x" } },
    ],
    "agent/check/register": [
      { ...probe, Name: "c" },
      { ...probe, Name: "c", ServiceID: "x" },
    ],
    "catalog/register": [
      { Node: "x", Address: "b", Service: { Service: "own" } },
      { Node: "a", SkipNodeUpdate: true, Check: { Name: "c", ServiceName: "own" } },
    ],
    "catalog/deregister": [
      { Node: "x" },
      { Node: "a", ServiceID: "x" },
      { Node: "a", CheckID: "x" },
    ],
    "agent/check/update/": [{ Status: "critical" }],
  };
  const revision = async () => (await admin.kv.range("k")).header.revision;
  const before = await revision();
  for (const token of ["", "root:wrong", "keys:pw", "app:pw"]) {
    for (const { method, path } of ROUTES) {
      const route = path.slice("/v1/".length);
      const send = (rest: string, body?: unknown) =>
        a.http.as(token).send(`${method} ${route}${rest}`, body);
      const name = /session\/(info|renew|destroy)/.test(route)
        ? session
        : route.endsWith("/")
          ? "x"
          : "";
      if (method === "GET") {
        const rests =
          route === "kv/" ? ["x?raw", "?keys", "?recurse&stale"] : name ? [name, "a", "any"] : [""];
        for (const { status, text } of await Promise.all(rests.map((rest) => send(rest)))) {
          assert.doesNotMatch(text, /secret/, `${token} ${route}`);
          if (token === "" && route === "catalog/services") assert.equal(text, "{}");
          else if (!token.endsWith(":pw") && !/^status|datacenters/.test(route))
            assert.equal(status, 403, route);
        }
      } else if (route !== "session/create" || token !== "app:pw") {
        for (const body of bodies[route] ?? [undefined]) {
          assert.equal(
            (await send(`${name}?enable=true`, body)).status,
            403,
            `${token} ${route} ${JSON.stringify(body)}`,
          );
        }
      }
    }
  }
  assert.equal(await revision(), before);
});

test("a user and DNS get their own part", async (t) => {
  const { a, app } = await setUp(t);
  await app.ok("PUT agent/service/register", { Name: "own" });
  assert.equal(await app.ok(`PUT kv/own/k?acquire=${await app.session()}`), true);
  assert.deepEqual(await app.ok("GET kv/?keys"), ["own/k"]);
  assert.deepEqual(await app.ok("GET catalog/services"), { own: [] });
  await until(async () => a.lookUp("x.service.consul") === "NXDOMAIN");
  assert.equal(a.lookUp("own.service.consul"), "127.0.0.1");
  assert.equal(a.lookUp("a.node.consul"), "NXDOMAIN");
  await app.ok("PUT agent/service/register", { Name: "own", Address: "a.node.consul" });
  assert.equal(a.lookUp("own.service.consul"), "a.node.consul", "an alias shows no hidden address");
});

test("a waiting query loses its answer with the role or the password", async (t) => {
  const { a, admin, root } = await setUp(t);
  const { index } = await root.send("GET kv/own/k");
  const answers = ["keys:pw", "app:pw"].flatMap((token) =>
    ["", "stale"].map((mode) => a.http.as(token).send(`GET kv/own/k?index=${index}&${mode}`)),
  );
  await a.waitsFor(answers.length);
  await admin.auth.userRevokeRole("keys", "keys");
  await admin.auth.userChangePassword("app", "new");
  await root.ok("PUT kv/own/k", "secret");
  for (const answer of answers) assert.equal((await answer).status, 403);
  await until(async () => a.lookUp("own.service.consul") === "REFUSED");
});

test("an idle agent notices authentication, and shows nothing in a later outage", async (t) => {
  const member = await testMember(t);
  const { auth } = member.client;
  await auth.userAdd("root", "pw");
  await auth.userGrantRole("root", "root");
  const a = await startAgent(t, member.endpoints, {
    auth: { username: "root", password: "pw" },
    dnsLogin: null,
  });
  await a.http.ok("PUT kv/x", "secret");
  await auth.enable();
  await a.advance(1000);
  t.mock.getter(a.agent.mirror, "problem", () => "cut off");
  assert.equal((await a.http.send("GET kv/x?stale")).status, 403);
});

test("an agent whose own writes are refused says so, and keeps trying", async (t) => {
  const { a, admin } = await setUp(t);
  const grant = (type: "read" | "readwrite") =>
    admin.auth.roleGrantPermission("agent", { type, key: "consul/", prefix: true });
  await grant("read");
  await a.advance(3_600_000);
  assert.match(String(a.agent.problem()), /out of date.*permission denied/);
  await grant("readwrite");
  await until(async () => !(await admin.kv.exists("services/x/x@a")));
  await a.advance(30_000);
  assert.equal(a.agent.problem(), null);
});

test("no index and no refusal tells a caller what it may not read", async (t) => {
  const { a, admin, root, app, session } = await setUp(t);
  await root.ok("PUT agent/service/register", { Name: "secret", ID: "i" });
  const indexes = new Set<number>();
  for (const path of [
    "kv/x/s?keys",
    "kv/x/t?keys",
    "kv/?recurse",
    "health/service/secret",
    "catalog/node/x",
    "catalog/services",
    "session/list",
  ])
    indexes.add((await app.send(`GET ${path}`)).index);
  assert.equal(indexes.size, 1);
  for (const path of ["agent/service/deregister/i", `session/destroy/${session}`])
    assert.match((await app.send(`PUT ${path}`)).text, /may write consul\/\w+\/(NAME|USER)\/$/);
  await admin.auth.roleGrantPermission("keys", { type: "write", key: "consul/kv/x" });
  const guess = async (token: string) =>
    (
      await a.http
        .as(token)
        .ok("PUT txn", [{ KV: { Verb: "set", Key: "x", Value: btoa("secret") } }])
    ).Results[0].KV.ModifyIndex;
  const { index } = await root.send("GET kv/x");
  assert.equal(await guess("root:pw"), index);
  assert.ok((await guess("keys:pw")) > index);
});

test("an agent's instance does not replace another service's in the catalog", async (t) => {
  const { root, app } = await setUp(t);
  await root.ok("PUT catalog/register", {
    Node: "a",
    SkipNodeUpdate: true,
    Service: { Service: "i" },
  });
  assert.equal(
    (await app.send("PUT agent/service/register", { Name: "own", ID: "i" })).status,
    403,
  );
});

test("a caller that cannot be checked is refused, and its TTL does not expire", async (t) => {
  const { a, root } = await setUp(t);
  const { mirror } = a.agent;
  const status = async () => (await root.ok("GET agent/checks")).x.Status;
  const late = t.mock.getter(mirror, "ageMs", () => 60_000);
  const down = t.mock.method(mirror, "sync", () => Promise.reject(mirror.unavailable()));
  for (const http of [root, a.http])
    assert.equal((await http.send("PUT agent/check/fail/x")).status, 500);
  a.clock.nowMs += 7_200_000;
  await a.agent.tick();
  for (const { mock } of [late, down]) mock.restore();
  await a.advance(3_599_999);
  assert.equal(await status(), "passing");
  await a.advance(1);
  assert.equal(await status(), "critical");
});

test("the default user stands in for a missing token, and never for a wrong one", async (t) => {
  const auth = { username: "agent", password: "pw" };
  const { http } = await startAgent(t, (await setUp(t)).endpoints, {
    node: "b",
    auth,
    defaultLogin: "app:pw",
  });
  await http.ok("PUT agent/service/register", { Name: "own" });
  assert.equal((await http.send("GET kv/x")).status, 403);
  assert.equal((await http.as("app:wrong").send("PUT kv/own/k")).status, 403);
});

test("health fails while the cluster refuses the default user", async (t) => {
  const { endpoints, admin } = await setUp(t);
  const auth = { username: "agent", password: "pw" };
  const b = await startAgent(t, endpoints, { node: "b", auth, defaultLogin: "keys:new" });
  assert.match(b.agent.problem()!, /--default-user/);
  await admin.auth.userChangePassword("keys", "new");
  await b.advance(10_000);
  await until(async () => b.agent.problem() === null);
});

test("a full cluster still checks heartbeats, and a stranger keeps no TTL alive", async (t) => {
  const { a, admin, root, app } = await setUp(t, { "quota-backend-bytes": 1_000_000 });
  await assert.rejects(admin.kv.put("large", "x".repeat(1_100_000)), { code: "NoSpace" });
  await root.ok("PUT agent/check/pass/x");
  await a.advance(1_800_000);
  assert.equal((await app.send("PUT agent/check/pass/x")).status, 403);
  await a.advance(1_800_000);
  assert.equal((await root.ok("GET agent/checks")).x.Status, "critical");
  assert.match(a.agent.problem()!, /out of date/);
});

test("no TTL expires while the cluster only reads", async (t) => {
  const { a, root } = await setUp(t);
  t.mock.method(a.client.kv, "runTxn", () => Promise.reject(new Error("timed out")));
  await a.advance(7_200_000);
  assert.equal((await root.ok("GET agent/checks")).x.Status, "passing");
});
