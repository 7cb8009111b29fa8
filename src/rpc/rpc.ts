/** The contract between front ends and services: call ids, callers, and how calls are answered. */
import { PREFIX_BYTES, readLength } from "../wire/grpc/message-reader.ts";

/** Identifies a call. An integer below 2^53 that a process never uses twice. */
export type CallId = number;

/** The id of no call. */
export const NO_CALL: CallId = -1;

/** The origin of a call. Immutable, so that all calls of a connection can share one object. */
export interface Caller {
  /** The remote address of the connection. */
  readonly address: string;
  /** The common name of the verified client certificate; null without one. */
  readonly tlsIdentity: string | null;
  /** The authenticated user; null without one. */
  readonly user: string | null;
  /** Absent until the service has authenticated the call; null without token or certificate. */
  readonly credential?: Credential | null;
}

/** What a token or a client certificate proves. */
export interface Credential {
  readonly user: string;
  /** The auth revision in a JWT. Null for other credentials, which use the current revision. */
  readonly authRevision: number | null;
  /** If a JWT has this claim, it is valid only while its user has that password. */
  readonly passwordId?: string | undefined;
  /** Returns false once it has expired or was revoked. Extends the life of a simple token. */
  use(): boolean;
}

/** Returns a caller that is known only by its address. */
export function anonymousCaller(address: string): Caller {
  return { address, tlsIdentity: null, user: null };
}

/** The owner of a call's tasks in the scheduler: its user, or else its connection. */
export function ownerOf({ user, address }: Caller): string {
  return user ?? address;
}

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
 * bytes are still owed means: nothing yet, try again in a later iteration. A read takes about a
 * millisecond at most. `release` is called exactly once, at the end or when the call died. If the
 * source fails midway, `read` returns -1 and the call is ended with `failure`. A service's
 * source may throw a DiskWait if it has written nothing; the call table catches that.
 */
export interface ByteSource {
  /**
   * For front ends. After this call, a `read` that would wait for the disk returns 0 and sets
   * `isWaiting`. `wake` is called when the wait is over, and must only schedule the next `read`.
   */
  wakeWith?(wake: () => void): void;
  readonly isWaiting?: boolean;
  /** True if the whole message is in memory, so that it can be completed without its service. */
  readonly isInMemory?: boolean;
  /**
   * Call before the first `read`. The source then yields its message twice in a row, so that the
   * JSON gateway can measure it before it sends it. Each stream with a gateway path needs this.
   */
  repeat?(): void;
  read(into: Uint8Array, at: number, maxBytes: number): number;
  release(): void;
  readonly failure?: { readonly code: Code; readonly message: string } | undefined;
}

/** How a service answers calls. Answers to a call that has ended are ignored. */
export interface ReplySink {
  /**
   * Ends a unary call with `bytes[start, end)` as its message; the bytes are copied before it
   * returns.
   */
  reply(callId: CallId, bytes: Uint8Array, start: number, end: number): void;
  /**
   * True when unread replies use half of their memory limit. Large replies should then be pulled,
   * because copies could leave no memory for new calls.
   */
  isUnderMemoryPressure(callId: CallId): boolean;
  /** Ends a unary call with a message of exactly `totalBytes`, pulled from `source`. */
  replyFrom(callId: CallId, totalBytes: number, source: ByteSource): void;
  /**
   * Sends one message of a stream (copied). False when the call's queue is over its high-water
   * mark: the producer should wait for `Handler.writable`. The message is queued all the same.
   */
  send(callId: CallId, bytes: Uint8Array, start: number, end: number): boolean;
  /** Like `send`, for many small messages. Each one in `bytes[start, end)` has its gRPC prefix. */
  sendFramed(
    callId: CallId,
    bytes: Uint8Array,
    start: number,
    end: number,
    messages: number,
  ): boolean;
  /**
   * Like `send`, for a large message that is pulled. Wait for `writable` before sending the next.
   */
  sendFrom(callId: CallId, totalBytes: number, source: ByteSource): void;
  /**
   * Makes the client of a stream wait: while `isHeld`, it can send no more than its window allows.
   * For services that cannot answer as fast as requests come. Messages that have arrived are still
   * handed over.
   */
  holdInput(callId: CallId, isHeld: boolean): void;
  /** Ends the call: a stream with any code, a unary call with an error. */
  finish(callId: CallId, code: Code, message: string): void;
  /**
   * First value of a request metadata key (lower case), undefined when absent; `-bin` values
   * decoded.
   */
  metadata(callId: CallId, key: string): string | undefined;
  /** The origin of the call; an anonymous caller without an address once the call has ended. */
  caller(callId: CallId): Caller;
  /** For an exception in a later step of a call; see `Dispatcher.fault`. */
  fault(callId: CallId, error: unknown): void;
}

type OptionalForFrontEnds = "sendFramed" | "holdInput";

/**
 * Carries calls between clients and the dispatcher, and receives the answers to the calls that it
 * began. Without `sendFramed` it receives the messages one by one.
 */
export interface FrontEnd
  extends
    Omit<ReplySink, "caller" | "fault" | OptionalForFrontEnds>,
    Partial<Pick<ReplySink, OptionalForFrontEnds>> {
  /** True if the member itself makes the calls, as part of a client's call. */
  readonly isInProcess?: boolean;
  /** Like `finish`, but drops unsent output. Used when the deadline passes. */
  abort?(callId: CallId, code: Code, message: string): void;
}

/** A `ReplySink.fault` that contains nothing. */
export function rethrow(_callId: CallId, error: unknown): never {
  throw error;
}

/** True if the client prefers an error to a member without a leader (`WithRequireLeader`). */
export function needsLeader(sink: ReplySink, callId: CallId): boolean {
  return sink.metadata(callId, "hasleader") === "true";
}

/** Sends messages that have their gRPC prefixes one by one. Returns what the last `send` did. */
export function sendEach(
  sink: Pick<ReplySink, "send">,
  callId: CallId,
  framed: Uint8Array,
): boolean {
  let hasCapacity = true;
  for (let at = 0; at < framed.length;) {
    const start = at + PREFIX_BYTES;
    at = start + readLength(framed, at + 1);
    hasCapacity = sink.send(callId, framed, start, at);
  }
  return hasCapacity;
}
