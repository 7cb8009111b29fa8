// Finds the endpoint of a request, and gives errors the form that Consul's clients expect.

import { EtcdError, GrpcCode } from "../../../client/index.ts";
import { type Answer, type Exchange, HttpError } from "../../../edge/http/exchange.ts";
import { notSupported } from "../model/definitions.ts";
import type { Counter, Labelled, Metrics } from "../../../platform/metrics.ts";
import { AGENT_READ_ENDPOINTS } from "./agent-reads.ts";
import { LEAVE_ENDPOINTS, LOCAL_WRITE_ENDPOINTS } from "./agent-writes.ts";
import { CATALOG_ENDPOINTS } from "./catalog.ts";
import { KV_ENDPOINTS } from "./kv.ts";
import { REGISTRATION_ENDPOINTS } from "./registration.ts";
import { plain, untilAborted } from "./replies.ts";
import { type ApiParts, ConsulRequest } from "./request.ts";
import { SESSION_ENDPOINTS } from "./sessions.ts";

/** Has room for the longest key with every byte escaped. It bounds the work for parameters. */
const TARGET_CHARACTERS_MAX = 16 * 1024;

/** All endpoints, the longest path first. */
export const ROUTES = [
  KV_ENDPOINTS,
  SESSION_ENDPOINTS,
  CATALOG_ENDPOINTS,
  REGISTRATION_ENDPOINTS,
  AGENT_READ_ENDPOINTS,
  LOCAL_WRITE_ENDPOINTS,
  LEAVE_ENDPOINTS,
]
  .flatMap((endpoints) => Object.entries(endpoints))
  .map(([line, serve]) => ({
    method: line.split(" ")[0],
    path: `/v1/${line.split(" ")[1]}`,
    serve,
    isLocal: line in LOCAL_WRITE_ENDPOINTS,
  }))
  .sort((a, b) => b.path.length - a.path.length);

/** The rest of Consul's API. docs/guides/consul.md has the same list. */
const UNSUPPORTED: readonly (readonly [path: RegExp, feature: string])[] = [
  [
    /^\/v1\/((agent\/|catalog\/|health\/)?(connect|ingress|gateway-services)|config|discovery-chain)\b/,
    "Service mesh",
  ],
  [/^\/v1\/(acl|agent\/token)\b/, "The ACL API (use skeinctl user and role)"],
  [/^\/v1\/query\b/, "Prepared queries"],
  [/^\/v1\/(peerings?|exported-services)\b/, "Several data centres"],
  [/^\/v1\/snapshot\b/, "Snapshots (use skeinctl snapshot)"],
  [/^\/v1\/(agent|coordinate|event|internal|namespaces?|operator|partitions?)\b/, "This endpoint"],
];

function replyTo(error: unknown): Answer {
  if (error instanceof HttpError) return plain(error.status, error.message);
  if (!(error instanceof EtcdError)) throw error;
  if (error.code === "TooManyOps") {
    return plain(
      413,
      "The request involves too many keys; split it, or raise the cluster's --max-txn-ops",
    );
  }
  if (error.mayHaveApplied)
    return plain(500, `The write may or may not have been applied: ${error.message}`);
  const isDown =
    error.grpcCode === GrpcCode.unavailable || error.grpcCode === GrpcCode.deadlineExceeded;
  return plain(
    500,
    `${isDown ? "No cluster leader" : "The cluster has refused"}: ${error.message}`,
  );
}

/** Serves `/v1`. */
export class ConsulApi {
  readonly #parts: ApiParts;
  readonly #requests: Labelled<Counter>;

  constructor(parts: ApiParts, metrics: Metrics) {
    this.#parts = parts;
    const { stopping, waiting } = parts;
    stopping.addEventListener("abort", () => waiting.forEach((exchange) => exchange.wake()));
    this.#requests = metrics.counters({
      name: "skein_consul_http_requests_total",
      help: "Answered requests.",
      labels: ["code"],
    });
    metrics.sampled(
      {
        name: "skein_consul_blocking_queries",
        help: "Queries that wait for a change.",
        type: "gauge",
      },
      () => waiting.size,
    );
  }

  /** An `ExchangeHandler`. */
  async handle(exchange: Exchange): Promise<Answer> {
    // In Consul, the end of input ends at most a blocking query.
    if (!/[?&]index=/u.test(exchange.request.target)) exchange.allowHalfClose();
    const answer = await this.#route(exchange).catch(replyTo);
    const hasClientLeft = exchange.signal.aborted && answer?.status === 400;
    if (!hasClientLeft) this.#requests.with(String(answer?.status)).add(1);
    if (answer === null || !("pieces" in answer)) return answer;
    return { ...answer, pieces: untilAborted(answer.pieces[Symbol.iterator](), exchange.signal) };
  }

  async #route(exchange: Exchange): Promise<Answer> {
    const { method, target } = exchange.request;
    if (target.length > TARGET_CHARACTERS_MAX) throw new HttpError(414, "The URL is too long");
    const [, given, query] = /^([^?]*)\??(.*)$/s.exec(target)!;
    // Consul redirects to the path without repeated slashes.
    const path = given.replace(/\/{2,}/g, "/").replace(/^\/v1\/kv$/, "$&/");
    // Clients do not repeat a write there. `DELETE kv/$UNSET/?recurse` must not delete all keys.
    if (path !== given && method !== "GET") {
      throw new HttpError(400, "Invalid URL path: a slash is repeated or missing");
    }
    const found = ROUTES.find((each) =>
      each.path.endsWith("/") ? path.startsWith(each.path) : path === each.path,
    );
    if (found === undefined) {
      const feature = UNSUPPORTED.find(([pattern]) => pattern.test(path))?.[1];
      throw feature ? notSupported(feature) : new HttpError(404, "Invalid URL path");
    }
    const route = ROUTES.find((each) => each.path === found.path && each.method === method);
    if (route === undefined) throw new HttpError(405, `method ${method} not allowed`);
    const request = await exchange.step(
      () => new ConsulRequest(this.#parts, exchange, path.slice(route.path.length), query),
    );
    request.isLocal = route.isLocal;
    request.checkDatacenter(request.params.get("dc"));
    for (const name of ["ns", "partition", "peer"]) {
      if ((request.params.get(name) || "default") !== "default")
        throw notSupported(`?${name}`, 400);
    }
    return route.serve(request);
  }
}
