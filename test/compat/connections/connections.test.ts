/** Compares how each kind of listener treats an HTTP/2 connection, on etcd and on Skein. */
import assert from "node:assert/strict";
import { once } from "node:events";
import http2 from "node:http2";
import { test } from "node:test";
import { Client } from "../../../src/client/index.ts";
import { accepts, cleanEnv, Program, ROOT } from "../../integration/program.ts";
import { freePort } from "../../integration/server-process.ts";
import { until } from "../../until.ts";
import { type ServerProgram, skeinProgram } from "../ctl/servers.ts";
import { needOracle } from "../oracles/oracles.ts";
import { type HardServer, startHardServer } from "./servers.ts";

/** grpc-go pings at most once a second. No answer is ever late. */
const KEEPALIVE = ["--grpc-keepalive-interval=1s", "--grpc-keepalive-timeout=10m"];
/** Without a stream, grpc-go allows one ping in two hours, and two strikes. */
const PINGS = 10;
const VALUE = "v".repeat(3_500_000);

/** Whether a listener counts the pings of a client, and sends its own. */
const HAS_KEEPALIVE = {
  "a plaintext port for gRPC and HTTP": true,
  "a TLS port for gRPC and HTTP": false,
  "a plaintext port for gRPC only": true,
  "a TLS port for gRPC only": true,
  "a TLS port for HTTP only": false,
  "a TLS port of the gRPC proxy": true,
  "a plaintext port of the gRPC proxy": true,
} as const;

type Listener = keyof typeof HAS_KEEPALIVE;

async function startProxy(
  stack: AsyncDisposableStack,
  { command, prefix }: ServerProgram,
  member: HardServer,
  scheme: "http" | "https",
): Promise<string> {
  const port = await freePort();
  const flags = [`--endpoints=${member.endpoint}`, `--listen-addr=127.0.0.1:${port}`, ...KEEPALIVE];
  if (scheme === "https") flags.push(...member.certificateFlags);
  const args = [command, ...prefix, "grpc-proxy", "start", ...flags];
  const proxy = new Program(args, cleanEnv(), ROOT);
  stack.defer(async () => {
    proxy.kill("SIGKILL");
    await proxy.exited;
  });
  await until(() => accepts(port));
  return `${scheme}://127.0.0.1:${port}`;
}

/** Starts a listener of each kind. Returns their URLs, and the members. */
async function startListeners(stack: AsyncDisposableStack, program: ServerProgram) {
  const shared = stack.use(await startHardServer(program, KEEPALIVE));
  const httpUrl = `https://127.0.0.1:${await freePort()}`;
  const split = stack.use(
    await startHardServer(program, [...KEEPALIVE, `--listen-client-http-urls=${httpUrl}`]),
  );
  const urls: Record<Listener, string> = {
    "a plaintext port for gRPC and HTTP": shared.plainUrl,
    "a TLS port for gRPC and HTTP": shared.tlsUrl,
    "a plaintext port for gRPC only": split.plainUrl,
    "a TLS port for gRPC only": split.tlsUrl,
    "a TLS port for HTTP only": httpUrl,
    "a TLS port of the gRPC proxy": await startProxy(stack, program, shared, "https"),
    "a plaintext port of the gRPC proxy": await startProxy(stack, program, shared, "http"),
  };
  return { urls, members: [shared, split] };
}

/** An idle connection that records what its server does. */
class Connection {
  serverPings = 0;
  goaway = "";
  readonly session: http2.ClientHttp2Session;

  constructor(url: string) {
    this.session = http2.connect(url, { rejectUnauthorized: false });
    this.session.on("error", () => {}).on("ping", () => (this.serverPings += 1));
    this.session.on("goaway", (code: number, _last: number, debug?: Buffer) => {
      this.goaway = `${code} ${String(debug)}`;
    });
  }

  /** Sends each ping when the last one is answered. Returns the server's GOAWAY, or "kept". */
  async ping(): Promise<string> {
    const { session } = this;
    for (let i = 0; i < PINGS && !session.destroyed; i++)
      await new Promise((resolve) => session.ping(resolve));
    return session.destroyed ? this.goaway : "kept";
  }
}

for (const label of ["etcd", "skein"]) {
  test(`the listeners of ${label}`, async (t) => {
    const command = label === "etcd" ? needOracle(t, "etcd") : "";
    if (command === undefined) return;
    await using stack = new AsyncDisposableStack();
    const program = label === "etcd" ? { label, command, prefix: [] } : skeinProgram();
    const { urls, members } = await startListeners(stack, program);
    const connections = new Map<Listener, Connection>();
    for (const name of Object.keys(urls) as Listener[]) {
      const connection = new Connection(urls[name]);
      stack.defer(() => connection.session.destroy());
      await once(connection.session, "remoteSettings");
      connections.set(name, connection);
    }
    // By then, the other listeners would have sent a ping too.
    for (const [name, connection] of connections)
      if (HAS_KEEPALIVE[name]) await until(() => connection.serverPings >= 2, { what: name });

    for (const [name, connection] of connections) {
      const hasKeepalive = HAS_KEEPALIVE[name];
      await t.test(`${name} ${hasKeepalive ? "counts and sends" : "ignores"} pings`, async () => {
        assert.equal(await connection.ping(), hasKeepalive ? "11 too_many_pings" : "kept");
        assert.equal(connection.serverPings > 0, hasKeepalive);
      });
    }
    await t.test("a value of several MB passes each TLS port for gRPC", async () => {
      for (const { tlsUrl, caFile } of members) {
        const options = { tls: { caFile }, timeoutMs: 60_000, maxSendBytes: 2 * VALUE.length };
        using client = new Client({ endpoints: [tlsUrl], ...options });
        await client.kv.put("k", VALUE);
        const { kvs } = await client.kv.range("k");
        assert.ok(Buffer.from(VALUE).equals(kvs[0]!.value));
      }
    });
  });
}
