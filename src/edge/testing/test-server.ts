import { NodeClock } from "../../platform/node/clock.ts";
import { NodeGzip } from "../../platform/node/gzip.ts";
import { NodeNetwork } from "../../platform/node/network.ts";
import { MetricsRegistry } from "../../base/metrics/registry.ts";
import type { Address } from "../../platform/network.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { ClientPort } from "../client-port.ts";
import { GrpcServer } from "../grpc/server.ts";
import { type GrpcLimits, grpcLimits } from "../grpc/limits.ts";
import { Http1Server } from "../http/http1-server.ts";
import { HttpRoutes } from "../http/routes.ts";
import { SILENT_LOGGER } from "./rig.ts";
import { StubService, dispatcherFor, type FakeService } from "./stub-service.ts";

/** A gRPC server with a stub service, and the HTTP routes, on a real port of this machine. */
export interface TestServer {
  readonly address: Address;
  readonly port: number;
  readonly server: GrpcServer;
  /** Closes everything. */
  close(): void;
}

const ANY_PORT: Address = { kind: "tcp", host: "127.0.0.1", port: 0 };

/** Serves a stub service until `close` is called. */
export async function serve(
  limits: Partial<GrpcLimits> = {},
  address: Address = ANY_PORT,
): Promise<TestServer & { readonly service: StubService }> {
  const service = new StubService();
  return { ...(await serveWith(service, limits, address)), service };
}

/** Serves any service until `close` is called. */
export function serveWith(
  service: FakeService,
  limits: Partial<GrpcLimits> = {},
  address: Address = ANY_PORT,
): Promise<TestServer> {
  const clock = new NodeClock();
  const metrics = new MetricsRegistry();
  const gzip = new NodeGzip();
  const routes = new HttpRoutes({
    source: {
      isOpening: () => false,
      alarms: () => [],
      refusals: () => [],
      hasLeader: () => true,
      isLearner: () => false,
      read: (_kind, done) => clock.defer(() => done(null)),
    },
    versions: () => ({ server: "3.7.1", cluster: "3.7.0", storage: "3.7.0" }),
    metrics,
    exposeMetrics: () => metrics.expose(),
    gzip: (text) => {
      const bytes = Buffer.from(text);
      return gzip.pack(bytes, 0, bytes.length);
    },
  });
  const scheduler = new Scheduler(clock);
  const server = new GrpcServer({
    scheduler,
    memory: new MemoryBudget(),
    clock,
    dispatcher: dispatcherFor(service, clock),
    gzip,
    logger: SILENT_LOGGER,
    limits: grpcLimits(limits),
    plain: routes.handle,
  });
  server.counters.register(metrics);
  const http = new Http1Server({ clock, scheduler, memory: new MemoryBudget() });
  const port = new ClientPort({
    memory: new MemoryBudget(),
    clock,
    http2: (socket) => server.accept(socket),
    http1: (socket) => http.accept(socket, routes.handle),
  });
  return new Promise((resolve, reject) => {
    new NodeNetwork().listen(
      address,
      (socket) => port.accept(socket),
      (result) => {
        if (result instanceof Error) return reject(result);
        resolve({
          address: result.address,
          port: result.address.kind === "tcp" ? result.address.port : 0,
          server,
          close: () => {
            result.close();
            port.close();
            server.close();
            http.close();
            clock.close();
          },
        });
      },
    );
  });
}
