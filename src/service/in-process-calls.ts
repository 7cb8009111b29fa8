import { assert } from "../base/assert.ts";
import { NOBODY } from "../consensus/group/proposal-table.ts";
import type { WireError } from "./errors.ts";
import type { ByteSource, Code, ReplySink, Token } from "../rpc/rpc.ts";

/**
 * Tokens of a door are below this number. Calls that the member makes to its own services get
 * larger ones, all even, since larger odd numbers are not exact.
 */
const OWN_TOKENS_FROM = 2 ** 53;

/** One such call; exactly one of these is called, once, maybe while an entry is applied. */
export interface OwnCall {
  /** `bytes[start, end)`, the response, is valid during the call only. */
  answered(bytes: Uint8Array, start: number, end: number): void;
  refused(error: WireError): void;
  /** Gets the response if it comes after the call has timed out. */
  readonly late?: OwnCall;
}

/**
 * Lets the member call its own services as a client does: the same checks, the same way through the
 * log, the same errors. Unary calls with small replies only.
 */
export class OwnCalls {
  readonly #calls: (OwnCall | null)[] = [];
  readonly #free: number[] = [];

  /** Number of calls without an answer yet. */
  get underWay(): number {
    return this.#calls.length - this.#free.length;
  }

  /** A token under which a service is to answer `call`. */
  begin(call: OwnCall): Token {
    const slot = this.#free.pop() ?? this.#calls.length;
    this.#calls[slot] = call;
    return OWN_TOKENS_FROM + 2 * slot;
  }

  /** A sink that answers calls from here itself, and all others through `door`. */
  sink(door: ReplySink): ReplySink {
    return new OwnSink(door, this);
  }

  /** For `Proposer.heirOf`: the token that gets the late result of a call that has timed out. */
  heirOf(token: Token): Token {
    const call = token < OWN_TOKENS_FROM ? null : this.#calls[(token - OWN_TOKENS_FROM) / 2];
    return call?.late === undefined ? NOBODY : this.begin(call.late);
  }

  /** Ends one of the member's own calls. */
  take(token: Token): OwnCall {
    const slot = (token - OWN_TOKENS_FROM) / 2;
    const call = this.#calls[slot] ?? null;
    assert(call !== null, "own calls: answered twice");
    this.#calls[slot] = null;
    this.#free.push(slot);
    return call;
  }
}

class OwnSink implements ReplySink {
  readonly #door: ReplySink;
  readonly #own: OwnCalls;

  constructor(door: ReplySink, own: OwnCalls) {
    this.#door = door;
    this.#own = own;
  }

  reply(token: Token, bytes: Uint8Array, start: number, end: number): void {
    if (token < OWN_TOKENS_FROM) this.#door.reply(token, bytes, start, end);
    else this.#own.take(token).answered(bytes, start, end);
  }

  isCrowded(token: Token): boolean {
    return token < OWN_TOKENS_FROM && this.#door.isCrowded(token);
  }

  finish(token: Token, code: Code, message: string): void {
    if (token < OWN_TOKENS_FROM) this.#door.finish(token, code, message);
    else this.#own.take(token).refused({ code, message });
  }

  replyFrom(token: Token, totalBytes: number, source: ByteSource): void {
    assert(token < OWN_TOKENS_FROM, "own calls: a large reply");
    this.#door.replyFrom(token, totalBytes, source);
  }

  send(token: Token, bytes: Uint8Array, start: number, end: number): boolean {
    return this.#door.send(token, bytes, start, end);
  }

  sendFrom(token: Token, totalBytes: number, source: ByteSource): void {
    this.#door.sendFrom(token, totalBytes, source);
  }

  holdInput(token: Token, isHeld: boolean): void {
    this.#door.holdInput?.(token, isHeld);
  }

  metadata(token: Token, key: string): string | undefined {
    return this.#door.metadata(token, key);
  }

  remoteAddress(token: Token): string {
    return this.#door.remoteAddress(token);
  }
}
