import { assert } from "../base/assert.ts";
import { NOBODY } from "../consensus/group/proposal-table.ts";
import type { WireError } from "../rpc/errors.ts";
import type { ByteSource, Code, ReplySink, CallId } from "../rpc/rpc.ts";

/**
 * Tokens of a door are below this number. Calls that the member makes to its own services get
 * larger ones, all even, since larger odd numbers are not exact.
 */
const IN_PROCESS_IDS_FROM = 2 ** 53;

/** One such call; exactly one of these is called, once, maybe while an entry is applied. */
export interface InProcessCall {
  /** `bytes[start, end)`, the response, is valid during the call only. */
  answered(bytes: Uint8Array, start: number, end: number): void;
  refused(error: WireError): void;
  /** Gets the response if it comes after the call has timed out. */
  readonly late?: InProcessCall;
}

/**
 * Lets the member call its own services as a client does: the same checks, the same way through the
 * log, the same errors. Unary calls with small replies only.
 */
export class InProcessCalls {
  readonly #calls: (InProcessCall | null)[] = [];
  readonly #free: number[] = [];

  /** Number of calls without an answer yet. */
  get inFlight(): number {
    return this.#calls.length - this.#free.length;
  }

  /** A token under which a service is to answer `call`. */
  begin(call: InProcessCall): CallId {
    const slot = this.#free.pop() ?? this.#calls.length;
    this.#calls[slot] = call;
    return IN_PROCESS_IDS_FROM + 2 * slot;
  }

  /** A sink that answers calls from here itself, and all others through `door`. */
  sink(door: ReplySink): ReplySink {
    return new OwnSink(door, this);
  }

  /** For `Proposer.lateHandlerOf`: the token that gets the late result of a call that has timed out. */
  lateHandlerOf(callId: CallId): CallId {
    const call =
      callId < IN_PROCESS_IDS_FROM ? null : this.#calls[(callId - IN_PROCESS_IDS_FROM) / 2];
    return call?.late === undefined ? NOBODY : this.begin(call.late);
  }

  /** Ends one of the member's own calls. */
  take(callId: CallId): InProcessCall {
    const slot = (callId - IN_PROCESS_IDS_FROM) / 2;
    const call = this.#calls[slot] ?? null;
    assert(call !== null, "own calls: answered twice");
    this.#calls[slot] = null;
    this.#free.push(slot);
    return call;
  }
}

class OwnSink implements ReplySink {
  readonly #door: ReplySink;
  readonly #own: InProcessCalls;

  constructor(door: ReplySink, own: InProcessCalls) {
    this.#door = door;
    this.#own = own;
  }

  reply(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    if (callId < IN_PROCESS_IDS_FROM) this.#door.reply(callId, bytes, start, end);
    else this.#own.take(callId).answered(bytes, start, end);
  }

  isUnderMemoryPressure(callId: CallId): boolean {
    return callId < IN_PROCESS_IDS_FROM && this.#door.isUnderMemoryPressure(callId);
  }

  finish(callId: CallId, code: Code, message: string): void {
    if (callId < IN_PROCESS_IDS_FROM) this.#door.finish(callId, code, message);
    else this.#own.take(callId).refused({ code, message });
  }

  replyFrom(callId: CallId, totalBytes: number, source: ByteSource): void {
    assert(callId < IN_PROCESS_IDS_FROM, "own calls: a large reply");
    this.#door.replyFrom(callId, totalBytes, source);
  }

  send(callId: CallId, bytes: Uint8Array, start: number, end: number): boolean {
    return this.#door.send(callId, bytes, start, end);
  }

  sendFrom(callId: CallId, totalBytes: number, source: ByteSource): void {
    this.#door.sendFrom(callId, totalBytes, source);
  }

  holdInput(callId: CallId, isHeld: boolean): void {
    this.#door.holdInput?.(callId, isHeld);
  }

  metadata(callId: CallId, key: string): string | undefined {
    return this.#door.metadata(callId, key);
  }

  remoteAddress(callId: CallId): string {
    return this.#door.remoteAddress(callId);
  }
}
