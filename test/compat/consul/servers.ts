// Consul 1.7.3 and `skein consul` as processes.
import assert from "node:assert/strict";
import { Resolver } from "node:dns/promises";
import { once } from "node:events";
import net from "node:net";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { ConsulHttp } from "../../integration/consul/http.ts";
import { cleanEnv, Program, ROOT, spawnServer } from "../../integration/program.ts";
import { freePorts } from "../../integration/server-process.ts";
import { until } from "../../until.ts";
import { install, PACKAGES } from "../programs/install.ts";

/** A process that serves Consul's API. Disposal kills it. */
export interface ConsulServer extends Disposable {
  readonly program: Program;
  readonly http: ConsulHttp;
  readonly dnsPort: number;
  /** Starts the process again, with the same flags. */
  restart(signal: NodeJS.Signals, downMs?: number): Promise<void>;
}

async function serverOf(
  launch: () => Program,
  ready: RegExp,
  port: number,
  dnsPort: number,
): Promise<ConsulServer> {
  let isDisposed = false;
  const server = {
    program: launch(),
    http: new ConsulHttp(`127.0.0.1:${port}`),
    dnsPort,
    async restart(signal: NodeJS.Signals, downMs = 0): Promise<void> {
      server.program.kill(signal);
      await server.program.exited;
      await sleep(downMs);
      if (!isDisposed) await (server.program = launch()).saw(ready);
    },
    [Symbol.dispose](): void {
      isDisposed = true;
      server.program.kill("SIGKILL");
    },
  };
  await server.program.saw(ready);
  return server;
}

/** Waits until DNS gives these addresses, or this error code, for the service `web`. */
export async function resolves(
  { dnsPort, program }: ConsulServer,
  expected: string,
): Promise<void> {
  const resolver = new Resolver();
  resolver.setServers([`127.0.0.1:${dnsPort}`]);
  const ask = () =>
    resolver.resolve4("web.service.consul").then(
      (all) => all.sort().join(),
      (error: NodeJS.ErrnoException) => error.code,
    );
  await until(async () => (await ask()) === expected).catch(async () =>
    assert.fail(`DNS gives ${await ask()} instead of ${expected}\n${program.stderr}`),
  );
}

/** A port for both TCP and UDP. `freePorts` reserves its ports by binding them for UDP. */
export async function unreservedPort(): Promise<number> {
  await using server = net.createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  return (server.address() as net.AddressInfo).port;
}

/** The path of Consul's program. */
export function consulPath(): string {
  return path.join(install(PACKAGES.consul), "consul");
}

/** Starts a Consul server in memory, with the node name `a`. */
export async function startOracle(...settings: string[]): Promise<ConsulServer> {
  const [http, server] = await freePorts(2);
  const dns = await unreservedPort();
  const serf = await unreservedPort();
  const config = [
    `ports{http=${http},dns=${dns},server=${server},serf_lan=${serf},serf_wan=-1,grpc=-1}`,
    "connect{enabled=false} limits{http_max_conns_per_client=0}",
    ...settings,
  ];
  const args = ["agent", "-dev", "-node=a", "-log-level=info", `-hcl=${config.join(" ")}`];
  const launch = () => new Program([consulPath(), ...args], cleanEnv(), ROOT);
  const oracle = await serverOf(launch, /Synced node info/, http, dns);
  await until(async () => (await oracle.http.ok("GET health/service/consul")).length > 0);
  return oracle;
}

/** Starts `skein consul`. The default node name is `a`. */
export async function startConsul(
  endpoints: readonly string[],
  ...flags: string[]
): Promise<ConsulServer> {
  const [http] = await freePorts(1);
  const dns = await unreservedPort();
  const addresses = [`--http-addr=127.0.0.1:${http}`, `--dns-addr=127.0.0.1:${dns}`];
  const args = ["consul", `--endpoints=${endpoints.join()}`, "--node=a", ...addresses, ...flags];
  return serverOf(() => spawnServer(args), /serving the Consul API/, http, dns);
}
