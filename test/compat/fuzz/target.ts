/**
 * The server that the fuzzer attacks, in a process of its own. It has the real network side, with a
 * service behind it that answers in every possible way. It talks to the suite over the channel of
 * `fork`.
 */
import type { ReplySink, CallId } from "../../../src/rpc/rpc.ts";
import {
  LetterSource,
  type FakeMethod,
  type FakeService,
} from "../../../src/edge/testing/stub-service.ts";
import { serveWith } from "../../../src/edge/testing/test-server.ts";
import { Inbound } from "../../../src/wire/h2/inbound.ts";

/** The state that the target reports. */
export interface TargetReport {
  readonly heapBytes: number;
  readonly rssBytes: number;
  readonly connections: number;
  readonly calls: number;
  readonly memoryUsedBytes: number;
  readonly headerBytes: number;
  /** Number of calls that the service has not seen end. */
  readonly serviceCalls: number;
  readonly sources: number;
  readonly handled: number;
  readonly dropped: Readonly<Record<string, number>>;
  /** Number of complete frames that the engine received, by type. */
  readonly framesReached: readonly number[];
  /** Number of those after which the connection stayed open. */
  readonly framesTaken: readonly number[];
}

const METHODS: readonly FakeMethod[] = [
  ...["Range", "Put", "DeleteRange", "Txn", "Compact"].map((name) => ({
    service: "etcdserverpb.KV",
    name,
    kind: "unary" as const,
  })),
  { service: "etcdserverpb.KV", name: "RangeStream", kind: "serverStream" },
  { service: "etcdserverpb.Watch", name: "Watch", kind: "bidiStream" },
  { service: "etcdserverpb.Lease", name: "LeaseKeepAlive", kind: "bidiStream" },
  { service: "etcdserverpb.Maintenance", name: "Status", kind: "unary" },
  { service: "test.Collector", name: "Collect", kind: "clientStream" },
];

/**
 * Chooses its reply by a sum over the request's bytes: at once, later, large, an error, or none.
 */
class VariedService implements FakeService {
  readonly methods = METHODS;
  /** The method of each call that was neither answered nor cancelled yet. */
  readonly live = new Map<CallId, number>();
  readonly sources = new Set<LetterSource>();
  sink!: ReplySink;
  readonly #bytes = new Uint8Array(70_000).fill(120);

  request(methodId: number, callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    this.live.set(callId, methodId);
    let sum = methodId;
    for (let i = start; i < end; i++) sum = (sum * 31 + bytes[i]!) & 0xffff;
    if (METHODS[methodId]?.kind === "serverStream") return this.#stream(callId, sum);
    switch (sum % 8) {
      case 0:
        return void setTimeout(() => this.#reply(callId, sum), sum % 20);
      case 1:
        return this.#end(callId, sum % 17 || 2);
      case 2:
        // The call ends by itself when the source has been read.
        this.live.delete(callId);
        return this.sink.replyFrom(callId, sum * 16, this.#source(sum * 16));
      case 3:
        return sum % 3 === 0 ? undefined : this.#reply(callId, 70_000);
      default:
        return this.#reply(callId, sum % 2000);
    }
  }

  open(methodId: number, callId: CallId): void {
    this.live.set(callId, methodId);
  }

  message(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const methodId = this.live.get(callId);
    if (methodId === undefined) throw new Error("a message for a call that has ended");
    if (METHODS[methodId]?.kind === "clientStream") return;
    const sum = end > start ? bytes[start]! + end - start : 0;
    if (sum % 11 === 10) this.#end(callId, 14);
    else this.sink.send(callId, this.#bytes, 0, (sum * 37) % 9000);
  }

  halfClose(callId: CallId): void {
    const methodId = this.live.get(callId);
    if (methodId === undefined) throw new Error("half-close of a call that has ended");
    if (METHODS[methodId]?.kind === "clientStream") this.#reply(callId, 10);
    else this.#end(callId, 0);
  }

  cancel(callId: CallId): void {
    this.live.delete(callId);
  }

  writable(callId: CallId): void {
    if (METHODS[this.live.get(callId) ?? -1]?.kind === "serverStream") this.#end(callId, 0);
  }

  #reply(callId: CallId, size: number): void {
    if (this.live.delete(callId)) this.sink.reply(callId, this.#bytes, 0, size);
  }

  #end(callId: CallId, code: number): void {
    if (this.live.delete(callId)) this.sink.finish(callId, code as 0, "as it is, 100 %: ä");
  }

  #stream(callId: CallId, sum: number): void {
    for (let i = sum % 5; i > 0; i--) this.sink.send(callId, this.#bytes, 0, (sum * i) % 30_000);
    if (sum % 2 === 0) return this.#end(callId, 0);
    const size = sum * 4 + 1;
    this.sink.sendFrom(callId, size, this.#source(size));
  }

  #source(size: number): LetterSource {
    const source = new LetterSource(size);
    if (size % 7 === 0) source.failAtBytes = size >>> 1;
    this.sources.add(source);
    source.release = () => {
      if (!this.sources.delete(source)) throw new Error("a source was released twice");
    };
    return source;
  }
}

const framesReached: number[] = new Array<number>(256).fill(0);
const framesTaken: number[] = new Array<number>(256).fill(0);
const { frame: take } = Inbound.prototype;
Inbound.prototype.frame = function (frame): boolean {
  // The engine reuses the frame object, so its type is read first.
  const { type } = frame;
  framesReached[type]!++;
  const goesOn = take.call(this, frame);
  if (goesOn) framesTaken[type]!++;
  return goesOn;
};

const service = new VariedService();
const served = await serveWith(service);
const { server } = served;

function report(): TargetReport {
  globalThis.gc?.();
  const { heapUsed, external, rss } = process.memoryUsage();
  return {
    // `external` includes array buffers.
    heapBytes: heapUsed + external,
    rssBytes: rss,
    connections: server.connections,
    calls: server.calls,
    memoryUsedBytes: server.memoryUsedBytes,
    headerBytes: server.core.headerBudget.usedBytes,
    serviceCalls: service.live.size,
    sources: service.sources.size,
    handled: server.counters.handled.reduce((sum, count) => sum + count, 0),
    dropped: Object.fromEntries(server.counters.dropped),
    framesReached,
    framesTaken,
  };
}

process.on("message", () => {
  // Some objects are only released by finalizers after a first collection, so a second one follows
  // one event-loop iteration later.
  globalThis.gc?.();
  setImmediate(() => process.send?.(report()));
});
process.send?.(served.port);
