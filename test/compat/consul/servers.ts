// Consul 1.7.3 and `skein consul` as processes.
import { once } from "node:events";
import net from "node:net";
import path from "node:path";
import { ConsulHttp } from "../../integration/consul/http.ts";
import { cleanEnv, Program, ROOT, spawnServer } from "../../integration/program.ts";
import { freePorts } from "../../integration/server-process.ts";
import { install, PACKAGES } from "../programs/install.ts";
import { until } from "../v2/servers.ts";

/** A process that serves Consul's API. Disposal kills it. */
export interface ConsulServer extends Disposable {
  readonly program: Program;
  readonly http: ConsulHttp;
  readonly dnsPort: number;
}

function serverOf(program: Program, port: number, dnsPort: number): ConsulServer {
  return {
    program,
    http: new ConsulHttp(`127.0.0.1:${port}`),
    dnsPort,
    [Symbol.dispose]: () => program.kill("SIGKILL"),
  };
}

/** A port for both TCP and UDP. `freePorts` reserves its ports by binding them for UDP. */
async function unreservedPort(): Promise<number> {
  await using server = net.createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  return (server.address() as net.AddressInfo).port;
}

/** The path of Consul's program. */
export function consulPath(): string {
  return path.join(install(PACKAGES.consul), "consul");
}

/** Starts a Consul server in memory, with the node name `a`. */
export async function startOracle(): Promise<ConsulServer> {
  const [http, server] = await freePorts(2);
  const [dns, serf] = [await unreservedPort(), await unreservedPort()];
  const config = [
    `ports{http=${http},dns=${dns},server=${server},serf_lan=${serf},serf_wan=-1,grpc=-1}`,
    'connect{enabled=false} limits{http_max_conns_per_client=0} check_update_interval="0s"',
  ];
  const args = ["agent", "-dev", "-node=a", "-log-level=info", `-hcl=${config.join(" ")}`];
  const oracle = serverOf(new Program([consulPath(), ...args], cleanEnv(), ROOT), http, dns);
  await oracle.program.saw(/Synced node info/);
  await until(async () => (await oracle.http.ok("GET health/service/consul")).length > 0);
  return oracle;
}

/** Starts `skein consul`. The default node name is `a`. */
export async function startConsul(
  endpoints: readonly string[],
  ...flags: string[]
): Promise<ConsulServer> {
  const [[http], dns] = [await freePorts(1), await unreservedPort()];
  const addresses = [`--http-addr=127.0.0.1:${http}`, `--dns-addr=127.0.0.1:${dns}`];
  const program = spawnServer([
    "consul",
    `--endpoints=${endpoints.join()}`,
    "--node=a",
    ...addresses,
    ...flags,
  ]);
  await program.saw(/serving the Consul API/);
  return serverOf(program, http, dns);
}
