import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import type { Activity } from "../../base/metrics/activity.ts";
import { MetricsRegistry } from "../../base/metrics/registry.ts";
import type { HttpReply, HttpRequest, HttpResponse } from "../../platform/http.ts";
import { NodeGzip } from "../../platform/node/gzip.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { ConsoleMount, type ConsoleOptions } from "./console.ts";

const PACKED = gzipSync("page");

const CONFIG = { enableConsole: "loopback", enableGrpcGateway: true } as const;

function newMount(options: Partial<ConsoleOptions> = {}): ConsoleMount {
  const platform = { clock: new VirtualClock(), metrics: new MetricsRegistry() };
  return new ConsoleMount({
    config: CONFIG,
    platform,
    readAsset: () => PACKED,
    gzip: new NodeGzip(),
    ...options,
  });
}

function get(changes: Partial<HttpRequest>, mount = newMount()): HttpReply {
  const request = {
    method: "GET",
    target: "/console/",
    remoteAddress: "127.0.0.1:9",
    headers: new Map(),
  };
  const replies: HttpReply[] = [];
  const response = { send: (reply: HttpReply) => void replies.push(reply) };
  mount.handle({ ...request, ...changes } as HttpRequest, response as HttpResponse);
  return replies[0]!;
}

test("other machines get the console only if it is enabled for them", () => {
  for (const remoteAddress of ["127.0.0.1:9", "[::1]:9", "@"])
    assert.equal(get({ remoteAddress }).status, 200);
  for (const remoteAddress of ["10.0.0.1:9", "[2001:db8::1]:9", ""]) {
    assert.match(String(get({ remoteAddress }).body), /--enable-console.*"skeinctl console"/s);
    assert.equal(
      get({ remoteAddress }, newMount({ config: { ...CONFIG, enableConsole: true } })).status,
      200,
    );
  }
});

test("only plain file names are served, compressed if the client allows it", () => {
  assert.equal(String(get({ target: "/console/app.js?x" }).body), "page");
  assert.equal(get({ headers: new Map([["accept-encoding", "gzip"]]) }).body, PACKED);
  for (const name of ["../../a.js", "%2e%2e/a.js", "a.ts", "a.constructor"]) {
    assert.equal(get({ target: `/console/${name}` }).status, 404);
  }
  assert.equal(get({ target: "/console" }).status, 307);
  assert.equal(get({ method: "POST" }).status, 405);
});

test("a missing build is reported with the command that makes it", () => {
  assert.match(
    String(get({}, newMount({ readAsset: () => undefined })).body),
    /npm run build:console/,
  );
});

test("a console that is turned off says why, and names the command", () => {
  for (const off of [{ enableConsole: false }, { enableGrpcGateway: false }]) {
    const { status, body } = get({}, newMount({ config: { ...CONFIG, ...off } }));
    assert.match(`${status} ${String(body)}`, /^404 .*--enable-.*"skeinctl console"/s);
  }
});

test("the first request gets the last five minutes, also after a metric has thrown", () => {
  const clock = new VirtualClock();
  const metrics = new MetricsRegistry();
  const startMs = clock.monotonicMs();
  metrics.sampled({ name: "etcd_mvcc_put_total", help: "", type: "counter" }, () => {
    if (clock.monotonicMs() - startMs === 10_000) throw new Error("EMFILE");
    return (clock.monotonicMs() - startMs) / 100;
  });
  const mount = newMount({ platform: { clock, metrics } });
  mount.start();
  clock.runFor(3_600_000);
  const { body } = get({ target: "/console/activity", remoteAddress: "10.0.0.1:9" }, mount);
  const { lines, agesMs } = JSON.parse(String(body)) as Activity;
  assert.deepEqual(lines, { writes: Array<number>(60).fill(10) });
  assert.equal(agesMs[0], 295_000);
});
