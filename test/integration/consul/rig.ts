// Agents in the test's own process, with real sockets, and a clock that only the test moves.
import assert from "node:assert/strict";
import * as dns from "dns-packet";
import { serveHttp } from "../../../src/cli/programs/listen.ts";
import type { ProgramContext } from "../../../src/cli/programs/run-program.ts";
import { Client, type ClientOptions } from "../../../src/client/index.ts";
import { Exchanges } from "../../../src/edge/http/exchange.ts";
import { memoryDisk } from "../../../src/embed/memory-disk.ts";
import { createNodeLogger } from "../../../src/platform/node/logger.ts";
import { nodePlatform } from "../../../src/platform/node/platform.ts";
import { withResources } from "../../../src/platform/sched/resources.ts";
import { ConsulAgent } from "../../../src/programs/consul/consul.ts";
import { until } from "../../compat/v2/servers.ts";
import { ConsulHttp } from "./http.ts";

export interface RigOptions {
  readonly node?: string;
  /** Agents may share a clock. */
  readonly clock?: { nowMs: number };
  readonly auth?: ClientOptions["auth"];
  readonly dnsLogin?: string;
  readonly memoryBytes?: number;
}

/** A running agent. */
export type Rig = Awaited<ReturnType<typeof startAgent>>;

/** Starts an agent, which ends with the test. */
export async function startAgent(t: { after(step: () => Promise<void>): void }, endpoints: readonly string[], options: RigOptions = {}) {
  const { node = "a", clock = { nowMs: 0 }, auth, dnsLogin, memoryBytes } = options;
  const logger = createNodeLogger({ outputs: ["stderr"], level: "error", format: "console" });
  const platform = withResources(nodePlatform(logger, memoryDisk()), memoryBytes);
  const [client, callers] = [new Client({ endpoints, ...(auth && { auth }) }), new Client({ endpoints })];
  const stopping = new AbortController();
  const agent = new ConsulAgent({
    platform,
    client,
    callers,
    prefixes: { own: "consul/", registry: "services/" },
    datacenter: "dc1",
    self: { Node: node, Address: "127.0.0.1", Port: 8500, Process: `process of ${node}` },
    nodeMeta: {},
    dns: { domain: "consul", login: dnsLogin, staleMsMax: Infinity },
    nowMs: () => clock.nowMs,
    stopping: stopping.signal,
  });
  const steps: (() => unknown)[] = [];
  const context: ProgramContext = {
    platform,
    exchanges: new Exchanges(platform),
    pages: { origins: [], hosts: [] },
    signal: stopping.signal,
    onStop: (step) => void steps.unshift(step),
    serve: async () => {},
  };
  /** Ends the agent without telling the cluster. */
  const crash = async (): Promise<void> => {
    client.close();
    callers.close();
    stopping.abort();
    for (const step of steps.splice(0)) await step();
  };
  t.after(crash);
  const http = new ConsulHttp(await serveHttp(context, "127.0.0.1:0", (each) => agent.api.handle(each)));
  await agent.start();
  /** Moves the clock, and waits for the work that has become due. */
  const advance = async (ms: number): Promise<void> => {
    await agent.mirror.sync();
    clock.nowMs += ms;
    await agent.tick();
    await agent.mirror.sync();
  };
  const waitsFor = (count: number) =>
    until(async () => String(platform.metrics.expose()).includes(`skein_consul_blocking_queries ${count}\n`));
  /** The sorted data of the answers, or the response code if there is none. */
  const lookUp = (name: string, type: dns.RecordType = "A") => {
    const packet = dns.decode(agent.dns!.respond(dns.encode({ questions: [{ name, type }] }), true)!);
    assert.equal(packet.flag_ra, false);
    const data = packet.answers!.map((each) => (each.type === "SRV" ? `${each.data.target}:${each.data.port}` : (each as dns.StringAnswer).data));
    return data.sort().join(" ") || (packet as { rcode?: string }).rcode;
  };
  return { agent, client, http, clock, crash, advance, waitsFor, lookUp };
}
