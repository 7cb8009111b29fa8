// The proxy's calls to the cluster. Each carries the token of the client that it is made for.

import type { Connection } from "../../client/transport/connection.ts";
import {
  type CallHandler,
  type CallStatus,
  COSTLY_CALL_MS,
  type LiveCall,
} from "../../client/transport/live-call.ts";
import { type Method, METHODS } from "../../client/transport/method.ts";
import type { Pool } from "../../client/transport/pool.ts";
import type { Clock } from "../../platform/clock.ts";
import { backoffMs, RETRY_MS } from "../../platform/sched/retry.ts";
import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import type { MethodPath } from "../../rpc/methods.ts";
import { isRead, isReadOnly } from "../../rpc/reads.ts";
import { type CallId, Code, needsLeader } from "../../rpc/rpc.ts";
import { needsHeader, type Shield, SHIELD_FIELDS, Shields } from "./certificate.ts";
import type { Namespace } from "./namespace.ts";
import { type Logger, logRequestFault } from "../../platform/logger.ts";
import type { Reservation } from "../../platform/sched/reservations.ts";
import { decodeTxnRequest } from "../../proto/gen/etcdserverpb.ts";
import type { CallTable } from "../../rpc/call-table.ts";
import { SMALL_REPLY_BYTES } from "../../rpc/parts.ts";
import { type ResponseMemory, TOO_SLOW } from "./response-memory.ts";
import type { Party } from "../../platform/sched/fair-share.ts";
import { FORWARDED_FOR, FROM_CONSOLE } from "../../wire/grpc/metadata.ts";
import { REDIRECTS_KEY } from "../../wire/grpc/redirect.ts";
import { repeatingClientOf } from "../../rpc/redirect-status.ts";
import { CallSlots, LOGIN_HOLD_MS, type PacedCall, Receipts, Resets } from "./pacing.ts";
import { ProgressRequests } from "./progress-requests.ts";
import { isHarmless, mayTakeLong, readsEverything } from "./supervision.ts";

/** How long a call waits while no member is reachable. */
const CONNECT_WAIT_MS = 30_000;
/** Concurrent calls share the round robin, so a retry may reach the same member again. */
const ATTEMPTS_PER_ENDPOINT = 3;
/** A member keeps an open stream for three to four default election timeouts without a leader. */
const STREAM_GRACE_MS = 4000;
/** A response that the proxy rewrites is held as it came, decoded, and encoded again. */
const REWRITTEN_COPIES = 3;
/** Larger than any real token. A huge header could make the member close the shared connection. */
const TOKEN_PATTERN = /^(?:[!-~](?:[ -~]{0,16384}[!-~])?)?$/;

/** The caller of the proxy's own calls. */
export const PROXY: Party = { user: null, address: "" };

/** Methods whose first response waits for another client. */
const BLOCKING: ReadonlySet<MethodPath> = new Set<MethodPath>([
  "v3electionpb.Election/Campaign",
  "v3electionpb.Election/Observe",
  "v3lockpb.Lock/Lock",
]);

/** Methods that may still win a lock or an election, until the member learns of a cancellation. */
const CLAIMS: ReadonlySet<MethodPath> = new Set<MethodPath>([
  "v3electionpb.Election/Campaign",
  "v3lockpb.Lock/Lock",
]);
/**
 * A client can keep any call open, for example with a token that its member waits for. So the pool
 * treats each call as one that stays open, and dials a further connection if the streams run out.
 */
const ANY_CALL: Method = { ...METHODS.range, isOpen: true };

/** What the pool is asked for. Calls that usually last leave a part of the streams to others. */
function poolMethodOf(path: MethodPath): Method {
  return path === "etcdserverpb.Watch/Watch" || BLOCKING.has(path) ? METHODS.watch : ANY_CALL;
}

/** True if it has only ranges. `request` is one that a member has accepted. */
export function isReadOnlyTxn(request: Uint8Array): boolean {
  return isReadOnly(decodeTxnRequest(request, 0, request.length));
}

/** The metadata of a client's call that is passed on to the cluster. */
export interface Metadata {
  readonly token: string | undefined;
  readonly needsLeader: boolean;
  /**
   * True if a member may redirect the call, because its client repeats it
   * (docs/design/failover.md#redirects).
   */
  readonly takesRedirects?: boolean;
  /**
   * True if the call continues a client's open stream. A member refuses new calls as soon as it has
   * no leader, but would keep that stream. So the call is repeated for `STREAM_GRACE_MS`.
   */
  readonly continuesStream?: boolean;
  /** True for a call of the web console, which `skeinctl console` forwards. */
  readonly isFromConsole?: boolean;
  /** Absent in a call of the proxy itself. */
  readonly caller?: Party | undefined;
  /** The connection for the first attempt, if it is ready. It overrides the routing. */
  readonly connection?: Connection | null;
}

/** Reads the metadata of a call. A token that cannot be valid becomes a short invalid one. */
export function metadataOf(sink: CallTable, callId: CallId): Metadata {
  const given = sink.metadata(callId, "token") ?? sink.metadata(callId, "authorization");
  const token = given === undefined || TOKEN_PATTERN.test(given) ? given : "invalid";
  return {
    token,
    needsLeader: needsLeader(sink, callId),
    takesRedirects: repeatingClientOf(sink, callId) !== null,
    isFromConsole: sink.metadata(callId, FROM_CONSOLE) !== undefined,
    caller: sink.find(callId)?.caller,
  };
}

/** An encoded response, which must not be changed, or the error of the call. */
export type Reply = Uint8Array | WireError;

/**
 * Answers a unary request: calls `done` once, never before it returns. Returns a function that
 * cancels the call and the callback.
 */
export type Responder = (
  request: Uint8Array,
  metadata: Metadata,
  done: (reply: Reply) => void,
) => () => void;

/** Receives the events of an upstream call. None comes inside `start`, or after `cancel`. */
export interface UpstreamHandler {
  onMessage(message: Uint8Array): void;
  /** Return false to hold the member back until `UpstreamCall.release`. */
  wantsMore?(): boolean;
  /** The call has had a response, so it stays. But its member is slow, and another one is not. */
  onStalled?(): void;
  onEnd(status: WireError): void;
}

export interface UpstreamOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly responses: ResponseMemory;
  readonly pool: Pool;
  readonly namespace: Namespace | null;
  readonly maxSendBytes: number;
  /** Calls without a token act as the user in our certificate. Only for its owner's own calls. */
  readonly lendsCertificate?: boolean | undefined;
}

/** Starts calls on the connections to the cluster. Requests and responses have clients' keys. */
export class Upstream {
  readonly options: UpstreamOptions;
  readonly resets: Resets;
  readonly receipts: Receipts;
  readonly shields = new Shields();
  readonly progress: ProgressRequests;
  readonly #slots: Readonly<Record<"logins" | "blocking" | "others", CallSlots>>;

  constructor(options: UpstreamOptions) {
    this.options = options;
    this.resets = new Resets(options.clock);
    this.receipts = new Receipts(options.clock);
    this.progress = new ProgressRequests(options.logger);
    this.#slots = {
      logins: new CallSlots(options.clock, LOGIN_HOLD_MS),
      blocking: new CallSlots(options.clock),
      others: new CallSlots(options.clock),
    };
  }

  /** Slow methods have slots of their own, so that they delay no others. */
  slotsOf(path: MethodPath): CallSlots {
    if (path === "etcdserverpb.Auth/Authenticate") return this.#slots.logins;
    return BLOCKING.has(path) ? this.#slots.blocking : this.#slots.others;
  }

  /** Starts a call. Only a Watch call stays open for further requests. */
  start(
    path: MethodPath,
    request: Uint8Array,
    metadata: Metadata,
    handler: UpstreamHandler,
  ): UpstreamCall {
    const { namespace, maxSendBytes } = this.options;
    let mapped = namespace?.request(path, request) ?? request;
    if (mapped instanceof Uint8Array && mapped.length > maxSendBytes) {
      const sizes = `${mapped.length} vs. ${maxSendBytes}`;
      const message = `trying to send message larger than max (${sizes})`;
      mapped = { code: Code.resourceExhausted, message };
    }
    return new UpstreamCall(this, { path, request: mapped, metadata }, handler);
  }

  /** Forwards the calls of a method that has one response. */
  responder(path: MethodPath): Responder {
    return (request, metadata, done) => {
      let reply: Reply = { code: Code.internal, message: "skein: the member sent no response" };
      const call = this.start(path, request, metadata, {
        onMessage: (message) => (reply = message),
        onEnd: (status) => done(status.code === Code.ok ? reply : status),
      });
      return () => call.cancel();
    };
  }

  /** The connection for an attempt; null if none is ready. Only the first attempt is routed. */
  choose({ path, request, metadata }: Request, isFirst: boolean): Connection | null {
    const { pool } = this.options;
    const message = request as Uint8Array;
    const chosen = isFirst ? (metadata.connection ?? pool.router?.pick(`/${path}`, message)) : null;
    // The last stream is for the probes of the watchdog.
    return chosen && chosen.freeStreams > 1 ? chosen : pool.pick(poolMethodOf(path));
  }

  /** Starts one attempt; null if the connection takes no call. */
  attempt(
    { path, request, metadata }: Request,
    connection: Connection,
    handler: CallHandler,
    shield: Shield,
  ): LiveCall | null {
    const { pool } = this.options;
    const fullPath = `/${path}`;
    const message = request as Uint8Array;
    const extraFields = [...SHIELD_FIELDS[shield]];
    if (metadata.token !== undefined) extraFields.push(["token", metadata.token]);
    if (metadata.needsLeader) extraFields.push(["hasleader", "true"]);
    if (metadata.takesRedirects === true) extraFields.push([REDIRECTS_KEY, "1"]);
    if (metadata.isFromConsole === true) extraFields.push([FROM_CONSOLE, "1"]);
    if (metadata.caller) extraFields.push([FORWARDED_FOR, metadata.caller.address]);
    const isOpen = path === "etcdserverpb.Watch/Watch";
    const start = { path: fullPath, extraFields, message, isOpen, hasBackpressure: true };
    pool.watchdog?.wake();
    return connection.start(start, handler);
  }

  /** Logs an exception. Returns the error for the call that it has hit. */
  fault(error: unknown): WireError {
    logRequestFault(this.options.logger, error);
    return WIRE_ERRORS.handlerFault;
  }

  /** Wraps the callback of a timer. If it throws, `fail` must end the calls that it worked for. */
  guarded<Args extends unknown[]>(
    callback: (...args: Args) => void,
    fail: (error: WireError) => void,
  ): (...args: Args) => void {
    return (...args) => {
      try {
        callback(...args);
      } catch (error) {
        fail(this.fault(error));
      }
    };
  }
}

interface Request {
  readonly path: MethodPath;
  /** An error if the request cannot be sent. */
  readonly request: Reply;
  readonly metadata: Metadata;
}

/**
 * One call to the cluster. Until its first response, it fails over to other members. A read also
 * moves when the pool's watchdog has set its member aside.
 *
 * Invariant: a write is repeated only if the member certainly did not apply it.
 */
export class UpstreamCall implements CallHandler, PacedCall {
  readonly caller: Party;
  readonly #slots: CallSlots;
  readonly #upstream: Upstream;
  readonly #request: Request;
  #handler: UpstreamHandler | null;
  #live: LiveCall | null = null;
  #connection: Connection | null = null;
  /** When the latest attempt began, in monotonic ms. */
  #begunMs = 0;
  #shield: Shield = "none";
  #stopWaiting: (() => void) | null = null;
  /** The attempts that have failed. Those that the watchdog has ended count as `#moves` instead. */
  #attempts = 0;
  #moves = 0;
  /** The time until which refusals do not use up the attempts, in monotonic ms. */
  readonly #graceEndMs: number;
  /** The result of `isHarmless`, once it was needed. */
  #isHarmless: boolean | null = null;
  #isAnswered = false;
  /** The memory of the large response that is being received. */
  #reservation: Reservation | null = null;
  /** What the response needs, if the last attempt was given up for lack of memory; else 0. */
  #lackingBytes = 0;

  constructor(upstream: Upstream, request: Request, handler: UpstreamHandler) {
    this.caller = request.metadata.caller ?? PROXY;
    this.#slots = upstream.slotsOf(request.path);
    this.#upstream = upstream;
    this.#request = request;
    this.#handler = handler;
    const { clock } = upstream.options;
    const hasGrace = request.metadata.continuesStream === true;
    this.#graceEndMs = hasGrace ? clock.monotonicMs() + STREAM_GRACE_MS : -Infinity;
    const refusal = request.request;
    if (refusal instanceof Uint8Array) this.#try();
    else clock.defer(() => this.#end(refusal));
  }

  /** The connection of the latest attempt. */
  get connection(): Connection | null {
    return this.#connection;
  }

  /** True if the watchdog has set the call's member aside, and another member is responsive. */
  get isStalled(): boolean {
    if (this.#connection?.isSlow !== true) return false;
    return this.#upstream.options.pool.hasResponsive(METHODS.range);
  }

  /** Keeps a watch on its silent connection for as long as no other member could take it. */
  get isResumable(): boolean {
    return this.#request.path === "etcdserverpb.Watch/Watch" && !this.isStalled;
  }

  /** Asks the watchdog to probe the call's member. */
  suspectMember(): void {
    if (this.#connection !== null) this.#connection.isSuspect = true;
  }

  /** While a call is costly, it stays at a slow member unless that one is silent for seconds. */
  setCostly(isCostly: boolean): void {
    if (this.#live === null) return;
    this.#live.expectedDelayMs = isCostly ? COSTLY_CALL_MS * 2 ** this.#moves : 0;
  }

  /** True if the call's member is known to be too old for progress requests. */
  get lacksProgress(): boolean {
    return this.#connection !== null && this.#upstream.progress.isLacking(this.#connection);
  }

  /** Sends a progress request on a Watch call that has had a response, unless that is unsafe. */
  requestProgress(): void {
    if (this.#live !== null) this.#upstream.progress.request(this.#connection!, this.#live);
  }

  /** Lets the member go on after `wantsMore` returned false. */
  release(): void {
    this.#live?.release();
  }

  cancel(): void {
    if (this.#handler === null) return;
    this.#handler = null;
    this.#stopWaiting?.();
    this.#releaseMemory();
    if (this.#live === null || this.#isAnswered) return this.abandon();
    const { resets, options } = this.#upstream;
    const ageMs = options.clock.monotonicMs() - this.#begunMs;
    if (CLAIMS.has(this.#request.path)) resets.resetNow(this, ageMs);
    else resets.resetSoon(this, ageMs);
  }

  begin(): void {
    const { resets, options } = this.#upstream;
    const { path, metadata } = this.#request;
    if (CLAIMS.has(path) && !resets.allows(this.caller)) {
      this.#slots.release(this);
      this.#stopWaiting = resets.whenRepaid(this.#guarded(() => this.#try()));
      return;
    }
    this.#begunMs = options.clock.monotonicMs();
    try {
      const connection = this.#upstream.choose(this.#request, this.#attempts + this.#moves === 0);
      this.#connection = connection;
      if (connection !== null && this.#shield !== "header" && !options.lendsCertificate) {
        this.#shield = this.#upstream.shields.of(connection, path, metadata.token);
      }
      this.#live =
        connection && this.#upstream.attempt(this.#request, connection, this, this.#shield);
      if (this.#live === null) return this.#awaitConnection();
      // The watchdog asks `agreesToMove` about every call, so no request is inspected before that.
      this.#live.movable = METHODS.range;
      this.#live.moves = this.#moves;
      this.setCostly(readsEverything(path));
    } catch (error) {
      options.clock.defer(() => this.#abort(this.#upstream.fault(error)));
    }
  }

  abandon(): void {
    this.#live?.abandon();
    this.#live = null;
    this.#slots.releaseOnceRead(this);
  }

  /** The calls at a member that was set aside must not keep the slots from the other members. */
  wasRead(): boolean {
    if (this.#connection === null || this.isStalled) return true;
    return this.#upstream.receipts.hasRead(this.#connection, this.#begunMs);
  }

  /** A read waits for its share of memory. Other calls cannot be repeated, so they take it. */
  admits(lengthBytes: number): boolean {
    if (lengthBytes <= SMALL_REPLY_BYTES) return true;
    const { namespace, responses } = this.#upstream.options;
    const { path, request } = this.#request;
    const isRewritten = namespace !== null || path === "etcdserverpb.Watch/Watch";
    const bytes = lengthBytes * (isRewritten ? REWRITTEN_COPIES : 1);
    if (this.#handler === null || bytes > responses.bytesMax) return false;
    const isReading =
      path === "etcdserverpb.KV/Txn" ? isReadOnlyTxn(request as Uint8Array) : isRead(path);
    if (this.#reserve(bytes, this.#isAnswered || !isReading)) this.#live?.preallocate(lengthBytes);
    else this.#lackingBytes = bytes;
    return this.#reservation !== null;
  }

  onMessage(message: Uint8Array): void {
    if (!this.#isAnswered) this.#slots.release(this);
    this.#isAnswered = true;
    if (this.#handler === null) return this.abandon();
    const { namespace } = this.#upstream.options;
    // The response queue of a stream counts the message from here on.
    if (this.#handler.wantsMore !== undefined) this.#releaseMemory();
    try {
      this.#handler.onMessage(namespace?.response(this.#request.path, message) ?? message);
    } catch (error) {
      this.#abort(this.#upstream.fault(error));
    }
  }

  wantsMore(): boolean {
    return this.#handler !== null && (this.#handler.wantsMore?.() ?? true);
  }

  agreesToMove(): boolean {
    const { path, request } = this.#request;
    try {
      if (this.#isAnswered) this.#handler?.onStalled?.();
      if (this.#isAnswered || !this.#mayRunTwice()) return false;
      return this.#connection!.isFrozen || !mayTakeLong(path, request as Uint8Array);
    } catch (error) {
      this.#abort(this.#upstream.fault(error));
      return false;
    }
  }

  onEnd({ code, message, unprocessed }: CallStatus): void {
    const isMoved = this.#live !== null && this.#live.moves > this.#moves;
    this.#endAttempt();
    if (this.#lackingBytes > 0) return this.#awaitMemory(0);
    this.#upstream.shields.note(this.#connection!, this.#shield, message);
    if (!this.#isAnswered && needsHeader(this.#shield, message)) {
      this.#shield = "header";
      return this.#upstream.options.clock.defer(this.#guarded(() => this.#try()));
    }
    const status = { code: code as Code, message };
    const hadNoEffect = unprocessed || message === WIRE_ERRORS.learnerUnsupported.message;
    const decide = (): void => {
      const mayRepeat = hadNoEffect || (code === Code.unavailable && this.#mayRunTwice());
      if (mayRepeat && !this.#isAnswered) this.#repeat(isMoved, status);
      else this.#end(status);
    };
    if (code === Code.ok) this.#end(status);
    else this.#guarded(decide)();
  }

  #mayRunTwice(): boolean {
    const { path, request } = this.#request;
    return (this.#isHarmless ??= isHarmless(path, request as Uint8Array));
  }

  /** Makes another attempt, or ends the call with `status` if it has had all its attempts. */
  #repeat(isMoved: boolean, status: WireError): void {
    const { clock, pool } = this.#upstream.options;
    const retry = this.#guarded(() => this.#try());
    if (isMoved) this.#moves++;
    else this.#attempts++;
    if (isMoved || this.#attempts < ATTEMPTS_PER_ENDPOINT * pool.size) return clock.defer(retry);
    if (clock.monotonicMs() >= this.#graceEndMs) return this.#end(status);
    const timer = clock.startTimer(RETRY_MS.unavailable, retry);
    this.#stopWaiting = () => clock.cancelTimer(timer);
  }

  #reserve(bytes: number, insists: boolean): boolean {
    const { responses } = this.#upstream.options;
    this.#releaseMemory();
    this.#reservation = responses.reserve(this.caller, bytes, insists, () => this.#abort(TOO_SLOW));
    return this.#reservation !== null;
  }

  #releaseMemory(): void {
    if (this.#reservation !== null)
      this.#upstream.options.responses.reservations.close(this.#reservation);
    this.#reservation = null;
  }

  #awaitMemory(failures: number): void {
    const { clock } = this.#upstream.options;
    const retry = this.#guarded(() => {
      if (!this.#reserve(this.#lackingBytes, false)) return this.#awaitMemory(failures + 1);
      this.#lackingBytes = 0;
      this.#try();
    });
    const timer = clock.startTimer(backoffMs("memory", failures), retry);
    this.#stopWaiting = () => clock.cancelTimer(timer);
  }

  #guarded(callback: () => void): () => void {
    return this.#upstream.guarded(callback, (error) => this.#abort(error));
  }

  #abort(status: WireError): void {
    this.abandon();
    this.#end(status);
  }

  #endAttempt(): void {
    this.#slots.release(this);
    this.#live = null;
  }

  #try(): void {
    this.#stopWaiting?.();
    if (this.#handler !== null) this.#slots.acquire(this);
  }

  #awaitConnection(): void {
    this.#slots.release(this);
    const { clock, pool } = this.#upstream.options;
    const forget = pool.whenReady((refusal) => {
      if (refusal === null) this.#try();
      else this.#end({ code: refusal.grpcCode as Code, message: `skein: ${refusal.message}` });
    }, poolMethodOf(this.#request.path));
    const giveUp = this.#guarded(() => {
      const message = `skein: the proxy cannot reach any member: ${pool.connectionErrors()}`;
      this.#end({ code: Code.unavailable, message });
    });
    const timer = clock.startTimer(CONNECT_WAIT_MS, giveUp);
    this.#stopWaiting = () => {
      forget();
      clock.cancelTimer(timer);
    };
  }

  #end(status: WireError): void {
    const handler = this.#handler;
    this.#handler = null;
    this.#stopWaiting?.();
    this.#releaseMemory();
    try {
      handler?.onEnd(status);
    } catch (error) {
      // The client's call is still open, and only the handler can end it.
      handler?.onEnd(this.#upstream.fault(error));
    }
  }
}
