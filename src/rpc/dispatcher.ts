/** Connects the front ends of a process to the service of its current replica. */
import type { Disk } from "../platform/disk.ts";
import { assert } from "../base/assert.ts";
import { type ByteSpan, copyOf } from "../base/span.ts";
import type { Clock } from "../platform/clock.ts";
import type { Logger } from "../platform/logger.ts";
import type { Party } from "../platform/sched/fair-share.ts";
import type { MemoryAccount, MemoryBudget } from "../platform/sched/memory-budget.ts";
import { ProtoError } from "../proto/wire.ts";
import { CallShares } from "./call-shares.ts";
import { CallTable } from "./call-table.ts";
import type { Call, Handler, Interceptor, InterimRenewals, RpcService, Wait } from "./call.ts";
import { UNREADABLE_MESSAGE, unreadableRequest, WIRE_ERRORS, type WireError } from "./errors.ts";
import { FIELDS_MAX, hasTooManyFields } from "./field-limit.ts";
import { isClientStreaming, METHODS, type RpcMethod } from "./methods.ts";
import { type Caller, type CallId, Code, type FrontEnd, type ReplySink, NO_CALL } from "./rpc.ts";
import type { SlowCall } from "./slow-calls.ts";
import { STARTING, WaitingCalls } from "./waiting-calls.ts";
import { reopensFreely } from "./redirect-status.ts";
import type { Refusal } from "./refusal.ts";

const NO_BYTES = new Uint8Array(0);

/**
 * The error for calls that cannot move to the next service. etcd's clients know it: they retry a
 * read, and they assume that a write may or may not have been applied.
 */
const INTERRUPTED = WIRE_ERRORS.timeout;

export interface DispatcherOptions {
  readonly clock: Clock;
  readonly memory: MemoryBudget;
  /** Gets the exceptions of handlers. Without it they are thrown, so that tests see them. */
  readonly logger?: Logger;
  /** The disk from which pulled messages are read, if any. */
  readonly disk?: Pick<Disk, "reads">;
  /** Default: etcd's API. */
  readonly methods?: readonly RpcMethod[];
}

/**
 * The entry point of all calls. It outlives services: while none is attached, calls wait.
 *
 * Message bytes are `bytes[start, end)` and are only borrowed. An answer may reach the front end
 * before the function returns. Events for a call that has ended are ignored.
 */
export class Dispatcher {
  /** Indexed by method id. */
  readonly methods: readonly RpcMethod[];
  readonly calls: CallTable;
  /** The latest slow calls, the oldest first. `SlowCalls` fills and bounds the list. */
  readonly slowCalls: SlowCall[] = [];
  /** True once the member has left its cluster, and only runs so that its data can be saved. */
  isFrozen = false;
  readonly #memory: MemoryAccount;
  readonly #waiting: WaitingCalls;
  readonly #logger: Logger | undefined;
  readonly #refusalSources: (() => readonly Refusal[])[] = [];
  #service: RpcService | null = null;
  /** Null while a service is attached. */
  #interim: InterimRenewals | null = null;
  #isClosed = false;

  constructor({ clock, memory, logger, disk, methods = METHODS }: DispatcherOptions) {
    this.methods = methods;
    this.calls = new CallTable(
      clock,
      (callId, error) => this.fault(callId, error),
      disk?.reads,
      memory.limitLog,
    );
    this.calls.failureOf = (error) => this.#service?.failureOf?.(error) ?? null;
    this.#logger = logger;
    memory.reclaimWith(new CallShares(clock, this.calls, memory.limitLog));
    this.#memory = memory.account("waitingCalls");
    this.#waiting = new WaitingCalls(clock, this.calls, this.#memory);
  }

  /** Services answer calls through this. */
  get sink(): ReplySink {
    return this.calls;
  }

  /** The attached service, if any. */
  get service(): RpcService | null {
    return this.#service;
  }

  /** Returns the client that is charged for a request with this token before authentication. */
  partyOf({ address, tlsIdentity }: Caller, token: string | undefined): Party {
    return { user: this.#service?.userOf?.(token, tlsIdentity) ?? null, address };
  }

  /** Like `partyOf`, but for a call. The call's request may still be incomplete. */
  partyOfCall(callId: CallId): Party {
    const { calls } = this;
    const caller = calls.caller(callId);
    if (caller.credential !== undefined) return caller;
    const token = calls.metadata(callId, "token") ?? calls.metadata(callId, "authorization");
    return this.partyOf(caller, token);
  }

  /**
   * Fails the call whose handler has thrown `error`, and logs the error if it is unexpected.
   * @throws `error` if the service finds it fatal.
   */
  fault(callId: CallId, error: unknown): void {
    const failure = this.calls.failureOf(error);
    if (failure !== null) return this.calls.evict(callId, failure);
    if (this.#logger === undefined || this.#service?.isFatal?.(error) === true) throw error;
    this.#logger.log("error", "failed to handle a request", {
      method: this.calls.find(callId)?.method.path,
      error: error instanceof Error ? error.stack : String(error),
      remedy: "This is a bug in Skein. Please report it with this log entry.",
    });
    try {
      this.calls.evict(callId, WIRE_ERRORS.handlerFault);
    } catch (next) {
      // The call has ended, and its handler has failed again when it was cancelled.
      if (this.calls.find(callId) !== null) throw next;
      this.fault(callId, next);
    }
  }

  /**
   * Why this member refuses reads or writes now, in the order in which a call meets the reasons.
   * Every health signal reads this list. It allocates, so do not call it for each request.
   */
  refusals(): readonly Refusal[] {
    const ofService = this.#service === null ? [STARTING] : (this.#service.refusals?.() ?? []);
    return [...this.#refusalSources.flatMap((source) => source()), ...ofService];
  }

  /** Registers the reasons of a component that refuses calls before they reach the service. */
  addRefusals(source: () => readonly Refusal[]): void {
    this.#refusalSources.push(source);
  }

  /** Registers an interceptor. It outlives services. */
  intercept(interceptor: Interceptor): void {
    this.calls.interceptors.push(interceptor);
  }

  /** Removes a registered interceptor. It does not see the end of the calls in flight. */
  removeInterceptor(interceptor: Interceptor): void {
    const { interceptors } = this.calls;
    interceptors.splice(interceptors.indexOf(interceptor), 1);
  }

  /**
   * Begins a call; `request` or `open` follows. Returns NO_CALL when too many calls are in flight.
   */
  begin(frontEnd: FrontEnd, methodId: number, caller: Caller): CallId {
    return this.calls.begin(frontEnd, this.methods[methodId]!, caller);
  }

  /** Dispatches a unary or server-streaming call with its request. */
  request(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    if (this.#refusesFields(callId, bytes, start, end)) return;
    let refusal: WireError | null = null;
    try {
      if (this.calls.interceptors.length > 0) refusal = this.#received(callId, bytes, start, end);
    } catch (error) {
      return this.fault(callId, error);
    }
    if (refusal === null) this.#dispatch(callId, bytes, start, end);
    else this.calls.abort(callId, refusal);
  }

  /** Ends the call if decoding its message would be slow. It runs before anything decodes it. */
  #refusesFields(callId: CallId, bytes: Uint8Array, start: number, end: number): boolean {
    // A field has at least one byte, so a short message cannot have too many fields.
    const call = end - start > FIELDS_MAX ? this.calls.find(callId) : null;
    if (call === null) return false;
    try {
      // Only the first step of the count runs here. A long transaction's handler counts further.
      if (hasTooManyFields(call.method.request, bytes, start, end).next().value !== true)
        return false;
      this.calls.abort(callId, WIRE_ERRORS.tooManyFields);
    } catch (error) {
      this.#caught(callId, error);
    }
    return true;
  }

  #received(callId: CallId, bytes: Uint8Array, start: number, end: number): WireError | null {
    const call = this.calls.find(callId);
    if (call === null) return null;
    let first: WireError | null = null;
    for (const interceptor of this.calls.interceptors) {
      const refusal = interceptor.received?.(call, bytes, start, end) ?? null;
      first ??= refusal;
    }
    return first;
  }

  #dispatch(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const call = this.calls.find(callId);
    if (call === null) return;
    const server = this.#service ?? this.#interimFor(call);
    if (server === null) return this.#wait(call, copyOf(bytes, start, end));
    try {
      const refusal = this.#admit(server, call, bytes, start, end);
      if (typeof refusal === "function")
        return this.#delay(call, copyOf(bytes, start, end), refusal);
      if (refusal !== null) return this.calls.abort(callId, refusal);
      const handler = this.#handlerOf(call);
      call.handler = handler;
      if (handler === null) this.calls.abort(callId, unsupported(call.method));
      else if (isClientStreaming(call.method)) handler.open!(callId);
      else handler.request!(callId, bytes, start, end);
    } catch (error) {
      this.#caught(callId, error);
    }
  }

  #interimFor({ method }: Call): InterimRenewals | null {
    return method.effect === "renewal" ? this.#interim : null;
  }

  #handlerOf(call: Call): Handler | null {
    return this.#service?.handlers[call.method.id] ?? this.#interimFor(call)?.handler ?? null;
  }

  /** Dispatches a unary call again after `wait`. Its handler must keep no state for the call. */
  repeat(call: Call, { bytes, start, end }: ByteSpan, wait: Wait): void {
    this.#delay(call, copyOf(bytes, start, end), wait);
  }

  /** Dispatches a client-streaming or bidirectional call. */
  open(callId: CallId): void {
    this.request(callId, NO_BYTES, 0, 0);
  }

  /** Delivers one message of a call that was opened. */
  message(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const call = this.calls.find(callId);
    if (call === null || this.#refusesFields(callId, bytes, start, end)) return;
    try {
      // The messages of a waiting call come here again when it starts.
      if (call.handler !== this.#waiting) {
        for (const each of this.calls.interceptors) each.message?.(call, bytes, start, end);
      }
      call.handler?.message?.(callId, bytes, start, end);
    } catch (error) {
      this.#caught(callId, error);
    }
  }

  /** The client will send no more messages. */
  halfClose(callId: CallId): void {
    try {
      this.calls.find(callId)?.handler?.halfClose?.(callId);
    } catch (error) {
      this.fault(callId, error);
    }
  }

  /** The client has caught up after a `send` that returned false, or after a `sendFrom`. */
  writable(callId: CallId): void {
    try {
      this.calls.find(callId)?.handler?.writable?.(callId);
    } catch (error) {
      this.fault(callId, error);
    }
  }

  /** The front end has sent all of a `replyFrom`, which ends the call. */
  replied(callId: CallId): void {
    this.calls.remove(callId, Code.ok, "");
  }

  /** The front end has ended the call: the client left, broke the protocol, or a source failed. */
  cancel(callId: CallId, code: Code = Code.canceled, message = "context canceled"): void {
    try {
      this.calls.remove(callId, code, message);
    } catch (error) {
      this.fault(callId, error);
    }
  }

  /** A front end is about to write to its sockets. */
  beforeFlush(): void {
    this.#service?.beforeFlush?.();
  }

  /** Routes calls to `service` from now on. Suspended streams resume, and waiting calls start. */
  attach(service: RpcService): void {
    assert(this.#service === null, "dispatcher: a service is already attached");
    this.#endInterim();
    this.#service = service;
    for (const callId of this.#waiting.ids()) this.#proceed(callId);
  }

  /** Makes the calls of the interim handler wait for the next service. */
  #endInterim(): void {
    const interim = this.#interim;
    if (interim === null) return;
    this.#interim = null;
    for (const callId of this.calls.select(({ handler }) => handler === interim.handler)) {
      const call = this.calls.find(callId);
      if (call !== null && !this.#suspend(call)) this.#interrupt(callId);
    }
    interim.stop();
  }

  /**
   * Takes all calls away from the attached service, if there is one. Streams that can continue in
   * the next service are suspended; other calls end with Unavailable. The store must still be
   * readable, and the service must be stopped afterwards. `newInterim` is called at most once.
   */
  detach(newInterim: () => InterimRenewals | null = () => null): void {
    if (this.#service === null) return;
    this.beforeFlush();
    this.#service = null;
    this.#waiting.hasHadService = true;
    const { calls } = this;
    const dispatched = (isInProcess: boolean): CallId[] =>
      calls.select(
        (call) =>
          call.handler !== null &&
          (call.handler !== this.#waiting || isInProcess) &&
          (call.frontEnd!.isInProcess ?? false) === isInProcess,
      );
    // In-process calls end last, or their errors would be passed on to the clients' calls.
    for (const callId of [...dispatched(false), ...dispatched(true)]) {
      const call = calls.find(callId);
      if (call !== null && !this.#suspend(call)) this.#interrupt(callId);
    }
    for (const message of calls.pulled.values()) {
      // A response that still reads from the store fails. A response in memory is still sent: it
      // may be the result of a write, which the client cannot request again.
      if (!message.isInMemory) message.fail(INTERRUPTED);
    }
    this.#interim = this.#isClosed ? null : newInterim();
    for (const callId of this.#waiting.ids()) {
      const call = calls.find(callId);
      if (call === null || this.#interimFor(call) === null) continue;
      // A stream that stays waiting is sent elsewhere, where no slow sync blocks the event loop.
      if (!reopensFreely(calls, callId)) this.#proceed(callId);
    }
  }

  /** No further service will be attached: ends the waiting calls, and lets no more calls wait. */
  close(): void {
    this.#endInterim();
    this.#isClosed = true;
    for (const callId of this.#waiting.ids()) this.calls.abort(callId, WIRE_ERRORS.stopped);
  }

  #admit(
    service: Pick<RpcService, "admit">,
    call: Call,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): WireError | Wait | null {
    const { interceptors } = this.calls;
    let refusal = service.admit?.(call, bytes, start, end) ?? null;
    if (call.isAdmitted) return refusal;
    for (let i = 0; refusal === null && i < interceptors.length; i++) {
      refusal = interceptors[i]!.admit?.(call, bytes, start, end) ?? null;
    }
    call.isAdmitted = refusal === null;
    return refusal;
  }

  #caught(callId: CallId, error: unknown): void {
    if (!(error instanceof ProtoError)) return this.fault(callId, error);
    const isUnary = this.calls.find(callId)?.method.kind === "unary";
    const message = isUnary ? unreadableRequest(error) : `${UNREADABLE_MESSAGE}${error.message}`;
    this.calls.abort(callId, { code: Code.internal, message });
  }

  #wait(call: Call, request: Uint8Array): void {
    const { id } = call;
    const proceed = (): void => this.#dispatch(id, request, 0, request.length);
    if (this.#isClosed) this.calls.abort(id, WIRE_ERRORS.stopped);
    else this.#waiting.add(call, request.length, proceed, this.#service !== null);
  }

  #delay(call: Call, request: Uint8Array, wait: Wait): void {
    const { id } = call;
    const service = this.#service;
    this.#wait(call, request);
    if (this.calls.find(id) === null) return;
    // If the service is replaced meanwhile, `attach` admits the call again.
    this.#waiting.start(id, wait, () => {
      if (this.#service === service) this.#proceed(id);
    });
  }

  /** Starts or resumes a waiting call, and replays what its client did meanwhile. */
  #proceed(callId: CallId): void {
    const waiting = this.#waiting.take(callId);
    if (waiting === undefined) return;
    waiting.proceed();
    for (const event of waiting.events) {
      if (typeof event === "string") this[event](callId);
      else this.message(callId, event, 0, event.length);
    }
  }

  /** Suspends a call until the next service is attached. Returns false if that is not possible. */
  #suspend(call: Call): boolean {
    const { id, handler } = call;
    if (this.#isClosed || handler?.suspend === undefined || !this.#bufferPulled(id)) return false;
    let stateBytes = 0;
    const state = handler.suspend(id, (bytes) => {
      const isReserved = this.#reserve(bytes);
      if (isReserved) stateBytes += bytes;
      return isReserved;
    });
    // The waiting call takes over this reservation.
    this.#memory.release(stateBytes);
    if (state === null || this.calls.find(id) === null) return false;
    this.#waiting.add(call, stateBytes, () => {
      call.handler = this.#handlerOf(call)!;
      call.handler.resume!(id, state);
    });
    return true;
  }

  /** Copies the rest of a half-sent message out of the store; false if that is not possible. */
  #bufferPulled(callId: CallId): boolean {
    const message = this.calls.pulled.get(callId);
    if (message === undefined) return true;
    const bytes = message.remainingBytes;
    if (!this.#reserve(bytes)) return false;
    try {
      return message.buffer(() => this.#memory.release(bytes), INTERRUPTED);
    } catch (error) {
      this.fault(NO_CALL, error);
      this.#memory.release(bytes);
      return false;
    }
  }

  /**
   * Reserves memory, or returns false. Unlike `tryTake`, it refuses more than the limit even if
   * nothing else is reserved, because a watch response can be of any size.
   */
  #reserve(bytes: number): boolean {
    const memory = this.#memory;
    return bytes <= memory.limitBytes && memory.tryTake(bytes);
  }

  /**
   * Ends a call with `INTERRUPTED`. It does not cancel the handler, because a cancelled lock waiter
   * would lose its queue position.
   */
  #interrupt(callId: CallId): void {
    const finish = (): void => this.calls.finish(callId, INTERRUPTED.code, INTERRUPTED.message);
    const call = this.calls.find(callId);
    if (call === null || !this.calls.pulled.has(callId)) return finish();
    // A status cannot overtake a half-sent message. The front end ends the call when its next read
    // fails, or reports `writable` if it needs no further read.
    call.handler = { writable: finish } satisfies Handler;
  }
}

function unsupported({ path }: RpcMethod): WireError {
  return { code: Code.unimplemented, message: `skein: ${path} is not supported by this version` };
}
