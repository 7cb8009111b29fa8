/**
 * What the gRPC layer alone costs: it listens on a real socket and passes requests to a service
 * that always answers with the same bytes. Prints its port. On SIGUSR2 it prints the CPU time and
 * the number of calls since the last signal.
 *
 *   node bench/micro/edge.ts [port] [replyBytes]
 *   h2load -c16 -m8 -n 200000 -d body -H 'content-type: application/grpc' -H te:trailers URL
 */
import { GrpcServer } from "../../src/edge/grpc/server.ts";
import { DEFAULT_GRPC_LIMITS } from "../../src/edge/grpc/limits.ts";
import { ClientPort } from "../../src/edge/client-port.ts";
import {
  dispatcherFor,
  type FakeMethod,
  type FakeService,
} from "../../src/edge/testing/stub-service.ts";
import { NodeClock } from "../../src/platform/node/clock.ts";
import { NodeGzip } from "../../src/platform/node/gzip.ts";
import { NodeNetwork } from "../../src/platform/node/network.ts";
import type { Logger } from "../../src/platform/logger.ts";
import { MemoryBudget } from "../../src/platform/sched/memory-budget.ts";
import { Scheduler } from "../../src/platform/sched/scheduler.ts";
import type { ReplySink } from "../../src/rpc/rpc.ts";

const METHODS: readonly FakeMethod[] = [
  { service: "etcdserverpb.KV", name: "Range", kind: "unary" },
  { service: "etcdserverpb.KV", name: "Put", kind: "unary" },
];

/** Answers every request at once with the same bytes. */
class StaticService implements FakeService {
  readonly methods = METHODS;
  calls = 0;
  sink!: ReplySink;
  readonly #bytes: Uint8Array;

  constructor(replyBytes: number) {
    this.#bytes = new Uint8Array(replyBytes);
  }

  request(_methodId: number, callId: number): void {
    this.calls++;
    this.sink.reply(callId, this.#bytes, 0, this.#bytes.length);
  }

  open(): void {}
  message(): void {}
  halfClose(): void {}
  cancel(): void {}
  writable(): void {}
}

const SILENT: Logger = { enabled: () => false, log: () => {}, with: () => SILENT };

const port = Number(process.argv[2] ?? 0);
const service = new StaticService(Number(process.argv[3] ?? 32));
const clock = new NodeClock();
const server = new GrpcServer({
  scheduler: new Scheduler(clock),
  memory: new MemoryBudget(),
  clock,
  dispatcher: dispatcherFor(service, clock),
  limits: DEFAULT_GRPC_LIMITS,
  gzip: new NodeGzip(),
  logger: SILENT,
});
const listener = new ClientPort({
  memory: new MemoryBudget(),
  clock,
  http2: (socket) => server.accept(socket),
});
new NodeNetwork().listen(
  { kind: "tcp", host: "127.0.0.1", port },
  (socket) => listener.accept(socket),
  (result) => {
    console.log(result instanceof Error ? result.message : JSON.stringify(result.address));
  },
);
let last = process.cpuUsage();
let lastCalls = 0;
process.on("SIGUSR2", () => {
  const spent = process.cpuUsage(last);
  const calls = service.calls - lastCalls;
  last = process.cpuUsage();
  lastCalls = service.calls;
  const perCall = ((spent.user + spent.system) / Math.max(calls, 1)).toFixed(2);
  console.log(`${calls} calls, user ${spent.user} system ${spent.system} us, ${perCall} us/call`);
});
process.on("SIGTERM", () => process.exit(0));
