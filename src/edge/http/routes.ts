import type {
  HttpHeaders,
  HttpListener,
  HttpReply,
  HttpRequest,
  HttpResponse,
} from "../../platform/http.ts";
import type { Metrics } from "../../platform/metrics.ts";
import { Health } from "./health.ts";
import type { HealthSource, Versions } from "./health-source.ts";
import { hostName } from "../../base/address.ts";
import { judgePage, originRefused, type PagePolicy } from "./origin.ts";
import {
  acceptsGzip,
  errorReply,
  jsonReply,
  methodNotAllowed,
  notFound,
  redirect,
} from "../../wire/http1/reply.ts";
import type { StartGate } from "./start-gate.ts";
import { containFaults } from "./faults.ts";

/** The content type of Prometheus' text format, as its Go client writes it. */
export const METRICS_CONTENT_TYPE =
  "text/plain; version=0.0.4; charset=utf-8; escaping=underscores";

const COMMON_NAME_IGNORED =
  "CommonName of client sending a request against gateway will be ignored and not used as expected";

/** The paths that read or change data, besides those of mounts. */
const API_PATH = /^\/(v[23]|debug)\//;
/** The start of `/package.Service/Method`. */
const GRPC_PATH = /^\/\w+\./;

/** What the routes use of the JSON gateway. */
export interface GatewayRoute {
  isAuthEnabled(): boolean;
  /** See `Gateway.handle`. */
  handle(
    path: string,
    request: HttpRequest,
    response: HttpResponse,
    cors: HttpHeaders,
  ): HttpListener | null;
}

/** A handler for the path `path`, such as `/debug/pprof`, and for all paths below it. */
export interface HttpMount {
  readonly path: string;
  /** Called after the host check. `cors` are the headers that `--cors` gives this request. */
  handle(request: HttpRequest, response: HttpResponse, cors: HttpHeaders): HttpListener | null;
  /** The reply to a request for `/`, if this mount has a page for it. Otherwise null. */
  frontPage?(request: HttpRequest): HttpReply | null;
}

export interface HttpRoutesOptions {
  readonly source: HealthSource;
  readonly versions: () => Versions;
  /** Registers the health counters. */
  readonly metrics: Metrics;
  /**
   * Health checks shared by several listeners. By default they are created here, which is possible
   * only once per metrics registry.
   */
  readonly health?: Health;
  /** All metrics as text. */
  readonly exposeMetrics: () => string;
  /** Compresses a reply with gzip. */
  readonly gzip: (text: string) => Uint8Array;
  /** `--cors`: allowed origins, or `*`; empty if it is not set. See `judgePage`. */
  readonly corsOrigins?: readonly string[];
  /** `--host-whitelist`: allowed host names on connections without TLS; empty, or with `*`: all. */
  readonly hostWhitelist?: readonly string[];
  /** Serve only `/metrics` and health checks, for `--listen-metrics-urls`. */
  readonly metricsOnly?: boolean;
  /** Serves `/v3/`. Absent with `--enable-grpc-gateway=false`. */
  readonly gateway?: GatewayRoute | undefined;
  /** The content of `/debug/vars`. Absent where that path is not served. */
  readonly debugVars?: () => object;
  /** Optional routes, such as `/debug/pprof`. The list may grow later. */
  readonly mounts?: readonly HttpMount[];
  /** Holds `/version`: clients take its answer to mean that the member is ready, as etcd is. */
  readonly startGate?: StartGate;
  /** Gets the exceptions of handlers; see `containFaults`. Without it they are thrown. */
  readonly onFault?: (error: unknown) => void;
  /** Runs the work for any other path. Default: at once. */
  readonly schedule?: (path: string, work: () => void) => void;
}

/** The metrics for all requests that had arrived when the first of them was answered. */
interface Scrape {
  text?: string;
  packed?: Uint8Array;
}

/** Routes HTTP requests by path, after etcd's host and origin checks. Performs no I/O. */
export class HttpRoutes {
  readonly #options: HttpRoutesOptions;
  readonly #health: Health;
  readonly #pages: PagePolicy;
  #nextScrape: Scrape = {};

  constructor(options: HttpRoutesOptions) {
    this.#options = options;
    this.#health = options.health ?? new Health(options.source, options.metrics);
    // `*` is the default of the flag, so it is no consent to pages.
    const hosts = options.hostWhitelist?.filter((host) => host !== "*") ?? [];
    this.#pages = { origins: options.corsOrigins ?? [], hosts };
  }

  /** Answers a request, now or later. */
  readonly handle = containFaults(
    (request, response) => this.#handle(request, response),
    (error) => this.#fault(error),
  );

  #fault(error: unknown): void {
    if (this.#options.onFault === undefined) throw error;
    this.#options.onFault(error);
  }

  #handle(request: HttpRequest, response: HttpResponse): HttpListener | null {
    const { metricsOnly = false, gateway, schedule, startGate } = this.#options;
    const path = request.target.split("?", 1)[0]!.replace(/^\/v3beta\//, "/v3/");
    const cors = metricsOnly ? [] : this.#corsHeaders(request.headers.get("origin") ?? "");
    const filtered = metricsOnly ? null : this.#filter(request, path, cors);
    const mount = this.#options.mounts?.find((each) => `${path}/`.startsWith(`${each.path}/`));
    const hasData = mount !== undefined || API_PATH.test(path) || GRPC_PATH.test(path);
    const verdict = hasData ? judgePage(request, this.#pages, this.#isAuthEnabled) : "trusted";
    // gRPC calls do not pass here, so a page that is refused must fail at their preflight.
    const isGrpcPreflight = request.method === "OPTIONS" && GRPC_PATH.test(path);
    if (verdict === "refused" && (filtered === null || isGrpcPreflight)) {
      response.send(originRefused(request, "member"));
      return null;
    }
    if (filtered !== null) {
      response.send(filtered);
      return null;
    }
    if (gateway !== undefined && path.startsWith("/v3/") && cleanPath(path) === path) {
      const admitted = verdict === "trusted" ? request : withoutCookies(request);
      return gateway.handle(unescapePath(path), admitted, response, cors);
    }
    if (mount !== undefined) return mount.handle(request, response, cors);
    const respond = (reply: HttpReply): void =>
      response.send({ ...reply, headers: [...cors, ...reply.headers] });
    const scrape = this.#nextScrape;
    const route = (): void => {
      try {
        if (path === "/metrics") respond(this.#metrics(request, scrape));
        else this.#route(request, path, respond);
      } catch (error) {
        this.#fault(error);
        response.abort();
      }
    };
    if (path === "/version" && startGate?.isOpen === false) return startGate.hold(route);
    if (schedule === undefined) route();
    else schedule(path, route);
    return null;
  }

  readonly #isAuthEnabled = (): boolean => this.#options.gateway?.isAuthEnabled() === true;

  /** etcd's checks before routing, in its order. Null if the request passes. */
  #filter(request: HttpRequest, path: string, cors: HttpHeaders): HttpReply | null {
    const host = hostName(request.host);
    if (!request.secure && !allows(this.#options.hostWhitelist ?? [], host))
      return misdirected(host);
    const hasCommonName = (request.tlsIdentity ?? "") !== "";
    if (hasCommonName && path.startsWith("/v3/") && this.#options.gateway?.isAuthEnabled()) {
      return errorReply(400, COMMON_NAME_IGNORED);
    }
    return request.method === "OPTIONS" ? { status: 200, headers: cors, body: "" } : null;
  }

  #corsHeaders(origin: string): [string, string][] {
    const { origins } = this.#pages;
    const all = origins.length === 0 || origins.includes("*");
    if (!all && !origins.includes(origin)) return [];
    return [
      ["Access-Control-Allow-Headers", "accept, content-type, authorization"],
      ["Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE"],
      ["Access-Control-Allow-Origin", all ? "*" : origin],
    ];
  }

  #route(request: HttpRequest, path: string, respond: (reply: HttpReply) => void): void {
    const { target } = request;
    const cut = target.indexOf("?");
    const isGatewayRoot = path === "/v3" && this.#options.gateway !== undefined;
    const clean = isGatewayRoot ? "/v3/" : cleanPath(path);
    if (clean !== path) {
      // Parts that are percent-encoded already must not be encoded again.
      const encoded = encodeURI(clean).replaceAll("%25", "%");
      const location = encoded + (cut < 0 ? "" : target.slice(cut));
      return respond(redirect(location, request.method));
    }
    const { debugVars, mounts = [] } = this.#options;
    if (path === "/") {
      return respond(mounts.map((mount) => mount.frontPage?.(request)).find(Boolean) ?? notFound());
    }
    if (path === "/debug/vars" && debugVars !== undefined) {
      if (request.method !== "GET") return respond(methodNotAllowed());
      return respond(jsonReply(200, `${JSON.stringify(debugVars())}\n`));
    }
    const probe = /^\/(livez|readyz)(\/|$)/.test(path);
    const known = probe || path === "/health" || path === "/version";
    if (!known || (path === "/version" && this.#options.metricsOnly === true)) {
      return respond(notFound());
    }
    const query = new URLSearchParams(cut < 0 ? "" : target.slice(cut + 1));
    if (probe) {
      // Unknown checks get 404 whatever the method.
      if (request.method === "GET" || !isProbe(path)) this.#health.probe(path, query, respond);
      else respond(methodNotAllowed());
      return;
    }
    if (request.method !== "GET") return respond(methodNotAllowed());
    if (path === "/health") return this.#health.health(query, respond);
    respond(this.#version());
  }

  #version(): HttpReply {
    const { server, cluster, storage } = this.#options.versions();
    const body = { etcdserver: server, etcdcluster: cluster, storage };
    return jsonReply(200, JSON.stringify(body));
  }

  #metrics(request: HttpRequest, scrape: Scrape): HttpReply {
    if (scrape === this.#nextScrape) this.#nextScrape = {};
    const text = (scrape.text ??= this.#options.exposeMetrics());
    const headers: [string, string][] = [["Content-Type", METRICS_CONTENT_TYPE]];
    if (!acceptsGzip(request)) return { status: 200, headers, body: text };
    headers.push(["Content-Encoding", "gzip"]);
    return { status: 200, headers, body: (scrape.packed ??= this.#options.gzip(text)) };
  }
}

/** Removes doubled slashes and dots as Go's router does: `//health` becomes `/health`. */
function cleanPath(path: string): string {
  if (!path.startsWith("/") || !/\/(\/|\.{1,2}(\/|$))/.test(path)) return path;
  const parts: string[] = [];
  for (const part of path.split("/")) {
    if (part === "..") parts.pop();
    else if (part !== "" && part !== ".") parts.push(part);
  }
  return `/${parts.join("/")}${path.endsWith("/") && parts.length > 0 ? "/" : ""}`;
}

const PROBE_PATHS: ReadonlySet<string> = new Set([
  "/livez",
  "/livez/serializable_read",
  "/readyz",
  "/readyz/data_corruption",
  "/readyz/serializable_read",
  "/readyz/linearizable_read",
  "/readyz/non_learner",
]);

function isProbe(path: string): boolean {
  return PROBE_PATHS.has(path);
}

function unescapePath(path: string): string {
  if (!path.includes("%")) return path;
  return path.replace(/%([0-9a-f]{2})/gi, (_, hex: string) =>
    String.fromCharCode(parseInt(hex, 16)),
  );
}

function allows(list: readonly string[], value: string): boolean {
  return list.length === 0 || list.includes("*") || list.includes(value);
}

function withoutCookies(request: HttpRequest): HttpRequest {
  const headers = new Map(request.headers);
  headers.delete("cookie");
  return { ...request, headers };
}

/** The response to an unknown `Host`, which may be a DNS rebinding attack. */
function misdirected(host: string): HttpReply {
  const lines = [
    "",
    "etcd received your request, but the Host header was unrecognized.",
    "",
    "This protects against web pages that reach this server through DNS rebinding",
    "(CVE-2018-5702). To make such requests work, either",
    "- serve clients over TLS: the Host header is then not looked at, or",
    "- allow the host name:",
    `  etcd --host-whitelist ${JSON.stringify(host)}`,
    "",
  ];
  return errorReply(421, lines.join("\n"));
}
