// `skein consul`: Consul's HTTP API and DNS in front of any cluster that has the v3 API.

import { hostname, networkInterfaces } from "node:os";
import { isLoopback } from "../../base/address.ts";
import { splitHostPort } from "../../base/go-url.ts";
import { toByteString } from "../../base/text.ts";
import type { ExchangeHandler } from "../../edge/http/exchange.ts";
import { resolvePath } from "../../platform/node/disk/resolve-path.ts";
import { DiskError, syncParentIfAllowed } from "../../platform/disk.ts";
import { ConsulAgent } from "../../programs/consul/consul.ts";
import type { DnsResponder, DnsSettings } from "../../programs/consul/dns/responder.ts";
import { serveUdp, tcpAcceptor } from "../../programs/consul/dns/server.ts";
import { isDnsName } from "../../programs/consul/dns/zone.ts";
import { REGISTRY_NODE } from "../../programs/consul/model/registry.ts";
import type { AgentRecord } from "../../programs/consul/store/records.ts";
import type { Prefixes } from "../../programs/consul/store/tables.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { type FlagSet, UsageError } from "../common/flags.ts";
import { CLIENT_FLAGS } from "./client-flags.ts";
import { flag, type ProgramCommand } from "./command.ts";
import { readPassword } from "../common/credentials.ts";
import { clientOptions, connect } from "./connect.ts";
import {
  CORS_FLAG,
  getRoutes,
  healthReply,
  listen,
  LISTENER_TLS_FLAGS,
  listenerTls,
} from "./listen.ts";
import { METRICS_FLAG, metricsReply, serveHttp, serveMetrics } from "./listen.ts";
import { PROCESS_FLAGS, type ProgramContext, runUntilSignal } from "./run-program.ts";

const HTTP_PORT = "8500";
/** The state is confirmed once a second, so a lower limit would make a healthy agent fail. */
const DNS_STALE_MS_MIN = 2000;

/** The subcommand. */
export const COMMAND: ProgramCommand = {
  name: "consul",
  summary: "Serves Consul's HTTP API and DNS, and stores keys and services in a cluster.",
  flags: [
    flag("http-addr", "string", `127.0.0.1:${HTTP_PORT}`, "address of the HTTP API"),
    flag("dns-addr", "string", "127.0.0.1:8600", "address of DNS, UDP and TCP; empty: no DNS"),
    flag("node", "string", "", "unique node name; default: host name, and the port unless 8500"),
    flag("node-meta", "strings", "", "metadata of the node, as key:value"),
    flag("advertise-addr", "string", "", "IP address of the node; default: that of --http-addr"),
    flag("data-dir", "string", "", "directory in which the agent keeps its instances and checks"),
    flag("config-dir", "strings", "", "directory with definitions of services and checks in JSON"),
    flag("leave-on-terminate", "bool", "false", "remove the node at SIGTERM; needs --data-dir"),
    flag("check-update-interval", "duration", "5m", "delay of a check's new output in the catalog"),
    flag("default-user", "string", "", "name[:password] of the user for callers without a token"),
    flag("default-password-file", "string", "", "file with the password of --default-user"),
    flag("datacenter", "string", "dc1", "name of the only data centre"),
    flag("prefix", "string", "consul/", "prefix of all keys in the cluster"),
    flag("registry-prefix", "string", "services/", "the client library's registry; empty: none"),
    flag("domain", "string", "consul", "DNS domain"),
    flag("dns-user", "string", "", "name[:password] of the user for DNS; default: --default-user"),
    flag("dns-password-file", "string", "", "file with the password of --dns-user"),
    flag("dns-max-stale", "duration", "0s", "how long DNS answers without a quorum; 0: forever"),
    flag("dns-enable-truncate", "bool", "false", "mark a UDP answer that leaves out instances"),
    CORS_FLAG,
    ...CLIENT_FLAGS,
    ...LISTENER_TLS_FLAGS,
    METRICS_FLAG,
    ...PROCESS_FLAGS,
  ],
  argCount: 0,
  run: ({ flags }) => runUntilSignal(flags, (context) => serveConsul(context, flags)),
};

async function serveConsul(context: ProgramContext, flags: FlagSet): Promise<void> {
  const { platform } = context;
  const prefixes = prefixesOf(flags);
  const dns = dnsSettingsOf(flags);
  const datacenter = datacenterOf(flags);
  const { auth, ...connection } = clientOptions(flags);
  const client = connect(context, auth === undefined ? connection : { ...connection, auth });
  const callers = connect(context, connection);
  const local = {
    dataDir: lockDataDir(context, flags),
    configDirs: flags.list("config-dir"),
    outputDelayMs: flags.durationMs("check-update-interval"),
    wallMs: () => platform.clock.wallMs(),
  };
  // The agent needs the bound address, so the first requests wait for it.
  const started = Promise.withResolvers<ConsulAgent>();
  const left = Promise.withResolvers<void>();
  if (local.configDirs.length > 0) reloadOnHangUp(context, started.promise);
  // The steps run in reverse order, so the agent stops after its last request.
  let stop = async (): Promise<void> => {};
  context.onStop(() => stop());
  const address = await serveApi(context, flags, started.promise);
  const self = selfOf(flags, address);
  const agent = new ConsulAgent({
    platform,
    client,
    callers,
    prefixes,
    datacenter,
    self,
    nodeMeta: Object.fromEntries(
      flags.list("node-meta").map((each) => /^([^:]*):?(.*)$/s.exec(each)!.slice(1)),
    ),
    local,
    defaultLogin: loginOf(flags, "default"),
    onLeft: left.resolve,
    dns,
    nowMs: () => platform.clock.monotonicMs(),
    stopping: context.signal,
  });
  await agent.local.open().catch((error: Error) => {
    throw new ToolError(Exit.error, `cannot read --data-dir or --config-dir: ${error.message}`);
  });
  const dnsAddress = agent.dns ? await serveDns(context, flags.text("dns-addr"), agent.dns) : "";
  stop = () => agent.stop(flags.flag("leave-on-terminate") ? "leave" : "stop");
  await agent.start();
  started.resolve(agent);
  platform.logger.log("info", "serving the Consul API", {
    address,
    dns: dnsAddress,
    node: self.Node,
  });
  const logLeft = (): void => platform.logger.log("info", "the node has left; shutting down");
  await Promise.race([context.serve(), left.promise.then(logLeft)]);
}

/** Opens the HTTP listeners, and returns the bound address of the API. */
async function serveApi(
  context: ProgramContext,
  flags: FlagSet,
  agent: Promise<ConsulAgent>,
): Promise<string> {
  const health = () => agent.then((each) => each.problem() ?? each.dns?.problem ?? null);
  const readiness = () => agent.then((each) => each.unreadiness());
  const others = getRoutes({
    "/health": () => healthReply(health),
    "/readyz": () => healthReply(readiness),
    "/metrics": () => metricsReply(context),
  });
  const handler: ExchangeHandler = async (exchange) =>
    exchange.request.target.startsWith("/v1/")
      ? (await agent).api.handle(exchange)
      : others(exchange);
  await serveMetrics(context, flags, health, readiness);
  return serveHttp(context, flags.text("http-addr"), handler, await listenerTls(context, flags));
}

function reloadOnHangUp(
  { platform: { logger } }: ProgramContext,
  agent: Promise<ConsulAgent>,
): void {
  process.on("SIGHUP", () => {
    agent
      .then(({ local }) => local.reload())
      .then(
        () => logger.log("info", "reloaded --config-dir"),
        ({ message }: Error) =>
          logger.log("error", "cannot reload --config-dir, so nothing has changed", {
            error: message,
          }),
      );
  });
}

/** Creates `--data-dir`, and locks it until the process ends. Returns "" if it is not set. */
function lockDataDir({ platform: { disk } }: ProgramContext, flags: FlagSet): string {
  const given = flags.text("data-dir");
  if (given === "" && flags.flag("leave-on-terminate")) {
    throw new UsageError(
      "--leave-on-terminate needs --data-dir, or a restart would lose all instances",
    );
  }
  if (given === "") return given;
  const dir = resolvePath(given);
  try {
    disk.mkdirSync(dir);
    syncParentIfAllowed(disk, dir);
    if (disk.tryLockSync(disk.openSync(`${dir}/lock`, { write: true, create: true }))) return dir;
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    throw new ToolError(Exit.error, `cannot use --data-dir: ${error.message}`);
  }
  throw new ToolError(Exit.error, `another agent uses ${dir}; give each agent its own --data-dir`);
}

function datacenterOf(flags: FlagSet): string {
  const datacenter = flags.text("datacenter").toLowerCase();
  if (/^[\w-]{1,63}$/.test(datacenter)) return datacenter;
  throw new UsageError("--datacenter may have letters, digits, - and _");
}

/** `name:password` from the flags `--KIND-user` and `--KIND-password-file`. */
function loginOf(flags: FlagSet, kind: "dns" | "default"): string | undefined {
  const user = flags.text(`${kind}-user`);
  const file = flags.text(`${kind}-password-file`);
  const login = file === "" ? user : `${user}:${readPassword(file, `--${kind}-password-file`)}`;
  if (login === "" || /^[^:]+:/.test(login)) return login || undefined;
  throw new UsageError(
    `--${kind}-user must be name:password, or a name with --${kind}-password-file`,
  );
}

function prefixesOf(flags: FlagSet): Prefixes {
  const [own, registry] = ["prefix", "registry-prefix"].map((name) =>
    toByteString(flags.text(name)).replace(/[^/]$/, "$&/"),
  );
  if (own === "") throw new UsageError("--prefix must not be empty");
  if (registry !== "" && (own.startsWith(registry) || registry.startsWith(own))) {
    throw new UsageError("--prefix and --registry-prefix must not contain each other");
  }
  return { own, registry };
}

function dnsSettingsOf(flags: FlagSet): DnsSettings | null {
  if (flags.text("dns-addr") === "") return null;
  const domain = flags.text("domain").toLowerCase().replace(/\.$/, "");
  const staleMsMax = flags.durationMs("dns-max-stale") || Infinity;
  if (!isDnsName(domain)) throw new UsageError("--domain must be a DNS name");
  if (staleMsMax < DNS_STALE_MS_MIN)
    throw new UsageError("--dns-max-stale must be 0, or at least 2s");
  const login = loginOf(flags, "dns") ?? loginOf(flags, "default");
  return { domain, login, staleMsMax, marksTruncation: flags.flag("dns-enable-truncate") };
}

/** The first IPv4 address of this host that is not a loopback address. */
function externalAddress(): string | undefined {
  try {
    return Object.values(networkInterfaces())
      .flat()
      .find((each) => !each!.internal && each!.family === "IPv4")?.address;
  } catch {
    // A sandbox may refuse to list the interfaces.
    return undefined;
  }
}

/** `bound` is the address of the HTTP listener, or the path of its unix socket. */
function selfOf(flags: FlagSet, bound: string): AgentRecord {
  const [host, port] = splitHostPort(bound) ?? ["127.0.0.1", HTTP_PORT];
  const external = externalAddress();
  const Address =
    flags.text("advertise-addr") ||
    (["", "0.0.0.0", "::"].includes(host) ? (external ?? "127.0.0.1") : host);
  const Node = flags.text("node") || (port === HTTP_PORT ? hostname() : `${hostname()}-${port}`);
  if (Node.toLowerCase() === REGISTRY_NODE)
    throw new UsageError(`--node: ${REGISTRY_NODE} is reserved`);
  // Clones of a host have one name, and each has its own loopback listener.
  const isLocal = isLoopback({ address: { kind: "tcp", host: Address, port: 0 } });
  const hostAddress = isLocal ? (external ?? Address) : Address;
  return {
    Node,
    Address,
    Port: Number(port),
    Process: `${bound} on ${hostname()} (${hostAddress})`,
    IsStopped: false,
  };
}

/** Returns the bound address, which is the same for TCP and UDP. */
async function serveDns(
  context: ProgramContext,
  address: string,
  dns: DnsResponder,
): Promise<string> {
  const respond = dns.respond.bind(dns);
  const bound = await listen(context, address, tcpAcceptor(context.platform, respond));
  const [host, port] = splitHostPort(bound) ?? [];
  if (host === undefined) throw new UsageError("--dns-addr must be host:port");
  const close = await serveUdp(context.platform, host || "0.0.0.0", Number(port), respond).catch(
    (error: Error) => {
      throw new ToolError(Exit.error, `cannot listen on ${address} for UDP: ${error.message}`);
    },
  );
  context.onStop(close);
  return bound;
}
