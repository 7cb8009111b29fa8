import type { Sliced } from "../../base/sliced.ts";
import { type Chunks, type TxnResult, writeTxnResultInSteps } from "../../state/kv/txn/result.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import type { JobRunner } from "../jobs.ts";
import { PartsSource, PartsWriter } from "../../rpc/parts.ts";
import { sendError } from "../range/reply-parts.ts";
import type { ReplyMemory } from "../reply-memory.ts";
import type { ReplySink, CallId } from "../../rpc/rpc.ts";

/** Replies up to this size are made at once; larger ones are sent from where their parts are. */
export const SMALL_REPLY_BYTES = 64 * 1024;

export interface LargeRepliesOptions {
  readonly jobs: JobRunner;
  readonly sink: ReplySink;
  /** Replies keep their bytes until the reader has taken them, so they count against this limit. */
  readonly memory: ReplyMemory;
}

/**
 * Sends the results of transactions and deletions that are too large to be copied: a reply of 256
 * MiB would take a tenth of a second, twice.
 */
export class LargeReplies {
  readonly #options: LargeRepliesOptions;

  constructor(options: LargeRepliesOptions) {
    this.#options = options;
  }

  /**
   * Replies with `head` and the result of a transaction; with very many operations in later turns.
   */
  txn(callId: CallId, head: Uint8Array, result: TxnResult): void {
    const bytes = head.length + result.bytes;
    if (this.#isRefused(callId, bytes)) return;
    const out = new PartsWriter();
    out.raw(head, 0, head.length);
    const steps = writeTxnResultInSteps(result, out);
    const step = (): boolean => this.#goOn(callId, steps, out, bytes);
    if (!step()) this.#options.jobs.add({ step });
  }

  /** Replies with `head`, which may not change any more, and `tail` behind it. */
  chunks(callId: CallId, head: Uint8Array, tail: Chunks): void {
    const bytes = head.length + tail.bytes;
    if (!this.#isRefused(callId, bytes)) this.#send(callId, [head, ...tail.parts], bytes);
  }

  #goOn(callId: CallId, steps: Sliced<void>, out: PartsWriter, bytes: number): boolean {
    if (steps.next().done !== true) return false;
    out.flush();
    this.#send(callId, out.parts, bytes);
    return true;
  }

  /** False: the memory for the reply is taken. */
  #isRefused(callId: CallId, bytes: number): boolean {
    const { memory, sink } = this.#options;
    const error = sendError(bytes) ?? (memory.take(bytes, 0) ? null : WIRE_ERRORS.replyTooLarge);
    if (error !== null) sink.finish(callId, error.code, error.message);
    return error !== null;
  }

  #send(callId: CallId, parts: readonly Uint8Array[], bytes: number): void {
    const { memory, sink } = this.#options;
    const source = new PartsSource(parts, () => memory.give(bytes));
    sink.replyFrom(callId, bytes, memory.untilRead(source));
  }
}
