// `skein grpc-proxy start`: puts the server's gRPC front end before the proxy's handlers.

import { hostname } from "node:os";
import { trimAscii } from "../../base/text.ts";
import { nodePlatform } from "../../client/node-socket.ts";
import type { TlsOptions } from "../../client/platform.ts";
import { ShardRouter } from "../../client/shards/router.ts";
import { TlsConfigError } from "../../client/tls.ts";
import { parseEndpoint } from "../../client/transport/endpoint.ts";
import type { ConnectionListener } from "../../client/transport/events.ts";
import { Pool } from "../../client/transport/pool.ts";
import { ClientPort } from "../../edge/client-port.ts";
import { grpcLimits } from "../../edge/grpc/limits.ts";
import { GrpcServer } from "../../edge/grpc/server.ts";
import { NodeGzip } from "../../platform/node/gzip.ts";
import type { TlsEndpoint, TlsVersion } from "../../platform/tls.ts";
import { Dispatcher } from "../../rpc/dispatcher.ts";
import { memberMetrics } from "../../programs/grpc-proxy/member-metrics.ts";
import { GrpcProxy } from "../../programs/grpc-proxy/proxy.ts";
import { supervise } from "../../programs/grpc-proxy/supervision.ts";
import { LogThrottle } from "../../platform/log-throttle.ts";
import { CODE_NAMES } from "../../wire/grpc/status.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import type { FlagSet } from "../common/flags.ts";
import { logOutages } from "../common/outage.ts";
import type { ProgramCommand } from "./command.ts";
import {
  clientOptions,
  clientTls,
  commonNameOf,
  PING_INTERVAL_MIN_MS,
  refusePlainEndpoints,
} from "./connect.ts";
import { discover } from "./discover.ts";
import { GRPC_PROXY_FLAGS, problemOf } from "./grpc-proxy-flags.ts";
import {
  defended,
  drainOnStop,
  getRoutes,
  healthReply,
  listen,
  listenerTls,
  metricsReply,
  openHttpServer,
  parseAddress,
  serveHttp,
  warnOfIdleTls,
} from "./listen.ts";
import { runUntilSignal, type ProgramContext } from "./run-program.ts";
import type { ExchangeHandler } from "../../edge/http/exchange.ts";

/** The value of --max-concurrent-streams that means "no limit". */
const STREAMS_UNLIMITED = 4_294_967_295;
/** An overloaded member can change between slow and responsive several times in a second. */
const SLOW_LOG_PERIOD_MS = 10_000;

/** `skein grpc-proxy`. */
export const COMMAND: ProgramCommand = {
  name: "grpc-proxy",
  summary: "Serve a cluster's API, with merged watches and a cache.",
  sharedFlags: GRPC_PROXY_FLAGS,
  children: [
    {
      name: "start",
      summary: "Start the proxy. --user only registers it and looks up members and shards.",
      argCount: 0,
      run: ({ flags }) => runUntilSignal(flags, (context) => start(context, flags)),
    },
  ],
};

async function start(context: ProgramContext, flags: FlagSet): Promise<void> {
  const problem = problemOf(flags);
  if (problem !== null) throw new ToolError(Exit.error, problem);
  const { platform, signal } = context;
  const { logger } = platform;
  const { pool, tls, useEndpoints } = await openPool(context, flags);
  const dispatcher = new Dispatcher(platform);
  const name = hostname();
  const url = flags.text("advertise-client-url");
  const prefix = flags.text("resolver-prefix");
  const proxy = new GrpcProxy(platform, dispatcher, {
    pool,
    namespace: flags.text("namespace"),
    maxSendBytes: Number(flags.number("max-send-bytes")),
    watchesMax: Number(flags.number("max-watches")),
    cacheEntriesMax: Number(flags.number("cache-entries")),
    cacheStalenessMaxMs: flags.durationMs("cache-max-staleness"),
    ordersReads: flags.flag("experimental-serializable-ordering"),
    advertised: url === "" ? null : { name, url },
    resolverPrefix: prefix,
    login: clientOptions(flags).auth,
  });
  dispatcher.attach(proxy);
  if (flags.flag("shard-routing")) {
    const ask = proxy.own.routes.bind(proxy.own);
    pool.router = new ShardRouter({ clock: platform.clock, pool, ask });
  }
  if (flags.flag("experimental-enable-grpc-logging")) {
    dispatcher.intercept({
      ended({ method, caller }, code, error) {
        const fields = { method: method.path, remote: caller.address, code: CODE_NAMES[code] };
        logger.log("info", "finished call", { ...fields, error: error || undefined });
      },
    });
  }
  const routes = getRoutes({
    "/metrics": () => memberMetrics(pool.pick()?.endpoint, tls),
    "/health": () => healthReply(() => proxy.own.health()),
    "/proxy/metrics": () => metricsReply(context),
    "/proxy/health": () => healthReply(() => proxy.own.health()),
  });
  const address = await serve(context, flags, { dispatcher, proxy, routes });
  const syncMs = flags.durationMs("endpoints-auto-sync-interval");
  if (syncMs > 0) void proxy.own.followMembers(syncMs, useEndpoints, signal);
  if (prefix !== "") {
    const ttlSeconds = Number(flags.number("resolver-ttl"));
    const registered = proxy.own.register({ prefix, ttlSeconds, name, address: url }, signal);
    context.onStop(() => registered);
  }
  logger.log("info", "started gRPC proxy", { address });
  await context.serve();
}

/** Connects to the cluster. `useEndpoints` replaces the endpoints. */
async function openPool(
  context: ProgramContext,
  flags: FlagSet,
): Promise<{ pool: Pool; tls: TlsOptions; useEndpoints: (urls: readonly string[]) => void }> {
  const { logger } = context.platform;
  const given = clientTls(flags).tls;
  const parse = (text: string) => {
    if (given !== undefined) refusePlainEndpoints([text]);
    return parseEndpoint(trimAscii(text), given !== undefined);
  };
  try {
    refuseCommonName(given ?? {});
    const found = await discover(context, flags, given ?? {});
    const discovered = found.map(({ scheme, host, port }) => `${scheme}://${host}:${port}`);
    let urls = found.length > 0 ? discovered : flags.list("endpoints");
    if (urls.length === 0) throw new RangeError("no endpoints found");
    const isVerified = found.length > 0 && !flags.flag("insecure-discovery");
    const tls = { ...given, ...(isVerified ? { serverName: flags.text("discovery-srv") } : {}) };
    // etcd's proxy has names and defaults of its own for these two flags.
    const durationMs = (name: string): number =>
      flags.durationMs(
        flags.changed(name) && !flags.changed(`dial-${name}`) ? name : `dial-${name}`,
      );
    const pingMs = durationMs("keepalive-time");
    const keepalive = {
      timeMs: Math.max(pingMs, PING_INTERVAL_MIN_MS),
      timeoutMs: durationMs("keepalive-timeout"),
      withoutStream: flags.flag("permit-without-stream"),
    };
    const limitsSilence = keepalive.timeoutMs > 0;
    const pool = new Pool({
      platform: nodePlatform(),
      endpoints: urls.map(parse),
      tls,
      keepalive: pingMs > 0 && limitsSilence ? keepalive : null,
      connectTimeoutMs: flags.durationMs("dial-timeout"),
      trustsPeer: true,
      maxReceiveBytes: Number(flags.number("max-recv-bytes")),
      onEvent: slowMemberLog(context),
    });
    supervise(pool, context.platform.clock, limitsSilence);
    context.onStop(() => pool.close());
    context.onStop(logOutages(pool, (...line) => logger.log(...line)));
    const useEndpoints = (listed: readonly string[]): void => {
      const sorted = [...new Set(listed)].sort();
      if (sorted.join() === urls.join()) return;
      pool.setEndpoints(sorted.map(parse));
      urls = sorted;
      logger.log("info", "updated the endpoints", { endpoints: urls });
    };
    return { pool, tls, useEndpoints };
  } catch (error) {
    if (!(error instanceof RangeError || error instanceof TlsConfigError)) throw error;
    throw new ToolError(Exit.error, error.message);
  }
}

/** Logs when a member is set aside, and when it is used again. */
function slowMemberLog({ platform: { clock, logger } }: ProgramContext): ConnectionListener {
  const throttle = new LogThrottle(SLOW_LOG_PERIOD_MS);
  return ({ type, endpoint }) => {
    if (type !== "slow" && type !== "recovered") return;
    const omitted = throttle.admit(clock.monotonicMs(), type, endpoint);
    if (omitted === null) return;
    const fields = { endpoint, ...omitted };
    if (type === "recovered") logger.log("info", "a member answers in time again", fields);
    else logger.log("warn", "a member does not answer in time, so the proxy avoids it", fields);
  };
}

/** A cluster could take the name in the proxy's certificate for the user of every client. */
function refuseCommonName(tls: TlsOptions): void {
  const name = commonNameOf(tls);
  if (name === undefined) return;
  const remedy = "Use a certificate without one, or all clients would act as that user.";
  throw new TlsConfigError(`cert has non empty Common Name (${name}): ${tls.certFile}. ${remedy}`);
}

/** Opens the listeners. Resolves with the address of the one for clients. */
async function serve(
  context: ProgramContext,
  flags: FlagSet,
  {
    dispatcher,
    proxy,
    routes,
  }: { dispatcher: Dispatcher; proxy: GrpcProxy; routes: ExchangeHandler },
): Promise<string> {
  const { platform } = context;
  const tls = await openListenerTls(context, flags);
  const plain = defended(context, flags.flag("enable-pprof") ? await withProfiles(routes) : routes);
  const streams = Number(flags.number("max-concurrent-streams"));
  const limits = grpcLimits({
    maxRequestBytes: Number(flags.number("max-send-bytes")),
    maxConcurrentStreams: streams >= STREAMS_UNLIMITED ? undefined : streams,
    pingMinIntervalMs: flags.durationMs("grpc-keepalive-min-time"),
    pingAfterMs: flags.durationMs("grpc-keepalive-interval"),
    pingTimeoutMs: flags.durationMs("grpc-keepalive-timeout"),
  });
  const grpc = new GrpcServer({ ...platform, dispatcher, plain, limits, gzip: new NodeGzip() });
  grpc.counters.register(platform.metrics);
  const http = openHttpServer(context);
  drainOnStop(context, {
    shutdown(drained) {
      grpc.shutdown(drained);
      proxy.endLongLivedCalls();
    },
    close: () => grpc.close(),
  });
  const port = new ClientPort({
    memory: platform.memory,
    clock: platform.clock,
    http2: (socket) => grpc.accept(socket),
    http1: (socket) => http.accept(socket, plain),
  });
  const options = { tls, offersHttp2: true };
  const address = await listen(context, flags.text("listen-addr"), (s) => port.accept(s), options);
  platform.logger.log("info", "listening for gRPC proxy client requests", { address });
  const metricsAddress = flags.text("metrics-addr");
  // As in etcd, the scheme turns TLS off for the metrics, which contain no keys.
  const metricsTls = /^(http|unix):/.test(metricsAddress) ? undefined : tls;
  if (metricsAddress !== "") await serveHttp(context, metricsAddress, routes, metricsTls);
  return address;
}

function openListenerTls(
  context: ProgramContext,
  flags: FlagSet,
): Promise<TlsEndpoint | undefined> {
  const versions = {
    minVersion: (flags.text("tls-min-version") || "TLS1.2") as TlsVersion,
    maxVersion: (flags.text("tls-max-version") || "TLS1.3") as TlsVersion,
    cipherSuites: flags.list("listen-cipher-suites"),
  };
  const hasFiles = ["cert-file", "key-file", "trusted-ca-file"].some((name) => flags.text(name));
  if (hasFiles) warnOfIdleTls(context, flags, ["auto-tls"], "Omit it, or the certificate files.");
  else if (!flags.flag("auto-tls")) {
    const names = ["tls-min-version", "tls-max-version", "listen-cipher-suites"];
    warnOfIdleTls(context, flags, names, "Set --cert-file and --key-file, or --auto-tls.");
  }
  if (hasFiles || !flags.flag("auto-tls")) return listenerTls(context, flags, versions);
  const { address } = parseAddress(flags.text("listen-addr"));
  const hosts = address.kind === "tcp" && address.host !== "" ? [address.host] : [];
  const selfSigned = { hosts, validityYears: Number(flags.number("self-signed-cert-validity")) };
  const dir = `${flags.text("data-dir")}/fixtures/proxy`;
  const files = { certFile: `${dir}/cert.pem`, keyFile: `${dir}/key.pem` };
  return listenerTls(context, flags, { ...versions, ...files, selfSigned });
}

async function withProfiles(routes: ExchangeHandler): Promise<ExchangeHandler> {
  const { Profiler } = await import("../../platform/node/diagnostics/profiler.ts");
  const profiler = new Profiler();
  await profiler.start();
  return (exchange) => {
    const {
      request: { target },
      signal,
    } = exchange;
    return target.startsWith("/debug/pprof/") ? profiler.answer(target, signal) : routes(exchange);
  };
}
