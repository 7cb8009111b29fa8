// The agent as the authority for its node: restores, outages, restarts, and what wakes a query.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdirSync, renameSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import { ops } from "../../../src/client/index.ts";
import { testMember } from "../../../src/embed/testing.ts";
import { until } from "../../until.ts";
import { withTempDir } from "../program.ts";
import { type Rig, startAgent } from "./rig.ts";

const register = ({ http }: Rig, Name: string, fields: object = {}) =>
  http.ok("PUT agent/service/register", {
    Name,
    Check: { CheckID: Name, TTL: "10s", Status: "passing" },
    ...fields,
  });
const lists = ({ http }: Rig, names: string) =>
  until(
    async () => Object.keys((await http.send("GET catalog/services")).body).join(" ") === names,
  );

test("the catalog agrees again after a restore and after foreign writes", async (t) => {
  const { endpoints, client } = await testMember(t);
  const a = await startAgent(t, endpoints);
  await register(a, "old");
  const { kvs } = await client.kv.range("consul/", { prefix: true });
  await a.http.ok("PUT agent/service/deregister/old");
  await register(a, "new", { EnableTagOverride: true });
  await client.kv.delete("consul/", { prefix: true });
  await client.kv.runTxn({
    success: kvs.map(({ key, value, lease }) => ops.put(key, value, { lease })),
  });
  await lists(a, "consul new");
  for (const target of [{ ServiceID: "new" }, { CheckID: "new" }, {}]) {
    await a.http.ok("PUT catalog/deregister", { Node: "a", ...target });
    await until(async () => (await a.http.ok("GET health/checks/new")).length === 1);
  }
  const Service = { Service: "new", Tags: ["x"] };
  await a.http.ok("PUT catalog/register", { Node: "a", SkipNodeUpdate: true, Service });
  await a.advance(0);
  assert.deepEqual((await a.http.ok("GET agent/service/new")).Tags, ["x"]);
});

test("without a cluster, the agent answers, takes heartbeats and lets TTLs expire", async (t) => {
  const member = await testMember(t);
  const a = await startAgent(t, member.endpoints);
  await register(a, "web");
  await member.close();
  t.mock.getter(a.agent.mirror, "ageMs", () => 3_600_000);
  await register(a, "db");
  a.clock.nowMs += 9000;
  await a.http.ok("PUT agent/check/pass/web");
  a.clock.nowMs += 9000;
  await until(async () => (await a.http.send("GET agent/health/service/id/db")).status === 503);
  for (const path of [
    "agent/health/service/id/web",
    "agent/self",
    "agent/members",
    "health/service/web?cached",
  ])
    await a.http.ok(`GET ${path}`);
  assert.equal(a.lookUp("web.service.consul"), "127.0.0.1");
  assert.equal(a.agent.unreadiness(), null);
  assert.match(a.agent.problem()!, /DNS answers are stale/);
});

for (const hasDir of [true, false]) {
  test(`a restart ${hasDir ? "with" : "without"} a directory keeps sessions and TTLs`, (t) =>
    withTempDir(async (dir) => {
      const { endpoints } = await testMember(t);
      const options = { dataDir: hasDir ? dir : "", clock: { nowMs: 0 } };
      let a = await startAgent(t, endpoints, options);
      const session = await a.http.session();
      for (const name of ["dead", "live"]) await register(a, name);
      await a.advance(5000);
      await a.http.ok("PUT agent/check/pass/live");
      await a.agent.stop("stop");
      await a.crash();
      a.clock.nowMs += 5000;
      a = await startAgent(t, endpoints, options);
      await a.http.ok(`PUT session/renew/${session}`);
      assert.equal(a.lookUp("dead.service.consul"), "NXDOMAIN");
      assert.equal(a.lookUp("live.service.consul"), "127.0.0.1");
      await a.advance(5000);
      assert.equal(a.lookUp("live.service.consul"), "NXDOMAIN");
      await a.crash();
    }));
}

test("an old result of a probe outlasts a restart, but not the failure of the node", async (t) => {
  const member = await testMember(t);
  const silent = createServer((socket) => t.after(() => void socket.destroy()));
  t.after(() => void silent.close());
  await once(silent.listen(0, "127.0.0.1"), "listening");
  const HTTP = `http://127.0.0.1:${(silent.address() as AddressInfo).port}`;
  let a = await startAgent(t, member.endpoints);
  await register(a, "web", { Check: { HTTP, Interval: "1m", Timeout: "1m", Status: "passing" } });
  for (const hasFailed of [false, true]) {
    await a.crash();
    if (hasFailed) await member.expireLease((await member.client.kv.get("consul/state/agents/a"))!);
    a = await startAgent(t, member.endpoints);
    assert.equal(a.lookUp("web.service.consul"), hasFailed ? "NXDOMAIN" : "127.0.0.1");
  }
});

test("a host with the same name gets the node neither at a restart nor later", async (t) => {
  const member = await testMember(t);
  const start = (host: string) => startAgent(t, member.endpoints, { host });
  const first = await start("first");
  const twin = await start("twin");
  await first.agent.stop("stop");
  await first.crash();
  await twin.advance(0);
  const moved = await start("moved");
  assert.equal(moved.agent.problem(), null);
  await twin.advance(30_000);
  const successor = await start("successor");
  await moved.crash();
  await member.expireLease((await member.client.kv.get("consul/state/agents/a"))!);
  await twin.advance(0);
  assert.match(twin.agent.unreadiness()!, /in use by process of moved.*restart this one/);
  await until(async () => successor.agent.problem() === null);
});

test("a host that finds its node taken over gives it up too", async (t) => {
  const member = await testMember(t);
  const { kv, lease } = member.client;
  const first = await startAgent(t, member.endpoints, { host: "first" });
  const record = { ...JSON.parse((await kv.getText("consul/state/agents/a"))!), Process: "next" };
  const { id } = await lease.grant(600);
  await kv.put("consul/state/agents/a", JSON.stringify(record), { lease: id });
  await until(async () => {
    await first.advance(30_000);
    return /in use by next.*restart this one/.test(first.agent.problem() ?? "");
  });
});

test("a registration that the disk lacks is not acknowledged, and health says so", (t) =>
  withTempDir(async (dir) => {
    mkdirSync(`${dir}/a`);
    const a = await startAgent(t, (await testMember(t)).endpoints, { dataDir: `${dir}/a` });
    renameSync(`${dir}/a`, `${dir}/b`);
    for (let attempt = 0; attempt < 2; attempt++)
      await assert.rejects(register(a, "web"), /may be lost/);
    assert.match(a.agent.problem()!, /cannot write to --data-dir/);
    renameSync(`${dir}/b`, `${dir}/a`);
    await a.advance(0);
    assert.equal(a.agent.problem(), null);
  }));

test("leave removes a node, and force-leave only a node whose agent has ended", async (t) => {
  const member = await testMember(t);
  const start = (node: string) => startAgent(t, member.endpoints, { node });
  const a = await start("a");
  const b = await start("b");
  const c = await start("c");
  const d = await start("d");
  for (const [name, rig] of Object.entries({ a, b, c, d })) await register(rig, name);
  const session = await a.http.session();
  await b.http.ok("PUT agent/leave");
  await b.advance(0);
  await c.agent.stop("stop");
  await d.crash();
  for (const name of ["a", "c", "d"]) await a.http.ok(`PUT agent/force-leave/${name}`);
  assert.equal((await a.http.send("PUT agent/force-leave/b")).status, 500);
  await member.expireLease((await member.client.kv.get("consul/state/agents/d"))!);
  await lists(a, "a consul");
  await a.http.ok(`PUT session/renew/${session}`);
});

test("neither a new agent, a new note nor a row that a query leaves out wakes it", async (t) => {
  const { endpoints } = await testMember(t);
  const a = await startAgent(t, endpoints);
  await register(a, "web", { Tags: ["x"] });
  for (const line of ["PUT kv/c/1", "PUT kv/c/2", "DELETE kv/c/2"]) await a.http.ok(line);
  const lines = ["kv/c?recurse", "kv/none?", "catalog/services?", "health/service/web?tag=x"];
  const indexes = ({ http }: Rig) =>
    Promise.all(lines.map(async (line) => (await http.send(`GET ${line}`)).index));
  const before = await indexes(a);
  const blocked = a.http.ok(`GET ${lines[3]}&index=${before[3]}`);
  await a.waitsFor(1);
  const b = await startAgent(t, endpoints, { node: "b" });
  await a.http.ok("PUT agent/check/pass/web?note=new");
  await a.advance(1000);
  assert.deepEqual(await indexes(a), before);
  assert.deepEqual(await indexes(b), before);
  await register(b, "web");
  await a.advance(0);
  await a.http.ok("PUT agent/service/deregister/web");
  assert.deepEqual(await blocked, []);
});
