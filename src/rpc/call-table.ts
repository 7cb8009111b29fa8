/** The calls in flight in one process. Each begins in `begin` and ends in `#end`. */
import { DiskReads } from "../platform/disk-reads.ts";
import type { Clock } from "../platform/clock.ts";
import type { LimitLog } from "../platform/sched/limit-log.ts";
import type { WatchCreateRequest } from "../proto/gen/etcdserverpb.ts";
import { Call, type Interceptor } from "./call.ts";
import { Deadlines } from "./deadlines.ts";
import { isAuthRefusal, limitOf, WIRE_ERRORS, type WireError } from "./errors.ts";
import type { RpcMethod } from "./methods.ts";
import { PulledMessage, tapHead } from "./pulled-message.ts";
import { isRepeatable } from "./reads.ts";
import {
  anonymousCaller,
  type ByteSource,
  type Caller,
  type CallId,
  Code,
  type FrontEnd,
  NO_CALL,
  ownerOf,
  type ReplySink,
  rethrow,
  sendEach,
} from "./rpc.ts";

/** Maximum number of calls in flight. The other 33 bits of an id count the uses of its slot. */
const SLOT_COUNT = 2 ** 20;

const NO_CALLER = anonymousCaller("");
const DEADLINE_EXCEEDED = { code: Code.deadlineExceeded, message: "context deadline exceeded" };

/** A small index that is unique among live calls. Front ends may index their own state by it. */
export function slotOf(callId: CallId): number {
  return callId & (SLOT_COUNT - 1);
}

/**
 * Maps call ids to calls, and routes each answer to the front end that began the call. Records are
 * reused, so a call allocates nothing here.
 *
 * Invariant: an id is never used twice, so a late answer cannot reach another call.
 */
export class CallTable implements ReplySink {
  readonly interceptors: Interceptor[] = [];
  /** Messages that front ends are still pulling. A message can outlive its call. */
  readonly pulled = new Map<CallId, PulledMessage>();
  readonly fault: ReplySink["fault"];
  /** See `RpcService.failureOf`. */
  failureOf = (_error: unknown): WireError | null => null;
  readonly #calls: Call[] = [];
  readonly #free: Call[] = [];
  readonly #deadlines: Deadlines;
  readonly #reads: DiskReads;
  readonly #limitLog: LimitLog | undefined;
  #size = 0;

  constructor(
    clock: Clock,
    fault: ReplySink["fault"] = rethrow,
    reads = new DiskReads(),
    limitLog?: LimitLog,
  ) {
    this.#limitLog = limitLog;
    this.#reads = reads;
    this.fault = fault;
    this.#deadlines = new Deadlines(clock, (call) => this.#drop(call, DEADLINE_EXCEEDED));
  }

  /** Number of calls in flight. */
  get size(): number {
    return this.#size;
  }

  /** Adds a call and returns its id, or NO_CALL when the table is full. */
  begin(frontEnd: FrontEnd, method: RpcMethod, caller: Caller): CallId {
    let call = this.#free.pop();
    if (call === undefined) {
      if (this.#calls.length === SLOT_COUNT) return NO_CALL;
      call = new Call(this.#calls.length + SLOT_COUNT, method, caller);
      this.#calls.push(call);
    }
    call.frontEnd = frontEnd;
    call.method = method;
    call.caller = caller;
    this.#size += 1;
    return call.id;
  }

  /** Returns the call, or null if it has ended. */
  find(callId: CallId): Call | null {
    const call = this.#calls[slotOf(callId)];
    return call !== undefined && call.id === callId && call.frontEnd !== null ? call : null;
  }

  /** Returns the ids of the live calls that match. Visits all calls, so it is for rare events. */
  select(matches: (call: Call) => boolean): CallId[] {
    return this.#calls
      .filter((call) => call.frontEnd !== null && matches(call))
      .map(({ id }) => id);
  }

  /** Sets the deadline, in monotonic ms, of a call that has none. */
  setDeadline(callId: CallId, deadlineMs: number): void {
    const call = this.find(callId);
    if (call !== null) this.#deadlines.add(call, deadlineMs);
  }

  /** Removes a call that its front end has ended. Cancels the handler unless `code` is OK. */
  remove(callId: CallId, code: Code, message: string): void {
    const call = this.find(callId);
    if (call === null) return;
    const { handler } = call;
    this.#end(call, code, message);
    if (code !== Code.ok) handler?.cancel?.(callId);
  }

  /** Ends a call from outside its handler: sends `error` to the client and cancels the handler. */
  abort(callId: CallId, { code, message }: WireError): void {
    const handler = this.find(callId)?.handler;
    this.finish(callId, code, message);
    handler?.cancel?.(callId);
  }

  /** Like `abort`, for a call whose memory is needed at once: unsent output is dropped. */
  evict(callId: CallId, error: WireError = WIRE_ERRORS.evicted): void {
    const call = this.find(callId);
    if (call !== null) this.#drop(call, error);
  }

  reply(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const call = this.#answerable(callId);
    if (call === null) return;
    call.responseBytes = end - start;
    this.#replying(call, bytes, start, end);
    this.#end(call, Code.ok, "").reply(callId, bytes, start, end);
  }

  replyFrom(callId: CallId, totalBytes: number, source: ByteSource): void {
    const call = this.#answerable(callId);
    if (call === null) return source.release();
    call.responseBytes = totalBytes;
    const isTapped = this.interceptors.some((each) => each.replying !== undefined);
    const tapped = isTapped ? this.#tap(callId, totalBytes, source) : source;
    call.frontEnd!.replyFrom(callId, totalBytes, this.#track(callId, totalBytes, tapped));
  }

  send(callId: CallId, bytes: Uint8Array, start: number, end: number): boolean {
    return this.#answerable(callId)?.frontEnd!.send(callId, bytes, start, end) ?? true;
  }

  sendFramed(
    callId: CallId,
    bytes: Uint8Array,
    start: number,
    end: number,
    messages: number,
  ): boolean {
    const frontEnd = this.#answerable(callId)?.frontEnd ?? null;
    if (frontEnd === null) return true;
    return (
      frontEnd.sendFramed?.(callId, bytes, start, end, messages) ??
      sendEach(this, callId, bytes.subarray(start, end))
    );
  }

  sendFrom(callId: CallId, totalBytes: number, source: ByteSource): void {
    const frontEnd = this.#answerable(callId)?.frontEnd ?? null;
    if (frontEnd === null) source.release();
    else frontEnd.sendFrom(callId, totalBytes, this.#track(callId, totalBytes, source));
  }

  /**
   * Ends a call with a status. etcd's Go client repeats even a write after `DeadlineExceeded` and
   * `Canceled`, so a call that may have had an effect gets etcd's time-out in their place.
   */
  finish(callId: CallId, code: Code, message: string): void {
    const call = this.find(callId);
    if (call === null) return;
    const isRepeated = code === Code.deadlineExceeded || code === Code.canceled;
    if (isRepeated && !isRepeatable(call.method)) this.#finish(call, WIRE_ERRORS.timeout);
    else this.#finish(call, { code, message });
  }

  /**
   * Like `abort`, but lets the client repeat a write. The caller must have proof that the call has
   * had no effect, and never will (docs/design/failover.md#safe-retries).
   */
  sendBack(callId: CallId, error: WireError): void {
    const call = this.find(callId);
    if (call === null) return;
    const { handler } = call;
    this.#finish(call, error);
    handler?.cancel?.(callId);
  }

  #finish(call: Call, { code, message }: WireError): void {
    const { id } = call;
    this.#end(call, code, message).finish(id, code, message);
  }

  holdInput(callId: CallId, isHeld: boolean): void {
    this.#frontEnd(callId)?.holdInput?.(callId, isHeld);
  }

  isUnderMemoryPressure(callId: CallId): boolean {
    return this.#frontEnd(callId)?.isUnderMemoryPressure(callId) ?? false;
  }

  metadata(callId: CallId, key: string): string | undefined {
    return this.#frontEnd(callId)?.metadata(callId, key);
  }

  caller(callId: CallId): Caller {
    return this.find(callId)?.caller ?? NO_CALLER;
  }

  /** Runs `Interceptor.admitWatch`, and returns the first refusal. */
  admitWatch(callId: CallId): WireError | null {
    const call = this.find(callId);
    if (call === null) return null;
    let refusal: WireError | null = null;
    for (const each of this.interceptors) refusal ??= each.admitWatch?.(call) ?? null;
    if (refusal !== null) this.#logRefusal(call, refusal.code, refusal.message);
    return refusal;
  }

  /** Runs `Interceptor.watchAnswered`, and logs a refusal, which has a `reason`. */
  watchAnswered(
    callId: CallId,
    request: WatchCreateRequest,
    reason: string,
    revision: number,
  ): void {
    const call = this.find(callId);
    if (call === null) return;
    for (const each of this.interceptors) each.watchAnswered?.(call, request, reason, revision);
    if (reason !== "") this.#limitLog?.refusedOnStream(reason, call.caller, call.method.path);
  }

  #replying(call: Call, bytes: Uint8Array, start: number, end: number): void {
    const { interceptors } = this;
    for (let i = 0; i < interceptors.length; i++)
      interceptors[i]!.replying?.(call, bytes, start, end);
  }

  #tap(callId: CallId, totalBytes: number, source: ByteSource): ByteSource {
    return tapHead(source, totalBytes, (head) => {
      const call = this.find(callId);
      if (call !== null) this.#replying(call, head, 0, head.length);
    });
  }

  /** Like `find`, but fails a call whose handler answers before it has checked the permissions. */
  #answerable(callId: CallId): Call | null {
    const call = this.find(callId);
    if (call === null || !call.needsCheck) return call;
    this.fault(callId, new Error(`${call.method.path} answered without a permission check`));
    return null;
  }

  #frontEnd(callId: CallId): FrontEnd | null {
    return this.find(callId)?.frontEnd ?? null;
  }

  #track(callId: CallId, totalBytes: number, source: ByteSource): PulledMessage {
    const owner = ownerOf(this.caller(callId));
    const message: PulledMessage = new PulledMessage(
      source,
      totalBytes,
      () => this.pulled.delete(callId),
      (read) => {
        try {
          return this.#reads.attempt(read, owner);
        } catch (error) {
          // The front end is in the middle of a write, so it must be the one that ends the call.
          this.fault(NO_CALL, error);
          message.fail(this.failureOf(error) ?? WIRE_ERRORS.handlerFault);
          return -1;
        }
      },
    );
    this.pulled.set(callId, message);
    return message;
  }

  /** Like `abort`, but also drops unsent output. */
  #drop(call: Call, { code, message }: WireError): void {
    const { id, handler } = call;
    const frontEnd = this.#end(call, code, message);
    if (frontEnd.abort === undefined) frontEnd.finish(id, code, message);
    else frontEnd.abort(id, code, message);
    handler?.cancel?.(id);
  }

  #logRefusal({ caller, method }: Call, code: Code, message: string): void {
    const limit = limitOf(code, message);
    if (limit !== null) this.#limitLog?.reached(limit, caller, method.path);
    // Clients reopen their streams in the background, so their users may never see this error.
    else if ((method.kind !== "unary" || method.isLongLived) && isAuthRefusal(message))
      this.#limitLog?.refusedOnStream(message, caller, method.path);
  }

  /** Frees the record and returns the front end that the call had. */
  #end(call: Call, code: Code, message: string): FrontEnd {
    const { interceptors } = this;
    for (let i = 0; i < interceptors.length; i++) interceptors[i]!.ended?.(call, code, message);
    if (code !== Code.ok) this.#logRefusal(call, code, message);
    const frontEnd = call.frontEnd!;
    this.#deadlines.remove(call);
    call.deadlineMs = 0;
    call.isAdmitted = call.hasReadIndex = call.needsCheck = false;
    call.frontEnd = null;
    call.handler = null;
    call.caller = NO_CALLER;
    this.#size -= 1;
    // A slot that has used up its ids is retired.
    if (call.id <= Number.MAX_SAFE_INTEGER - SLOT_COUNT) {
      call.id += SLOT_COUNT;
      this.#free.push(call);
    }
    return frontEnd;
  }
}
