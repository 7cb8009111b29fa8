import type { DiskWait } from "../../platform/disk-reads.ts";
import type { ByteSource, ReplySink, CallId } from "../../rpc/rpc.ts";
import type { Clock } from "../../platform/clock.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import type { Handler } from "../../rpc/call.ts";
import { Dispatcher } from "../../rpc/dispatcher.ts";
import { METHODS, type RpcMethod } from "../../rpc/methods.ts";

/** A method of a fake service. */
export type FakeMethod = Pick<RpcMethod, "service" | "name" | "kind"> &
  Partial<Pick<RpcMethod, "lane">>;

/** A service for testing front ends, in which one object handles all methods. */
export interface FakeService extends Required<
  Pick<Handler, "message" | "halfClose" | "cancel" | "writable">
> {
  readonly methods: readonly FakeMethod[];
  /** Set by `dispatcherFor`. */
  sink: ReplySink;
  request(methodId: number, callId: CallId, bytes: Uint8Array, start: number, end: number): void;
  open(methodId: number, callId: CallId): void;
}

/** Returns a dispatcher with `fake` attached. */
export function dispatcherFor(
  fake: FakeService,
  clock: Clock,
  memory = new MemoryBudget(),
): Dispatcher {
  const methods = fake.methods.map((method, id) => ({
    ...METHODS[0]!,
    // Unless a test names their type, its messages are not protobuf.
    request: "",
    ...method,
    id,
    path: `${method.service}/${method.name}`,
    decode: () => null,
  }));
  const dispatcher = new Dispatcher({ clock, memory, methods });
  fake.sink = dispatcher.sink;
  const handlers = methods.map(({ id }): Handler => ({
    request: (callId, bytes, start, end) => fake.request(id, callId, bytes, start, end),
    open: (callId) => fake.open(id, callId),
    message: (callId, bytes, start, end) => fake.message(callId, bytes, start, end),
    halfClose: (callId) => fake.halfClose(callId),
    cancel: (callId) => fake.cancel(callId),
    writable: (callId) => fake.writable(callId),
  }));
  dispatcher.attach({ handlers });
  return dispatcher;
}

/** One method of each kind and lane. */
export const STUB_METHODS: readonly FakeMethod[] = [
  { service: "etcdserverpb.KV", name: "Range", kind: "unary" },
  { service: "etcdserverpb.KV", name: "RangeStream", kind: "serverStream" },
  { service: "test.Collector", name: "Collect", kind: "clientStream" },
  { service: "etcdserverpb.Watch", name: "Watch", kind: "bidiStream" },
  { service: "v3lockpb.Lock", name: "Lock", kind: "unary" },
  { service: "etcdserverpb.Lease", name: "LeaseKeepAlive", kind: "bidiStream", lane: "liveness" },
  { service: "etcdserverpb.Maintenance", name: "Snapshot", kind: "serverStream", lane: "bulk" },
];

/** Paths of `STUB_METHODS`. */
export const PATHS = {
  range: "/etcdserverpb.KV/Range",
  rangeStream: "/etcdserverpb.KV/RangeStream",
  collect: "/test.Collector/Collect",
  lock: "/v3lockpb.Lock/Lock",
  watch: "/etcdserverpb.Watch/Watch",
  keepAlive: "/etcdserverpb.Lease/LeaseKeepAlive",
  snapshot: "/etcdserverpb.Maintenance/Snapshot",
} as const;

/** Records every call. A test answers through `sink`, or sets `onRequest` and the like. */
export class StubService implements FakeService {
  readonly methods = STUB_METHODS;
  readonly events: string[] = [];
  readonly callIds: CallId[] = [];
  sink!: ReplySink;
  onRequest: (methodId: number, callId: CallId, message: string) => void = () => {};
  onMessage: (callId: CallId, message: string) => void = () => {};
  onWritable: (callId: CallId) => void = () => {};

  request(methodId: number, callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const message = Buffer.from(bytes.subarray(start, end)).toString("latin1");
    this.#note("request", callId, message.length > 40 ? `${message.length} bytes` : message);
    this.onRequest(methodId, callId, message);
  }

  open(methodId: number, callId: CallId): void {
    this.#note("open", callId, String(methodId));
  }

  message(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const message = Buffer.from(bytes.subarray(start, end)).toString("latin1");
    this.#note("message", callId, message.length > 40 ? `${message.length} bytes` : message);
    this.onMessage(callId, message);
  }

  halfClose(callId: CallId): void {
    this.#note("halfClose", callId, "");
  }

  cancel(callId: CallId): void {
    this.#note("cancel", callId, "");
  }

  writable(callId: CallId): void {
    this.#note("writable", callId, "");
    this.onWritable(callId);
  }

  /** Replies with text. */
  reply(callId: CallId, text: string): void {
    const bytes = Buffer.from(text, "latin1");
    this.sink.reply(callId, bytes, 0, bytes.length);
  }

  /** Sends text on a stream. */
  send(callId: CallId, text: string): boolean {
    const bytes = Buffer.from(text, "latin1");
    return this.sink.send(callId, bytes, 0, bytes.length);
  }

  /** Records an event. Call ids are numbered in the order in which they first appear. */
  #note(what: string, callId: CallId, detail: string): void {
    let number = this.callIds.indexOf(callId);
    if (number < 0) number = this.callIds.push(callId) - 1;
    this.events.push(`${what} ${number} ${detail}`.trimEnd());
  }
}

/** A reply of `totalBytes` times the same letter, which counts how it is read. */
export class LetterSource implements ByteSource {
  pulledBytes = 0;
  pulls = 0;
  releases = 0;
  /** `read` fails once this many bytes were read. */
  failAtBytes = Infinity;
  /** `read` gives up until this is over. */
  wait: DiskWait | null = null;
  failure = { code: 14 as const, message: "etcdserver: leader changed" };
  #totalBytes: number;

  constructor(totalBytes: number) {
    this.#totalBytes = totalBytes;
  }

  repeat(): void {
    this.#totalBytes *= 2;
  }

  read(into: Uint8Array, at: number, maxBytes: number): number {
    this.pulls++;
    // oxlint-disable-next-line typescript/only-throw-error -- See DiskWait.
    if (this.wait?.isOver === false) throw this.wait;
    if (this.pulledBytes >= this.failAtBytes) return -1;
    const count = Math.min(maxBytes, this.#totalBytes - this.pulledBytes);
    into.fill(0x61, at, at + count);
    this.pulledBytes += count;
    return count;
  }

  release(): void {
    this.releases++;
  }
}
