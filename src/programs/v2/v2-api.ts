// etcd's v2 HTTP API on top of the v3 client API. See docs/guides/v2-api.md and
// docs/design/programs.md#the-v2-api.
//
// Differences from etcd 3.4 that the guide leaves out:
// - `stream=true` with an old `waitIndex` sends all events since then, and continues.
// - A removal of more than half the `v2` memory account, at most 128 MiB, clears the history and
//   ends watches without an event.
// - A delete denial below a directory forbids a TTL on it, and in-order keys while it has one.
// - A TTL is at most 100 years. `X-Raft-Index` is sampled. Deleting a member twice gives 404.

import { posix } from "node:path";
import { bufferText, byteBuffer } from "../../base/text.ts";
import { type Client, EtcdError, type ResponseHeader } from "../../client/index.ts";
import { LogThrottle } from "../../platform/log-throttle.ts";
import { jsonReply, methodNotAllowed, notFound, redirect } from "../../wire/http1/reply.ts";
import type { Clock } from "../../platform/clock.ts";
import type { HttpHeaders, HttpReply } from "../../platform/http.ts";
import type { Logger } from "../../platform/logger.ts";
import type { Metrics } from "../../platform/metrics.ts";
import type { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { V2KeyError } from "./errors.ts";
import { Expirer } from "./expirer.ts";
import { describeBug, isBug } from "../common/follow/failure.ts";
import { TreeFollower } from "./follower.ts";
import { EventHistory } from "./history.ts";
import { errorJson, eventJson, jsonLine, listingJson } from "./json.ts";
import { type KeyRequest, parseForms, parseKeyRequest, unescape } from "./key-request.ts";
import { RESERVED_PREFIX } from "./layout.ts";
import { Logins } from "./logins.ts";
import { type ClusterRequest, leaderStats, machines, members, selfStats } from "./members.ts";
import { type Access, hasCode } from "./snapshot.ts";
import { Stats } from "./stats.ts";
import { Store } from "./store.ts";
import { checkRead, serveWatch } from "./watch.ts";
import {
  type Answer,
  type Exchange,
  type ExchangeHandler,
  HttpError,
  SMALL_BODY_BYTES,
} from "../../edge/http/exchange.ts";

/** `X-Raft-Index` comes from a status call, which is made at most this often. */
const STATUS_INTERVAL_MS = 1000;
/** An error of the background work is logged at most this often. */
const WARN_INTERVAL_MS = 10_000;
/** Go's limit on a form. The cluster's `--max-request-bytes` limits the value further. */
const FORM_BYTES_MAX = 10 * 1024 * 1024;
const FORM_TYPE = /^application\/x-www-form-urlencoded[ \t]*(;|$)/i;
/** A response of the cluster is held as bytes, as nodes, and as the text that is being sent. */
const RESPONSE_COPIES = 3;
const RIGHTS_REMEDY = `give v2-proxy a --user that may read and write ${RESERVED_PREFIX}`;
const RIGHTS_ERRORS = ["PermissionDenied", "UserEmpty", "AuthFailed", "InvalidAuthToken"];
const AUTH_REMEDY = "v2 callers log in as v3 users; manage them with skeinctl user, role and auth";

export interface V2ApiOptions {
  /** Makes the calls of v2 callers, with their tokens. Must not log in by itself. */
  readonly callers: Client;
  /** Follows the tree and deletes expired nodes. May read and write the reserved prefix. */
  readonly service: Client;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly memory: MemoryBudget;
  /**
   * Set by a proxy: the URLs that it reports as those of every member, so that clients keep using
   * it. If empty, the URL of each request.
   */
  readonly proxyUrls?: readonly string[];
}

/** Serves `/v2`. Any number of instances may serve the same cluster. */
export class V2Api {
  readonly #options: V2ApiOptions;
  readonly #stopping = new AbortController();
  readonly #logins: Logins;
  readonly #store: Store;
  readonly #history: EventHistory;
  readonly #follower: TreeFollower;
  readonly #stats: Stats;
  readonly #startMs: number;
  #clusterId = "";
  #status = { raftIndex: 0, askedMs: -Infinity };
  #leader = { id: 0n, sinceMs: 0 };
  readonly #logThrottle = new LogThrottle(WARN_INTERVAL_MS);

  constructor(options: V2ApiOptions) {
    const { callers, service: client, clock, logger, memory } = options;
    this.#options = options;
    this.#startMs = clock.wallMs();
    this.#logins = new Logins(callers);
    this.#store = new Store(clock);
    this.#stats = new Stats(options.metrics);
    const history = new EventHistory(memory.capBytes("v2") / 4);
    this.#history = history;
    const onError = (error: Error): void => this.#warn(error);
    const onExpired = (): void => {
      this.#stats.expireCount += 1;
    };
    const expirer = new Expirer({ client, clock, onExpired, onError });
    const { signal } = this.#stopping;
    const maxBatchBytes = memory.capBytes("v2") / 2;
    this.#follower = new TreeFollower({
      client,
      history,
      expirer,
      maxBatchBytes,
      signal,
      logger,
      onError,
    });
    this.#refreshStatus();
  }

  /** Answers a request for `/v2` or a path below it. */
  readonly handle: ExchangeHandler = async (exchange) => {
    const isKeys = exchange.request.target.startsWith("/v2/keys");
    const reply = await this.#route(exchange).catch(isKeys ? keyErrorReply : httpErrorReply);
    return reply && { ...reply, headers: this.#withId(reply.headers) };
  };

  /** Resolves with null if watches and TTLs work, or else with the reason. */
  async problem(): Promise<string | null> {
    const error = await this.#follower.problem();
    if (error === null) return null;
    if (isBug(error)) return describeBug(error);
    const remedy = hasCode(error, ...RIGHTS_ERRORS) ? `; ${RIGHTS_REMEDY}` : "";
    return `cannot follow the v2 keys: ${error.message}${remedy}`;
  }

  /** Ends watches and background work. Other requests go on until the clients are closed. */
  close(): void {
    this.#stopping.abort();
    this.#history.close();
  }

  async #route(exchange: Exchange): Promise<Answer> {
    const { request: http } = exchange;
    const [, escaped, query = ""] = /^([^?]*)(?:\?(.*))?$/s.exec(http.target)!;
    const path = unescape(escaped!);
    const clean = posix.normalize(path);
    if (clean !== path) return redirectTo(clean, query, http.method);
    const allow = (...methods: string[]): HttpReply | null =>
      methods.includes(http.method) ? null : methodNotAllowed(methods.join(","));
    const ask = async (
      work: (request: ClusterRequest) => Promise<HttpReply>,
    ): Promise<HttpReply> => {
      const { proxyUrls = null } = this.#options;
      const own = [`${http.secure ? "https" : "http"}://${http.host}`];
      const clientUrls = proxyUrls?.length === 0 ? own : proxyUrls;
      const bytes = await exchange.body(SMALL_BODY_BYTES);
      if (bytes === null) throw new HttpError(413, "request body too large");
      const body = bufferText(bytes);
      return this.#asCaller(exchange, (access) => work({ ...access, http, body, clientUrls }));
    };
    const [, area, rest = ""] = /^\/v2\/([^/]*)(\/.*)?$/s.exec(path) ?? [];
    if (area === "keys") {
      const refusal = allow("HEAD", "GET", "PUT", "POST", "DELETE");
      if (refusal !== null) return refusal;
      const key = rest.replace(/\/$/, "");
      const form = await this.#form(exchange, key, query);
      return this.#keys(exchange, parseKeyRequest(http.method, key, form));
    }
    if (area === "members") {
      return allow("GET", "POST", "DELETE", "PUT") ?? ask((each) => members(each, rest.slice(1)));
    }
    if (path === "/v2/machines") return allow("GET", "HEAD") ?? ask(machines);
    if (path === "/v2/stats/store") return allow("GET") ?? jsonReply(200, this.#stats.json());
    if (path === "/v2/stats/leader") return allow("GET") ?? ask(leaderStats);
    if (path === "/v2/stats/self") return allow("GET") ?? ask((each) => this.#selfStats(each));
    if (area === "auth") throw new HttpError(501, AUTH_REMEDY);
    return notFound();
  }

  /** The parameters of a request. A large body is read only if the caller may read `key`. */
  async #form(exchange: Exchange, key: string, query: string): Promise<Map<string, string>> {
    const { method, headers } = exchange.request;
    let body = await exchange.body(SMALL_BODY_BYTES);
    if (body === null) {
      await checkRead(this.#logins, exchange, key, { prefix: false, serializable: false });
      body = await exchange.body(FORM_BYTES_MAX);
      if (body === null) throw new V2KeyError("invalidForm", "http: POST too large");
    }
    const hasForm = method.startsWith("P") && FORM_TYPE.test(headers.get("content-type") ?? "");
    const forms = [byteBuffer(query)];
    return exchange.run(parseForms(hasForm ? [body, ...forms] : forms));
  }

  /** Runs `work` with the caller's rights. Counts its largest response before that is received. */
  #asCaller<T>(exchange: Exchange, work: (access: Access) => Promise<T>): Promise<T> {
    let largestBytes = 0;
    const admitsResponse = (bytes: number): boolean => {
      const moreBytes = Math.max(bytes - largestBytes, 0);
      largestBytes += moreBytes;
      return exchange.tryCharge(RESPONSE_COPIES * moreBytes);
    };
    return this.#logins.run(exchange, ({ client, options }) =>
      work({ client, options: { ...options, admitsResponse } }),
    );
  }

  async #keys(exchange: Exchange, request: KeyRequest): Promise<Answer> {
    const { action } = request;
    // Without the follower, no event would arrive and a TTL might never end.
    if (request.wait || request.ttl !== null) {
      const problem = await this.problem();
      if (problem !== null) throw new V2KeyError("internal", problem);
    }
    if (request.wait) return this.#watch(exchange, request);
    try {
      const reply = await (action === "get" ? this.#get : this.#write).call(
        this,
        exchange,
        request,
      );
      this.#stats.count(action, true);
      return reply;
    } catch (error) {
      this.#stats.count(action, false);
      if (error instanceof V2KeyError) this.#store.observe(error.index);
      throw error;
    }
  }

  async #get(exchange: Exchange, request: KeyRequest): Promise<Answer> {
    const charge = (bytes: number): void => exchange.charge(bytes);
    const listing = await this.#asCaller(exchange, (access) =>
      this.#store.get(access, request, charge),
    );
    const pieces = listingJson(listing, this.#options.clock.wallMs());
    return { status: 200, headers: this.#headersOf(listing.header), pieces };
  }

  async #write(exchange: Exchange, request: KeyRequest): Promise<Answer> {
    const { header, event } = await this.#asCaller(exchange, (each) =>
      this.#store.write(each, request),
    );
    const { action, node, previous } = event;
    const isBare = request.noValueOnSuccess && node !== null;
    const pieces = isBare ? [jsonLine({ action })] : eventJson(event, this.#options.clock.wallMs());
    return { status: previous === null ? 201 : 200, headers: this.#headersOf(header), pieces };
  }

  async #watch(exchange: Exchange, request: KeyRequest): Promise<null> {
    const parts = {
      history: this.#history,
      logins: this.#logins,
      headersOf: (header: ResponseHeader) => this.#withId(this.#headersOf(header)),
      wallMs: () => this.#options.clock.wallMs(),
      observe: (index: number) => this.#store.observe(index),
    };
    this.#stats.watchers++;
    await serveWatch(parts, exchange, request).finally(() => this.#stats.watchers--);
    return null;
  }

  #selfStats(request: ClusterRequest): Promise<HttpReply> {
    const nowMs = this.#options.clock.wallMs();
    const leaderMs = (id: bigint): number => this.#observeLeader(id);
    return selfStats(request, { startMs: this.#startMs, nowMs, leaderMs });
  }

  /** Returns when this server first saw the current leader, in Unix ms. */
  #observeLeader(id: bigint): number {
    if (id !== this.#leader.id) this.#leader = { id, sinceMs: this.#options.clock.wallMs() };
    return this.#leader.sinceMs;
  }

  #headersOf({ clusterId, revision, raftTerm }: ResponseHeader): HttpHeaders {
    this.#clusterId = clusterId.toString(16);
    this.#refreshStatus();
    return [
      ["Content-Type", "application/json"],
      ["X-Etcd-Index", String(revision)],
      ["X-Raft-Index", String(this.#status.raftIndex)],
      ["X-Raft-Term", String(raftTerm)],
    ];
  }

  #withId(headers: HttpHeaders): HttpHeaders {
    return this.#clusterId === "" ? headers : [...headers, ["X-Etcd-Cluster-Id", this.#clusterId]];
  }

  #refreshStatus(): void {
    const { service, clock } = this.#options;
    if (clock.monotonicMs() - this.#status.askedMs < STATUS_INTERVAL_MS) return;
    this.#status.askedMs = clock.monotonicMs();
    service.maintenance.status({ timeoutMs: WARN_INTERVAL_MS }).then(
      ({ header, raftIndex, leader }) => {
        this.#clusterId = header.clusterId.toString(16);
        this.#status.raftIndex = Math.max(this.#status.raftIndex, raftIndex);
        this.#observeLeader(leader);
      },
      // The header keeps its old value.
      () => {},
    );
  }

  #warn(error: Error): void {
    const { clock, logger } = this.#options;
    const omitted = this.#logThrottle.admit(clock.monotonicMs());
    if (omitted === null) return;
    const remedy = hasCode(error, ...RIGHTS_ERRORS) ? RIGHTS_REMEDY : undefined;
    logger.log("warn", "v2 watches and TTLs are delayed", {
      error: error.message,
      remedy,
      ...omitted,
    });
  }
}

/** etcd 3.4 answers a path with `//` or `..` with 301. */
function redirectTo(path: string, query: string, method: string): HttpReply {
  const escape = (sign: string): string => `%${sign.charCodeAt(0).toString(16).padStart(2, "0")}`;
  const location = path.replace(/[^\w/.~$&+,:;=@-]/g, escape) + (query === "" ? "" : `?${query}`);
  return { ...redirect(location, method), status: 301, body: "" };
}

function causeOf(error: EtcdError): string {
  return error.code === "DeadlineExceeded" ? "etcdserver: request timed out" : error.message;
}

function keyErrorOf(error: unknown): V2KeyError {
  if (error instanceof V2KeyError) return error;
  if (error instanceof EtcdError) return new V2KeyError("internal", causeOf(error));
  if (!(error instanceof HttpError)) throw error;
  return new V2KeyError(error.status < 500 ? "invalidForm" : "internal", error.message);
}

function keyErrorReply(thrown: unknown): Answer {
  const error = keyErrorOf(thrown);
  const headers: HttpHeaders = [
    ["Content-Type", "application/json"],
    ["X-Etcd-Index", String(error.index)],
  ];
  return { status: error.status, headers, pieces: errorJson(error) };
}

function httpErrorReply(error: unknown): HttpReply {
  const reply = (status: number, message: string): HttpReply =>
    jsonReply(status, JSON.stringify({ message }));
  if (error instanceof HttpError) return reply(error.status, error.message);
  if (error instanceof V2KeyError) return reply(error.status, error.cause);
  if (error instanceof EtcdError) return reply(500, causeOf(error));
  throw error;
}
