// The responses of streams that clients have not read yet, within a memory account.

import { Queue } from "../../base/queue.ts";
import { joinBytes } from "../../base/span.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { CallTable } from "../../rpc/call-table.ts";
import type { WireError } from "../../rpc/errors.ts";
import { PartsSource, SMALL_REPLY_BYTES } from "../../rpc/parts.ts";
import { type CallId } from "../../rpc/rpc.ts";
import { TOO_SLOW } from "./response-memory.ts";

/** The memory of a queued part besides its bytes. */
const PART_BYTES = 256;

/** One message. Its parts may be shared with other messages, and must not change. */
export type Parts = readonly Uint8Array[];

function sizeOf(parts: Parts): number {
  return parts.reduce((sum, { length }) => sum + length, 0);
}

/** Accounts for all unread responses. Bytes that many clients share count once. */
export class ResponseQueues {
  readonly calls: CallTable;
  readonly #memory: MemoryAccount;
  readonly #uses = new Map<ArrayBufferLike, number>();
  /** How many messages each call holds, with the call that has been behind for longest first. */
  readonly #holders = new Map<ResponseQueue, number>();

  constructor(calls: CallTable, memory: MemoryAccount) {
    this.calls = calls;
    this.#memory = memory;
  }

  /** Counts a message as held (1) or as freed (-1). */
  count(responses: ResponseQueue, parts: Parts, change: 1 | -1): void {
    add(this.#holders, responses, change);
    for (const { buffer } of parts) {
      const isFirstOrLast = add(this.#uses, buffer, change) === Math.max(change, 0);
      this.#memory.take(change * (PART_BYTES + (isFirstOrLast ? buffer.byteLength : 0)));
    }
  }

  /** Ends the slowest calls while the account is over its limit. A lone call may exceed it. */
  shedLoad(): void {
    for (const responses of this.#holders.keys()) {
      if (this.#memory.usedBytes <= this.#memory.limitBytes || this.#holders.size === 1) return;
      responses.abort(TOO_SLOW);
    }
  }
}

function add<Key>(counts: Map<Key, number>, key: Key, change: number): number {
  const count = (counts.get(key) ?? 0) + change;
  if (count === 0) counts.delete(key);
  else counts.set(key, count);
  return count;
}

/** Sends the responses of one call in order, as fast as its client reads. */
export class ResponseQueue {
  /** True while the client is behind. `writable` ends that. */
  isBlocked = false;
  queuedBytes = 0;
  readonly #all: ResponseQueues;
  readonly #callId: CallId;
  readonly #queue = new Queue<Parts>();
  #status: WireError | null = null;
  #isClosed = false;

  constructor(all: ResponseQueues, callId: CallId) {
    this.#all = all;
    this.#callId = callId;
  }

  /** Sends or queues a message. May end any call, this one too, through its handler's `cancel`. */
  push(parts: Parts): void {
    if (this.#isClosed || this.#status !== null) return;
    if (this.isBlocked) {
      this.#queue.push(parts);
      this.queuedBytes += sizeOf(parts);
      this.#all.count(this, parts, 1);
    } else this.#send(parts);
    if (this.isBlocked) this.#all.shedLoad();
  }

  /** Ends the call after the queued messages. The handler then gets `cancel`. */
  finish(status: WireError): void {
    this.#status ??= status;
    if (!this.isBlocked) this.#all.calls.abort(this.#callId, this.#status);
  }

  /** Sends queued messages after the client has caught up. Returns true if it can take more. */
  writable(): boolean {
    this.isBlocked = false;
    while (!this.isBlocked && this.#queue.size > 0) this.#send(this.#shift());
    if (this.#status !== null) this.finish(this.#status);
    return !this.isBlocked && this.#status === null;
  }

  /** Ends the call at once, and drops what is unsent. */
  abort(error: WireError): void {
    const { calls } = this.#all;
    const halfSent = calls.pulled.get(this.#callId);
    this.close();
    if (halfSent === undefined) return calls.abort(this.#callId, error);
    // A status cannot overtake a half-sent message. The front end ends the call at its next read.
    this.#status = error;
    halfSent.fail(error);
    const call = calls.find(this.#callId);
    if (call === null) return;
    call.handler?.cancel?.(this.#callId);
    call.handler = { writable: () => calls.abort(this.#callId, error) };
  }

  /** Frees the queue, once the call has ended. */
  close(): void {
    this.#isClosed = true;
    while (this.#queue.size > 0) this.#shift();
  }

  #shift(): Parts {
    const parts = this.#queue.shift()!;
    this.queuedBytes -= sizeOf(parts);
    this.#all.count(this, parts, -1);
    return parts;
  }

  #send(parts: Parts): void {
    const { calls } = this.#all;
    const size = sizeOf(parts);
    if (size <= SMALL_REPLY_BYTES) {
      const message = parts.length === 1 ? parts[0]! : joinBytes(parts);
      this.isBlocked = !calls.send(this.#callId, message, 0, size);
    } else {
      this.isBlocked = true;
      calls.sendFrom(this.#callId, size, this.#source(parts));
    }
  }

  #source(parts: Parts): PartsSource {
    this.#all.count(this, parts, 1);
    return new PartsSource(parts, () => this.#all.count(this, parts, -1));
  }
}
