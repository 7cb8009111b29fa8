// The console's way to the cluster: the gRPC proxy's forwarding, to one member at a time.

import { ActivityRecorder } from "../../base/metrics/activity.ts";
import type { Connection } from "../../client/transport/connection.ts";
import type { Endpoint } from "../../client/transport/endpoint.ts";
import { Pool, type PoolOptions } from "../../client/transport/pool.ts";
import { ACTIVITY_PATH } from "../../edge/http/console.ts";
import type { HttpReply } from "../../platform/http.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { Handler } from "../../rpc/call.ts";
import { Dispatcher } from "../../rpc/dispatcher.ts";
import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import { methodIdOf, type MethodPath } from "../../rpc/methods.ts";
import { type CallId, Code } from "../../rpc/rpc.ts";
import { jsonReply } from "../../wire/http1/reply.ts";
import { unaryHandler } from "../grpc-proxy/handlers.ts";
import { memberMetrics } from "../grpc-proxy/member-metrics.ts";
import type { Login } from "../grpc-proxy/own-calls.ts";
import { GrpcProxy } from "../grpc-proxy/proxy.ts";
import { Upstream } from "../grpc-proxy/upstream.ts";

/**
 * An etcd member does not pass these on to other members. So the page may choose the endpoint, by
 * its index in the metadata `endpoint`.
 */
const PER_MEMBER: readonly MethodPath[] = [
  "etcdserverpb.Maintenance/Status",
  "etcdserverpb.Maintenance/MoveLeader",
];

/** Keeps to one connection while it lasts, because the page describes one member. */
class StickyPool extends Pool {
  current: Connection | null = null;

  override pick(): Connection | null {
    if (this.current?.ready !== true) this.current = super.pick();
    return this.current;
  }
}

export interface ClusterAccessOptions extends PoolOptions {
  readonly maxSendBytes: number;
  readonly login: Login | undefined;
}

/** Forwards the calls of `dispatcher`. Those without a token act as the certificate's user. */
export class ClusterAccess {
  readonly dispatcher: Dispatcher;
  readonly pool: StickyPool;
  readonly proxy: GrpcProxy;
  readonly #platform: ProcessPlatform;
  readonly #options: ClusterAccessOptions;
  /** One for each endpoint. */
  readonly #singlePools: readonly Pool[];
  readonly #recorders: ReadonlyMap<Endpoint, ActivityRecorder>;

  constructor(platform: ProcessPlatform, options: ClusterAccessOptions) {
    const { endpoints } = options;
    this.#platform = platform;
    this.#options = options;
    this.pool = new StickyPool(options);
    this.#singlePools = endpoints.map((each) => new Pool({ ...options, endpoints: [each] }));
    this.#recorders = new Map(endpoints.map((each) => [each, new ActivityRecorder()]));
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
    const recorded = await memberMetrics(endpoint, this.#options.tls, ACTIVITY_PATH);
    if (recorded.status !== 404) return recorded;
    const metrics = await memberMetrics(endpoint, this.#options.tls);
    if (metrics.status !== 200) return metrics;
    const recorder = this.#recorders.get(endpoint!)!;
    const nowMs = this.#platform.clock.monotonicMs();
    recorder.record(nowMs, () => Buffer.from(metrics.body).toString());
    return jsonReply(200, JSON.stringify(recorder.report(nowMs)));
  }

  /** Closes all connections. */
  close(): void {
    for (const pool of [this.pool, ...this.#singlePools]) pool.close();
  }

  #endpointIndex(callId: CallId): number {
    return Number(this.dispatcher.calls.metadata(callId, "endpoint"));
  }

  /** The proxy would wait for a connection. A person wants to know the cause at once. */
  #connectionError(callId: CallId): WireError | null {
    const pool = this.#singlePools[this.#endpointIndex(callId)] ?? this.pool;
    if (pool.isConnected) return null;
    const message = `skeinctl console cannot reach ${pool.connectionErrors() || pool.names}`;
    return { code: Code.unavailable, message };
  }

  #perMemberHandler(path: MethodPath): Handler {
    const { options } = this.proxy.upstream;
    const usual = this.proxy.handlers[methodIdOf(path)]!;
    const chosen = this.#singlePools.map((pool) => {
      const respond = new Upstream({ ...options, pool }).responder(path);
      return unaryHandler(this.dispatcher.calls, options.responses, respond);
    });
    return {
      request: (callId, bytes, start, end) =>
        (chosen[this.#endpointIndex(callId)] ?? usual).request!(callId, bytes, start, end),
      cancel: (callId) => [usual, ...chosen].forEach((handler) => handler.cancel!(callId)),
    };
  }
}
