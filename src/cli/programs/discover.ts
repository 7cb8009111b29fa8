// Finds a cluster's endpoints in DNS SRV records, as etcd's proxies do.

import { nodePlatform } from "../../client/node-socket.ts";
import type { TlsOptions } from "../../client/platform.ts";
import { type DiscoveredEndpoint, lookupClientEndpoints } from "../../platform/resolver.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import type { FlagSet, FlagSpec } from "../common/flags.ts";
import { flag } from "./command.ts";
import type { ProgramContext } from "./run-program.ts";

/** How long an endpoint has for its TLS handshake, as in etcd. */
const HANDSHAKE_MS = 5000;

/** The flags that `discover` reads. */
export const DISCOVERY_FLAGS: readonly FlagSpec[] = [
  flag("discovery-srv", "string", "", "domain whose SRV records name the endpoints"),
  flag("discovery-srv-name", "string", "", "service name to ask for in that domain"),
  flag("insecure-discovery", "bool", "false", "accept endpoints without the domain's certificate"),
];

/**
 * The endpoints that DNS names; none without `--discovery-srv`. Unless `--insecure-discovery` is
 * set, each must show a certificate for the domain. @throws ToolError if there are no records.
 */
export async function discover(
  { platform }: ProgramContext,
  flags: FlagSet,
  tls: TlsOptions,
): Promise<DiscoveredEndpoint[]> {
  const domain = flags.text("discovery-srv");
  if (domain === "") return [];
  const suffix = flags.text("discovery-srv-name");
  const records = await lookupClientEndpoints(platform.resolver, domain, suffix);
  if (records instanceof Error) throw new ToolError(Exit.error, records.message);
  const found = records.map((record) => ({ ...record, host: `${record.host}.` }));
  if (flags.flag("insecure-discovery")) return found;
  const strict = { ...tls, serverName: domain, insecureSkipVerify: false };
  const problems = await Promise.all(found.map((endpoint) => problemOf(endpoint, strict)));
  return found.filter(({ scheme, host, port }, at) => {
    const error = problems[at]!;
    if (error === null) return true;
    const endpoint = `${scheme}://${host}:${port}`;
    platform.logger.log("warn", "ignoring a discovered endpoint", { endpoint, error });
    return false;
  });
}

function problemOf(
  { scheme, host, port }: DiscoveredEndpoint,
  tls: TlsOptions,
): Promise<string | null> {
  if (scheme === "http") return Promise.resolve("it is insecure; see --insecure-discovery");
  return new Promise((resolve) => {
    const end = (problem: string | null): void => {
      resolve(problem);
      clearTimeout(timer);
      socket.destroy();
    };
    const timer = setTimeout(end, HANDSHAKE_MS, "no TLS handshake in time");
    const handler = { onOpen: () => end(null), onClose: end, onData() {}, onDrain() {} };
    const socket = nodePlatform().connect({ kind: "tcp", host, port }, tls, handler);
  });
}
