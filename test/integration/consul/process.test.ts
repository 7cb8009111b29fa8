// `skein consul` as a process: its sockets, its node name and its shutdown.
import assert from "node:assert/strict";
import { Resolver } from "node:dns/promises";
import { rmSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { testMember } from "../../../src/embed/testing.ts";
import { runSamples } from "../../compat/consul/samples.ts";
import { startConsul } from "../../compat/consul/servers.ts";
import { until } from "../../until.ts";
import { withTempDir } from "../program.ts";
import { startAgent } from "./rig.ts";

test("it serves DNS, keeps its node from a second agent, and stops gracefully", async (t) => {
  const member = await testMember(t);
  const { endpoints } = member;
  using server = await startConsul(endpoints, "--dns-enable-truncate");
  const { http, program, dnsPort } = server;
  // These do not fit into a datagram, so the resolver asks again by TCP.
  const ports = Array.from({ length: 120 }, (_, at) => at + 1);
  await Promise.all(
    ports.map((Port) =>
      http.ok("PUT agent/service/register", { Name: "web", ID: `${Port}`, Port }),
    ),
  );
  const resolver = new Resolver();
  resolver.setServers([`127.0.0.1:${dnsPort}`]);
  assert.equal((await resolver.resolveSrv("web.service.consul")).length, ports.length);
  for (const path of ["acl/tokens", "query", "connect/intentions", "kv/k?dc=dc2"]) {
    assert.match((await http.send(`GET ${path}`)).text, /not supported/);
  }

  const twin = await startAgent(t, endpoints);
  assert.match((await twin.http.send("PUT agent/service/deregister/1")).text, /is in use by/);
  await twin.crash();

  const other = await startAgent(t, endpoints, { node: "b" });
  const blocked = http.send(`GET kv/k?index=${(await http.send("GET kv/k")).index}`);
  const metrics = async () => (await fetch(`http://${http.address}/metrics`)).text();
  await until(async () => (await metrics()).includes("skein_consul_blocking_queries 1"));
  program.kill("SIGTERM");
  assert.equal((await blocked).status, 404);
  await program.exited;
  await member.expireLease((await member.client.kv.get("consul/state/agents/a"))!);
  await until(async () => (await other.http.ok("GET health/service/web?passing")).length === 0);
});

test("it reloads its files, keeps its directory to itself, and leaves at SIGTERM if told", (t) =>
  withTempDir(async (dir) => {
    const { endpoints, client } = await testMember(t);
    const define = (name: string) =>
      writeFileSync(`${dir}/a.json`, JSON.stringify({ service: { name } }));
    const listed = async () =>
      (await client.kv.range("consul/state/services/", { prefix: true })).kvs
        .map((kv) => JSON.parse(kv.text()).ID)
        .join(" ");
    const flags = [`--data-dir=${dir}/data`, `--config-dir=${dir}`, "--leave-on-terminate"];
    define("one");
    using first = await startConsul(endpoints, ...flags);
    await assert.rejects(startConsul(endpoints, ...flags), /another agent uses/);
    await first.http.ok("PUT agent/service/register", { Name: "api" });
    define("");
    assert.match((await first.http.send("PUT agent/reload")).text, /a.json: Missing service name/);
    await until(async () => (await listed()) === "api consul one");
    define("two");
    first.program.kill("SIGHUP");
    await until(async () => (await listed()) === "api consul two");
    first.program.kill("SIGTERM");
    await first.program.exited;
    assert.equal(await listed(), "");
    rmSync(`${dir}/a.json`);
    using second = await startConsul(endpoints, ...flags);
    await until(async () => (await listed()) === "api consul");
    await second.http.ok("PUT agent/leave");
    assert.equal((await second.program.exited).code, 0);
    assert.equal(await listed(), "");
  }));

test("it passes the samples that Consul passes", async (t) => {
  using server = await startConsul((await testMember(t)).endpoints);
  await runSamples(server);
});
