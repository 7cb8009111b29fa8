import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import net from "node:net";
import { buffer } from "node:stream/consumers";
import { test, type TestContext } from "node:test";
import { discover, DISCOVERY_FLAGS } from "../../../src/cli/programs/discover.ts";
import type { ProgramContext } from "../../../src/cli/programs/run-program.ts";
import { FlagSet } from "../../../src/cli/common/flags.ts";
import { createNodeLogger } from "../../../src/platform/node/logger.ts";
import { nodePlatform } from "../../../src/platform/node/platform.ts";
import { NodeResolver } from "../../../src/platform/node/resolver.ts";
import { TcpProxy } from "../../../src/programs/tcp-proxy/tcp-proxy.ts";
import { until } from "../../until.ts";
import { DnsServer } from "../dns-server.ts";
import { spawnServer } from "../program.ts";
import { freePorts } from "../server-process.ts";
import { startProxy } from "./start-proxy.ts";
import { withResources } from "../../../src/platform/sched/resources.ts";

/** A server that sends `name`, and then echoes. */
async function backend(t: TestContext, name: string, port: number): Promise<net.Server> {
  const server = net.createServer({ allowHalfOpen: true }, (socket) => {
    socket.on("error", () => {}).write(name);
    socket.pipe(socket);
  });
  t.after(() => server.close());
  await once(server.listen(port, "127.0.0.1"), "listening");
  return server;
}

function exchange(port: number, payload = Buffer.alloc(0)): Promise<Buffer> {
  const socket = net.connect({ port, host: "127.0.0.1", allowHalfOpen: true }).end(payload);
  return buffer(socket).catch(() => Buffer.alloc(0));
}

/** The names of the backends that served `count` connections, sorted. */
async function served(port: number, count: number): Promise<string> {
  const names: string[] = [];
  while (names.length < count) names.push(String(await exchange(port)));
  return names.sort().join("");
}

function quietPlatform(t: TestContext): ReturnType<typeof nodePlatform> {
  const platform = nodePlatform(createNodeLogger({ outputs: [], level: "fatal", format: "json" }));
  t.after(() => platform.close());
  return platform;
}

test("connections go round robin over the endpoints that are up", async (t) => {
  const [a, b, metricsPort] = (await freePorts(3)) as [number, number, number];
  const gateway = await startProxy("gateway", [
    `--endpoints=http://127.0.0.1:${a},127.0.0.1:${b}`,
    `--metrics-addr=127.0.0.1:${metricsPort}`,
    "--retry-delay=50ms",
  ]);
  t.after(() => gateway.kill());
  const port = Number(gateway.endpoint.split(":")[1]);
  const get = (path: string): Promise<Response> => fetch(`http://127.0.0.1:${metricsPort}${path}`);
  assert.equal(await served(port, 1), "");
  assert.equal((await get("/health")).status, 503);
  const first = await backend(t, "a", a);
  assert.equal(await served(port, 4), "aaaa");
  await backend(t, "b", b);
  await until(async () => (await served(port, 4)) === "aabb", { what: "the probe" });
  first.close();
  assert.equal(await served(port, 4), "bbbb");
  assert.equal((await get("/health")).status, 200);
  const payload = randomBytes(20_000_000);
  assert.ok((await exchange(port, payload)).subarray(1).equals(payload));
  await until(
    async () => /^skein_gateway_open_connections 0$/m.test(await (await get("/metrics")).text()),
    { what: "all connections closed" },
  );
  gateway.program.kill("SIGTERM");
  assert.equal((await gateway.program.exited).signal, "SIGTERM");
});

test("the lowest priority value that is up gets the connections, by weight", async (t) => {
  const [a, b, c, port] = (await freePorts(4)) as [number, number, number, number];
  const preferred = [await backend(t, "a", a), await backend(t, "b", b)];
  await backend(t, "c", c);
  let draws = 0;
  // 1/8, 3/8, 5/8, 7/8, and again.
  const random = { uint32: () => (2 * (draws++ % 4) + 1) * 2 ** 29, fill() {} };
  const platform = { ...quietPlatform(t), random };
  const host = "127.0.0.1";
  const endpoints = [
    { host, port: c, priority: 2, weight: 100 },
    { host, port: a, priority: 1, weight: 3 },
    { host, port: b, priority: 1, weight: 1 },
  ];
  const proxy = new TcpProxy(withResources(platform), endpoints, 60_000, {
    origins: [],
    hosts: [],
  });
  t.after(() => proxy.close());
  await new Promise<void>((resolve) => {
    platform.network.listen(
      { kind: "tcp", host, port },
      (socket) => proxy.accept(socket),
      (bound) => {
        t.after(() => bound instanceof Error || bound.close());
        resolve();
      },
    );
  });
  assert.equal(await served(port, 4), "aaab");
  for (const server of preferred) server.close();
  assert.equal(await served(port, 2), "cc");
});

test("a discovered endpoint needs the domain's certificate, or --insecure-discovery", async (t) => {
  const [port] = (await freePorts(1)) as [number];
  await backend(t, "not TLS", port);
  const records = [["127.0.0.1", port] as const];
  const services = { "_etcd-client-ssl._tcp.a.test": records, "_etcd-client._tcp.a.test": records };
  const dns = await DnsServer.start({ services });
  t.after(() => dns.close());
  const platform = { ...quietPlatform(t), resolver: new NodeResolver([dns.address]) };
  const found = async (...args: string[]): Promise<string[]> => {
    const flags = new FlagSet(DISCOVERY_FLAGS);
    flags.parse(args);
    const endpoints = await discover({ platform } as unknown as ProgramContext, flags, {});
    return endpoints.map(({ scheme }) => scheme);
  };
  assert.deepEqual(await found("--discovery-srv=a.test"), []);
  assert.deepEqual(await found("--discovery-srv=a.test", "--insecure-discovery"), [
    "https",
    "http",
  ]);
  await assert.rejects(found("--discovery-srv=b.test"), /dns lookup errors: .* and /);
});

test("a gateway refuses to be its own endpoint", async (t) => {
  const program = spawnServer(["gateway", "--endpoints=localhost:23790", "start"]);
  t.after(() => program.kill("SIGKILL"));
  assert.equal((await program.exited).code, 1);
  assert.match(program.stderr, /should not resolve to the gateway listen addr/);
});
