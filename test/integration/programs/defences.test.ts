// What holds on every listener of every program.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import http2 from "node:http2";
import net from "node:net";
import { test } from "node:test";
import { isClientStreaming, METHODS } from "../../../src/rpc/methods.ts";
import { Code } from "../../../src/rpc/rpc.ts";
import { Wire } from "../../compat/differential/wire.ts";
import { until } from "../../until.ts";
import { costlyRequest, field } from "../abuse/requests.ts";
import type { Tool } from "../abuse/tools.ts";
import { grpcMessage } from "../fairness/raw-peer.ts";
import { withTempDir } from "../program.ts";
import { type AllPrograms, ask, DATA_REQUESTS, withAllPrograms } from "./all-programs.ts";
import { Client, type Op, ops } from "../../../src/client/index.ts";

const COMMON = { "accept-language": "*", "accept-encoding": "gzip", connection: "keep-alive" };
/** The second has replaced its user agent, which Firefox allows. */
const BROWSERS = [{ "user-agent": "Mozilla/5.0" }, { ...COMMON, "user-agent": "curl/8" }];
const OTHER_CLIENTS = [
  {},
  { ...COMMON, "user-agent": "node", "sec-fetch-mode": "cors" },
  { "user-agent": "Mozilla/5.0 (Windows NT 10.0) PowerShell/7.4" },
];
const V2_FAULTS = [
  ["programs/v2/store Store get", "GET /v2/keys"],
  ["programs/v2/store Store write", "PUT /v2/keys/k"],
  ["programs/v2/history EventHistory watch", "GET /v2/keys/k?wait=true&waitIndex=1"],
  ["programs/v2/store Store observe", "GET /v2/keys/k?wait=true&waitIndex=1"],
  ["programs/v2/logins Logins run", "GET /v2/members"],
  ["programs/v2/stats Stats json", "GET /v2/stats/store"],
] as const;
const SCRAPE = "base/metrics/registry MetricsRegistry expose";
/** A method that throws, and a request that reaches it; besides `/metrics` of every listener. */
const HTTP_FAULTS: Readonly<Record<string, readonly (readonly [string, string])[]>> = {
  member: [
    ...V2_FAULTS,
    ["edge/gateway/call GatewayCall onBody", "POST /v3/maintenance/status {}"],
  ],
  "v2-proxy": [...V2_FAULTS, ["programs/v2/v2-api V2Api problem", "GET /health"]],
  metad: [
    ["programs/metad/rules Access read", "GET /self"],
    ["programs/metad/rules Access read", "GET /v1/data"],
    ["programs/metad/metad Metad problem", "GET /health"],
  ],
  consul: [
    ["programs/consul/store/state ConsulState changesOf", "GET /v1/catalog/nodes"],
    ["programs/consul/store/plan WritePlan deleteTree", "DELETE /v1/kv/k?recurse"],
  ],
  gateway: [["programs/tcp-proxy/tcp-proxy TcpProxy canConnect", "GET /health"]],
  "grpc-proxy": [["programs/grpc-proxy/own-calls OwnCalls health", "GET /health"]],
};

let faults = 0;

/** Runs `request` while the method `point` throws once. */
async function withFault<T>(
  { program }: Tool,
  point: string,
  request: () => Promise<T>,
): Promise<T> {
  const line = `${point} #${++faults}#`;
  program.child.stdin!.write(`${line}\n`);
  await program.saw(new RegExp(`armed ${line}`));
  return request();
}

const isServed = ({ status }: { status: number }): boolean => status >= 200 && status < 300;

// After DNS rebinding, a page's requests may lack an `Origin`, and can reach the peer port too.
async function refusesPages({ listeners }: AllPrograms): Promise<void> {
  const unserved = new Set(DATA_REQUESTS);
  for (const [name, port] of listeners) {
    for (const line of DATA_REQUESTS) {
      if (!isServed(await ask(port, line))) continue;
      unserved.delete(line);
      for (const headers of [...BROWSERS, ...OTHER_CLIENTS]) {
        const answer = await ask(port, line, { headers: { ...headers, host: "evil.example" } });
        const what = `${name}: ${line} ${JSON.stringify(headers)}`;
        if (OTHER_CLIENTS.includes(headers)) assert.ok(isServed(answer), what);
        // The gateway itself must refuse, by closing: its member may be on another machine.
        else assert.equal(answer.status, name === "gateway" ? 0 : 403, what);
      }
    }
  }
  assert.deepEqual([...unserved], []);
}

async function containsHttpFaults({ listeners, tools }: AllPrograms): Promise<void> {
  const untried = new Set(Object.values(HTTP_FAULTS).flat());
  for (const [name, port] of listeners) {
    // The member answers there.
    if (port === tools["gateway"]!.port) continue;
    const scrape = [SCRAPE, name === "grpc-proxy" ? "GET /proxy/metrics" : "GET /metrics"] as const;
    for (const fault of [scrape, ...(HTTP_FAULTS[name] ?? [])]) {
      const [point, line] = fault;
      if (!isServed(await ask(port, line))) continue;
      untried.delete(fault);
      const { status } = await withFault(tools[name]!, point, () => ask(port, line));
      assert.ok(status === 500 || status === 0, `${name}: ${line}: ${status}`);
      await tools[name]!.program.saw(new RegExp(`injected ${point}`));
      assert.ok(isServed(await ask(port, line)), `${name}: ${line}, afterwards`);
    }
  }
  assert.deepEqual([...untried], []);
}

async function containsProxyFaults(proxy: Tool): Promise<void> {
  const wire = await Wire.connect(`127.0.0.1:${proxy.port}`);
  const check = async (point: string, { path, request, kind }: (typeof METHODS)[number]) => {
    const call = () =>
      wire.call(`/${path}`, costlyRequest(request), { firstOnly: kind !== "unary" });
    const { code } = await withFault(proxy, `programs/grpc-proxy/${point}`, call);
    assert.equal(code, Code.internal, `${point}: ${path}`);
    return call;
  };
  try {
    for (const method of METHODS) {
      const isForwarded = !isClientStreaming(method) || method.path.startsWith("etcdserverpb.");
      if (isForwarded) await check("upstream Upstream start", method);
    }
    for (const [point, name] of [
      ["response-memory ResponseMemory reply", "Range"],
      ["response-memory ResponseMemory reply", "MemberList"],
      ["response-queue ResponseQueue push", "LeaseKeepAlive"],
      ["response-queue ResponseQueue push", "Watch"],
      ["response-queue ResponseQueue push", "Snapshot"],
    ] as const) {
      const again = await check(
        point,
        METHODS.find((each) => each.name === name)!,
      );
      assert.equal((await again()).code, Code.ok);
    }
  } finally {
    wire.close();
  }
}

/** Faults in work that the proxy does later, outside the events of its connections. */
async function containsDeferredFaults(proxy: Tool): Promise<void> {
  const wire = await Wire.connect(`127.0.0.1:${proxy.port}`);
  const requestProgress = () =>
    new Promise<{ code: number }>((onEnd) => {
      const handler = { onMessage: () => stream.send(field(3)), onEnd, wantsMore: () => true };
      const stream: ReturnType<Wire["open"]> = wire.open("/etcdserverpb.Watch/Watch", handler);
      stream.send(costlyRequest("etcdserverpb.WatchRequest"));
    });
  try {
    for (const point of [
      "watch-hub FeedSubscription requestProgress",
      "upstream UpstreamCall requestProgress",
    ]) {
      const { code } = await withFault(proxy, `programs/grpc-proxy/${point}`, requestProgress);
      assert.equal(code, Code.internal, point);
    }
  } finally {
    wire.close();
  }
}

async function containsPipeFaults(gateway: Tool): Promise<void> {
  const version = () => ask(gateway.port, "GET /version");
  for (const point of [
    "platform/sched/client-table ClientTable add",
    "platform/node/network NodeNetwork connect",
    "platform/node/network NodeSocket resume",
    "programs/tcp-proxy/page-filter PageFilter passes",
    "platform/node/network NodeSocket write",
  ]) {
    assert.equal((await withFault(gateway, point, version)).status, 0, point);
    assert.ok(isServed(await version()), point);
  }
}

/** Each client puts a key that has its own address as name, and tries to claim another address. */
async function namesClients({ tools }: AllPrograms, auditLog: string): Promise<void> {
  const forged = { "skein-forwarded-for": "10.0.0.1:1" };
  for (const [at, name] of ["member", "v2-proxy", "member", "grpc-proxy"].entries()) {
    const { port } = tools[name]!;
    const localAddress = `127.0.0.${at + 2}`;
    const key = `from-${localAddress}`;
    if (at < 2) await ask(port, `PUT /v2/keys/${key}`, { localAddress, headers: forged });
    else {
      const createConnection = () => net.connect({ host: "127.0.0.1", port, localAddress });
      const session = http2.connect("http://localhost", { createConnection });
      const head = {
        ":method": "POST",
        ":path": "/etcdserverpb.KV/Put",
        "content-type": "application/grpc",
        ...forged,
      };
      await once(
        session
          .request(head)
          .end(grpcMessage(field(1, Buffer.from(key))))
          .resume(),
        "end",
      );
      session.destroy();
    }
    const record = () =>
      readFileSync(auditLog, "utf8")
        .split("\n")
        .slice(0, -1)
        .find((line) => line.includes(key));
    await until(async () => record() !== undefined);
    assert.ok(record()!.includes(`"address":"${localAddress}:`), `${name}: ${record()}`);
  }
}

/** The proxy has memory for one of these replies at a time. */
async function boundsProxiedCalls({ port }: Tool): Promise<void> {
  using client = new Client({ endpoints: `127.0.0.1:${port}` });
  await client.kv.put("large", new Uint8Array(1_400_000));
  const replies = await Promise.all(Array.from({ length: 6 }, () => client.kv.range("large")));
  for (const { kvs } of replies) assert.equal(kvs[0]!.value.length, 1_400_000);
  const times = (count: number, op: Op) => ({ success: Array<Op>(count).fill(op) });
  await assert.rejects(client.kv.runTxn(times(20, ops.get("large"))), /no memory for a response/);
  const nested = times(21, ops.txn(times(21, ops.txn(times(21, ops.get("none"))))));
  await assert.rejects(client.kv.runTxn(nested), /too many operations/);
}

test("all programs", { timeout: 300_000 }, (t) =>
  withTempDir((dir) => {
    const flags = {
      member: ["--trusted-proxies=127.0.0.1", `--audit-log=${dir}/audit`],
      gateway: ["--trusted-ca-file=ca.pem"],
      "grpc-proxy": ["--tls-min-version=TLS1.3", "--memory-limit=128MiB", "--namespace=n/"],
    };
    return withAllPrograms(flags, async (all) => {
      await t.test("a rebound page is refused, and no other client", () => refusesPages(all));
      await t.test("an exception fails one HTTP request", () => containsHttpFaults(all));
      await t.test("an exception fails one call of the gRPC proxy", () =>
        containsProxyFaults(all.tools["grpc-proxy"]!),
      );
      await t.test("an exception in deferred work fails one call of the gRPC proxy", () =>
        containsDeferredFaults(all.tools["grpc-proxy"]!),
      );
      await t.test("an exception closes one connection of the gateway", () =>
        containsPipeFaults(all.tools["gateway"]!),
      );
      await t.test("v2 and proxied clients have their own address", () =>
        namesClients(all, `${dir}/audit`),
      );
      await t.test("large reads wait in the gRPC proxy; excessive calls are refused", () =>
        boundsProxiedCalls(all.tools["grpc-proxy"]!),
      );
      await t.test("a TLS flag without effect is a warning", () => {
        for (const name of ["gateway", "grpc-proxy"]) {
          assert.match(all.tools[name]!.program.stderr, /a TLS flag has no effect/);
        }
      });
    });
  }),
);
