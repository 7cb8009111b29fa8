// Checks, the shared registry, and DNS.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import * as dns from "dns-packet";
import { Prng } from "../../../src/base/prng.ts";
import { Registry } from "../../../src/client/index.ts";
import { testMember } from "../../../src/embed/testing.ts";
import { until } from "../../until.ts";
import { startAgent } from "./rig.ts";

test("a TTL check expires, and an instance that stays critical is removed", async (t) => {
  const { http, advance, lookUp } = await startAgent(t, (await testMember(t)).endpoints);
  const Check = { TTL: "10s", DeregisterCriticalServiceAfter: "2m" };
  await http.ok("PUT agent/service/register", { Name: "web", Check });
  for (let round = 0; round < 2; round++) {
    await http.ok("PUT agent/check/pass/service:web");
    await advance(9999);
    assert.equal(lookUp("web.service.consul"), "127.0.0.1");
  }
  await advance(1);
  assert.equal(lookUp("web.service.consul"), "NXDOMAIN");
  await advance(119_999);
  assert.equal((await http.ok("GET health/checks/web"))[0].Output, "TTL expired");
  await advance(1);
  assert.deepEqual(await http.ok("GET agent/services"), {});
  assert.deepEqual(await http.ok("GET agent/checks"), {});
});

test("HTTP, TCP and gRPC checks; a restarted agent continues them", async (t) => {
  const { endpoints } = await testMember(t);
  const paths: string[] = [];
  const server = createServer(({ url, headers }, response) => {
    paths.push(url!);
    if (url === "/hang") return;
    response
      .writeHead(Number(url!.slice(1)), { location: "/200" })
      .end(String(headers["x-a"]).repeat(url === "/201" ? 1e5 : 1));
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  const host = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const member = new URL(endpoints[0]).host;
  const cases = [
    [{ HTTP: `http://${host}/302`, Header: { "X-A": ["b"] } }, /^passing .*200 OK Output: b$/],
    [{ HTTP: `http://${host}/201` }, /^passing/],
    [{ HTTP: `http://${host}/429` }, /^warning/],
    [{ HTTP: `http://${host}/503` }, /^critical .*503/],
    [{ HTTP: `http://${host}/hang`, Timeout: "1ms" }, /^critical .*timeout/],
    [{ HTTP: "file:///etc/passwd" }, /^critical .*not supported/],
    [{ TCP: host }, /^passing/],
    [{ TCP: "127.0.0.1:1" }, /^critical .*ECONNREFUSED/],
    [{ GRPC: member }, /^passing/],
    [{ GRPC: `${member}/unknown` }, /^critical .*unknown service/],
    [{ GRPC: "127.0.0.1:1" }, /^critical .*(ECONNREFUSED|refused)/],
  ] as const;
  let a = await startAgent(t, endpoints);
  const Definition = { HTTP: `http://${host}/204`, Interval: "1s" };
  await a.http.ok("PUT catalog/register", {
    Node: "a",
    SkipNodeUpdate: true,
    Check: { Name: "c", Definition },
  });
  await a.http.ok("PUT agent/service/register", {
    Name: "s",
    Checks: cases.map(([each]) => ({ ...each, Interval: "5s" })),
  });
  const result = async (at: number): Promise<string> => {
    const { Status, Output } = (await a.http.ok("GET agent/checks"))[`service:s:${at + 1}`];
    return Output && `${Status} ${Output}`;
  };
  for (const [at, [, expected]] of cases.entries()) {
    await until(async () => (await result(at)) !== "");
    assert.match(await result(at), expected);
  }
  assert.ok(!paths.includes("/204"), "a check in the catalog is never run");
  const script = await a.http.send("PUT agent/check/register", {
    Name: "c",
    Args: ["true"],
    Interval: "1s",
  });
  assert.match(script.text, /Script checks.*not supported/);
  await a.crash();
  server.close();
  a = await startAgent(t, endpoints);
  assert.equal(a.agent.problem(), null);
  await until(async () => (await result(0)).startsWith("critical"));
});

test("the client library and the catalog see each other's instances", async (t) => {
  const { endpoints, client } = await testMember(t);
  const { http, advance, lookUp } = await startAgent(t, endpoints);
  const registry = new Registry(client);
  const own = await registry.register("web", {
    address: "10.0.0.1:80",
    metadata: { tags: ["x"], v: 1 },
  });
  await client.kv.put("services/.failing/web/f", '{"address":"https://[::1]/","error":"broken"}');
  await client.kv.put("services/db/db@a", "not ours");
  await http.ok("PUT agent/service/register", { Name: "db" });
  await http.ok("PUT agent/service/register", { Name: "web", ID: "w", Port: 81, Meta: { v: "2" } });
  await advance(0);
  assert.deepEqual((await registry.list("web")).slice(1), [
    { id: "w@a", address: "127.0.0.1:81", metadata: { v: "2" } },
  ]);
  assert.equal(lookUp("web.service.consul"), "10.0.0.1 127.0.0.1");
  assert.equal(lookUp("x.web.service.consul", "SRV"), "0a000001.addr.dc1.consul:80");
  const [{ Service, Checks }] = await http.ok(
    "GET health/service/web?filter=Checks.Status==critical",
  );
  assert.equal(Service.Address, "::1");
  assert.equal(Service.Port, 443);
  assert.equal(Checks[0].Output, "broken");
  await own.close();
  await http.ok("PUT agent/service/maintenance/w?enable=true&reason=upgrade");
  await advance(0);
  assert.deepEqual(await registry.list("web"), []);
  assert.equal(lookUp("web.service.consul"), "NXDOMAIN");
  assert.match((await client.kv.get("services/.failing/web/w@a"))!.text(), /upgrade/);
  assert.equal((await client.kv.get("services/db/db@a"))!.text(), "not ours");
});

test("an agent changes no key of the registry that it has not written", async (t) => {
  const { endpoints, client } = await testMember(t);
  const staging = await startAgent(t, endpoints, { prefix: "staging/" });
  await staging.http.ok("PUT agent/service/register", { Name: "web" });
  await staging.http.ok("PUT agent/service/register", { Name: "db", Check: { TTL: "1h" } });
  await staging.advance(0);
  await staging.crash();
  for (const [path, value] of Object.entries({
    "billing/config": { consul: true, db: "postgres://db1" },
    "billing/ann@example": { Consul: true, Addr: "10.0.0.1:80" },
    "billing/origin": { consul: true, copied_from: "consul/" },
    ".failing/billing/x@a": { consul: true },
  }))
    await client.kv.put(`services/${path}`, JSON.stringify(value));
  const keys = async () => (await client.kv.range("services/", { prefix: true })).kvs;
  const before = await keys();
  assert.equal(before.length, 6);
  const { http, advance } = await startAgent(t, endpoints);
  await http.ok("PUT agent/service/register", { Name: "web", Port: 81 });
  await advance(0);
  assert.deepEqual(await keys(), before);
});

test("DNS: an alias within the domain comes with its addresses", async (t) => {
  const { http, agent } = await startAgent(t, (await testMember(t)).endpoints);
  const addresses = {
    db: ["10.0.0.2", "::3", "example.com"],
    one: ["DB.service.consul."],
    two: ["one.service.consul"],
    three: ["two.service.consul"],
    four: ["three.service.consul"],
    host: ["a.node.consul"],
    ping: ["pong.service.consul"],
    pong: ["ping.service.consul"],
    dead: ["none.service.consul"],
    many: Array.from({ length: 40 }, (_, at) => `10.0.1.${at}`),
    wide: ["many.service.consul"],
  };
  for (const [Name, list] of Object.entries(addresses)) {
    const register = (Address: string) =>
      http.ok("PUT agent/service/register", { Name, ID: Name + Address, Address });
    await Promise.all(list.map(register));
  }
  await http.ok("PUT catalog/register", { Node: "b", Address: "db.service.consul" });
  const ask = (name: string, type: dns.RecordType, isTcp = true) => {
    const query = dns.encode({ questions: [{ name: `${name}.consul`, type }] });
    const { answers, additionals } = dns.decode(agent.dns!.respond(query, isTcp)!);
    const show = (each: dns.Answer): string => `${each.name.split(".")[0]} ${each.type}`;
    return [...answers!.map(show), ...additionals!.map((each) => `+${show(each)}`).sort()].join();
  };
  for (const [name, type, expected] of [
    ["one.service", "A", "one CNAME,DB A"],
    ["one.service", "AAAA", "one CNAME,DB AAAA"],
    ["one.service", "CNAME", "one CNAME"],
    ["two.service", "SRV", "two SRV,+DB A,+DB AAAA,+one CNAME"],
    ["three.service", "A", "three CNAME,two CNAME,one CNAME,DB A"],
    ["four.service", "A", "four CNAME,three CNAME,two CNAME,one CNAME"],
    ["host.service", "A", "host CNAME,a A"],
    ["b.node", "A", "b CNAME,db A"],
    ["ping.service", "A", "ping CNAME,pong CNAME"],
    ["dead.service", "A", "dead CNAME"],
  ] as const) {
    assert.equal(ask(name, type), expected, `${name} ${type}`);
  }
  assert.equal(ask("wide.service", "A").split(",").length, 41);
  assert.equal(ask("wide.service", "A", false), "wide CNAME,many A,many A,many A");
});

test("DNS: names, sizes and malformed queries", async (t) => {
  const { http, lookUp, agent } = await startAgent(t, (await testMember(t)).endpoints);
  const register = (Name: string, Address: string) =>
    http.ok("PUT agent/service/register", {
      Name,
      ID: Name + Address,
      Address,
      Port: 1,
      Tags: ["v1.0"],
    });
  await Promise.all([
    register("Web", ""),
    register("Web", "::2"),
    register("far", "example.com"),
    register("odd", "a b"),
  ]);
  const six = `${"2".padStart(32, "0")}.addr.dc1.consul`;
  for (const [name, type, expected] of [
    ["wEB.service.DC1.consul", "A", "127.0.0.1"],
    ["v1.0.web.service.consul", "AAAA", "::2"],
    ["_web._tcp.service.consul", "SRV", `${six}:1 a.node.dc1.consul:1`],
    [six, "AAAA", "::2"],
    ["a.node.consul", "A", "127.0.0.1"],
    ["a.node.consul", "AAAA", "NOERROR"],
    ["far.service.consul", "A", "example.com"],
    ["odd.service.consul", "A", "NXDOMAIN"],
    ["v2.web.service.consul", "A", "NXDOMAIN"],
    ["web.service.dc2.consul", "A", "NOTIMP"],
    ["example.com", "A", "REFUSED"],
  ] as const) {
    assert.equal(lookUp(name, type), expected, name);
  }
  await Promise.all(Array.from({ length: 40 }, (_, at) => register("many", `10.0.0.${at}`)));
  const query = (udpPayloadSize: number): Buffer =>
    dns.encode({
      questions: [{ name: "many.service.consul", type: "A" }],
      additionals: udpPayloadSize
        ? [{ name: ".", type: "OPT", udpPayloadSize } as dns.OptAnswer]
        : [],
    });
  for (const [size, count] of [
    [0, 3],
    [687, 39],
    [688, 40],
  ]) {
    const { answers, flag_tc } = dns.decode(agent.dns!.respond(query(size), false)!);
    assert.equal(answers!.length, count);
    assert.equal(flag_tc, false);
  }
  const random = new Prng(1);
  for (let round = 0; round < 2000; round++) {
    const bytes = query(600).subarray(0, random.between(12, 80));
    bytes[random.below(bytes.length)] = random.below(256);
    const response = agent.dns!.respond(bytes, false);
    assert.equal(
      response && dns.decode(response).id,
      bytes[2] & 0x80 ? null : bytes.readUInt16BE(0),
    );
  }
});
