import { ProtoError } from "../proto/wire.ts";
import { UNREADABLE_MESSAGE, WIRE_ERRORS } from "../rpc/errors.ts";
import { Code, type ReplySink, type CallId } from "../rpc/rpc.ts";

/** A method with several requests in one call, which may have several answers. */
export interface StreamMethod {
  open(callId: CallId): void;
  /**
   * `bytes[start, end)` is one message, valid during the call only.
   * @throws ProtoError when it cannot be decoded: the call is then ended, and `cancel` follows.
   */
  message(callId: CallId, bytes: Uint8Array, start: number, end: number): void;
  /** The client sends no more. */
  halfClose(callId: CallId): void;
  /** The call is dead: forget it, send nothing. */
  cancel(callId: CallId): void;
  /** The message of a `send` that returned false has been taken: go on. */
  writable(callId: CallId): void;
}

/** How a StreamMethod answers. */
export interface StreamReplies {
  /** Sends one message; as `ReplySink.send`. */
  send(callId: CallId, bytes: Uint8Array, start: number, end: number): boolean;
  /** Whether the client may send no more than what is in flight; as `ReplySink.holdInput`. */
  holdInput(callId: CallId, isHeld: boolean): void;
  /** Ends the call; the method hears no more of it. */
  finish(callId: CallId, code: Code, message: string): void;
}

/** True for a call whose client wants no member that is without a leader. */
export function needsLeader(sink: ReplySink, callId: CallId): boolean {
  return sink.metadata(callId, "hasleader") === "true";
}

/** Live calls of streaming methods: which method each belongs to. */
export class StreamCalls implements StreamReplies {
  readonly #methods = new Map<CallId, StreamMethod>();
  readonly #sink: () => ReplySink;

  constructor(sink: () => ReplySink) {
    this.#sink = sink;
  }

  /** A call of `method` began. */
  open(callId: CallId, method: StreamMethod): void {
    this.#methods.set(callId, method);
    method.open(callId);
  }

  message(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    try {
      this.#methods.get(callId)?.message(callId, bytes, start, end);
    } catch (error) {
      if (!(error instanceof ProtoError)) throw error;
      this.cancel(callId);
      this.#sink().finish(callId, Code.internal, `${UNREADABLE_MESSAGE}${error.message}`);
    }
  }

  halfClose(callId: CallId): void {
    this.#methods.get(callId)?.halfClose(callId);
  }

  cancel(callId: CallId): void {
    const method = this.#methods.get(callId);
    if (method === undefined) return;
    this.#methods.delete(callId);
    method.cancel(callId);
  }

  writable(callId: CallId): void {
    this.#methods.get(callId)?.writable(callId);
  }

  send(callId: CallId, bytes: Uint8Array, start: number, end: number): boolean {
    return this.#sink().send(callId, bytes, start, end);
  }

  holdInput(callId: CallId, isHeld: boolean): void {
    this.#sink().holdInput?.(callId, isHeld);
  }

  finish(callId: CallId, code: Code, message: string): void {
    if (this.#methods.delete(callId)) this.#sink().finish(callId, code, message);
  }

  /**
   * There has been no leader for long: ends the calls whose clients asked for that. They would wait
   * here for events that other members have.
   */
  leaderLost(): void {
    const { code, message } = WIRE_ERRORS.noLeader;
    for (const callId of [...this.#methods.keys()]) {
      if (needsLeader(this.#sink(), callId)) this.#end(callId, code, message);
    }
  }

  /** Ends all calls: the member stops. */
  stop(code: Code, message: string): void {
    for (const callId of [...this.#methods.keys()]) this.#end(callId, code, message);
  }

  #end(callId: CallId, code: Code, message: string): void {
    this.cancel(callId);
    this.#sink().finish(callId, code, message);
  }
}
