import type { Sliced } from "../../base/sliced.ts";
import {
  type Chunks,
  type TxnResult,
  writeTxnResultInSteps,
  writeTxnResult,
} from "../../state/kv/txn/result.ts";
import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import { PartsSource, PartsWriter, sendError, SMALL_REPLY_BYTES } from "../../rpc/parts.ts";
import type { ReplySink, CallId } from "../../rpc/rpc.ts";
import type { ByteWriter } from "../../base/byte-writer.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Scheduler, StepOutcome } from "../../platform/sched/scheduler.ts";
import type { UnreadReplies } from "../unread-replies.ts";

/**
 * The replies of applied writes may fill this multiple of the account's cap, because their clients
 * cannot ask again. That is half of the budget, and less than `MemoryBudget.replyBytesMax`.
 */
const WRITE_REPLY_CAPS = 2;

export interface LargeRepliesOptions {
  readonly scheduler: Scheduler;
  readonly sink: ReplySink;
  /** Replies keep their bytes until the reader has taken them, so they count against this limit. */
  readonly memory: MemoryAccount;
  readonly unread: UnreadReplies;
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
   * Replies with a transaction result of any size. `header` is borrowed and appended to. See
   * `chunks` for `readRefusal`.
   */
  txn(callId: CallId, header: ByteWriter, result: TxnResult, readRefusal?: WireError): void {
    if (result.bytes <= SMALL_REPLY_BYTES) {
      writeTxnResult(result, header);
      return this.#options.sink.reply(callId, header.bytes, 0, header.length);
    }
    const head = header.bytes.slice(0, header.length);
    const bytes = head.length + result.bytes;
    if (this.#isRefused(callId, bytes, readRefusal)) return;
    const out = new PartsWriter();
    out.raw(head, 0, head.length);
    const steps = writeTxnResultInSteps(result, out);
    const step = (): StepOutcome => this.#proceed(callId, steps, out, bytes);
    if (step() === "again") this.#options.scheduler.add({ step });
  }

  /**
   * Replies with `head` followed by `tail`. The caller must not modify `head` afterwards. If memory
   * is short, a read fails with `readRefusal`. Without that, the call counts as an applied write.
   */
  chunks(callId: CallId, head: Uint8Array, tail: Chunks, readRefusal?: WireError): void {
    const bytes = head.length + tail.bytes;
    if (this.#isRefused(callId, bytes, readRefusal)) return;
    this.#send(callId, [head, ...tail.parts], bytes);
  }

  #proceed(callId: CallId, steps: Sliced<void>, out: PartsWriter, bytes: number): StepOutcome {
    if (steps.next().done !== true) return "again";
    out.flush();
    this.#send(callId, out.parts, bytes);
    return "done";
  }

  /** Reserves memory for the reply. If that fails, ends the call and returns true. */
  #isRefused(callId: CallId, bytes: number, readRefusal: WireError | undefined): boolean {
    const error = sendError(bytes) ?? this.#reserve(callId, bytes, readRefusal);
    if (error !== null) this.#options.sink.finish(callId, error.code, error.message);
    return error !== null;
  }

  #reserve(callId: CallId, bytes: number, readRefusal: WireError | undefined): WireError | null {
    const { memory } = this.#options;
    const isWrite = readRefusal === undefined;
    if (isWrite && memory.usedBytes + bytes <= WRITE_REPLY_CAPS * memory.capBytes) {
      memory.takeFor(callId, bytes);
      return null;
    }
    return memory.tryTakeFor(callId, bytes) ? null : (readRefusal ?? WIRE_ERRORS.replyTooLarge);
  }

  #send(callId: CallId, parts: readonly Uint8Array[], bytes: number): void {
    const { memory, sink, unread } = this.#options;
    const source = new PartsSource(parts, () => memory.releaseFor(callId, bytes));
    sink.replyFrom(callId, bytes, unread.track(source));
  }
}
