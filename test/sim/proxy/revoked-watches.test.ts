import assert from "node:assert/strict";
import { test } from "node:test";
import { Code } from "../../../src/rpc/rpc.ts";
import { SUSPENSION_MS } from "../../../src/service/watch/permissions.ts";
import { NAMES } from "../client/three-members.ts";
import { ProxyWorld } from "./world.ts";

const GO_CLIENT = { "client-api-version": "3.6", "user-agent": "grpc-go/1.70.0" };

for (const order of [
  ["ann", "bob"],
  ["bob", "ann"],
]) {
  test(`of the equal watches of ${order.join(" and ")}, only those of the revoked user end`, () =>
    ProxyWorld.run(async (world) => {
      await world.enableAuth(["root", "ann", "bob"]);
      using root = world.direct("");
      const calls = [];
      for (const name of [...order, ...order]) {
        calls.push({ name, call: await world.watch(["k"], await world.logIn(name)) });
      }
      await root.kv.put("k", "before");
      await world.sleep(500);
      const counts = NAMES.map((name) => world.metric(name, "etcd_debugging_mvcc_watcher_total"));
      const watchers = counts.reduce((sum, count) => sum + count);
      assert.equal(watchers, 2, "the watches of one user share a watcher");
      await root.auth.userRevokeRole("ann", "root");
      await root.kv.put("k", "secret");
      await world.sleep(SUSPENSION_MS + 500);
      for (const { name, call } of calls) {
        const isRevoked = name === "ann";
        assert.deepEqual(call.kinds, ["created", "events", isRevoked ? "canceled" : "events"]);
        assert.equal(call.end, isRevoked ? "etcdserver: permission denied" : null);
      }
    }));
}

test("a stream continues with its permitted watcher, and still reports progress", () =>
  ProxyWorld.run(async (world) => {
    await world.enableAuth(["root", "ann"]);
    using root = world.direct("");
    await root.auth.roleAdd("reader");
    await root.auth.roleGrantPermission("reader", { type: "read", key: "a", prefix: true });
    await root.auth.userGrantRole("ann", "reader");
    const call = await world.watch(["a", "k"], await world.logIn("ann"));
    await root.auth.userRevokeRole("ann", "root");
    await root.kv.put("k", "secret");
    await root.kv.put("a", "permitted");
    world.requestProgress(call);
    await world.sleep(SUSPENSION_MS + 500);
    world.requestProgress(call);
    await world.sleep(500);
    assert.deepEqual(call.kinds, ["created", "created", "events", "canceled", "progress"]);
    assert.deepEqual(call.revisions, [3]);
    assert.equal(call.end, null);
  }));

test("a watch continues without a gap if its permission returns in time", () =>
  ProxyWorld.run(async (world) => {
    await world.enableAuth(["root", "ann"]);
    using root = world.direct("");
    const call = await world.watch(["k"], await world.logIn("ann"));
    await root.auth.userRevokeRole("ann", "root");
    await root.kv.put("k", "1");
    await root.kv.put("k", "2");
    world.requestProgress(call);
    await world.sleep(SUSPENSION_MS - 1000);
    assert.deepEqual(call.kinds, ["created"]);
    await root.auth.userGrantRole("ann", "root");
    await world.sleep(SUSPENSION_MS);
    await root.kv.put("k", "3");
    await world.sleep(500);
    assert.deepEqual(call.revisions, [2, 3, 4]);
    assert.equal(call.end, null);
  }));

test("enabling authentication ends anonymous watches, and makes the Go client watch again", () =>
  ProxyWorld.run(async (world) => {
    const plain = await world.watch(["k"]);
    const go = await world.watch(["k"], GO_CLIENT);
    await world.enableAuth();
    using root = world.direct("");
    await root.kv.put("k", "secret");
    await world.sleep(500);
    assert.deepEqual(plain.kinds, ["created", "canceled"]);
    assert.equal(plain.end, "etcdserver: user name is empty");
    assert.deepEqual(go.kinds, ["created"]);
    const text = "skein: the watch is no longer permitted";
    assert.deepEqual(await go.outcome.promise, { ok: false, code: Code.unavailable, text });
  }));
