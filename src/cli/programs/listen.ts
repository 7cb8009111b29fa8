// The listeners of a tool: plain or TLS sockets, HTTP, and `/metrics` with `/health`.

import { hostOf, joinHostPort, type MemberUrl, parseUrl } from "../../base/address.ts";
import { ClientPort } from "../../edge/client-port.ts";
import { containFaults } from "../../edge/http/faults.ts";
import { Http1Server } from "../../edge/http/http1-server.ts";
import { errorReply, methodNotAllowed, notFound, textReply } from "../../wire/http1/reply.ts";
import { METRICS_CONTENT_TYPE } from "../../edge/http/routes.ts";
import type { HttpHandler, HttpReply, HttpRequest } from "../../platform/http.ts";
import { logRequestFault } from "../../platform/logger.ts";
import type { ByteSocket, Listener } from "../../platform/network.ts";
import { clientHandshakesMax } from "../../platform/sched/resources.ts";
import { type TlsEndpoint, type TlsEndpointOptions, TlsFileError } from "../../platform/tls.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import type { FlagSet, FlagSpec } from "../common/flags.ts";
import { flag } from "./command.ts";
import type { ProgramContext } from "./run-program.ts";
import { type ExchangeHandler, HttpError } from "../../edge/http/exchange.ts";
import { judgePage, originRefused } from "../../edge/http/origin.ts";

/** At shutdown, requests in flight get this long to finish. */
const DRAIN_MS = 2000;

/** The flag that `serveMetrics` reads. */
export const METRICS_FLAG = flag("metrics-addr", "string", "", "address for /metrics and /health");

/** The flag of every tool that serves data; see `ProgramContext.pages`. */
export const CORS_FLAG = flag(
  "cors",
  "strings",
  "",
  "origins of the web pages that may send requests, or *",
);

/** The flags that `listenerTls` reads. */
export const LISTENER_TLS_FLAGS: readonly FlagSpec[] = [
  flag("cert-file", "string", "", "file with the certificate to show to clients; turns TLS on"),
  flag("key-file", "string", "", "file with the key of --cert-file"),
  flag("trusted-ca-file", "string", "", "require client certificates signed by these CAs"),
  flag("client-crl-file", "string", "", "file with the list of revoked client certificates"),
];

/** Resolves with null if the tool is healthy, else with the reason. Must limit its own time. */
export type HealthCheck = () => Promise<string | null> | string | null;

export interface ListenOptions {
  /** Secures the listener. An `http://` or `unix://` URL is then refused. */
  readonly tls?: TlsEndpoint | undefined;
  readonly offersHttp2?: boolean;
}

/**
 * Loads the certificates in `LISTENER_TLS_FLAGS`; undefined if none is set. `overrides` replace
 * the flags and defaults. @throws ToolError
 */
export async function listenerTls(
  context: ProgramContext,
  flags: FlagSet,
  overrides: Partial<TlsEndpointOptions> = {},
): Promise<TlsEndpoint | undefined> {
  const options = {
    role: "client",
    minVersion: "TLS1.2",
    maxVersion: "TLS1.3",
    cipherSuites: [],
    pendingMax: () => clientHandshakesMax(context.platform),
    certFile: flags.text("cert-file"),
    keyFile: flags.text("key-file"),
    trustedCaFile: flags.text("trusted-ca-file"),
    crlFile: flags.text("client-crl-file"),
    ...overrides,
  } as const;
  if (!(options.certFile || options.keyFile || options.trustedCaFile || options.crlFile)) return;
  if (options.crlFile && !options.trustedCaFile) {
    throw new ToolError(Exit.error, "--client-crl-file needs --trusted-ca-file");
  }
  if (!options.certFile || !options.keyFile) {
    throw new ToolError(Exit.error, "TLS for clients needs both --cert-file and --key-file");
  }
  const { reachedAt } = context.platform.memory.limitLog;
  const endpoint = await context.platform.openTls!(options, reachedAt).catch((error: unknown) => {
    if (!(error instanceof TlsFileError)) throw error;
    throw new ToolError(Exit.error, `${error.message}. ${error.remedy}`);
  });
  context.onStop(() => endpoint.close());
  return endpoint;
}

/** Logs each of these TLS flags that is set, because it has no effect. */
export function warnOfIdleTls(
  { platform }: ProgramContext,
  flags: FlagSet,
  names: readonly string[],
  remedy: string,
): void {
  for (const name of names.filter((each) => flags.changed(each))) {
    platform.logger.log("warn", "a TLS flag has no effect", { flag: `--${name}`, remedy });
  }
}

/** Parses `host:port`, `:port` or a URL. @throws ToolError */
export function parseAddress(text: string, isSecureByDefault = false): MemberUrl {
  const scheme = /^(\w+:\/\/|unixs?:)/.test(text) ? "" : isSecureByDefault ? "https://" : "http://";
  const parsed = parseUrl(scheme + text);
  if ("error" in parsed) throw new ToolError(Exit.error, `cannot parse "${text}": ${parsed.error}`);
  return parsed.value;
}

/**
 * Accepts connections at `address` (see `parseAddress`) until shutdown. Resolves with the address
 * as bound, `host:port` or a path. @throws ToolError
 */
export async function listen(
  context: ProgramContext,
  address: string,
  accept: (socket: ByteSocket) => void,
  { tls, offersHttp2 = false }: ListenOptions = {},
): Promise<string> {
  const url = parseAddress(address, tls !== undefined);
  const isSecure = url.scheme === "https" || url.scheme === "unixs";
  if (isSecure && tls === undefined) {
    throw new ToolError(Exit.error, `${address} needs a certificate and its key`);
  }
  if (!isSecure && tls !== undefined) {
    const remedy = "Use https or unixs, or remove the TLS flags.";
    throw new ToolError(Exit.error, `TLS settings do not apply to ${url.text}. ${remedy}`);
  }
  const secure = (socket: ByteSocket): void => tls!.accept(socket, { offersHttp2 }, accept);
  const { network, clientNetwork = network } = context.platform;
  const listener = await new Promise<Listener | Error>((resolve) => {
    clientNetwork.listen(url.address, isSecure ? secure : accept, resolve);
  });
  if (listener instanceof Error) {
    throw new ToolError(Exit.error, `cannot listen on ${address}: ${listener.message}`);
  }
  context.onStop(() => listener.close());
  const bound = listener.address;
  return bound.kind === "unix" ? bound.path : joinHostPort(bound.host, bound.port);
}

/** Makes the shutdown wait for the requests of `server`, for a limited time. */
export function drainOnStop(
  context: ProgramContext,
  server: { shutdown(drained: () => void): void; close(): void },
): void {
  context.onStop(async () => {
    await new Promise<void>((resolve) => {
      context.platform.clock.startTimer(DRAIN_MS, resolve);
      server.shutdown(resolve);
    });
    server.close();
  });
}

/** An HTTP/1.1 server that shares its memory fairly with the others, and is drained at shutdown. */
export function openHttpServer(context: ProgramContext): Http1Server {
  const server = new Http1Server(context.platform, context.httpConnections);
  drainOnStop(context, server);
  return server;
}

/** The response for a web page that may not use the tool; null for all other requests. */
function pageRefusal({ pages }: ProgramContext, request: HttpRequest): HttpReply | null {
  // A tool does not know whether the cluster has authentication, so it assumes none.
  const verdict = judgePage(request, pages, () => false);
  return verdict === "refused" ? originRefused(request, "proxy") : null;
}

/** Puts `handler` behind the defences of all listeners. */
export function defended(context: ProgramContext, handler: ExchangeHandler): HttpHandler {
  const checked: ExchangeHandler = (exchange) =>
    pageRefusal(context, exchange.request) ?? handler(exchange);
  return (request, response) => context.exchanges.serve(checked, request, response);
}

/** Like `listen`, and serves HTTP/1.1 there. */
export function serveHttp(
  context: ProgramContext,
  address: string,
  handler: ExchangeHandler,
  tls?: TlsEndpoint,
): Promise<string> {
  return listenHttp(context, address, defended(context, handler), tls);
}

/** Like `serveHttp`, for a handler that bounds its memory and work, as the JSON gateway does. */
export function serveStreamingHttp(
  context: ProgramContext,
  address: string,
  handler: HttpHandler,
): Promise<string> {
  const checked: HttpHandler = (request, response) => {
    const refusal = pageRefusal(context, request);
    if (refusal === null) return handler(request, response);
    response.send(refusal);
    return null;
  };
  const onFault = (error: unknown): void => logRequestFault(context.platform.logger, error);
  return listenHttp(context, address, containFaults(checked, onFault));
}

function listenHttp(
  context: ProgramContext,
  address: string,
  guarded: HttpHandler,
  tls?: TlsEndpoint,
): Promise<string> {
  const server = openHttpServer(context);
  const port = new ClientPort({
    memory: context.platform.memory,
    clock: context.platform.clock,
    http2: () => null,
    http1: (socket) => server.accept(socket, guarded),
  });
  return listen(context, address, (socket) => port.accept(socket), { tls });
}

/** The metrics of the process, in Prometheus' text format. */
export function metricsReply({ platform }: ProgramContext): HttpReply {
  const headers = [["Content-Type", METRICS_CONTENT_TYPE]] as const;
  return { status: 200, headers, body: platform.metrics.expose() };
}

/** The answer of `/health`, in etcd's format. */
export async function healthReply(check: HealthCheck): Promise<HttpReply> {
  const reason = await check();
  if (reason === null) return textReply('{"health":"true","reason":""}');
  return errorReply(503, JSON.stringify({ health: "false", reason }));
}

/** Requests of one host that may wait for one path. More would take the memory of real requests. */
const WAITERS_MAX = 256;

/** Answers GET requests for these paths. Concurrent requests share one call of a function. */
export function getRoutes(
  routes: Readonly<Record<`/${string}`, () => HttpReply | Promise<HttpReply>>>,
): ExchangeHandler {
  const byPath = new Map(Object.entries(routes));
  const running = new Map<unknown, { reply: Promise<HttpReply>; waiters: Map<string, number> }>();
  return (exchange) => {
    const route = byPath.get(exchange.request.target.split("?", 1)[0]!);
    if (route === undefined) return notFound();
    if (exchange.request.method !== "GET") return methodNotAllowed();
    const start = async (): Promise<HttpReply> => exchange.step(route);
    const call = running.get(route) ?? {
      reply: start().finally(() => running.delete(route)),
      waiters: new Map<string, number>(),
    };
    running.set(route, call);
    const host = hostOf(exchange.request.remoteAddress);
    const waiters = call.waiters.get(host) ?? 0;
    if (waiters >= WAITERS_MAX) throw new HttpError(429, "too many requests at once; retry later");
    call.waiters.set(host, waiters + 1);
    return call.reply;
  };
}

/** Serves `/metrics`, `/health` and any `/readyz` at `--metrics-addr`, if set. @throws ToolError */
export async function serveMetrics(
  context: ProgramContext,
  flags: FlagSet,
  check: HealthCheck,
  readiness?: HealthCheck,
): Promise<void> {
  if (flags.text("metrics-addr") === "") return;
  const handler = getRoutes({
    "/metrics": () => metricsReply(context),
    "/health": () => healthReply(check),
    ...(readiness && { "/readyz": () => healthReply(readiness) }),
  });
  const address = await serveHttp(context, flags.text("metrics-addr"), handler);
  context.platform.logger.log("info", "serving metrics and health checks", { address });
}
