import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { stub } from "../../../base/testing/stub.ts";
import type { Exchange } from "../../../edge/http/exchange.ts";
import { CHECKS, NODES, SERVICES } from "../store/tables.ts";
import { testApi } from "../testing/api.ts";
import { replyBytes } from "./query.ts";

/** The key `k` has the index 2. */
function setUp() {
  const api = testApi();
  api.cluster.putText("kv/k", "old");
  const isWaiting = () => settle().then(() => api.parts.waiting.size > 0);
  return { ...api, isWaiting };
}

test("a read asks a quorum, unless it allows a state as old as that of the mirror", async () => {
  for (const [path, isStale] of Object.entries({
    "kv/k": false,
    "kv/k?consistent": false,
    "kv/v1/health/?cached": false,
    "kv/k?max_stale=49ms": false,
    "kv/k?max_stale=50ms": true,
    "kv/k?stale": true,
    "catalog/nodes": false,
    "catalog/nodes?cached": true,
  })) {
    const { cluster, send } = setUp();
    cluster.mirror.ageMs = 50;
    const { headers } = await send(`GET ${path}`);
    assert.deepEqual(cluster.calls.sort(), isStale ? ["local"] : ["quorum", "sync"], path);
    assert.partialDeepStrictEqual(headers, {
      "X-Consul-Knownleader": "true",
      "X-Consul-Lastcontact": isStale ? "50" : "0",
    });
  }
});

test("an agent that is cut off answers only stale and local reads, and says so", async () => {
  const { cluster, ask, send } = setUp();
  cluster.onCall = (kind) => kind === "sync" && Promise.reject(cluster.mirror.unavailable());
  assert.match(await ask("GET kv/k"), /^500/);
  Object.assign(cluster.mirror, { problem: "cut off", ageMs: Infinity });
  assert.partialDeepStrictEqual((await send("GET kv/k?stale")).headers, {
    "X-Consul-Knownleader": "false",
    "X-Consul-Lastcontact": "2147483647",
  });
  assert.deepEqual((await send("GET agent/members")).headers, {
    "Content-Type": "application/json",
  });
  assert.match(await ask("PUT agent/leave"), /^500/);
  assert.equal(await ask("GET agent/services"), "200 {}");
  cluster.mirror.isLoaded = false;
  assert.match(await ask("GET kv/k?stale"), /^500/);
  assert.equal(await ask("GET agent/services"), "500 No cluster leader");
});

test("options that are malformed or contradict each other are refused", async () => {
  for (const query of ["stale&consistent", "index=1x", "index=-1", "wait=1"])
    assert.match(await setUp().ask(`GET kv/k?${query}`), /^400 (Cannot specify|Invalid)/);
});

test("a record that the caller may not read changes no index and ends no wait", async () => {
  const { cluster, send, isWaiting } = setUp();
  cluster.allow("read kv/k");
  const answer = send("GET kv/?keys&index=2");
  assert.ok(await isWaiting());
  cluster.putText("kv/hidden", "");
  assert.ok(await isWaiting());
  assert.equal((await send("GET kv/?keys")).headers["X-Consul-Index"], "2");
  cluster.change((plan) => plan.delete("kv/k"));
  assert.ok(!(await isWaiting()));
  assert.partialDeepStrictEqual(await answer, { text: "[]", headers: { "X-Consul-Index": "4" } });
});

test("a wait ends when a record that the answer shows beside its rows changes", async () => {
  for (const [path, right, ends] of [
    ["health/service/web", "services/*", true],
    ["catalog/node/a", "nodes/*", true],
    ["catalog/node/a", "services/*", false],
  ] as const) {
    const { cluster, ask, isWaiting } = setUp();
    cluster.add(NODES, { Node: "a" });
    cluster.add(SERVICES, { Node: "a", ID: "1", Service: "web" });
    cluster.allow(`read ${right}`);
    void ask(`GET ${path}?index=4`);
    assert.ok(await isWaiting());
    cluster.add(NODES, { Node: "a", Address: "new" });
    assert.equal(await isWaiting(), !ends, `${path} ${right}`);
  }
});

test("a permission that is revoked during a wait shows nothing more", async () => {
  const { cluster, ask, isWaiting } = setUp();
  cluster.allow("read kv/k");
  const answer = ask("GET kv/k?index=2");
  assert.ok(await isWaiting());
  cluster.allow();
  cluster.putText("kv/k", "new");
  assert.match(await answer, /^403/);
});

test("with users, a stale read waits while a restore replaces the state", async () => {
  const { cluster, ask } = setUp();
  cluster.allow("read kv/k");
  await ask("GET kv/k");
  for (const isSuperseded of [false, true]) {
    cluster.mirror.isSuperseded = isSuperseded;
    cluster.calls.length = 0;
    await ask("GET kv/k?stale");
    assert.equal(cluster.calls.includes("sync"), isSuperseded);
  }
});

test("a row that is newer than the permission is checked again", async () => {
  for (const [path, expected] of [
    ["k", /^403/],
    ["?recurse", /^404/],
  ] as const) {
    const { cluster, ask } = setUp();
    const synced = Promise.withResolvers<void>();
    cluster.allow("read kv/*");
    cluster.onCall = (kind) => kind === "sync" && synced.promise;
    const answer = ask(`GET kv/${path}`);
    await settle();
    cluster.allow();
    cluster.putText("kv/k", "new");
    synced.resolve();
    assert.match(await answer, expected);
  }
});

test("a wait has a time limit, ignores other keys, and leaves nothing behind", async () => {
  for (const [query, limitMs] of Object.entries({
    "2": 300_000,
    "2&wait=1s": 1000,
    "2&wait=1h": 600_000,
    "30": 2000,
  })) {
    const { cluster, send, timers, isWaiting } = setUp();
    const answer = send(`GET kv/k?index=${query}`);
    assert.ok(await isWaiting());
    cluster.putText("kv/k2", "");
    assert.equal(await isWaiting(), true);
    assert.equal(cluster.calls.length, 2);
    assert.equal(timers[0].delayMs, (limitMs * 33) / 32);
    timers[0].fire();
    assert.equal(await isWaiting(), false);
    assert.deepEqual(timers, []);
    assert.equal(cluster.mirror.listeners.size, 0);
    assert.deepEqual(await answer, await send("GET kv/k?index=1"));
  }
});

test("an outage fails a waiting query unless it is stale, and a shutdown answers it", async () => {
  const { cluster, ask, stop, isWaiting } = setUp();
  const answers = [ask("GET kv/k?raw&index=2"), ask("GET kv/k?raw&index=2&stale")];
  await settle();
  cluster.mirror.problem = "cut off";
  for (const listener of cluster.mirror.listeners) listener({ entries: [], topics: null });
  assert.equal(await answers[0], "500 No cluster leader");
  assert.equal(await isWaiting(), true);
  stop.abort();
  assert.equal(await answers[1], "200 old");
});

test("a query waits by hash only for a caller that may read the instance", async () => {
  const { cluster, node, ask, send, isWaiting } = setUp();
  node.register({ Name: "web" });
  const { headers } = await send("GET agent/service/web");
  const line = `GET agent/service/web?hash=${headers["X-Consul-Contenthash"]}`;
  cluster.allow();
  assert.match(await ask(line), /^404/);
  cluster.allow("read *");
  const answer = ask(line);
  assert.ok(await isWaiting());
  node.register({ Name: "web", Port: 81 });
  assert.match(await answer, /"Port":81/);
});

test("a long list shows each row that passes the filter once, and counts its memory", async () => {
  const { cluster, send } = setUp();
  for (let id = 0; id < 140; id++) cluster.add(CHECKS, { Node: "a", CheckID: `c${id}` });
  const { text, account } = await send("GET health/node/a?filter=CheckID+!=+c7");
  assert.equal((JSON.parse(text) as unknown[]).length, 139);
  assert.ok(account.bytes > cluster.state.bytes);
  assert.equal(replyBytes([1, 10, 2]), 53);
});

test("a client selects one list at a time, which delays no other client and no get", async () => {
  const { cluster, parts, ask, isWaiting } = setUp();
  cluster.allow("read *");
  const earlier = stub<Exchange>({ wake() {} });
  const queue = new Set([earlier]);
  parts.turns.set("user bob", queue);
  assert.match(await ask("GET kv/?keys"), /^200/);
  parts.turns.clear();
  parts.turns.set("user ann", queue);
  void ask("GET kv/?keys&index=2");
  const lists = [ask("GET kv/?keys"), ask("GET health/service/web")];
  assert.equal(await ask("GET kv/k?raw"), "200 old");
  assert.equal(await isWaiting(), false);
  assert.equal(queue.size, 4);
  queue.delete(earlier);
  [...queue][0].wake();
  assert.deepEqual(await Promise.all(lists), ['200 ["k"]', "200 []"]);
  assert.equal(await isWaiting(), true);
  assert.equal(parts.turns.size, 0);
});
