import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";
import { runInNewContext } from "node:vm";
import { skeinProgram, startServer } from "../compat/ctl/servers.ts";
import { post } from "../compat/gateway/cases.ts";
import { send } from "../compat/gateway/client.ts";

const server = await startServer(skeinProgram(), ["--bcrypt-cost=4"]);
after(() => server.kill());
const { endpoint } = server;
const PAGE = readFileSync(new URL("../../docs/http-api.md", import.meta.url), "utf8").replaceAll(
  "localhost:2379",
  endpoint,
);

/** Sends one WebSocket message, and returns all messages until the server closes. */
async function overWebSocket(
  path: string,
  request: object,
  protocols: string[] = [],
): Promise<string[]> {
  const socket = new WebSocket(`ws://${endpoint}/v3/${path}`, protocols);
  const messages: string[] = [];
  socket.onopen = () => socket.send(JSON.stringify(request));
  socket.onmessage = ({ data }) => messages.push(data);
  assert.equal((await once(socket, "close"))[0].code, 1000);
  return messages;
}

test("the curl examples print what the page shows", async () => {
  const examples = [...PAGE.matchAll(/^\$ (curl .*)\n((?:\{.*\n)+)/gm)];
  assert.equal(examples.length, 6);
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
  const listed = [...PAGE.matchAll(/^\| `(\/v3\/.*?)` (.*)/gm)].flatMap(([, prefix, names]) =>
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

test("SIGTERM ends an open watch with an error line", async () => {
  const body = '{"create_request":{"key":"YQ=="}}';
  const watch = await fetch(`http://${endpoint}/v3/watch`, { method: "POST", body });
  await server.stop();
  assert.match(await watch.text(), /\n\{"error":\{"code":14,.*\n$/);
});
