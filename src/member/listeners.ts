import { alarmName, AlarmType } from "../state/membership/alarms.ts";
import { ClientPort } from "../edge/client-port.ts";
import type { PlainHandler } from "../edge/grpc/core.ts";
import { GrpcServer } from "../edge/grpc/server.ts";
import { grpcLimits } from "../edge/grpc/limits.ts";
import type { HealthSource, ReadKind } from "../edge/http/health-source.ts";
import { Health } from "../edge/http/health.ts";
import { plainOverHttp2 } from "../edge/http/over-http2.ts";
import { HttpRoutes } from "../edge/http/routes.ts";
import type { Address } from "../platform/network.ts";
import type { HttpHandler } from "../platform/http.ts";
import type { ProcessPlatform } from "../platform/sched/resources.ts";
import { SharedTurns } from "../platform/shared-turns.ts";
import { NodeGzip } from "../platform/node/gzip.ts";
import { NodeHttpServer } from "../platform/node/http-server.ts";
import { WIRE_ERRORS } from "../rpc/errors.ts";
import { EMULATED_VERSION, reportedStorageVersion } from "../state/membership/emulated-version.ts";
import { httpUrl } from "../replica/config.ts";
import { countedScrapes } from "../replica/metrics/scrape-metrics.ts";
import type { MemberConfig, MemberUrl } from "../replica/config.ts";
import type { Replica } from "../replica/replica.ts";
import { listenError } from "../replica/start-error.ts";

/** etcd's way to say "no limit" of streams on a connection. */
const STREAMS_UNLIMITED = 4_294_967_295;

/**
 * The ports of a member for clients and metrics, with all that answers there. (Other members have a
 * port of their own: cluster/peers.ts.)
 */
export class Listeners {
  readonly #config: MemberConfig;
  readonly #platform: ProcessPlatform;
  readonly #grpc: GrpcServer;
  readonly #http: NodeHttpServer;
  readonly #metricsHttp: NodeHttpServer;
  readonly #ports: ClientPort[] = [];

  /** Opens nothing yet; `listen` does. */
  constructor(config: MemberConfig, platform: ProcessPlatform, replica: Replica) {
    this.#config = config;
    this.#platform = platform;
    const health = new Health(healthSource(replica), platform.metrics);
    const shared = { health, exposeMetrics: countedScrapes(platform.metrics) };
    const main = httpRoutes(config, platform, replica, { ...shared, metricsOnly: false });
    const metrics = httpRoutes(config, platform, replica, { ...shared, metricsOnly: true });
    // Writing out all metrics takes milliseconds, and a hundred connections may ask at once.
    const turns = new SharedTurns(platform.clock);
    const mainInTurn: HttpHandler = (request, respond) =>
      turns.add(() => main.handle(request, respond));
    this.#grpc = openGrpc(config, platform, replica, plainOverHttp2(mainInTurn));
    this.#grpc.counters.register(platform.metrics);
    if (config.hasExtensiveMetrics) this.#grpc.counters.timeCalls(platform.metrics);
    this.#http = new NodeHttpServer(mainInTurn, platform.clock, platform.scheduler);
    this.#metricsHttp = new NodeHttpServer(
      (request, respond) => turns.add(() => metrics.handle(request, respond)),
      platform.clock,
      platform.scheduler,
    );
  }

  /** Bytes that gRPC calls in flight hold. */
  get callBytes(): number {
    return this.#grpc.memoryUsedBytes;
  }

  /**
   * Listens on all configured URLs; resolves with those for clients, with the ports that the system
   * chose.
   */
  async listen(): Promise<MemberUrl[]> {
    const { listenClientUrls, listenClientHttpUrls, listenMetricsUrls } = this.#config;
    const grpc = this.#grpc.accept.bind(this.#grpc);
    const http = this.#http.accept.bind(this.#http);
    const metrics = this.#metricsHttp.accept.bind(this.#metricsHttp);
    const isSplit = listenClientHttpUrls.length > 0;
    const taken: MemberUrl[] = [];
    for (const url of listenClientUrls) {
      taken.push(await this.#open(url, isSplit ? { http2: grpc } : { http2: grpc, http1: http }));
    }
    for (const url of listenClientHttpUrls) {
      await this.#open(url, { http2: () => null, http1: http });
    }
    for (const url of listenMetricsUrls) {
      await this.#open(url, { http2: () => null, http1: metrics });
    }
    return taken;
  }

  /** Takes no new connections and calls; `drained` when the last one has ended. */
  shutdown(drained: () => void): void {
    for (const port of this.#ports) port.close();
    this.#http.close();
    this.#metricsHttp.close();
    this.#grpc.shutdown(drained);
  }

  /** Lets calls in flight end, and cuts off those that take longer than `graceMs`. */
  drain(graceMs: number): Promise<void> {
    const { clock } = this.#platform;
    return new Promise((resolve) => {
      const timer = clock.startTimer(graceMs, () => {
        this.close();
        resolve();
      });
      this.shutdown(() => {
        clock.cancelTimer(timer);
        resolve();
      });
    });
  }

  /** Cuts every connection. */
  close(): void {
    this.#grpc.close();
  }

  #open(
    url: MemberUrl,
    takeovers: Pick<ConstructorParameters<typeof ClientPort>[0], "http1" | "http2">,
  ): Promise<MemberUrl> {
    const { clock, network, clientNetwork = network } = this.#platform;
    const port = new ClientPort({ network: clientNetwork, clock, ...takeovers });
    this.#ports.push(port);
    return new Promise((resolve, reject) => {
      port.listen(url.address, (result) => {
        if (result instanceof Error) reject(listenError(url.text, result));
        else resolve(takenUrl(url, result));
      });
    });
  }
}

/**
 * The URL as configured; if its port was 0, with the port that the system chose, so that clients
 * find the member there when it listens once more.
 */
export function takenUrl(url: MemberUrl, address: Address): MemberUrl {
  if (address.kind === "unix" || url.address.kind === "unix" || url.address.port !== 0) return url;
  return httpUrl(address.host, address.port);
}

function openGrpc(
  config: MemberConfig,
  platform: ProcessPlatform,
  replica: Replica,
  plain: PlainHandler,
): GrpcServer {
  const { clock, logger } = platform;
  const streams = config.maxConcurrentStreams;
  return new GrpcServer({
    scheduler: platform.scheduler,
    memory: platform.memory,
    clock,
    logger,
    plain,
    dispatcher: replica.dispatcher,
    gzip: new NodeGzip(),
    limits: grpcLimits({
      maxRequestBytes: config.maxRequestBytes,
      maxConcurrentStreams: streams === STREAMS_UNLIMITED ? undefined : streams,
      pingMinIntervalMs: config.grpcKeepaliveMinTimeMs,
      pingAfterMs: config.grpcKeepaliveIntervalMs,
      pingTimeoutMs: config.grpcKeepaliveTimeoutMs,
    }),
  });
}

function httpRoutes(
  config: MemberConfig,
  platform: ProcessPlatform,
  replica: Replica,
  kind: { readonly health: Health; readonly metricsOnly: boolean; exposeMetrics: () => string },
): HttpRoutes {
  const gzip = new NodeGzip();
  return new HttpRoutes({
    source: healthSource(replica),
    versions: () => ({
      server: EMULATED_VERSION,
      cluster: replica.membership.clusterVersion ?? "not_decided",
      storage: reportedStorageVersion(replica.membership.clusterVersion),
    }),
    metrics: platform.metrics,
    gzip: (text) => {
      const bytes = new TextEncoder().encode(text);
      return gzip.pack(bytes, 0, bytes.length);
    },
    corsOrigins: config.cors,
    hostWhitelist: config.hostWhitelist,
    ...kind,
  });
}

function healthSource(replica: Replica): HealthSource {
  return {
    alarms: () => replica.alarms.list(AlarmType.none).map(({ type }) => alarmName(type)),
    hasLeader: () => replica.group.leader !== 0n,
    isLearner: () => replica.service.cluster.isLearner,
    read: (kind: ReadKind, done) => {
      if (kind === "serializable" || replica.group.readNow()) {
        done(null);
        return;
      }
      replica.service.reads.add(
        () => done(null),
        () => done(WIRE_ERRORS.timeout.message),
      );
    },
  };
}
