// Logs, traces and profiles of a real server, with the examples of docs/guides/monitoring.md.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import http2 from "node:http2";
import { test, type TestContext } from "node:test";
import { promisify } from "node:util";
import { gunzipSync } from "node:zlib";
import { Profile } from "pprof-format";
import { Client } from "../../src/client/index.ts";
import { parseLines } from "../../src/rpc/testing/audit-rig.ts";
import { cleanEnv, ROOT, withTempDir } from "./program.ts";
import { freePort, ServerProcess } from "./server-process.ts";

const SECRET = "top-secret";
const PAGE = readFileSync(`${ROOT}/docs/guides/monitoring.md`, "utf8");
const [LOGS, TRACES, PROFILES] = [...PAGE.matchAll(/^skein (.*)/gm)].map(([, line]) => line);

/** Resolves with the output, after a graceful shutdown. */
function serve(flags: string, use: (client: Client, url: string) => Promise<void>) {
  return withTempDir(async (dir) => {
    const env = {
      ETCD_OTHER_PASSWORD: SECRET,
      OTEL_EXPORTER_OTLP_HEADERS: `X-Key=a%20b=, x-secret=${SECRET}`,
      OTEL_RESOURCE_ATTRIBUTES: "zone=north%201,service.name=overridden,service.instance.id=pod",
    };
    const server = await ServerProcess.start(dir, await freePort(), flags.split(" "), [], env);
    const client = new Client({ endpoints: [server.endpoint], timeoutMs: 60_000 });
    try {
      await use(client, `http://${server.endpoint}`);
    } finally {
      client.close();
      await server.end("SIGTERM");
    }
    assert.equal(server.ending, "SIGTERM");
    return server.log;
  });
}

async function post(url: string, body: object, traceparent = ""): Promise<void> {
  const headers = { "Grpc-Metadata-traceparent": traceparent };
  const response = await fetch(url, { method: "POST", headers, body: JSON.stringify(body) });
  assert.equal(response.status, 200, await response.text());
}

const TXN = {
  compare: [{ key: btoa("guard"), target: "VALUE", value: btoa(SECRET) }],
  success: [{ request_put: { key: btoa("written"), value: btoa(SECRET) } }],
};

test("the log has etcd's events and slow requests, and no secrets", async () => {
  const log = await serve(LOGS, async (client, url) => {
    await client.kv.put("k".repeat(200), SECRET);
    await post(`${url}/v3/kv/txn`, TXN);
    await post(`${url}/v3/kv/txn`, { compare: [{ key: "" }], failure: TXN.success }).catch(
      () => {},
    );
    await post(`${url}/v3/auth/user/add`, { name: "a", password: SECRET });
    await post(`${url}/v3/kv/compaction`, { revision: 2, physical: true });
    await client.maintenance.defragment();
    assert.equal((await fetch(`${url}/debug/pprof/heap`)).status, 404);
    assert.match(await (await fetch(`${url}/debug/vars`)).text(), /"raft.status".*"StateLeader"/s);
  });
  assert.ok(!log.includes(SECRET));
  const values = (message: string, field: string) =>
    parseLines(log).flatMap((line) => (line["msg"] === message ? [line[field]] : []));
  assert.deepEqual(values("starting an etcd server", "snapshot-count"), [10_000]);
  assert.deepEqual(values("added member", "added-peer-peer-urls"), [["http://localhost:2380"]]);
  assert.deepEqual(values("finished scheduled compaction", "compact-revision"), [2]);
  assert.equal(values("finished defragmenting directory", "took").length, 1);
  assert.ok(values("apply request took too long", "request").includes("put:1"));
  const contents = [`key:"${"k".repeat(64)}"...`, 'key:"guard"', "", "", "", ""];
  assert.deepEqual(values("request stats", "request content"), contents);
});

/** Returns the flags that send spans to a new collector, and the bytes that it gets. */
async function startCollector(t: TestContext): Promise<{ flags: string; chunks: Buffer[] }> {
  const chunks: Buffer[] = [];
  const port = await freePort();
  const collector = http2.createServer((request, response) => {
    // As a collector that requires a key.
    if (request.headers["x-key"] !== "a b=")
      return void response.writeHead(200, { "grpc-status": "16" }).end();
    request.on("data", (chunk: Buffer) => chunks.push(chunk));
    request.on("end", () => response.writeHead(200, { "grpc-status": "0" }).end());
  });
  await once(collector.listen(port, "127.0.0.1"), "listening");
  t.after(() => collector.close());
  return { flags: TRACES.replace("4317", String(port)), chunks };
}

/** What an application's own setup of OpenTelemetry does. It prints the spans that end. */
const SDK_SETUP = `
import * as api from "@opentelemetry/api";
import { W3CTraceContextPropagator } from "@opentelemetry/core";
import { TracerProvider } from "@opentelemetry/sdk-trace";
function onEnd(span) {
  const { traceId, spanId } = span.spanContext();
  console.log(span.name, traceId, spanId);
}
const spanProcessors = [{ onStart() {}, onEnd }];
api.trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors }));
api.propagation.setGlobalPropagator(new W3CTraceContextPropagator());
`;

test("in the tracing example, a span of the client is the parent of the member's", async (t) => {
  const { flags, chunks } = await startCollector(t);
  let output = "";
  await serve(flags, async (_client, url) => {
    const example = readFileSync(`${ROOT}/examples/tracing.ts`, "utf8");
    const source = SDK_SETUP + example.replace("new Client()", `new Client("${url}")`);
    const args = ["--conditions=skein-source", "--input-type=module-typescript", "--eval", source];
    const options = { cwd: ROOT, env: cleanEnv() };
    output = (await promisify(execFile)(process.execPath, args, options)).stdout;
  });
  const sent = Buffer.concat(chunks).toString("hex");
  for (const method of ["Put", "Range"]) {
    const span = new RegExp(`^KV.${method} (\\w{32}) (\\w{16})$`, "m").exec(output);
    assert.ok(span, output);
    // OTLP's Span begins with trace_id, span_id, trace_state, parent_span_id and name.
    const name = Buffer.from(`etcdserverpb.KV/${method}`).toString("hex");
    assert.match(sent, new RegExp(`0a10${span[1]}1208.{16}(1a00)?2208${span[2]}2a..${name}`));
  }
});

test("only sampled calls reach the collector, with keys and without values", async (t) => {
  const { flags, chunks } = await startCollector(t);
  const traceId = "ab".repeat(16);
  const parent = `00-${traceId}-${"cd".repeat(8)}-01`;
  await serve(flags, async (client, url) => {
    await client.kv.put("unsampled", SECRET);
    await post(`${url}/v3/kv/txn`, TXN, parent);
    await post(`${url}/v3/kv/range`, { key: btoa("wanted") }, parent);
    await post(`${url}/v3/lease/keepalive`, { ID: 5 }, parent);
    const future = { revision: 99, traceparent: parent, tracestate: "vendor=state" };
    await assert.rejects(client.kv.get("a", future));
  });
  const sent = Buffer.concat(chunks);
  assert.equal(sent.toString("hex").split(traceId).length - 1, 8);
  const text = sent.toString("latin1");
  assert.match(text, /compare_first_key.{4}guard.*success_first_key.{4}written.*KV\/Txn/s);
  assert.match(text, /range_begin.{4}wanted.*KV\/Range.*lease_renew/s);
  // The names and values that etcd 3.7.5 sends.
  assert.match(text, /rpc.system.name.{4}grpc.*rpc.method.{4}etcdserverpb.KV\/Txn/s);
  assert.match(text, /rpc.response.status_code.{4}OK.*status_code.{4}OUT_OF_RANGE/s);
  for (const part of [/zone.{4}north 1/s, /instance.id.{4}pod/s, /vendor=state/])
    assert.match(text, part);
  assert.ok(!text.includes("overridden"));
  assert.ok(!text.includes(SECRET) && !text.includes("unsampled"));
});

test("profiles are in pprof's format, and a missing collector does no harm", async () => {
  const traces = `${TRACES.replace("4317", "1")} --distributed-tracing-sampling-rate=1000000`;
  const log = await serve(`${PROFILES} ${traces}`, async (client, url) => {
    await client.kv.put(SECRET, SECRET);
    for (const [name, type] of Object.entries({
      heap: "inuse_space",
      "profile?seconds=0.1": "cpu",
    })) {
      const bytes = gunzipSync(await (await fetch(`${url}/debug/pprof/${name}`)).arrayBuffer());
      const { stringTable, sampleType, location } = Profile.decode(bytes);
      assert.equal(stringTable.strings[Number(sampleType[0].type)], type);
      assert.ok(location.length > 0 && !bytes.includes(SECRET));
    }
    assert.equal((await fetch(`${url}/debug/pprof/cmdline`)).status, 404);
    assert.equal((await fetch(`${url}/debug/pprof/profile?seconds=1e9`)).status, 400);
  });
  assert.match(log, /failed to export traces/);
});

test("with --socket-reuse-port a second member can listen on the same port", async () => {
  await serve("--socket-reuse-port", async (_client, url) => {
    await serve(`--socket-reuse-port --listen-metrics-urls=${url}`, () => Promise.resolve());
  });
});
