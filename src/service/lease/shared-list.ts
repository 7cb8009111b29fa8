import type { Sliced } from "../../base/sliced.ts";
import { ChunkWriter } from "../../base/chunk-writer.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Task } from "../../platform/sched/scheduler.ts";
import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import { PartsSource, sendError } from "../../rpc/parts.ts";
import { type CallId, NO_CALL, type ReplySink } from "../../rpc/rpc.ts";
import type { UnreadReplies } from "../unread-replies.ts";
import type { ListBody } from "./list-bodies.ts";

/** Replies that one step sends. */
const STEP_REPLIES = 16;

export interface SharedListOptions {
  readonly write: (body: ListBody) => Sliced<void>;
  readonly sink: ReplySink;
  readonly memory: MemoryAccount;
  readonly unread: UnreadReplies;
  /** The call has its reply or its error; not called for those that were cancelled. */
  readonly onAnswered: (callId: CallId) => void;
}

/**
 * A list that is built in time slices and sent to several calls. Each reply has its own head and
 * shares the body. Nothing is allocated before the first step. The body counts against the memory
 * limit until the last client has read it.
 */
export class SharedList implements Task {
  readonly #options: SharedListOptions;
  /** The head of the reply for each waiting call. */
  readonly #waiting = new Map<CallId, Uint8Array>();
  #body: { readonly out: ChunkWriter; workBytes: number } | null = null;
  #steps: Sliced<void> | null = null;
  #parts: readonly Uint8Array[] | null = null;
  #refusal: WireError | null = null;
  #heldBytes = 0;
  readonly #readers = new Set<CallId>();
  /** The call against whose client's share `#heldBytes` count. */
  #payer = NO_CALL;

  constructor(options: SharedListOptions) {
    this.#options = options;
  }

  /** One more call to answer; before the first step only. */
  add(callId: CallId, head: Uint8Array): void {
    this.#waiting.set(callId, head);
  }

  /** Frees the state of a cancelled call. */
  cancel(callId: CallId): void {
    this.#waiting.delete(callId);
  }

  step(): "done" | "again" {
    if (this.#waiting.size === 0) return this.#end();
    if (this.#parts !== null) return this.#send(this.#parts);
    this.#body ??= { out: new ChunkWriter(), workBytes: 0 };
    this.#steps ??= this.#options.write(this.#body);
    const isWritten = this.#steps.next().done === true;
    if (!this.#hold(this.#body.out.totalBytes + this.#body.workBytes)) {
      this.#refusal = WIRE_ERRORS.tooManyRequests;
      this.#body = null;
      this.#parts = [];
    } else if (isWritten) this.#parts = this.#body.out.chunks();
    return "again";
  }

  /** Sends some of the replies. */
  #send(parts: readonly Uint8Array[]): "done" | "again" {
    let sent = 0;
    for (const [callId, head] of this.#waiting) {
      if (sent === STEP_REPLIES) return "again";
      sent += 1;
      const bytes = head.length + this.#heldBytes;
      const error = this.#refusal ?? sendError(bytes);
      if (error !== null) {
        this.#refuse(callId, error);
        continue;
      }
      this.#answered(callId);
      this.#readers.add(callId);
      const source = new PartsSource([head, ...parts], () => this.#onRelease(callId));
      const { sink, unread } = this.#options;
      sink.replyFrom(callId, bytes, unread.track(source));
    }
    return this.#end();
  }

  #refuse(callId: CallId, { code, message }: WireError): void {
    this.#answered(callId);
    this.#options.sink.finish(callId, code, message);
  }

  #answered(callId: CallId): void {
    this.#waiting.delete(callId);
    this.#options.onAnswered(callId);
  }

  #end(): "done" {
    this.#body = null;
    this.#steps = null;
    this.#parts = null;
    this.#giveUnread();
    return "done";
  }

  /** Takes memory for the first call that still needs the list; false when others hold too much. */
  #hold(bytes: number): boolean {
    const { memory } = this.#options;
    const [payer = NO_CALL] = (this.#readers.size > 0 ? this.#readers : this.#waiting).keys();
    memory.releaseFor(this.#payer, this.#heldBytes);
    memory.takeFor(payer, this.#heldBytes);
    this.#payer = payer;
    const more = bytes - this.#heldBytes;
    if (more <= 0) memory.releaseFor(payer, -more);
    else if (!memory.tryTakeFor(payer, more, this.#heldBytes)) return false;
    this.#heldBytes = bytes;
    return true;
  }

  #onRelease(callId: CallId): void {
    this.#readers.delete(callId);
    this.#giveUnread();
  }

  #giveUnread(): void {
    this.#hold(this.#readers.size === 0 && this.#parts === null ? 0 : this.#heldBytes);
  }
}
