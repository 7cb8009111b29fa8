import { assert } from "../base/assert.ts";
import type { RpcService } from "./call.ts";
import type { Dispatcher } from "./dispatcher.ts";
import { WIRE_ERRORS, type WireError } from "./errors.ts";
import { methodIdOf, type MethodPath } from "./methods.ts";
import { type Caller, type CallId, type Code, type FrontEnd, NO_CALL } from "./rpc.ts";

/** Receives the result. Exactly one function is called, once, possibly during apply. */
export interface InProcessCall {
  /** `bytes[start, end)` is the response, valid only until the function returns. */
  answered(bytes: Uint8Array, start: number, end: number): void;
  refused(error: WireError): void;
  /** Receives the result of a write that is applied after the call has timed out. */
  readonly late?: InProcessCall;
  /** The client's call for which this call is made, if there is one. */
  readonly parentId?: CallId | undefined;
}

/**
 * The front end through which a service calls its own methods on behalf of a client. Such calls
 * pass the same checks as any other. It supports only unary calls with small responses.
 */
export class InProcessFrontEnd implements FrontEnd {
  readonly isInProcess = true;
  readonly #dispatcher: Dispatcher;
  readonly #service: () => RpcService;
  readonly #pending = new Map<CallId, InProcessCall>();

  /** Calls fail while `service` is not attached, so that they never run in its successor. */
  constructor(dispatcher: Dispatcher, service: () => RpcService) {
    this.#dispatcher = dispatcher;
    this.#service = service;
  }

  /** Calls a method with the identity of `caller`. */
  call(path: MethodPath, caller: Caller, request: Uint8Array, result: InProcessCall): void {
    if (this.#dispatcher.service !== this.#service()) return result.refused(WIRE_ERRORS.stopped);
    const callId = this.#begin(methodIdOf(path), caller, result);
    if (callId === NO_CALL) result.refused(WIRE_ERRORS.tooManyRequests);
    else this.#dispatcher.request(callId, request, 0, request.length);
  }

  /** The client's call for which `callId` is made. Returns `callId` itself if there is no other. */
  originOf(callId: CallId): CallId {
    return this.#pending.get(callId)?.parentId ?? callId;
  }

  /** Begins the call that receives the late result of a call that is timing out; or NO_CALL. */
  beginLate(callId: CallId): CallId {
    const late = this.#pending.get(callId)?.late;
    if (late === undefined) return NO_CALL;
    const { method, caller } = this.#dispatcher.calls.find(callId)!;
    return this.#begin(method.id, caller, late);
  }

  reply(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    this.#take(callId).answered(bytes, start, end);
  }

  finish(callId: CallId, code: Code, message: string): void {
    this.#take(callId).refused({ code, message });
  }

  readonly replyFrom = notSmallUnary;
  readonly send = notSmallUnary;
  readonly sendFrom = notSmallUnary;

  isUnderMemoryPressure(): boolean {
    return false;
  }

  metadata(): undefined {
    return undefined;
  }

  #begin(methodId: number, caller: Caller, result: InProcessCall): CallId {
    const callId = this.#dispatcher.begin(this, methodId, caller);
    if (callId !== NO_CALL) this.#pending.set(callId, result);
    return callId;
  }

  #take(callId: CallId): InProcessCall {
    const result = this.#pending.get(callId)!;
    this.#pending.delete(callId);
    return result;
  }
}

function notSmallUnary(): never {
  assert(false, "in-process calls must be unary and have a small response");
}
