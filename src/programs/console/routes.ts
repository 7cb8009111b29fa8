// What `skeinctl console` serves: the console's files and the JSON gateway, as a member does.

import { randomUUID } from "node:crypto";
import { EtcdError } from "../../client/errors.ts";
import { Gateway } from "../../edge/gateway/gateway.ts";
import { errorResponse } from "../../edge/gateway/mapping.ts";
import { GrpcCounters } from "../../edge/grpc/counters.ts";
import { grpcLimits } from "../../edge/grpc/limits.ts";
import { ACTIVITY_PATH, CONSOLE_PATH, consoleFile, SERVER_PATH } from "../../edge/http/console.ts";
import type { ExchangeHandler, Exchanges } from "../../edge/http/exchange.ts";
import type { HttpHandler, HttpReply } from "../../platform/http.ts";
import { readAsset } from "../../platform/node/assets.ts";
import { NodeGzip } from "../../platform/node/gzip.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { Code } from "../../rpc/rpc.ts";
import { jsonReply, notFound } from "../../wire/http1/reply.ts";
import { type FindTime, TIME_PATH, timeReply } from "./time-route.ts";
import type { ConnectionFlags } from "../../doctor/commands.ts";
import type { ExaminedFile } from "../../doctor/diagnosis.ts";
import type { Facts } from "../../doctor/facts.ts";
import type { Examiner } from "../../doctor/node/examiner.ts";
import type { ClusterAccess } from "./cluster-access.ts";
import { READ_ONLY } from "./read-only.ts";

/** The page posts here when the cluster has refused the token. */
const LOGIN_PATH = `${CONSOLE_PATH}login`;
/** What `skeinctl doctor` knows about the members. */
const FACTS_PATH = `${CONSOLE_PATH}facts`;
/** The endpoints that the page may choose: the given ones, and those of the other members. */
const ENDPOINTS_PATH = `${CONSOLE_PATH}endpoints`;
const HEARTBEAT_PATH = "/v3/maintenance/status";
const DISCOVER_EVERY_MS = 10_000;

function nullIfFailed(error: unknown): null {
  if (error instanceof EtcdError) return null;
  throw error;
}

export interface ConsoleRoutesOptions {
  readonly platform: ProcessPlatform;
  readonly exchanges: Exchanges;
  readonly cluster: ClusterAccess;
  readonly examiner: Examiner;
  /** For the commands that the page prints. */
  readonly connection: ConnectionFlags;
  /** `host:port` of each endpoint. */
  readonly endpoints: readonly string[];
  /** The name in the login, the token or the certificate. */
  readonly user: string | undefined;
  /** `--auth-jwt-token`. */
  readonly token: string | undefined;
  readonly isReadOnly: boolean;
  /** Only with a backup. */
  readonly findTime?: FindTime | undefined;
  /** The snapshot file that stands in for the cluster. */
  readonly snapshot?: ExaminedFile | undefined;
}

/**
 * Answers requests with skeinctl's identity, so it must be behind `behindSecretPath`.
 *
 * Invariant: skeinctl's password and token never reach the browser.
 */
export class ConsoleRoutes {
  readonly #options: ConsoleRoutesOptions;
  readonly #gateway: Gateway;
  /** The page checks it before each request, because another user may take the port later. */
  readonly #instance = randomUUID();
  #token: string | undefined;
  #discovery: { token?: string | undefined; dueMs: number } = { dueMs: -Infinity };
  /** All tabs share the examination that is running. */
  #examining: Promise<Facts | null> | null = null;

  constructor(options: ConsoleRoutesOptions) {
    const { dispatcher, proxy } = options.cluster;
    this.#options = options;
    if (options.isReadOnly) dispatcher.intercept(READ_ONLY);
    this.#gateway = new Gateway({
      ...options.platform,
      dispatcher,
      counters: new GrpcCounters(dispatcher.methods),
      limits: grpcLimits({ maxRequestBytes: proxy.upstream.options.maxSendBytes }),
      overWebSocket: null,
    });
  }

  /** Gets a new token, if skeinctl has a password. Rejects with EtcdError. */
  async logIn(): Promise<void> {
    this.#token = this.#options.token ?? (await this.#options.cluster.proxy.own.logIn());
  }

  readonly handle: HttpHandler = (request, response) => {
    if (!request.target.startsWith("/v3/")) {
      return this.#options.exchanges.serve(this.#answer, request, response);
    }
    const headers = new Map(request.headers);
    // The page has a token of its own if the user has logged in there.
    if (this.#token && !headers.has("authorization")) headers.set("authorization", this.#token);
    if (request.target === HEARTBEAT_PATH) this.#discoverIfDue(headers.get("authorization"));
    return this.#gateway.handle(request.target, { ...request, headers }, response, []);
  };

  readonly #answer: ExchangeHandler = (exchange) => {
    const { request } = exchange;
    const { findTime } = this.#options;
    const { target, method } = request;
    const { cluster, user, isReadOnly, snapshot } = this.#options;
    if (target === LOGIN_PATH && method === "POST") return this.#loginReply();
    if (target === ACTIVITY_PATH && snapshot === undefined) return cluster.activity();
    if (target === TIME_PATH && findTime) return timeReply(exchange, findTime);
    if (target === FACTS_PATH && snapshot === undefined) return this.#factsReply();
    if (target === ENDPOINTS_PATH)
      return this.#endpointsReply(request.headers.get("authorization"));
    if (target === SERVER_PATH) {
      const hasTimes = findTime && true;
      const current = cluster.pool.pick()?.endpoint.authority;
      const endpoints = current === undefined ? this.#options.endpoints : [current];
      const server = { endpoints, hasTimes, user, isReadOnly, snapshot, instance: this.#instance };
      return jsonReply(200, JSON.stringify(server));
    }
    if (!target.startsWith(CONSOLE_PATH)) return notFound();
    return consoleFile({ readAsset, gzip: new NodeGzip() }, request);
  };

  async #factsReply(): Promise<HttpReply> {
    const { cluster, examiner, connection } = this.#options;
    this.#examining ??= examiner
      .examine(cluster.pool.pick()?.endpoint)
      .catch(nullIfFailed)
      .finally(() => (this.#examining = null));
    return jsonReply(200, JSON.stringify({ facts: await this.#examining, connection }));
  }

  async #endpointsReply(token: string | undefined): Promise<HttpReply> {
    const { cluster } = this.#options;
    await cluster.discover(token ?? this.#token);
    return jsonReply(200, JSON.stringify(cluster.choices));
  }

  /** The page's heartbeat keeps the members known, since only the page may have a login. */
  #discoverIfDue(token: string | undefined): void {
    const { cluster, platform, snapshot } = this.#options;
    const nowMs = platform.clock.monotonicMs();
    const isDue = token !== this.#discovery.token || nowMs >= this.#discovery.dueMs;
    if (!isDue || snapshot !== undefined) return;
    this.#discovery = { token, dueMs: nowMs + DISCOVER_EVERY_MS };
    void cluster.discover(token);
  }

  async #loginReply(): Promise<HttpReply> {
    try {
      await this.logIn();
      return jsonReply(200, "{}");
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      return errorResponse({ code: error.grpcCode as Code, message: error.message }, []);
    }
  }
}
