// The console's way to the cluster: the gRPC proxy's forwarding, to one member at a time.

import { setTimeout as sleep } from "node:timers/promises";
import { ActivityRecorder } from "../../base/metrics/activity.ts";
import type { Connection } from "../../client/transport/connection.ts";
import type { Endpoint } from "../../client/transport/endpoint.ts";
import type { Method } from "../../client/transport/method.ts";
import { Pool, type PoolOptions } from "../../client/transport/pool.ts";
import { ACTIVITY_PATH } from "../../edge/http/console.ts";
import type { HttpReply } from "../../platform/http.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import type { Handler } from "../../rpc/call.ts";
import { Dispatcher } from "../../rpc/dispatcher.ts";
import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import { methodIdOf, type MethodPath } from "../../rpc/methods.ts";
import { type CallId, Code } from "../../rpc/rpc.ts";
import { jsonReply } from "../../wire/http1/reply.ts";
import { dialable, type Examiner } from "../../doctor/node/examiner.ts";
import { unaryHandler } from "../grpc-proxy/handlers.ts";
import { memberMetrics } from "../grpc-proxy/member-metrics.ts";
import type { Login } from "../grpc-proxy/own-calls.ts";
import { GrpcProxy } from "../grpc-proxy/proxy.ts";
import { type Reply, Upstream } from "../grpc-proxy/upstream.ts";
import { SameClusterGuard, type Trusted } from "./same-cluster.ts";

/**
 * An etcd member does not pass these on to other members. So the page may choose the endpoint, by
 * its `host:port` in the metadata `endpoint`.
 */
const PER_MEMBER: readonly MethodPath[] = [
  "etcdserverpb.Maintenance/Status",
  "etcdserverpb.Maintenance/HashKV",
  "etcdserverpb.Maintenance/Defragment",
  "etcdserverpb.Maintenance/MoveLeader",
];

/** A member that is down delays the first list of members by this long. */
const CONNECT_WAIT_MS = 2000;
/** Without a member list in this time, the known endpoints stay. */
const LIST_TIMEOUT_MS = 2000;

/** A connection to one endpoint, and the handlers of `PER_MEMBER` that use it. */
interface Choice {
  readonly pool: Pool;
  readonly handlers: ReadonlyMap<MethodPath, Handler>;
}

/** Keeps to one connection while it lasts, because the page describes one member. */
class StickyPool extends Pool {
  current: Connection | null = null;

  override pick(method?: Method): Connection | null {
    if (this.current?.ready !== true) this.current = super.pick(method);
    return this.current;
  }
}

export interface ClusterAccessOptions extends PoolOptions {
  readonly maxSendBytes: number;
  readonly examiner: Pick<Examiner, "metricsEndpoint">;
  readonly login: Login | undefined;
}

/** Forwards the calls of `dispatcher`. Those without a token act as the certificate's user. */
export class ClusterAccess {
  readonly dispatcher: Dispatcher;
  readonly pool: StickyPool;
  readonly proxy: GrpcProxy;
  readonly #platform: ProcessPlatform;
  readonly #options: ClusterAccessOptions;
  /** By the names of `nameOf`. */
  readonly #choices = new Map<string, Choice>();
  readonly #recorders = new WeakMap<Endpoint, ActivityRecorder>();
  readonly #trusted: Trusted;

  constructor(platform: ProcessPlatform, options: ClusterAccessOptions) {
    const { endpoints } = options;
    this.#platform = platform;
    this.#options = options;
    this.pool = new StickyPool(options);
    this.#trusted = { given: endpoints, clusterId: null };
    this.pool.guard = new SameClusterGuard(this.pool, this.#trusted);
    this.dispatcher = new Dispatcher(platform);
    this.proxy = new GrpcProxy(platform, this.dispatcher, {
      pool: this.pool,
      login: options.login,
      maxSendBytes: options.maxSendBytes,
      lendsCertificate: true,
      namespace: "",
      cacheEntriesMax: 0,
      cacheStalenessMaxMs: 0,
      ordersReads: false,
      advertised: null,
      resolverPrefix: "",
    });
    for (const endpoint of endpoints) this.#addChoice(endpoint);
    const handlers = [...this.proxy.handlers];
    for (const path of PER_MEMBER) handlers[methodIdOf(path)] = this.#perMemberHandler(path);
    this.dispatcher.attach({
      handlers,
      userOf: (token) => this.proxy.userOf(token),
      admit: (call) => this.#connectionError(call.id) ?? this.proxy.admit(call),
    });
    this.dispatcher.intercept({
      ended: (_call, _code, message) => {
        if (message === WIRE_ERRORS.learnerUnsupported.message) this.pool.current = null;
      },
    });
  }

  /** The member's `Activity` as JSON. etcd records none, so each call adds a point for it here. */
  async activity(): Promise<HttpReply> {
    const endpoint = this.pool.pick()?.endpoint;
    const server = endpoint && (this.#options.examiner.metricsEndpoint(endpoint.text) ?? endpoint);
    const recorded = await memberMetrics(server, this.#options.tls, ACTIVITY_PATH);
    if (recorded.status !== 404) return recorded;
    const metrics = await memberMetrics(server, this.#options.tls);
    if (metrics.status !== 200) return metrics;
    const recorder = this.#recorders.get(endpoint!) ?? new ActivityRecorder();
    this.#recorders.set(endpoint!, recorder);
    const nowMs = this.#platform.clock.monotonicMs();
    recorder.record(nowMs, () => Buffer.from(metrics.body).toString());
    return jsonReply(200, JSON.stringify(recorder.report(nowMs)));
  }

  /** Closes all connections. */
  close(): void {
    this.pool.close();
    for (const { pool } of this.#choices.values()) pool.close();
  }

  /** The endpoints that the page may choose. */
  get choices(): string[] {
    return [...this.#choices.keys()];
  }

  /**
   * Makes the members' client URLs further choices and targets for failover, and gives new ones
   * time to connect. The URLs come from the cluster: a page that named one could steal the token.
   */
  async discover(token: string | undefined): Promise<void> {
    const list = await this.#memberList(token);
    if (list === null) return;
    const { endpoints, connectTimeoutMs } = this.#options;
    // Single members with default flags all have the same ids, and the same URL on localhost.
    const urls = list.members.length > 1 ? list.members.flatMap((each) => each.clientURLs) : [];
    const found = dialable(urls, endpoints).filter(
      (each) => !endpoints.some((given) => nameOf(given) === nameOf(each)),
    );
    const wanted = [...endpoints, ...found];
    this.#trusted.clusterId = list.header?.clusterId ?? null;
    this.pool.setEndpoints(wanted);
    for (const [name, { pool }] of this.#choices) {
      if (wanted.some((endpoint) => nameOf(endpoint) === name)) continue;
      pool.close();
      this.#choices.delete(name);
    }
    const added = wanted.flatMap((endpoint) => this.#addChoice(endpoint) ?? []);
    const ready = added.map((pool) => new Promise((resolve) => pool.whenReady(resolve)));
    await Promise.race([Promise.all(ready), sleep(Math.min(connectTimeoutMs, CONNECT_WAIT_MS))]);
  }

  /** Null if the cluster refuses the call, or does not answer. */
  async #memberList(token: string | undefined): Promise<pb.MemberListResponse | null> {
    const { promise, resolve } = Promise.withResolvers<Reply>();
    const respond = this.proxy.upstream.responder("etcdserverpb.Cluster/MemberList");
    const cancel = respond(new Uint8Array(), { token, needsLeader: false }, resolve);
    const reply = await Promise.race([promise, sleep(LIST_TIMEOUT_MS)]).finally(cancel);
    return reply instanceof Uint8Array ? pb.decodeMemberListResponse(reply, 0, reply.length) : null;
  }

  /** Returns the new pool; null if the endpoint is known. */
  #addChoice(endpoint: Endpoint): Pool | null {
    if (this.#choices.has(nameOf(endpoint))) return null;
    const { options } = this.proxy.upstream;
    const pool = new Pool({ ...this.#options, endpoints: [endpoint] });
    pool.guard = new SameClusterGuard(pool, this.#trusted);
    const handlers = PER_MEMBER.map((path) => {
      const respond = new Upstream({ ...options, pool }).responder(path);
      return [path, unaryHandler(this.dispatcher.calls, options.responses, respond)] as const;
    });
    this.#choices.set(nameOf(endpoint), { pool, handlers: new Map(handlers) });
    return pool;
  }

  #choiceOf(callId: CallId): Choice | undefined {
    return this.#choices.get(this.dispatcher.calls.metadata(callId, "endpoint") ?? "");
  }

  /** The proxy would wait for a connection. A person wants to know the cause at once. */
  #connectionError(callId: CallId): WireError | null {
    const pool = this.#choiceOf(callId)?.pool ?? this.pool;
    if (pool.pick() !== null) return null;
    const message = `skeinctl console cannot reach ${pool.connectionErrors() || pool.names}`;
    return { code: Code.unavailable, message };
  }

  #perMemberHandler(path: MethodPath): Handler {
    const usual = this.proxy.handlers[methodIdOf(path)]!;
    return {
      request: (callId, bytes, start, end) =>
        (this.#choiceOf(callId)?.handlers.get(path) ?? usual).request!(callId, bytes, start, end),
      cancel: (callId) => {
        usual.cancel!(callId);
        for (const { handlers } of this.#choices.values()) handlers.get(path)!.cancel!(callId);
      },
    };
  }
}

function nameOf({ target, authority }: Endpoint): string {
  return target.kind === "unix" ? encodeURI(target.path) : authority;
}
