// Fixed cases that both Consul and `skein consul` must pass, each with its default settings.
import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { PROBE_REPLIES } from "../../../src/programs/consul/testing/replies.ts";
import { until } from "../../until.ts";
import type { ConsulServer } from "./servers.ts";

async function probes({ http }: ConsulServer): Promise<void> {
  await using server = net.createServer((socket) =>
    socket
      .on("error", () => {})
      .once("data", (head) => socket.end(PROBE_REPLIES[Number(/\d+/.exec(String(head)))][0])),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as net.AddressInfo).port}`;
  const Checks = PROBE_REPLIES.map((_, at) => ({
    CheckID: `${at}`,
    HTTP: `${url}/${at}`,
    Interval: "1s",
    Timeout: "1m",
  }));
  await http.ok("PUT agent/service/register", { Name: "probed", Checks });
  for (const [at, [reply, body]] of PROBE_REPLIES.entries()) {
    const check = async () => (await http.ok("GET agent/checks"))[at];
    await until(async () => (await check()).Output !== "");
    const { Status, Output } = await check();
    assert.equal(Status === "passing" ? Output.split("Output: ")[1] : null, body, reply);
  }
  await http.ok("PUT agent/service/deregister/probed");
}

async function notes({ http }: ConsulServer): Promise<void> {
  await http.ok("PUT agent/service/register", {
    Name: "web",
    Check: { TTL: "1h", Status: "passing" },
  });
  const { index } = await http.send("GET health/checks/web");
  const blocked = http.ok(`GET health/checks/web?index=${index}`);
  await http.ok("PUT agent/check/pass/service:web?note=new");
  assert.equal((await http.ok("GET agent/checks"))["service:web"].Output, "new");
  assert.equal((await http.send(`GET health/checks/web?index=${index}&wait=1s`)).index, index);
  await http.ok("PUT agent/check/warn/service:web");
  assert.equal((await blocked)[0].Status, "warning");
}

async function spelling({ http }: ConsulServer): Promise<void> {
  for (const [line, body] of [
    ["PUT agent/service/register", { Name: "x", Chek: { TTL: "1s" } }],
    ["PUT agent/check/register", { Name: "x", TTL: "1s", Service: "web" }],
    ["PUT agent/check/update/x", { Status: "passing", Note: "x" }],
    ["PUT catalog/register", { Node: "n", Address: "a", Servce: { Service: "x" } }],
    ["PUT txn", [{ KV: { Verb: "set", Key: "k", Valu: "eA==" } }]],
  ] as const) {
    assert.match((await http.send(line, body)).text, /unknown field/, line);
  }
  const lists = [
    "agent/services",
    "agent/checks",
    "catalog/nodes",
    "catalog/node/a",
    "catalog/service/x",
    "health/service/x",
    "health/node/a",
  ];
  for (const path of lists)
    assert.match((await http.send(`GET ${path}?filter=Tag==x`)).text, /"Tag" is not valid/, path);
}

/** Runs all cases on one server. */
export async function runSamples(server: ConsulServer): Promise<void> {
  for (const sample of [probes, notes, spelling]) await sample(server);
}
