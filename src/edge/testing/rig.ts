import { MetricsRegistry } from "../../base/metrics/registry.ts";
import { NodeGzip } from "../../platform/node/gzip.ts";
import type { Logger } from "../../platform/logger.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { ClientPort } from "../client-port.ts";
import type { HttpHandler } from "../../platform/http.ts";
import { GrpcServer } from "../grpc/server.ts";
import { type GrpcLimits, grpcLimits } from "../grpc/limits.ts";
import { socketPair } from "../../platform/memory-socket.ts";
import { RawClient } from "./raw-client.ts";
import { StubService, dispatcherFor } from "./stub-service.ts";
import type { ByteSocket, TlsSession } from "../../platform/network.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";

/** A logger that drops everything. */
export const SILENT_LOGGER: Logger = {
  enabled: () => false,
  log: () => {},
  with: () => SILENT_LOGGER,
};

/** `memoryBytes` is the cap of the `connections` account. */
export type RigLimits = Partial<GrpcLimits & { memoryBytes: number }>;

/** A gRPC server with a stub service, in memory and in virtual time. */
export class ServerRig {
  readonly clock = new VirtualClock();
  readonly service = new StubService();
  readonly memory: MemoryBudget;
  readonly server: GrpcServer;
  #accept: (socket: ByteSocket) => void = () => {};

  constructor({ memoryBytes, ...limits }: RigLimits = {}, plain?: HttpHandler) {
    const { clock, service } = this;
    this.memory = new MemoryBudget(
      Infinity,
      memoryBytes === undefined ? {} : { connections: memoryBytes },
    );
    this.server = new GrpcServer({
      scheduler: new Scheduler(clock),
      memory: this.memory,
      clock,
      dispatcher: dispatcherFor(service, clock, this.memory),
      gzip: new NodeGzip(),
      logger: SILENT_LOGGER,
      limits: grpcLimits(limits),
      ...(plain === undefined ? {} : { plain }),
    });
    const port = new ClientPort({
      memory: this.memory,
      clock,
      http2: (socket) => this.server.accept(socket),
    });
    this.#accept = (socket) => port.accept(socket);
  }

  /** A client whose connection was accepted, and that has not sent anything. */
  connect(address?: string, tls?: Partial<TlsSession>): RawClient {
    const client = new RawClient(this.clock, address);
    if (tls !== undefined) Object.assign(client.server, { tls });
    this.#accept(client.server);
    return client;
  }

  /** The client's socket of a new connection. */
  connectSocket(): ByteSocket {
    const [client, server] = socketPair(this.clock);
    this.#accept(server);
    return client;
  }

  /** A client after the exchange of SETTINGS. */
  client(...pairs: readonly (readonly [number, number])[]): RawClient {
    const client = this.connect();
    client.hello(...pairs);
    this.settle();
    return client;
  }

  /** The metrics of the server as text. */
  metrics(): string {
    const registry = new MetricsRegistry();
    this.server.counters.register(registry);
    return registry.expose();
  }

  /** Runs everything that is due now. */
  settle(): void {
    this.clock.runFor(0);
  }

  /** Runs for `ms` of virtual time. */
  run(ms: number): void {
    this.clock.runFor(ms);
  }
}
