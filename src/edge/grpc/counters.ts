import type { MetricsRegistry } from "../../base/metrics/registry.ts";
import type { Histogram } from "../../platform/metrics.ts";
import type { MethodKind, RpcMethod } from "../../rpc/methods.ts";
import { CODE_COUNT, CODE_NAMES } from "../../wire/grpc/status.ts";

/**
 * How many values of `client-api-version` get a time series of their own; clients choose them
 * freely.
 */
const VERSIONS_MAX = 64;
/** Longer values are counted as `other`. */
const VERSION_CHARACTERS_MAX = 64;
const UNKNOWN_VERSION = "unknown";
const OTHER_VERSION = "other";

const TYPE_NAMES: Readonly<Record<MethodKind, string>> = {
  unary: "unary",
  clientStream: "client_stream",
  serverStream: "server_stream",
  bidiStream: "bidi_stream",
};

/** Seconds; the default of Prometheus. */
const DURATION_BUCKETS = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10];

/** Services that only appear in the metrics once they were used, as in etcd. */
const LAZY_SERVICES: ReadonlySet<string> = new Set(["v3electionpb.Election", "v3lockpb.Lock"]);

/**
 * Counts calls and messages in arrays, by method id and code; the metrics read them when they are
 * scraped. So counting a call costs a few additions.
 */
export class GrpcCounters {
  readonly started: Float64Array;
  readonly handled: Float64Array;
  readonly messagesReceived: Float64Array;
  readonly messagesSent: Float64Array;
  /** Takes the seconds of each call, by method id; null: calls are not timed. */
  durations: readonly Histogram[] | null = null;
  receivedBytes = 0;
  sentBytes = 0;
  /** Calls by client API version id: unary at 2·id, streams at 2·id + 1. */
  readonly requests = new Float64Array(2 * (VERSIONS_MAX + 2));
  /**
   * Connections and calls that were refused or dropped, by reason, for `skein_grpc_dropped_total`.
   */
  readonly dropped = new Map<string, number>();
  readonly #methods: readonly RpcMethod[];
  readonly #versions: string[] = [UNKNOWN_VERSION, OTHER_VERSION];
  readonly #versionIds = new Map<string, number>([
    [UNKNOWN_VERSION, 0],
    [OTHER_VERSION, 1],
  ]);

  constructor(methods: readonly RpcMethod[]) {
    this.#methods = methods;
    this.started = new Float64Array(methods.length);
    this.handled = new Float64Array(methods.length * CODE_COUNT);
    this.messagesReceived = new Float64Array(methods.length);
    this.messagesSent = new Float64Array(methods.length);
  }

  /**
   * The id of a client API version. Long versions, and all after the first 64, count as `other`.
   */
  versionId(version: string): number {
    const known = this.#versionIds.get(version);
    if (known !== undefined) return known;
    const isKept = version.length <= VERSION_CHARACTERS_MAX;
    if (!isKept || this.#versions.length >= VERSIONS_MAX + 2) return 1;
    const id = this.#versions.push(version) - 1;
    this.#versionIds.set(version, id);
    return id;
  }

  drop(kind: string): void {
    this.dropped.set(kind, (this.dropped.get(kind) ?? 0) + 1);
  }

  /** Registers the metrics of gRPC, and etcd's counts of bytes and requests. */
  register(registry: MetricsRegistry): void {
    const labels = ["grpc_type", "grpc_service", "grpc_method"];
    const perMethod = (name: string, help: string, counts: Float64Array): void =>
      registry.collected({ name, help, type: "counter", labels }, (emit) => {
        this.#methods.forEach((method, id) => {
          if (this.#shown(id)) emit(counts[id] as number, methodLabels(method));
        });
      });
    perMethod("grpc_server_started_total", "Calls that have begun.", this.started);
    perMethod(
      "grpc_server_msg_received_total",
      "Messages that came in on calls.",
      this.messagesReceived,
    );
    perMethod("grpc_server_msg_sent_total", "Messages that went out on calls.", this.messagesSent);
    this.#registerHandled(registry, labels);
    this.#registerTransport(registry);
  }

  /**
   * Registers the histogram of call durations, before the first call. Costs two clock reads a call.
   */
  timeCalls(registry: MetricsRegistry): void {
    const family = registry.histograms({
      name: "grpc_server_handling_seconds",
      help: "Seconds from the headers of each call to its status.",
      labels: ["grpc_type", "grpc_service", "grpc_method"],
      buckets: DURATION_BUCKETS,
    });
    this.durations = this.#methods.map((method) => family.with(...methodLabels(method)));
  }

  #registerHandled(registry: MetricsRegistry, labels: readonly string[]): void {
    const name = "grpc_server_handled_total";
    const help = "Calls that have ended, by their status.";
    const all = [...labels, "grpc_code"];
    registry.collected({ name, help, type: "counter", labels: all }, (emit) => {
      this.#methods.forEach((method, id) => {
        const lazy = LAZY_SERVICES.has(method.service);
        for (let code = 0; code < CODE_COUNT; code++) {
          const count = this.handled[id * CODE_COUNT + code] as number;
          if (lazy && count === 0) continue;
          emit(count, [...methodLabels(method), CODE_NAMES[code] as string]);
        }
      });
    });
  }

  #registerTransport(registry: MetricsRegistry): void {
    const counter = (name: string, help: string, read: () => number): void =>
      registry.sampled({ name, help, type: "counter" }, read);
    counter(
      "etcd_network_client_grpc_received_bytes_total",
      "Bytes of gRPC messages from clients.",
      () => this.receivedBytes,
    );
    counter(
      "etcd_network_client_grpc_sent_bytes_total",
      "Bytes of gRPC messages to clients.",
      () => this.sentBytes,
    );
    const requests = {
      name: "etcd_server_client_requests_total",
      help: "Calls, by the version of the API that their client names.",
      type: "counter" as const,
      labels: ["type", "client_api_version"],
    };
    registry.collected(requests, (emit) => {
      this.#versions.forEach((version, id) => {
        const unary = this.requests[2 * id] as number;
        const stream = this.requests[2 * id + 1] as number;
        if (unary > 0) emit(unary, ["unary", version]);
        if (stream > 0) emit(stream, ["stream", version]);
      });
    });
    const dropped = {
      name: "skein_grpc_dropped_total",
      help: "Connections and calls dropped because the client broke a rule or a limit was reached.",
      type: "counter" as const,
      labels: ["reason"],
    };
    registry.collected(dropped, (emit) => {
      for (const [reason, count] of this.dropped) emit(count, [reason]);
    });
  }

  #shown(id: number): boolean {
    const method = this.#methods[id] as RpcMethod;
    return !LAZY_SERVICES.has(method.service) || (this.started[id] as number) > 0;
  }
}

function methodLabels(method: RpcMethod): string[] {
  return [TYPE_NAMES[method.kind], method.service, method.name];
}
