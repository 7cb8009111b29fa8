import assert from "node:assert/strict";
import { test } from "node:test";
import { AGENT_CHECK } from "../store/records.ts";
import { CHECKS, NODES, SERVICES, SESSIONS } from "../store/tables.ts";
import { testApi } from "../testing/api.ts";
import { ROUTES } from "./api.ts";

const WEB = "services/web/";
const DB = "services/db/";
const NODE = "nodes/a/";
const BOB = "sessions/bob/";
/** Each write, with the keys that its caller must be allowed to write. */
const WRITES: [line: string, keys: string[], body?: object][] = [
  ["PUT kv/k", ["kv/k"]],
  ["PUT kv/k?acquire=s", ["kv/k", BOB]],
  ["PUT kv/held?release=s", ["kv/held", BOB]],
  ["DELETE kv/k", ["kv/k"]],
  ["DELETE kv/k?recurse", ["kv/k*"]],
  [
    "PUT txn",
    ["kv/j", "kv/k"],
    [{ KV: { Verb: "set", Key: "j" } }, { KV: { Verb: "delete", Key: "k" } }],
  ],
  ["PUT session/create", ["sessions/ann/"]],
  ["PUT session/renew/s", [BOB]],
  ["PUT session/destroy/s", [BOB]],
  ["PUT catalog/register", [NODE], { Node: "a", Address: "secret" }],
  ["PUT catalog/register", [DB], { Node: "a", Address: "secret", Service: { Service: "db" } }],
  ["PUT catalog/register", [DB, NODE], { Node: "a", Address: "x", Service: { Service: "db" } }],
  [
    "PUT catalog/register",
    [DB, WEB],
    { Node: "a", SkipNodeUpdate: true, Service: { ID: "1", Service: "db" } },
  ],
  [
    "PUT catalog/register",
    [WEB],
    { Node: "a", SkipNodeUpdate: true, Check: { Name: "x", ServiceID: "1" } },
  ],
  ["PUT catalog/deregister", [NODE], { Node: "a" }],
  ["PUT catalog/deregister", [WEB], { Node: "a", ServiceID: "1" }],
  ["PUT catalog/deregister", [WEB], { Node: "a", CheckID: "c" }],
  ["PUT agent/service/register", [DB], { Name: "db" }],
  ["PUT agent/service/register", [DB, WEB], { Name: "db", ID: "1" }],
  ["PUT agent/service/register", [DB, WEB], { Name: "db", ID: "only-in-catalog" }],
  ["PUT agent/service/deregister/1", [WEB]],
  ["PUT agent/service/maintenance/1?enable=true", [WEB]],
  ["PUT agent/maintenance?enable=true", [NODE]],
  ["PUT agent/check/register", [NODE, WEB], { Name: "c", TTL: "9s" }],
  ["PUT agent/check/register", [WEB], { Name: "x", ServiceID: "1", TTL: "9s" }],
  ["PUT agent/check/deregister/c", [WEB]],
  ["PUT agent/check/pass/c", [WEB]],
  ["PUT agent/check/warn/c", [WEB]],
  ["PUT agent/check/fail/c", [WEB]],
  ["PUT agent/check/update/c", [WEB], { Status: "passing" }],
  ["PUT agent/reload", [NODE]],
  ["PUT agent/leave", [NODE]],
  ["PUT agent/force-leave/a", [NODE]],
];
/** By the key that the caller must be allowed to read: the paths that then show `secret`. */
const READS = {
  "kv/k": ["kv/k?raw"],
  "kv/secret": ["kv/?keys", "kv/?recurse"],
  [BOB]: ["session/info/s", "session/node/a", "session/list"],
  [NODE]: ["catalog/nodes", "catalog/node/a", "catalog/node-services/a", "agent/members"],
  [WEB]: [
    "catalog/services",
    "catalog/service/web",
    "health/service/web",
    "health/checks/web",
    "health/node/a",
    "health/state/any",
    "agent/services",
    "agent/checks",
    "agent/service/1",
    "agent/health/service/id/1",
    "agent/health/service/name/web",
  ],
};
const PUBLIC = ["catalog/datacenters", "status/leader", "status/peers"];
const ALL_KEYS = [
  WEB,
  DB,
  NODE,
  BOB,
  "sessions/ann/",
  "kv/",
  "kv/j",
  "kv/k",
  "kv/held",
  "kv/secret",
  "state/*",
];

function setUp() {
  const api = testApi();
  const { cluster, node } = api;
  cluster.add(NODES, { Node: "a", Address: "secret" });
  for (const ID of ["1", "only-in-catalog"])
    cluster.add(SERVICES, { Node: "a", ID, Service: "web", Tags: ["secret"] });
  cluster.add(CHECKS, { Node: "a", CheckID: AGENT_CHECK, IsLocal: true });
  cluster.add(CHECKS, {
    Node: "a",
    CheckID: "c",
    ServiceID: "1",
    ServiceName: "web",
    Notes: "secret",
  });
  cluster.add(SESSIONS, { Node: "a", ID: "s", Owner: "bob", Name: "secret", LifetimeMs: 1 });
  for (const key of ["k", "secret", "held"]) cluster.putText(`kv/${key}`, "secret");
  cluster.putText("state/keys/held", '{"Holder":{"ID":"s"}}');
  node.register({
    ID: "1",
    Name: "web",
    Tags: ["secret"],
    Check: { CheckID: "c", TTL: "9s", Notes: "secret" },
  });
  return api;
}

test("the tables of this file cover every endpoint", () => {
  const reads = [...Object.values(READS).flat(), ...PUBLIC, "agent/self"];
  const lines = [...WRITES.map(([line]) => line), ...reads.map((path) => `GET ${path}`)];
  for (const { method, path } of ROUTES)
    assert.ok(
      lines.some((line) => line.replace(" ", " /v1/").startsWith(`${method} ${path}`)),
      path,
    );
});

test("a write needs exactly its permissions, and a refusal changes nothing", async () => {
  for (const [line, keys, body] of WRITES) {
    const { cluster, actions, ask } = setUp();
    const { revision } = cluster.state;
    for (const missing of keys) {
      cluster.allow(
        "read *",
        ...ALL_KEYS.filter((key) => key !== missing).map((key) => `write ${key}`),
      );
      const answer = await ask(line, body);
      assert.match(answer, /^403/, `${line} without ${missing}: ${answer}`);
      assert.equal(
        answer.includes(missing.replace("*", "")),
        missing !== WEB && missing !== BOB,
        answer,
      );
    }
    cluster.allow(...keys.map((key) => `write ${key}`));
    assert.match(await ask(line, body, {}), /^403/, line);
    assert.equal(cluster.state.revision, revision, line);
    assert.deepEqual(actions, [], line);
    assert.match(await ask(line, body), /^200(?! false)/, line);
  }
});

test("a read shows a record only to a caller that may read it", async () => {
  const { cluster, ask } = setUp();
  for (const [needed, paths] of Object.entries(READS)) {
    const otherDirs = ["kv/", "nodes/", "services/", "sessions/"].filter(
      (dir) => !needed.startsWith(dir),
    );
    const others = [
      ...ALL_KEYS.filter((key) => key !== needed),
      ...otherDirs.map((dir) => `${dir}*`),
    ];
    for (const path of paths) {
      cluster.allow("write *", ...others.map((key) => `read ${key}`));
      assert.doesNotMatch(await ask(`GET ${path}`), /secret/, path);
      cluster.allow(`read ${needed}`);
      assert.match(await ask(`GET ${path}`), /secret/, path);
      assert.match(
        await ask(`GET ${path}`, "", {}),
        path === "catalog/services" ? /^200 {}$/ : /^403/,
        path,
      );
    }
  }
  for (const path of PUBLIC) assert.match(await ask(`GET ${path}`, "", {}), /^200/);
  assert.match(await ask("GET agent/self", "", {}), /^403/);
});

test("the permissions for nodes and for services do not imply each other", async () => {
  const { cluster, ask } = setUp();
  cluster.allow("read nodes/*");
  assert.doesNotMatch(await ask("GET catalog/node/a"), /web/);
  cluster.allow("read services/*");
  assert.doesNotMatch(await ask("GET health/node/a"), /serfHealth/);
});
