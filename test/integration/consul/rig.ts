// Agents in the test's own process, with real sockets, and a clock that only the test moves.
import assert from "node:assert/strict";
import * as dns from "dns-packet";
import { Client, type ClientOptions } from "../../../src/client/index.ts";
import { Exchanges } from "../../../src/edge/http/exchange.ts";
import { Http1Server } from "../../../src/edge/http/http1-server.ts";
import type { HttpHandler } from "../../../src/platform/http.ts";
import type { Listener } from "../../../src/platform/network.ts";
import { memoryDisk } from "../../../src/embed/memory-disk.ts";
import { createNodeLogger } from "../../../src/platform/node/logger.ts";
import { nodePlatform } from "../../../src/platform/node/platform.ts";
import { type ProcessPlatform, withResources } from "../../../src/platform/sched/resources.ts";
import { ConsulAgent } from "../../../src/programs/consul/consul.ts";
import { until } from "../../until.ts";
import { ConsulHttp } from "./http.ts";

const logger = createNodeLogger({ outputs: ["stderr"], level: "error", format: "console" });

export interface RigOptions {
  readonly node?: string;
  /** Tells two agents with the same node apart. */
  readonly host?: string;
  /** Agents may share a clock. */
  readonly clock?: { nowMs: number };
  readonly auth?: ClientOptions["auth"];
  /** Null turns DNS off. */
  readonly dnsLogin?: string | null;
  readonly memoryBytes?: number;
  readonly dataDir?: string;
  readonly prefix?: string;
  readonly defaultLogin?: string;
}

/** A running agent. */
export type Rig = Awaited<ReturnType<typeof startAgent>>;

/** Starts an agent, which ends with the test. */
export async function startAgent(
  t: { after(step: () => Promise<void>): void },
  endpoints: readonly string[],
  options: RigOptions = {},
) {
  const { node = "a", clock = { nowMs: 0 }, auth, dnsLogin, memoryBytes, dataDir = "" } = options;
  const platform = withResources(nodePlatform(logger, memoryDisk()), memoryBytes);
  const client = new Client({ endpoints, ...(auth && { auth }) });
  const callers = new Client({ endpoints });
  const stopping = new AbortController();
  const agent = new ConsulAgent({
    platform,
    client,
    callers,
    prefixes: { own: options.prefix ?? "consul/", registry: "services/" },
    datacenter: "dc1",
    self: {
      Node: node,
      Address: "127.0.0.1",
      Port: 8500,
      Process: `process of ${options.host ?? node}`,
      IsStopped: false,
    },
    nodeMeta: {},
    local: { dataDir, configDirs: [], outputDelayMs: 300_000, wallMs: () => 1e12 + clock.nowMs },
    defaultLogin: options.defaultLogin,
    onLeft: () => {},
    dns:
      dnsLogin === null
        ? null
        : { domain: "consul", login: dnsLogin, staleMsMax: Infinity, marksTruncation: false },
    nowMs: () => clock.nowMs,
    stopping: stopping.signal,
  });
  const { server, listener } = await serve(platform, agent);
  /** Ends the agent without telling the cluster. */
  const crash = async (): Promise<void> => {
    client.close();
    callers.close();
    stopping.abort();
    listener.close();
    server.close();
  };
  t.after(crash);
  const http = new ConsulHttp(`127.0.0.1:${listener.address.port}`);
  await agent.local.open();
  await agent.start();
  /** Moves the clock, and waits for the work that has become due. */
  const advance = async (ms: number): Promise<void> => {
    await agent.mirror.sync();
    clock.nowMs += ms;
    // A task of the janitor that meets a conflict waits for the next tick.
    for (let round = 0; round < 3; round++) await agent.tick().then(() => agent.mirror.sync());
  };
  const waitsFor = (count: number) =>
    until(async () =>
      String(platform.metrics.expose()).includes(`skein_consul_blocking_queries ${count}\n`),
    );
  return { agent, client, http, clock, crash, advance, waitsFor, lookUp: lookUp.bind(null, agent) };
}

async function serve(platform: ProcessPlatform, agent: ConsulAgent) {
  const server = new Http1Server(platform);
  const exchanges = new Exchanges(platform);
  const handler: HttpHandler = (request, response) =>
    exchanges.serve((each) => agent.api.handle(each), request, response);
  const listener = (await new Promise<unknown>((resolve) => {
    const address = { kind: "tcp", host: "127.0.0.1", port: 0 } as const;
    platform.network.listen(
      address,
      (socket) => socket.attach(server.accept(socket, handler)!),
      resolve,
    );
  })) as Listener & { address: { port: number } };
  return { server, listener };
}

/** The sorted data of the answers, or the response code if there is none. */
function lookUp(agent: ConsulAgent, name: string, type: dns.RecordType = "A") {
  const packet = dns.decode(agent.dns!.respond(dns.encode({ questions: [{ name, type }] }), true)!);
  assert.equal(packet.flag_ra, false);
  const data = packet.answers!.map((each) =>
    each.type === "SRV" ? `${each.data.target}:${each.data.port}` : (each as dns.StringAnswer).data,
  );
  return data.sort().join(" ") || (packet as { rcode?: string }).rcode;
}
