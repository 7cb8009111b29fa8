/** Turns a request body into protobuf messages, within the time and memory budgets. */
import { bufferText } from "../../base/text.ts";
import { copyBytes } from "../../base/byte-writer.ts";
import type { Sliced } from "../../base/sliced.ts";
import type { Clock } from "../../platform/clock.ts";
import type { FairShare, Party } from "../../platform/sched/fair-share.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import type { MessageDescriptor } from "../../proto/json/descriptor.ts";
import { fromJson } from "../../proto/json/from-json.ts";
import { JsonError } from "../../proto/json/parse.ts";
import { JsonScanner } from "../../proto/json/scanner.ts";
import type { WireError } from "../../rpc/errors.ts";
import { Code } from "../../rpc/rpc.ts";

/** Bytes scanned in one step: about 0.3 ms if all tokens are tiny. */
const SCAN_BYTES = 16 * 1024;
/** Steps taken without the scheduler: enough to scan and convert one small message. */
const INLINE_STEPS = 3;
/** A body of this size is read even when memory is short. The HTTP servers bound their number. */
const SMALL_BODY_BYTES = 2048;
/** When memory is short, a message is dropped if it grows by less than these bytes in this time. */
const STALLED_MS = 5000;
const PROGRESS_BYTES = 64 * 1024;
const NO_BYTES = Buffer.alloc(0);

const OUT_OF_MEMORY: WireError = {
  code: Code.resourceExhausted,
  message: "skein: server is out of memory for JSON requests; send the request again later",
};
const STALLED: WireError = {
  code: Code.resourceExhausted,
  message: "skein: the request stalled for 5 s while memory was short; send it again",
};

/** What all readers of a gateway share. */
export interface ReaderContext {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly memory: MemoryAccount;
  /** The maximum size of one JSON value. */
  readonly jsonBytesMax: number;
  /** Readers with a large incomplete message, and their last progress in ms, oldest first. */
  readonly incomplete: Map<RequestReader, number>;
  /** Shares `memory` among the clients. */
  readonly share: FairShare;
}

/** Receives the results of a `RequestReader`. */
export interface RequestReceiver {
  readonly party: Party;
  onMessage(message: Uint8Array): void;
  /** No message follows. The error is InvalidArgument for bad JSON, or ResourceExhausted. */
  onInputEnd(error: WireError | null): void;
  /** The client should pause or continue its body. */
  onBacklog(isBacklogged: boolean): void;
}

/**
 * Reads consecutive JSON values.
 *
 * Invariant: `#start <= #scanned <= #end`, and the current value begins at `#start` of `#buffer`.
 */
export class RequestReader implements Task {
  readonly #context: ReaderContext;
  readonly #descriptor: MessageDescriptor;
  readonly #receiver: RequestReceiver;
  readonly #scanner = new JsonScanner();
  #buffer: Buffer = NO_BYTES;
  #start = 0;
  #scanned = 0;
  #end = 0;
  #conversion: Sliced<Uint8Array> | null = null;
  #chargedBytes = 0;
  #bytesSinceProgress = 0;
  #hasEnded = false;
  #isHeld = false;
  #isBacklogged = false;
  #isStopped = false;

  constructor(context: ReaderContext, descriptor: MessageDescriptor, receiver: RequestReceiver) {
    this.#context = context;
    this.#descriptor = descriptor;
    this.#receiver = receiver;
  }

  get chargedBytes(): number {
    return this.#chargedBytes;
  }

  /** Copies the next piece of the body. */
  push(bytes: Uint8Array, start: number, end: number): void {
    if (this.#isStopped) return;
    const count = end - start;
    if (this.#end + count > this.#buffer.length && !this.#grow(count)) {
      return this.#finish(OUT_OF_MEMORY);
    }
    copyBytes(bytes, start, end, this.#buffer, this.#end);
    this.#end += count;
    this.#bytesSinceProgress += count;
    if (this.#bytesSinceProgress >= PROGRESS_BYTES) this.#noteProgress();
    this.#run();
  }

  /** The body is complete. */
  end(): void {
    this.#hasEnded = true;
    this.#run();
  }

  /** While `isHeld`, the reader delivers no messages. */
  hold(isHeld: boolean): void {
    if (this.#isHeld === isHeld) return;
    this.#isHeld = isHeld;
    this.#schedule();
  }

  /** Ignores all further input. The memory stays charged for the last message until `release`. */
  stop(): void {
    this.#isStopped = true;
    this.#buffer = NO_BYTES;
    this.#conversion = null;
    this.#context.incomplete.delete(this);
    this.#setBacklogged(false);
  }

  /** Stops, and returns the memory to the budget. */
  release(): void {
    this.stop();
    this.#freeBuffer();
  }

  step(): StepOutcome {
    if (this.#isStopped) return "done";
    if (this.#isHeld) return "asleep";
    try {
      if (this.#conversion !== null) this.#convert(this.#conversion);
      else if (this.#scanned < this.#end) this.#scan();
      else if (!this.#hasEnded) {
        if (this.#start === this.#end) this.#freeBuffer();
        this.#setBacklogged(false);
        return "asleep";
      } else if (this.#scanner.end()) this.#beginConversion();
      else this.#finish(null);
    } catch (error) {
      if (!(error instanceof JsonError)) throw error;
      this.#finish({ code: Code.invalidArgument, message: error.message });
    }
    return this.#isStopped ? "done" : "again";
  }

  #run(): void {
    if (this.#isBacklogged) return;
    for (let i = 0; i < INLINE_STEPS; i++) if (this.step() !== "again") return;
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isStopped) return;
    this.#setBacklogged(true);
    this.#context.scheduler.add(this, "request", this.#receiver.party.user ?? this.#context);
  }

  #setBacklogged(isBacklogged: boolean): void {
    if (this.#isBacklogged === isBacklogged) return;
    this.#isBacklogged = isBacklogged;
    this.#receiver.onBacklog(isBacklogged);
  }

  #scan(): void {
    const limit = Math.min(this.#end, this.#scanned + SCAN_BYTES);
    const valueEnd = this.#scanner.scan(this.#buffer, this.#scanned, limit);
    this.#scanned = valueEnd < 0 ? limit : valueEnd;
    const { jsonBytesMax } = this.#context;
    if (this.#scanned - this.#start > jsonBytesMax) {
      const remedy = "send less, or raise --max-request-bytes";
      const message = `skein: JSON request larger than max (${jsonBytesMax} bytes); ${remedy}`;
      this.#finish({ code: Code.resourceExhausted, message });
    } else if (valueEnd >= 0) this.#beginConversion();
    else if (this.#scanner.isBetweenValues) this.#start = limit;
  }

  #beginConversion(): void {
    const json = bufferText(this.#buffer, this.#start, this.#scanned);
    this.#start = this.#scanned;
    this.#conversion = fromJson(this.#descriptor, json);
    this.#noteProgress();
  }

  /** Moves the reader to the end of the eviction order. */
  #noteProgress(): void {
    this.#bytesSinceProgress = 0;
    const { incomplete, clock } = this.#context;
    if (incomplete.delete(this)) incomplete.set(this, clock.monotonicMs());
  }

  #convert(conversion: Sliced<Uint8Array>): void {
    const { done, value } = conversion.next();
    if (done !== true) return;
    this.#conversion = null;
    this.#receiver.onMessage(value);
  }

  /** Makes space for `count` more bytes. Returns false if memory is short. */
  #grow(count: number): boolean {
    const keptBytes = this.#end - this.#start;
    const capacity = Math.max(keptBytes + count, 2 * keptBytes);
    // Conversion needs about as much again, for the text and the message.
    if (capacity > SMALL_BODY_BYTES && !this.#charge(2 * capacity)) return false;
    const grown = Buffer.allocUnsafe(capacity);
    copyBytes(this.#buffer, this.#start, this.#end, grown, 0);
    this.#buffer = grown;
    this.#scanned -= this.#start;
    this.#start = 0;
    this.#end = keptBytes;
    return true;
  }

  #charge(bytes: number): boolean {
    if (bytes <= this.#chargedBytes) return true;
    const { memory, incomplete, clock, share } = this.#context;
    const moreBytes = bytes - this.#chargedBytes;
    const nowMs = clock.monotonicMs();
    if (!incomplete.has(this)) incomplete.set(this, nowMs);
    for (const [oldest, sinceMs] of incomplete) {
      if (memory.tryTake(moreBytes, this.#chargedBytes)) break;
      if (oldest !== this && nowMs - sinceMs >= STALLED_MS) {
        oldest.#finish(STALLED);
        continue;
      }
      const excessBytes = memory.usedBytes - memory.limitBytes;
      if (!share.reclaim(this.#receiver.party, moreBytes, excessBytes)) return false;
      memory.take(moreBytes);
      break;
    }
    this.#chargedBytes = bytes;
    return true;
  }

  #freeBuffer(): void {
    this.#buffer = NO_BYTES;
    this.#start = this.#scanned = this.#end = 0;
    this.#context.incomplete.delete(this);
    this.#context.memory.release(this.#chargedBytes);
    this.#chargedBytes = 0;
  }

  #finish(error: WireError | null): void {
    this.release();
    this.#receiver.onInputEnd(error);
  }
}
