// `skein metad` as a process, with callers on different loopback addresses.

import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import net from "node:net";
import { text } from "node:stream/consumers";
import { test, type TestContext } from "node:test";
import { parse } from "yaml";
import { testCluster, testMember } from "../../src/embed/testing.ts";
import { until } from "../until.ts";
import { type Program, spawnServer } from "./program.ts";

const LIMIT = {
  timeout: 600_000,
  skip: process.platform !== "linux" && "needs more loopback addresses than 127.0.0.1",
};
const A = "127.0.0.2";
const B = "127.0.0.3";
const STRANGER = "127.0.0.4";
const NODES = { 1: { name: "a", token: "ta" }, 2: { name: "b", token: "tb" } };

interface Answer {
  readonly status: number;
  readonly version: number;
  readonly body: string;
}

class Server {
  readonly program: Program;
  #address = "";
  #management = "";

  private constructor(program: Program) {
    this.program = program;
  }

  static async start(t: TestContext, endpoints: readonly string[], ...flags: string[]) {
    const listen = [
      "--listen=127.0.0.1:0",
      "--listen-manage=127.0.0.1:0",
      "--host-whitelist=metad.lan",
      "--prefix=/",
    ];
    const program = spawnServer(["metad", `--endpoints=${endpoints.join()}`, ...listen, ...flags]);
    t.after(() => program.kill("SIGKILL"));
    await program.saw(/serving metadata.*\n/);
    const server = new Server(program);
    server.#address = /"address":"(.*?)"/.exec(program.stderr)![1]!;
    server.#management = /"management":"(.*?)"/.exec(program.stderr)![1]!;
    return server;
  }

  get url(): string {
    return `http://${this.#address}`;
  }

  async seed(): Promise<void> {
    await until(async () => (await this.manage("GET /health")).status === 200);
    await this.write("POST /v1/data", { nodes: NODES });
    await this.write("POST /v1/mapping", { [A]: { node: "/nodes/1" }, [B]: { node: "/nodes/2" } });
  }

  get(from: string, target: string, headers = {}): Promise<Answer> {
    return send(this.url + target, { localAddress: from }, headers);
  }

  /** The parsed body, or the status of a failure. */
  async json(from: string, target: string, headers = {}): Promise<unknown> {
    const { status, body } = await this.get(from, target, headers);
    return status === 200 ? JSON.parse(body) : status;
  }

  manage(line: string, body?: unknown, headers = {}): Promise<Answer> {
    const [method, target] = line.split(" ");
    const sent = typeof body === "string" ? body : JSON.stringify(body);
    return send(`http://${this.#management}${target}`, { method }, headers, sent);
  }

  async write(line: string, body?: unknown): Promise<void> {
    assert.equal((await this.manage(line, body)).body, '{"code":200,"type":"OK"}', line);
  }

  async untilWaiters(count: number): Promise<void> {
    const line = `\nskein_metad_waiters ${count}\n`;
    await until(async () => (await this.manage("GET /metrics")).body.includes(line));
  }

  /** Resolves when the only waiting request is in place. */
  async wait(from: string, target: string): Promise<{ readonly answer: Promise<Answer> }> {
    const answer = this.get(from, `${target}?wait=true`);
    await this.untilWaiters(1);
    return { answer };
  }
}

async function send(url: string, options: http.RequestOptions, more: object, body = "") {
  const headers = { accept: "application/json", ...more };
  const request = http.request(url, { ...options, headers, agent: false }).end(body);
  const [response] = (await once(request, "response")) as [http.IncomingMessage];
  const version = Number(response.headers["x-metad-version"]);
  return { status: response.statusCode!, version, body: await text(response) };
}

async function checkCallers(server: Server): Promise<void> {
  assert.deepEqual(await server.json(A, "/self"), { node: NODES[1] });
  assert.deepEqual(await server.json(B, "/self/node/"), NODES[2]);
  assert.deepEqual(await server.json(A, "/"), { nodes: { 1: NODES[1] }, self: { node: NODES[1] } });
  for (const target of ["/nodes/2", "/nodes/2/name", "/self/node/..%2f2", "/v1/data"]) {
    assert.equal(await server.json(A, target), 404, target);
  }
  for (const target of ["/", "/self", "/nodes"]) {
    assert.equal(await server.json(STRANGER, target, { "x-forwarded-for": A }), 404, target);
  }
  const rules = [
    { path: "/", mode: 1 },
    { path: "/nodes/*/token", mode: 0 },
  ];
  await server.write("PUT /v1/rule", { [A]: rules });
  assert.deepEqual(JSON.parse((await server.manage(`GET /v1/rule`)).body), { [A]: rules });
  const nodes = { 1: { name: "a" }, 2: { name: "b" } };
  assert.deepEqual(await server.json(A, "/"), { nodes, self: { node: nodes[1] } });
  for (const target of ["/nodes/2/token", "/self/node/token", "/_metad"]) {
    assert.equal(await server.json(A, target), 404, target);
  }
  await server.write(`DELETE /v1/rule?hosts=${A}`);
  assert.deepEqual(await server.json(A, "/nodes"), { 1: NODES[1] });
}

async function checkFormats(server: Server): Promise<void> {
  const written = '{"n":12345678901234567890,"on":"no","l":[true,null],"__proto__":"é"}';
  await server.write("POST /v1/data/nodes/1", written);
  const body = async (accept: string, target = "/self/node"): Promise<string> =>
    (await server.get(A, target, { accept })).body;
  const json = '{"__proto__":"é","l":{"0":"true","1":""},"n":"12345678901234567890","on":"no"}';
  assert.equal(await body("*/*, application/json"), json);
  assert.deepEqual(parse(await body("text/x-yaml"), { version: "1.1" }), JSON.parse(json));
  assert.equal(await body("application/json;q=0.5, */*", "/self/node/l"), "/0\ttrue\n/1\t\n");
  assert.equal(await body("image/png", "/self/node/on"), "no");
  const pretty = await body("application/json", "/self/node?pretty=true");
  assert.equal(pretty, JSON.stringify(JSON.parse(json), null, 2));
}

async function checkWaits(server: Server): Promise<void> {
  const { version } = await server.get(A, "/self");
  const answer = server.get(A, `/nodes?wait=true&prev_version=${version}`);
  await server.untilWaiters(1);
  // B's wait ends only after the server has checked A's wait against the same change.
  const other = server.get(B, "/self/node/token?wait=true");
  await server.untilWaiters(2);
  await server.write("PUT /v1/data/nodes/2/token", '"new"');
  assert.equal((await other).body, '"new"');
  await server.write("PUT /v1/data/nodes/1", { name: "a2" });
  assert.equal((await answer).body, '{"1":{"name":"a2","token":"ta"}}');
  assert.ok((await answer).version > version);
  assert.equal(await server.json(A, `/self/node/name?wait=true&prev_version=${version}`), "a2");
  const mapped = await server.wait(STRANGER, "/self");
  await server.write(`PUT /v1/mapping/${STRANGER}/peer/name`, '"/nodes/2/name"');
  assert.equal((await mapped.answer).body, '{"peer":{"name":"b"}}');
  const revoked = await server.wait(B, "/self/node");
  await server.write("PUT /v1/rule", { [B]: [] });
  assert.equal((await revoked.answer).status, 404);
  await server.write(`DELETE /v1/rule?hosts=${B}`);
  const leaving = http.get(`${server.url}/?wait=true`).on("error", () => {});
  await server.untilWaiters(1);
  leaving.destroy();
  await server.untilWaiters(0);
}

async function checkWrites(server: Server): Promise<void> {
  const data = async (): Promise<unknown> => JSON.parse((await server.manage("GET /v1/data")).body);
  await server.write("POST /v1/data", { a: { x: 1, y: 2, z: 3 }, "a-b": 1, ab: { c: 1 } });
  await server.write("POST /v1/data/a", { y: { deep: 1 }, z: 4, w: 5 });
  await server.write("POST /v1/data/ab", '"leaf"');
  await server.write("DELETE /v1/data/a?subs=w,missing");
  await server.write("DELETE /v1/data/a?subs=");
  await server.write("DELETE /v1/data/missing");
  const expected = { a: { y: { deep: "1" }, z: "4" }, "a-b": "1", ab: "leaf" };
  for (const [line, body, status] of [
    ["PUT /v1/data", "{", 400],
    ["PUT /v1/data", '"root"', 400],
    ["PUT /v1/data", `${"[".repeat(50_000)}${"]".repeat(50_000)}`, 400],
    ["PUT /v1/data/_metad/rule", { x: 1 }, 400],
    ["PUT /v1/data/big", Array(2001).fill(1), 413],
    ["PUT /v1/data/big", `"${"x".repeat(2_000_000)}"`, 413],
    ["PUT /v1/data", { ["x".repeat(100_000)]: Array(100).fill(1) }, 413],
    ["PUT /v1/mapping", { host: { a: "/a" } }, 400],
    ["PUT /v1/mapping", { [A]: { a: "relative" } }, 400],
    ["PUT /v1/rule", { [A]: [{ path: "/", mode: 2 }] }, 400],
    ["GET /v1/data/%zz", undefined, 400],
    ["PATCH /v1/data", {}, 405],
  ] as const) {
    assert.equal((await server.manage(line, body)).status, status, line);
  }
  assert.equal((await server.manage("POST /v1/data", {}, { origin: "http://x" })).status, 403);
  const hosts = { "evil.example:9611": 403, "localhost:1": 200, "[::1]:1": 200, "metad.lan": 200 };
  for (const [host, status] of Object.entries(hosts)) {
    const browser = { host, "user-agent": "Mozilla/5.0" };
    assert.equal((await server.manage("GET /v1/data", undefined, browser)).status, status, host);
    assert.equal((await server.manage("GET /v1/data", undefined, { host })).status, 200, host);
  }
  assert.deepEqual(await data(), expected);
  const { version } = await server.manage("GET /v1/data");
  const large = await server.manage("POST /v1/data/big", Array(1999).fill(1));
  assert.equal(large.status, 200, "one transaction");
  assert.equal(large.version, version + 1, "one transaction");
  await server.write("DELETE /v1/data");
  assert.deepEqual(await data(), {});
  assert.equal((await server.manage(`GET /v1/mapping/${A}/node`)).body, '"/nodes/1"');
}

test("metad serves each caller its own metadata", LIMIT, async (t) => {
  const { client, endpoints } = await testMember(t);
  const server = await Server.start(t, endpoints);
  for (const [title, check] of Object.entries({
    "mappings and rules decide what a caller reads": checkCallers,
    "Accept selects the format": checkFormats,
    "a wait ends when the caller's result changes": checkWaits,
    "the management API merges, replaces, deletes and refuses": checkWrites,
  })) {
    await server.seed();
    await t.test(title, () => check(server));
  }
  await t.test("an invalid rule or link in the cluster grants nothing", async () => {
    await server.seed();
    await client.kv.put(`/_metad/rule/default/${A}`, "not JSON");
    await client.kv.put(`/_metad/mapping/default/${B}/node`, "");
    await server.write("PUT /v1/data/last", "1");
    for (const from of [A, B]) assert.deepEqual(await server.json(from, "/"), { self: {} });
  });
});

test("metad outlives each member, and SIGTERM answers a wait", LIMIT, async (t) => {
  const cluster = await testCluster(t);
  const server = await Server.start(t, cluster.endpoints, "--prefix=/m", "--group=g", "--xff");
  await server.seed();
  assert.equal(await cluster.client.kv.getText(`/_metad/mapping/g/${A}/node`), "/nodes/1");
  const forwarded = { "x-forwarded-for": `${A}, ${B}` };
  assert.equal(await server.json(STRANGER, "/self/node/name", forwarded), "b");
  for (const member of cluster.members) {
    const { answer } = await server.wait(A, "/self/node/name");
    await member.stop();
    const put = (): Promise<unknown> => cluster.client.kv.put("/m/nodes/1/name", member.name);
    await until(() => put().then(Boolean, () => false));
    assert.equal((await answer).body, `"${member.name}"`);
    await member.start();
  }
  const { answer } = await server.wait(B, "/self/node/name");
  server.program.kill("SIGTERM");
  assert.equal((await answer).body, '"b"');
  assert.equal((await server.program.exited).signal, "SIGTERM");
});

test("metad serves during an outage, and catches up after a compaction", LIMIT, async (t) => {
  const { client, endpoints } = await testMember(t);
  const sockets = new Set<net.Socket>();
  let isCut = true;
  const relay = net.createServer((near) => {
    if (isCut) return void near.destroy();
    const far = net.connect(Number(new URL(endpoints[0]!).port), "127.0.0.1");
    for (const socket of [near, far]) sockets.add(socket.on("error", () => {}));
    near.pipe(far).pipe(near);
  });
  const cut = (): void => {
    isCut = true;
    for (const socket of sockets) socket.destroy();
  };
  t.after(() => {
    cut();
    relay.close();
  });
  await once(relay.listen(0, "127.0.0.1"), "listening");
  const { port } = relay.address() as net.AddressInfo;
  const server = await Server.start(t, [`127.0.0.1:${port}`], "--prefix=/m");
  assert.equal(await server.json(A, "/self"), 503);
  isCut = false;
  await server.seed();
  const { answer } = await server.wait(A, "/self");
  cut();
  // The newest key of the node stays, so only the deletion tells its states apart.
  await client.kv.put("/m/other", "");
  await client.kv.delete("/m/nodes/1/name");
  await client.kv.delete(`/_metad/mapping/default/${B}/node`);
  await client.kv.compact((await client.kv.put("other", "")).header.revision);
  assert.equal(await server.json(B, "/self/node/name"), "b");
  isCut = false;
  assert.equal((await answer).body, '{"node":{"token":"ta"}}');
  await until(async () => (await server.json(B, "/self")) === 404);
});
