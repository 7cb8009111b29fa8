/**
 * The line between edge and service: method ids, request bytes, integer reply tokens. No closures,
 * so that it can later cross threads.
 */
import { PREFIX_BYTES, readLength } from "../wire/grpc/message-reader.ts";

/** Whether a gRPC method has one request or several, and one response or several. */
export type MethodKind = "unary" | "serverStream" | "clientStream" | "bidiStream";

/** One method of the served API; its id is its place in `RpcService.methods`. */
export interface RpcMethod {
  /** Package and service, e.g. `etcdserverpb.KV`. */
  readonly service: string;
  /** e.g. `Range`. */
  readonly name: string;
  readonly kind: MethodKind;
}

/** Names one live call. An integer below 2^53 that a door never uses twice. */
export type CallId = number;

/** gRPC status numbers. */
export const Code = {
  ok: 0,
  canceled: 1,
  unknown: 2,
  invalidArgument: 3,
  deadlineExceeded: 4,
  notFound: 5,
  alreadyExists: 6,
  permissionDenied: 7,
  resourceExhausted: 8,
  failedPrecondition: 9,
  aborted: 10,
  outOfRange: 11,
  unimplemented: 12,
  internal: 13,
  unavailable: 14,
  dataLoss: 15,
  unauthenticated: 16,
} as const;
export type Code = (typeof Code)[keyof typeof Code];

/**
 * A reply that is made piece by piece while its reader takes it, so that a huge one costs no more
 * than a window of memory. `read` writes at most `maxBytes` at `at` and returns how many; 0 while
 * bytes are still owed means: nothing yet, ask again in a later turn. It never takes longer than
 * about a millisecond. `release` is called exactly once, at the end or when the call died. If the
 * source fails midway, `read` returns -1 and the call is ended with `failure`.
 */
export interface ByteSource {
  read(into: Uint8Array, at: number, maxBytes: number): number;
  release(): void;
  readonly failure?: { readonly code: Code; readonly message: string };
}

/**
 * What a door offers to the service: how to answer calls. Calls on a token that is no longer live
 * are ignored.
 */
export interface ReplySink {
  /**
   * Ends a unary call well with `bytes[start, end)` as its message; the bytes are copied before it
   * returns.
   */
  reply(callId: CallId, bytes: Uint8Array, start: number, end: number): void;
  /**
   * True when unread replies have used up half of the memory that there is for them: large ones
   * should then be pulled, as copies of them might leave no room for new calls.
   */
  isUnderMemoryPressure(callId: CallId): boolean;
  /** Ends a unary call well with a message of exactly `totalBytes`, pulled from `source`. */
  replyFrom(callId: CallId, totalBytes: number, source: ByteSource): void;
  /**
   * Sends one message of a stream (copied). False when the call's queue is over its high-water
   * mark: the producer should wait for `RpcService.writable`. The message is queued all the same.
   */
  send(callId: CallId, bytes: Uint8Array, start: number, end: number): boolean;
  /**
   * The same with several messages at once, each in `bytes[start, end)` behind its gRPC prefix, for
   * many small ones. Doors without it get them one by one.
   */
  sendFramed?(
    callId: CallId,
    bytes: Uint8Array,
    start: number,
    end: number,
    messages: number,
  ): boolean;
  /**
   * The same with a pulled message, for large ones; one at a time, `writable` follows when it is
   * through.
   */
  sendFrom(callId: CallId, totalBytes: number, source: ByteSource): void;
  /**
   * Makes the client of a stream wait: while `isHeld`, it can send no more than its window allows.
   * For services that cannot answer as fast as requests come. Messages that have arrived are still
   * handed over.
   */
  holdInput?(callId: CallId, isHeld: boolean): void;
  /** Ends the call: a stream with any code, a unary call with an error. */
  finish(callId: CallId, code: Code, message: string): void;
  /**
   * First value of a request metadata key (lower case), undefined when absent; `-bin` values
   * decoded.
   */
  metadata(callId: CallId, key: string): string | undefined;
  /** TLS client identity or remote address, for logs. */
  remoteAddress(callId: CallId): string;
}

/**
 * What a door needs of the service. All calls return promptly; replies come through the sink, now
 * or later.
 */
export interface RpcService {
  readonly methods: readonly RpcMethod[];
  /** Called once, before the door opens. */
  bind(sink: ReplySink): void;
  /**
   * A unary or server-streaming request is complete: `bytes[start, end)` is its message, valid only
   * during the call (a view of a socket buffer).
   */
  request(methodId: number, callId: CallId, bytes: Uint8Array, start: number, end: number): void;
  /**
   * For a unary call that will be refused: the error text if its bytes are malformed, which etcd
   * reports before most other errors; null when they can be decoded.
   */
  unreadable?(methodId: number, bytes: Uint8Array, start: number, end: number): string | null;
  /** The replies of this turn are about to leave: what is answered now goes with them. */
  beforeFlush?(): void;
  /** A client- or bidi-streaming call began. */
  open(methodId: number, callId: CallId): void;
  /** One message of such a call; same lifetime rule as `request`. */
  message(callId: CallId, bytes: Uint8Array, start: number, end: number): void;
  /** The client will send no more messages on this call. */
  halfClose(callId: CallId): void;
  /** The call is dead (client reset, connection lost, deadline): forget it, send nothing. */
  cancel(callId: CallId): void;
  /** The message of a `send` that returned false, or of a `sendFrom`, has been taken: go on. */
  writable(callId: CallId): void;
}

/** For doors without `sendFramed`: sends messages that have their gRPC prefixes, one by one. */
export function sendEach(sink: ReplySink, callId: CallId, framed: Uint8Array): boolean {
  let hasCapacity = true;
  for (let at = 0; at < framed.length;) {
    const start = at + PREFIX_BYTES;
    at = start + readLength(framed, at + 1);
    hasCapacity = sink.send(callId, framed, start, at);
  }
  return hasCapacity;
}
