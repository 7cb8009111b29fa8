import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { after, test } from "node:test";
import { runInNewContext } from "node:vm";
import { TestAuthority, type TestCertificate } from "../../src/platform/node/testing/authority.ts";
import { skeinProgram, startServer } from "../compat/ctl/servers.ts";
import { post } from "../compat/gateway/cases.ts";
import { type Case, send } from "../compat/gateway/client.ts";
import { freePort } from "./server-process.ts";

const server = await startServer(skeinProgram(), ["--bcrypt-cost=4"]);
after(() => server.kill());
const { endpoint } = server;
const PAGE = readFileSync(
  new URL("../../docs/reference/http-api.md", import.meta.url),
  "utf8",
).replaceAll("localhost:2379", endpoint);

type WebSocketInit = ConstructorParameters<typeof WebSocket>[1];

/** Sends one WebSocket message, and returns all messages until the server closes. */
async function overWebSocket(
  path: string,
  request: object,
  init: WebSocketInit = {},
): Promise<string[]> {
  const socket = new WebSocket(`ws://${endpoint}/v3/${path}`, init);
  const messages: string[] = [];
  socket.onopen = () => socket.send(JSON.stringify(request));
  socket.onmessage = ({ data }) => messages.push(data);
  assert.equal((await once(socket, "close"))[0].code, 1000);
  return messages;
}

test("the curl examples print what the page shows", async () => {
  const examples = [...PAGE.matchAll(/^\$ (curl .*)\n((?:\{.*\n)+)/gm)];
  assert.equal(examples.length, 5);
  for (const [, command, shown] of examples) {
    const child = spawn("sh", ["-c", `exec ${command} -s --noproxy '*'`]);
    let output = "";
    for await (const chunk of child.stdout) {
      output += chunk;
      if (output.split("\n").length === shown!.split("\n").length) child.kill();
    }
    const pattern = shown!
      .trim()
      .replace(/[[\]{}.]/g, "\\$&")
      .replaceAll("…", ".*");
    assert.match(output.trim(), new RegExp(`^${pattern}$`));
  }
});

test("the WebSocket example creates a watch", async () => {
  const { promise, resolve: log } = Promise.withResolvers();
  const code = /```js\n([^`]*)/.exec(PAGE)![1];
  const socket: WebSocket = runInNewContext(`${code}socket`, { WebSocket, btoa, console: { log } });
  assert.equal(await promise, true);
  socket.send('{"cancel_request":{}}');
  assert.match((await once(socket, "message"))[0].data, /"canceled":true\}\}$/);
  socket.close();
  await once(socket, "close");
});

test("large values, errors and snapshots pass through a WebSocket", async () => {
  const value = Buffer.alloc(1_000_000, "0123456").toString("base64");
  await overWebSocket("kv/put", { key: "YQ==", value });
  const [range] = await overWebSocket("kv/range", { key: "YQ==" });
  assert.ok(JSON.parse(range!).kvs[0].value === value);
  assert.deepEqual(await overWebSocket("nope", {}), ['{"code":5,"message":"Not Found"}']);
  const chunked = (await send(endpoint, post("maintenance/snapshot"))).body.trim().split("\n");
  for (const lines of [chunked, await overWebSocket("maintenance/snapshot", {})]) {
    const blobs = lines.map((line) => Buffer.from(JSON.parse(line).result.blob, "base64"));
    const checksum = blobs.pop();
    assert.deepEqual(createHash("sha256").update(Buffer.concat(blobs)).digest(), checksum);
  }
});

test("the OpenAPI document defines what it refers to, and has the paths of the page", async () => {
  const { body } = await send(endpoint, post("openapi.json", "", { method: "GET" }));
  const { paths, components } = JSON.parse(body);
  for (const [, name] of body.matchAll(/schemas\/([\w.]+)/g)) assert.ok(components.schemas[name!]);
  const listed = [...PAGE.matchAll(/^- `(\/v3\/.*?)`: (.*)/gm)].flatMap(([, prefix, names]) =>
    [...names!.matchAll(/`(.*?)`/g)].map(([, name]) => prefix! + name!),
  );
  const current = Object.keys(paths).filter((path) => !path.startsWith("/v3/kv/lease/"));
  assert.deepEqual(current.sort(), listed.sort());
});

test("--enable-grpc-gateway=false removes /v3/", async (t) => {
  const other = await startServer(skeinProgram(), ["--enable-grpc-gateway=false"]);
  t.after(() => other.kill());
  assert.equal((await send(other.endpoint, post("kv/range"))).body, "404 page not found\n");
});

const ROOT = { name: "root", password: "secret" };
const ENABLE_AUTH = [
  post("auth/user/add", ROOT),
  post("auth/role/add", { name: "root" }),
  post("auth/user/grant", { user: "root", role: "root" }),
  post("auth/enable"),
];

test("on an HTTPS-only port, a token is an identity and a certificate is not", async (t) => {
  const dir = mkdtempSync(`${tmpdir()}/skein-gateway-`);
  t.after(() => rmSync(dir, { recursive: true }));
  const authority = await TestAuthority.create(dir);
  const named = await authority.issue("root");
  const unnamed = await authority.issue("");
  const url = `https://127.0.0.1:${await freePort()}`;
  const flags = [
    ...authority.serverFlags(named),
    "--bcrypt-cost=4",
    `--listen-client-http-urls=${url}`,
  ];
  const other = await startServer(skeinProgram(), flags);
  t.after(() => other.kill());
  const curl = (certificate: TestCertificate, { path, body }: Case, ...more: string[]): string => {
    const args = [
      "-sS",
      "--noproxy",
      "*",
      "-d",
      String(body),
      ...authority.clientFlags(certificate),
      ...more,
    ];
    return execFileSync("curl", [...args, `${url}/v3/${path}`], { encoding: "utf8" });
  };
  for (const each of ENABLE_AUTH) assert.match(curl(named, each), /^\{"header"/);
  const { token } = JSON.parse(curl(unnamed, post("auth/authenticate", ROOT)));
  const put = post("kv/put", { key: "YQ==" });
  for (const version of ["1.1", "2"]) {
    const more = [`--http${version}`, "-w", " %{http_code} %{http_version}"];
    assert.match(curl(named, put, ...more), /^CommonName of client .*\n 400 /);
    assert.match(curl(unnamed, put, ...more), /user name is empty"\} 400 /);
    // Without `Accept`, etcd 3.7.4 serves the request as the user of its own certificate.
    assert.match(curl(named, put, ...more, "-H", "Accept:"), /^CommonName of client .*\n 400 /);
    assert.match(curl(unnamed, put, ...more, "-H", "Accept:"), /user name is empty"\} 400 /);
    assert.ok(
      curl(unnamed, put, ...more, "-H", `Authorization: ${token}`).endsWith(` 200 ${version}`),
    );
  }
  const grpc = post("../etcdserverpb.KV/Put");
  assert.match(curl(named, grpc, "-H", "Content-Type: application/grpc"), /^404 page not found/);
});

test("a WebSocket takes its token from the subprotocols or a cookie", async () => {
  for (const each of ENABLE_AUTH) await send(endpoint, each);
  const { token } = JSON.parse((await send(endpoint, post("auth/authenticate", ROOT))).body);
  const put = async (init: WebSocketInit): Promise<string> =>
    (await overWebSocket("kv/put", { key: "YQ==" }, init)).join();
  assert.match(await put({}), /user name is empty/);
  assert.match(await put({ protocols: ["Bearer", "wrong"] }), /invalid auth token/);
  assert.match(await put({ protocols: ["Bearer", token] }), /^\{"header"/);
  assert.match(await put({ headers: { cookie: `a=b; token=${token}` } }), /^\{"header"/);
  const fromPage = (origin: string): WebSocketInit => ({
    headers: { cookie: `token=${token}`, origin, "user-agent": "Mozilla/5.0" },
  });
  assert.match(await put(fromPage(`http://${endpoint}`)), /^\{"header"/);
  assert.match(await put(fromPage("http://127.0.0.1:1")), /user name is empty/);
  await send(endpoint, post("auth/disable", "", { headers: { authorization: token } }));
});

test("a page from the internet cannot use a local member without authentication", async () => {
  const headers = { origin: "https://evil.example", "user-agent": "Mozilla/5.0" };
  const { status, body } = await send(endpoint, post("kv/put", { key: "YQ==" }, { headers }));
  assert.equal(status, 403);
  assert.match(body, /Add the origin to --cors/);
  const socket = new WebSocket(`ws://${endpoint}/v3/kv/put`, { headers });
  const [event] = await Promise.race([once(socket, "open"), once(socket, "error")]);
  assert.equal(event.type, "error");
});

test("SIGTERM ends an open watch with an error line", async () => {
  const body = '{"create_request":{"key":"YQ=="}}';
  const watch = await fetch(`http://${endpoint}/v3/watch`, { method: "POST", body });
  await server.stop();
  assert.match(await watch.text(), /\n\{"error":\{"code":14,.*\n$/);
});
