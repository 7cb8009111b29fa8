// `skein gateway start`, with the flags of `etcd gateway start`.

import { trimAscii } from "../../base/text.ts";
import { addressOf, isLoopback, isUnspecified } from "../../base/address.ts";
import { canonicalIp } from "../../base/ip.ts";
import type { ServiceRecord } from "../../platform/resolver.ts";
import { TcpProxy } from "../../programs/tcp-proxy/tcp-proxy.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { type FlagSet, UsageError } from "../common/flags.ts";
import { flag, type ProgramCommand } from "./command.ts";
import { discover, DISCOVERY_FLAGS } from "./discover.ts";
import {
  CORS_FLAG,
  drainOnStop,
  listen,
  METRICS_FLAG,
  parseAddress,
  serveMetrics,
  warnOfIdleTls,
} from "./listen.ts";
import { PROCESS_FLAGS, runUntilSignal, type ProgramContext } from "./run-program.ts";

/** `skein gateway`. */
export const COMMAND: ProgramCommand = {
  name: "gateway",
  summary: "Forward TCP connections to the members of a cluster.",
  // As in etcd, flags may also come before `start`.
  sharedFlags: [
    flag("listen-addr", "string", "127.0.0.1:23790", "address to accept connections on"),
    flag("endpoints", "strings", "127.0.0.1:2379", "comma-separated endpoints of the cluster"),
    flag("retry-delay", "duration", "1m", "time between probes of an endpoint that is down"),
    flag("trusted-ca-file", "string", "", "file with the CAs that verify discovered endpoints"),
    ...DISCOVERY_FLAGS,
    CORS_FLAG,
    METRICS_FLAG,
    ...PROCESS_FLAGS,
  ],
  children: [
    {
      name: "start",
      summary: "Start the gateway.",
      argCount: 0,
      run: ({ flags }) => runUntilSignal(flags, (context) => start(context, flags)),
    },
  ],
};

async function start(context: ProgramContext, flags: FlagSet): Promise<void> {
  const retryDelayMs = flags.durationMs("retry-delay");
  if (retryDelayMs <= 0) throw new UsageError("--retry-delay must be positive");
  const caFile = flags.text("trusted-ca-file");
  if (flags.text("discovery-srv") === "" || flags.flag("insecure-discovery")) {
    const remedy =
      "It only verifies the endpoints of --discovery-srv; the gateway does not end TLS.";
    warnOfIdleTls(context, flags, ["trusted-ca-file"], remedy);
  }
  const discovered = await discover(context, flags, caFile === "" ? {} : { caFile });
  const endpoints = discovered.length > 0 ? discovered : flags.list("endpoints").map(parseEndpoint);
  if (endpoints.length === 0) throw new ToolError(Exit.error, "no endpoints found");
  await refuseLoop(context, flags.text("listen-addr"), endpoints);
  const proxy = new TcpProxy(context.platform, endpoints, retryDelayMs, context.pages);
  drainOnStop(context, proxy);
  const address = await listen(context, flags.text("listen-addr"), (each) => proxy.accept(each));
  await serveMetrics(context, flags, async () =>
    (await proxy.canConnect()) ? null : "no endpoint accepts connections",
  );
  context.platform.logger.log("info", "ready to proxy client requests", {
    address,
    endpoints: endpoints.map(({ host, port }) => `${host}:${port}`),
  });
  await context.serve();
}

function parseEndpoint(text: string): ServiceRecord {
  const address = addressOf(`http://${trimAscii(text).replace(/^https?:\/\/|\/$/g, "")}`);
  if (address?.kind === "tcp" && address.port !== 0) return address;
  throw new ToolError(Exit.error, `error parsing endpoint "${text}": expected host:port`);
}

/** A gateway that is its own endpoint would connect to itself until it has no descriptors left. */
async function refuseLoop(
  { platform }: ProgramContext,
  listenAddress: string,
  endpoints: readonly ServiceRecord[],
): Promise<void> {
  const { address } = parseAddress(listenAddress);
  if (address.kind !== "tcp") return;
  const ipOf = (host: string): Promise<string | null> =>
    new Promise((resolve) => {
      platform.resolver.lookupHost(host, (ip) => {
        resolve(ip instanceof Error ? null : canonicalIp(ip));
      });
    });
  const ownIp = await ipOf(address.host);
  for (const { host, port } of endpoints.filter((each) => each.port === address.port)) {
    const ip = await ipOf(host);
    if (ip === null) continue;
    const isLocal = isLoopback({ address: { kind: "tcp", host: ip, port } });
    if (ip !== ownIp && !(isUnspecified({ address }) && isLocal)) continue;
    const endpoint = `SRV or endpoint (${host}:${port}->${ip}:${port})`;
    const message = `${endpoint} should not resolve to the gateway listen addr (${listenAddress})`;
    throw new ToolError(Exit.error, message);
  }
}
