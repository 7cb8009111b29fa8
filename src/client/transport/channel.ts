import { CODE_NAMES } from "../../wire/grpc/status.ts";
import { encodeGrpcTimeout } from "../../wire/grpc/timeout.ts";
import { EtcdError, GrpcCode } from "../errors.ts";
import { type CallHandler, COSTLY_CALL_MS, type LiveCall } from "./live-call.ts";
import { isGuarded } from "./method.ts";
import type { Method } from "./method.ts";
import type { ClientPlatform } from "../platform.ts";
import type { Pool } from "./pool.ts";
import type { RewindCheck } from "./rewind-check.ts";
import type { StartingWatches } from "./starting-watches.ts";
import { FORWARDED_FOR } from "../../wire/grpc/metadata.ts";
import { REDIRECTS_KEY, withoutRedirect } from "../../wire/grpc/redirect.ts";

/**
 * The options of a call. Recipes such as locks take only `timeoutMs` and `signal`, and streams also
 * `traceparent` and `tracestate`. They refuse the other options with a TypeError.
 */
export interface CallOptions {
  /** Ends the call with `DeadlineExceeded` after this time, retries included. Can be `Infinity`. */
  readonly timeoutMs?: number;
  /** Ends the call with `Canceled` when it fires. */
  readonly signal?: AbortSignal;
  /**
   * The auth token to send with this unary call. A proxy uses it to pass on its caller's token,
   * through a client that has no credentials of its own.
   */
  readonly token?: string | undefined;
  /** A W3C trace context, which becomes the parent of the server's span. Ignored if malformed. */
  readonly traceparent?: string | undefined;
  /** The W3C `tracestate` that goes with `traceparent`. Ignored without it, or if malformed. */
  readonly tracestate?: string | undefined;
  /** For a proxy: the `host:port` of the client of this unary call; see `--trusted-proxies`. */
  readonly forwardedFor?: string;
  /**
   * Gets the size of a unary response before it is received, in bytes. If it returns false, the
   * call fails with `ResourceExhausted`, although the server has carried it out.
   */
  readonly admitsResponse?: (bytes: number) => boolean;
}

/** A call with one request. */
export interface CallSpec {
  readonly method: Method;
  readonly request: Uint8Array;
  readonly options: CallOptions;
  /** The key that an error names. */
  readonly key: Uint8Array | string | undefined;
  /** Has the caller's stack, which is gone by the time a response arrives. */
  readonly origin: Error;
  /** Called once when the call has ended, with its error if it has failed. */
  readonly onDone?: (error: EtcdError | null) => void;
}

/** Describes a failed attempt that will be retried. */
export interface RetryNotice {
  readonly method: string;
  readonly attempt: number;
  readonly error: EtcdError;
}

/** Gets and renews the credentials that calls carry. */
export interface Credentials {
  /** False as long as `renew` must be called before the first call is made. */
  readonly ready: boolean;
  /** Undefined before the first `renew`, and when the cluster has no authentication. */
  readonly token: string | undefined;
  /** True if a call that failed with `error` had no effect, and may succeed after `renew`. */
  canRecover(error: unknown): boolean;
  /** True if a member that rejects the token might accept a new one. Absent if there is none. */
  isStale?(): boolean;
  /**
   * Fetches a new token and calls `done`, with the error on failure. Returns a function that
   * cancels the callback.
   */
  renew(done: (error: EtcdError | null) => void): () => void;
}

type Done = (error: EtcdError | null) => void;
/** Ends a call for which no endpoint can be reached; null if the call keeps waiting. */
type GiveUp = ((error: EtcdError) => void) | null;

export interface ChannelOptions {
  readonly platform: ClientPlatform;
  readonly pool: Pool;
  readonly startingWatches: StartingWatches;
  /** Sees the revisions of unary responses. */
  readonly rewindCheck?: RewindCheck;
  readonly timeoutMs: number | undefined;
  readonly maxSendBytes: number;
  readonly retriesMax: number;
  readonly onRetry: ((notice: RetryNotice) => void) | undefined;
  /** The credentials that calls carry, or null for none. */
  readonly credentials: Credentials | null;
}

/** W3C Trace Context §3.2. It often comes from a stranger's request, and must not fail the call. */
const TRACEPARENT = /^[\da-f]{2}-[\da-f]{32}-[\da-f]{16}-[\da-f]{2}$/;
/** §3.3: a valid header value, up to the 512 characters that must be passed on. */
const TRACESTATE = /^[!-~]([\t -~]{0,510}[!-~])?$/;

/** Backoff between rounds of attempts, and its jitter, as in etcd's client. */
const BACKOFF_MS = 25;
const BACKOFF_JITTER = 0.1;

/** How long to wait before the next attempt, ms. */
export function backoffMs(platform: ClientPlatform): number {
  return BACKOFF_MS * (1 + BACKOFF_JITTER * (2 * platform.random() - 1));
}

/** The error of a call that ran out of time. */
export function deadlineExceeded(details = ""): EtcdError {
  return new EtcdError(GrpcCode.deadlineExceeded, "context deadline exceeded", details);
}

/** The error of a call that its caller ended. */
export function canceled(): EtcdError {
  return new EtcdError(GrpcCode.canceled, "context canceled");
}

/** The error of calls that were running when the client was closed, or came later. */
export function closedError(): EtcdError {
  return new EtcdError(GrpcCode.canceled, "client is closed");
}

/** Starts call attempts on the pool's connections, with shared settings and credentials. */
export class Channel {
  readonly options: ChannelOptions;
  #closers = new Set<() => void>();
  #closed = false;

  constructor(options: ChannelOptions) {
    this.options = options;
  }

  get closed(): boolean {
    return this.#closed;
  }

  /**
   * Starts one attempt on a ready connection; null when there is none. Without a message the call
   * is open for `LiveCall.send`.
   */
  attempt(
    method: Method,
    message: Uint8Array | null,
    how: {
      readonly deadlineMs: number | null;
      readonly hasBackpressure: boolean;
      /** See `LiveCall.moves`. Null for the last attempt, which cannot move. */
      readonly moves: number | null;
      /** True for the first attempt of a unary call. Later attempts try the other members. */
      readonly isRouted?: boolean;
      readonly token?: string | undefined;
      readonly forwardedFor?: string | undefined;
      readonly traceparent?: string | undefined;
      readonly tracestate?: string | undefined;
    },
    handler: CallHandler,
  ): LiveCall | null {
    const { pool } = this.options;
    const routed = how.isRouted === true ? pool.router?.pick(method.path, message!) : null;
    const connection = routed ?? pool.pick(method);
    if (connection === null) return null;
    const extraFields: [string, string][] = [];
    if (how.deadlineMs !== null) {
      const leftMs = how.deadlineMs - this.options.platform.monotonicMs();
      extraFields.push(["grpc-timeout", encodeGrpcTimeout(leftMs)]);
    }
    if (method.needsLeader === true) extraFields.push(["hasleader", "true"]);
    const token = how.token ?? this.options.credentials?.token;
    if (token !== undefined) extraFields.push(["token", token]);
    if (how.forwardedFor !== undefined) extraFields.push([FORWARDED_FOR, how.forwardedFor]);
    if (how.traceparent !== undefined && TRACEPARENT.test(how.traceparent)) {
      extraFields.push(["traceparent", how.traceparent]);
      if (TRACESTATE.test(how.tracestate ?? "")) extraFields.push(["tracestate", how.tracestate!]);
    }
    const { path, isOpen = false, maxReceiveBytes } = method;
    // With one endpoint, a redirect still tells a call its cause, but a stream would gain nothing.
    const mayMove = how.moves !== null && method.connection === undefined;
    if (mayMove && (!isOpen || pool.sizeFor(method) > 1)) extraFields.push([REDIRECTS_KEY, "1"]);
    const { hasBackpressure } = how;
    const call = connection.start(
      { path, extraFields, message, isOpen, hasBackpressure, maxReceiveBytes },
      pool.guard?.observe?.(method, handler) ?? handler,
    );
    if (call === null) return null;
    call.endpoint = connection.endpoint.text;
    call.connection = connection;
    if (how.token === undefined) call.ownToken = token;
    call.isAtReplica = connection.isReplica;
    call.requestBytes = message?.length ?? 0;
    if (method.policy === "write" && method.isSlow !== true && !isOpen) call.shortWrite = method;
    if (how.moves !== null && method.policy !== "write") {
      call.movable = method;
      call.moves = how.moves;
      if (method.isSlow === true) call.expectedDelayMs = COSTLY_CALL_MS * 2 ** how.moves;
    }
    pool.watchdog?.wake();
    return call;
  }

  /**
   * Calls `onReady` once when a connection may be ready, or with the error if the cluster is
   * refused. Calls `giveUp` instead if no endpoint is connected after the connect timeout.
   * Returns a function that cancels both.
   */
  whenReady(method: Method, onReady: Done, giveUp: GiveUp): () => void {
    const start = (done: Done) => this.options.pool.whenReady(done, method);
    return this.#wait(start, onReady, giveUp, method);
  }

  /** Like `whenReady`, but waits for a new token. */
  whenLoggedIn(credentials: Credentials, onDone: Done, giveUp: GiveUp): () => void {
    return this.#wait((done) => credentials.renew(done), onDone, giveUp);
  }

  /** Like `whenReady`, but waits for the watches that are starting. */
  whenWatching(onDone: Done, giveUp: GiveUp): () => void {
    return this.#wait((done) => this.options.startingWatches.whenStarted(done), onDone, giveUp);
  }

  /** Without `method`, the wait needs a voter. */
  #wait(
    start: (done: Done) => () => void,
    onDone: Done,
    giveUp: GiveUp,
    method?: Method,
  ): () => void {
    if (giveUp === null) return start(onDone);
    const { platform, pool } = this.options;
    const check = (): void => {
      // A connection that is only busy will take the call later.
      if (pool.isConnectedFor(method)) timer = platform.startTimer(pool.connectTimeoutMs, check);
      else {
        const error = new EtcdError(GrpcCode.unavailable, "cannot connect", pool.diagnosis());
        giveUp(this.#withCause(error));
      }
    };
    let timer = platform.startTimer(pool.connectTimeoutMs, check);
    const cancel = start((error) => {
      platform.cancelTimer(timer);
      onDone(error);
    });
    return () => {
      platform.cancelTimer(timer);
      cancel();
    };
  }

  /**
   * The error of a call that timed out. `live` is its attempt in flight, and `failure` the outcome
   * of the attempt before. The error's `cause` says why endpoints are unreachable.
   */
  timeoutError(
    method: Method,
    timeoutMs: number,
    live: LiveCall | null,
    failure: string,
  ): EtcdError {
    const { pool, credentials } = this.options;
    const refusal = live === null && isGuarded(method) ? pool.guard?.refusal : null;
    if (refusal) return refusal;
    let reason: string;
    if (live !== null) {
      reason = `no response from ${live.endpoint}`;
      if (method.policy === "write") reason += ", which may have applied the write";
    } else if (!pool.isConnectedFor(method)) reason = `cannot connect: ${pool.diagnosis()}`;
    else if (credentials?.ready === false) reason = `no response to the login from ${pool.names}`;
    else if (pool.guard?.hasPassed === false) {
      reason = `no member of ${pool.names} has shown the history that this client has seen`;
    } else if (method.changesKeys === true && !this.options.startingWatches.isEmpty) {
      reason = `no member of ${pool.names} has confirmed an earlier watch; is there a leader?`;
    } else reason = `still waiting for ${pool.names}`;
    if (failure !== "") reason += ` (an earlier attempt failed at ${withoutRedirect(failure)})`;
    const name = method.path.slice(method.path.lastIndexOf("/") + 1);
    const error = deadlineExceeded(
      `${name} timed out after ${Math.round(timeoutMs)} ms: ${reason}`,
    );
    return this.#withCause(error);
  }

  #withCause(error: EtcdError): EtcdError {
    const reasons = this.options.pool.connectionErrors();
    if (reasons !== "") error.cause = new Error(reasons);
    return error;
  }

  /** Registers a callback for `close`. Returns a function that unregisters it. */
  track(end: () => void): () => void {
    this.#closers.add(end);
    return () => this.#closers.delete(end);
  }

  /** Ends every call and connection; later calls fail at once. */
  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    for (const end of this.#closers) end();
    this.#closers.clear();
    this.options.pool.close();
  }

  /** @returns why a call must not be made at all, or null. */
  refusal(message: Uint8Array, signal: AbortSignal | undefined): EtcdError | null {
    if (this.#closed) return closedError();
    if (signal?.aborted === true) return canceled();
    const { maxSendBytes } = this.options;
    if (message.length <= maxSendBytes) return null;
    const text = `trying to send message larger than max (${message.length} vs. ${maxSendBytes})`;
    return new EtcdError(GrpcCode.resourceExhausted, text);
  }
}

/** Converts a gRPC status to an error. An undefined code becomes `Unknown`. */
export function statusError(code: number, message: string): EtcdError {
  const known = code >= 0 && code < CODE_NAMES.length;
  return new EtcdError(known ? code : GrpcCode.unknown, message);
}
