/** The record of a call, and the interfaces of the code that acts on it. */
import type { WatchCreateRequest } from "../proto/gen/etcdserverpb.ts";
import type { WireError } from "./errors.ts";
import type { RpcMethod } from "./methods.ts";
import type { Refusal } from "./refusal.ts";
import type { Caller, CallId, Code, FrontEnd } from "./rpc.ts";

/**
 * Implements one method. Message bytes are `bytes[start, end)`, valid only until the function
 * returns. `request` and `message` may throw ProtoError, which ends the call with gRPC's error.
 */
export interface Handler {
  /** Starts a unary or server-streaming call. */
  request?(callId: CallId, bytes: Uint8Array, start: number, end: number): void;
  /** Starts a client-streaming or bidirectional call. */
  open?(callId: CallId): void;
  message?(callId: CallId, bytes: Uint8Array, start: number, end: number): void;
  /** The client will send no more messages. */
  halfClose?(callId: CallId): void;
  /** The client has caught up after a `send` that returned false, or after a `sendFrom`. */
  writable?(callId: CallId): void;
  /** Something other than the handler ended the call. The handler frees what the call holds. */
  cancel?(callId: CallId): void;
  /**
   * The service is being replaced. The handler forgets the call and returns the state that `resume`
   * needs, which must not refer to the old service. Null means that the call cannot continue.
   * `reserve` accounts for large buffers in that state; it returns false when memory is short.
   */
  suspend?(callId: CallId, reserve: (bytes: number) => boolean): object | null;
  /** Continues a call that the previous service suspended. */
  resume?(callId: CallId, state: object): void;
}

/**
 * One call in flight. Later calls reuse the record, so keep the id and not the record.
 *
 * Invariant: `frontEnd` is null exactly while the record is free.
 */
export class Call {
  id: CallId;
  method: RpcMethod;
  /** Authentication replaces it with a caller that has a user. */
  caller: Caller;
  frontEnd: FrontEnd | null = null;
  /** Receives the events of the call, including its cancellation. Null until it is dispatched. */
  handler: Handler | null = null;
  /** True once the interceptors have admitted it. */
  isAdmitted = false;
  /** True while the handler has yet to check the caller's permissions. It cannot answer before. */
  needsCheck = false;
  /** True if it has waited for a read index, and is being dispatched again. */
  hasReadIndex = false;
  /** Monotonic ms; 0 when there is no deadline. */
  deadlineMs = 0;
  /** For `SlowCalls`: when the request arrived, in monotonic ms, or -1; and the message sizes. */
  receivedMs = -1;
  requestBytes = 0;
  responseBytes = 0;
  /** Links of `Deadlines`. */
  earlier: Call | null = null;
  later: Call | null = null;
  wheelSlot = -1;

  constructor(id: CallId, method: RpcMethod, caller: Caller) {
    this.id = id;
    this.method = method;
    this.caller = caller;
  }
}

/**
 * Sees every call of every front end. Interceptors run in the order of their registration. They
 * must not begin or end calls, and must not keep `call` or the bytes.
 */
export interface Interceptor {
  /**
   * Runs once, when the request has arrived: before authentication, and before the call waits for a
   * service. Returns an error to refuse it; the other interceptors see the request all the same.
   */
  received?(call: Call, bytes: Uint8Array, start: number, end: number): WireError | null;
  /**
   * Runs once, just before the service gets the call. Returns an error to refuse it.
   * `bytes[start, end)` is the request; it is empty if the client streams. May throw ProtoError.
   */
  admit?(call: Call, bytes: Uint8Array, start: number, end: number): WireError | null;
  /** Sees each message of a client stream, before the service does. */
  message?(call: Call, bytes: Uint8Array, start: number, end: number): void;
  /** Like `admit`, for each watch creation on a stream. An error delays that watch. */
  admitWatch?(call: Call): WireError | null;
  /** A watch was created at `revision`, or refused if `reason` is not empty. */
  watchAnswered?(call: Call, request: WatchCreateRequest, reason: string, revision: number): void;
  /** Sees a unary response before `ended`; of a pulled one, only the first RESPONSE_HEAD_BYTES. */
  replying?(call: Call, bytes: Uint8Array, start: number, end: number): void;
  /** Runs exactly once for each call, even if the call never reached `admit`. */
  ended?(call: Call, code: Code, message: string): void;
}

/**
 * Starts work that a call must wait for. After `resume`, the call is admitted again. It may return
 * a function that frees the work once the call no longer waits.
 */
export type Wait = (resume: () => void) => (() => void) | void;

/** Serves keep-alive streams between two services, because their leases run out meanwhile. */
export interface InterimRenewals {
  /** It must be able to suspend and resume its calls. */
  readonly handler: Handler;
  /** See `RpcService.admit`. */
  readonly admit: NonNullable<RpcService["admit"]>;
  /** The handler has no calls any more, and gets no further ones. */
  stop(): void;
}

/** What the dispatcher needs from the service that is attached to it. */
export interface RpcService {
  /** The service's part of `Dispatcher.refusals`. */
  refusals?(): readonly Refusal[];
  /** Indexed by method id. Null for a method that is not supported. */
  readonly handlers: readonly (Handler | null)[];
  /** True while callers need a login. */
  readonly isAuthEnabled?: boolean;
  /** Like `Interceptor.admit`, for rules that depend on the replica. It runs before those. */
  admit?(call: Call, bytes: Uint8Array, start: number, end: number): WireError | Wait | null;
  /** The user that a token or a certificate is known to name. For fair shares, not for access. */
  userOf?(token: string | undefined, tlsIdentity: string | null): string | null;
  /** The answer to a call whose handler has thrown `error`, if that is neither a bug nor fatal. */
  failureOf?(error: unknown): WireError | null;
  /** True if an exception of a handler must end the process, and not only its call. */
  isFatal?(error: unknown): boolean;
  /** A front end is about to write to its sockets. Replies made now are part of that write. */
  beforeFlush?(): void;
}
