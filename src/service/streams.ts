import { ProtoError } from "../proto/wire.ts";
import { UNREADABLE_MESSAGE, WIRE_ERRORS } from "./errors.ts";
import { Code, type ReplySink, type Token } from "../rpc/rpc.ts";

/** A method with several requests in one call, which may have several answers. */
export interface StreamMethod {
  open(token: Token): void;
  /**
   * `bytes[start, end)` is one message, valid during the call only.
   * @throws ProtoError when it cannot be decoded: the call is then ended, and `cancel` follows.
   */
  message(token: Token, bytes: Uint8Array, start: number, end: number): void;
  /** The client sends no more. */
  halfClose(token: Token): void;
  /** The call is dead: forget it, send nothing. */
  cancel(token: Token): void;
  /** The message of a `send` that returned false has been taken: go on. */
  writable(token: Token): void;
}

/** How a StreamMethod answers. */
export interface StreamReplies {
  /** Sends one message; as `ReplySink.send`. */
  send(token: Token, bytes: Uint8Array, start: number, end: number): boolean;
  /** Whether the client may send no more than what is under way; as `ReplySink.holdInput`. */
  holdInput(token: Token, isHeld: boolean): void;
  /** Ends the call; the method hears no more of it. */
  finish(token: Token, code: Code, message: string): void;
}

/** True for a call whose client wants no member that is without a leader. */
export function needsLeader(sink: ReplySink, token: Token): boolean {
  return sink.metadata(token, "hasleader") === "true";
}

/** Live calls of streaming methods: which method each belongs to. */
export class StreamCalls implements StreamReplies {
  readonly #methods = new Map<Token, StreamMethod>();
  readonly #sink: () => ReplySink;

  constructor(sink: () => ReplySink) {
    this.#sink = sink;
  }

  /** A call of `method` began. */
  open(token: Token, method: StreamMethod): void {
    this.#methods.set(token, method);
    method.open(token);
  }

  message(token: Token, bytes: Uint8Array, start: number, end: number): void {
    try {
      this.#methods.get(token)?.message(token, bytes, start, end);
    } catch (error) {
      if (!(error instanceof ProtoError)) throw error;
      this.cancel(token);
      this.#sink().finish(token, Code.internal, `${UNREADABLE_MESSAGE}${error.message}`);
    }
  }

  halfClose(token: Token): void {
    this.#methods.get(token)?.halfClose(token);
  }

  cancel(token: Token): void {
    const method = this.#methods.get(token);
    if (method === undefined) return;
    this.#methods.delete(token);
    method.cancel(token);
  }

  writable(token: Token): void {
    this.#methods.get(token)?.writable(token);
  }

  send(token: Token, bytes: Uint8Array, start: number, end: number): boolean {
    return this.#sink().send(token, bytes, start, end);
  }

  holdInput(token: Token, isHeld: boolean): void {
    this.#sink().holdInput?.(token, isHeld);
  }

  finish(token: Token, code: Code, message: string): void {
    if (this.#methods.delete(token)) this.#sink().finish(token, code, message);
  }

  /**
   * There has been no leader for long: ends the calls whose clients asked for that. They would wait
   * here for events that other members have.
   */
  leaderLost(): void {
    const { code, message } = WIRE_ERRORS.noLeader;
    for (const token of [...this.#methods.keys()]) {
      if (needsLeader(this.#sink(), token)) this.#end(token, code, message);
    }
  }

  /** Ends all calls: the member stops. */
  stop(code: Code, message: string): void {
    for (const token of [...this.#methods.keys()]) this.#end(token, code, message);
  }

  #end(token: Token, code: Code, message: string): void {
    this.cancel(token);
    this.#sink().finish(token, code, message);
  }
}
