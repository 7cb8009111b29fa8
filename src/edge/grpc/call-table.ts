import type { CallId } from "../../rpc/rpc.ts";
import { PLAIN_HEADER_BLOCK } from "../../wire/grpc/reply-blocks.ts";
import { DecodedField } from "../../wire/h2/headers/kind.ts";
import { Call } from "./call.ts";

/**
 * The low bits of a token are the number of the record (its slot); the bits above count how often
 * the record was used.
 */
const SLOT_BITS = 20;
const SLOT_COUNT = 2 ** SLOT_BITS;
const SLOT_MASK = SLOT_COUNT - 1;

/** A record that was used this often is not used again, as there are no more tokens for it. */
const LIVES_MAX = 2 ** (53 - SLOT_BITS) - 1;

/** A record that had more metadata than this drops the array afterwards. */
const KEPT_FIELDS_MAX = 16;

/**
 * The records of live calls. A token is slot + life · 2^20, where the life rises each time the
 * record is used again. So a late answer to a call that has ended never reaches another call.
 */
export class CallTable {
  readonly #calls: Call[] = [];
  readonly #free: Call[] = [];
  readonly #maxCalls: number;
  /** Replaces the metadata of calls that have ended, so that their text can be freed. */
  readonly #vacant = new DecodedField("", "", 0);
  #live = 0;

  /** Has room for `maxCalls` at a time, but never for more than 2^20. */
  constructor(maxCalls: number) {
    this.#maxCalls = Math.min(maxCalls, SLOT_COUNT);
  }

  get live(): number {
    return this.#live;
  }

  /** True when `take` would return null. */
  get full(): boolean {
    return (
      this.#live >= this.#maxCalls || (this.#free.length === 0 && this.#calls.length >= SLOT_COUNT)
    );
  }

  /** A record with a fresh token, or null when all are in use. */
  take(): Call | null {
    if (this.#live >= this.#maxCalls) return null;
    const call = this.#free.pop() ?? this.#grow();
    if (call !== null) this.#live++;
    return call;
  }

  #grow(): Call | null {
    const slot = this.#calls.length;
    if (slot >= SLOT_COUNT) return null;
    const call = new Call(slot, slot + SLOT_COUNT, PLAIN_HEADER_BLOCK);
    this.#calls.push(call);
    return call;
  }

  /** The live call of a token, or null. */
  find(callId: CallId): Call | null {
    const call = this.#calls[callId & SLOT_MASK];
    return call !== undefined && call.callId === callId && call.connection !== null ? call : null;
  }

  /** Ends a call: clears its record, and makes it free for others. */
  release(call: Call): void {
    call.connection = null;
    call.dispatched = false;
    call.headersSent = false;
    call.clientEnded = false;
    call.gzip = false;
    call.headerBlock = PLAIN_HEADER_BLOCK;
    if (call.fieldCount > 0) this.#clearFields(call);
    if (call.reader !== null) call.reader.reset();
    call.request = null;
    call.source = null;
    call.lastMessage = false;
    call.deadlineMs = 0;
    this.#live--;
    if (call.callId / SLOT_COUNT >= LIVES_MAX) return;
    call.callId += SLOT_COUNT;
    this.#free.push(call);
  }

  /** Shortening the array would take as long as reading the headers of a request. */
  #clearFields(call: Call): void {
    const { fields, fieldCount } = call;
    if (fieldCount > KEPT_FIELDS_MAX) fields.length = 0;
    else for (let i = 0; i < fieldCount; i++) fields[i] = this.#vacant;
    call.fieldCount = 0;
  }
}
