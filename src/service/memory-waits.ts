import type { Clock } from "../platform/clock.ts";
import type { MemoryAccount } from "../platform/sched/memory-budget.ts";
import type { Scheduler, StepOutcome, Task } from "../platform/sched/scheduler.ts";
import { WIRE_ERRORS } from "../rpc/errors.ts";
import type { CallId, ReplySink } from "../rpc/rpc.ts";

/** The longest wait of a call whose deadline is not earlier. It equals etcd's request timeout. */
export const MEMORY_WAIT_MS = 7000;
/** Each waiting call counts as at least this many bytes, which covers a short request. */
const WAIT_BYTES_MIN = 1024;
/**
 * The memory limit of all waiting calls together, as a fraction of their account's cap. That memory
 * is not charged to the account.
 */
const QUEUE_FRACTION = 1 / 4;
/** The interval at which the queue looks for free memory. An account does not report releases. */
const POLL_MS = 10;

/** A call that needs more memory than is free. */
export interface MemoryWait {
  /** The memory of the copy of the request that `retry` keeps. */
  readonly requestBytes: number;
  /** The memory that the call waits for. */
  readonly bytes: number;
  /** When the call first had to wait, in monotonic ms. */
  readonly sinceMs: number;
  /** Starts the call again. At that moment, the account has space for `bytes`. */
  readonly retry: (wait: MemoryWait) => void;
}

interface MemoryWaitsContext {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly sink: ReplySink;
}

/**
 * The reads that wait for space in a memory account, the oldest first.
 *
 * Invariant: a waiting call holds nothing of the account, and no view.
 */
export class MemoryWaits implements Task {
  readonly #context: MemoryWaitsContext;
  readonly #memory: MemoryAccount;
  readonly #waits = new Map<CallId, MemoryWait>();
  #queuedBytes = 0;
  #isPollDue = false;

  constructor(context: MemoryWaitsContext, memory: MemoryAccount) {
    this.#context = context;
    this.#memory = memory;
  }

  get size(): number {
    return this.#waits.size;
  }

  /** Queues a call, or refuses it if the queue is full or the call has waited too long. */
  add(callId: CallId, wait: MemoryWait): void {
    const queuedBytes = this.#queuedBytes + costOf(wait);
    const isFull = queuedBytes > this.#memory.capBytes * QUEUE_FRACTION;
    if (isFull || this.#isLate(wait)) return this.#refuse(callId);
    this.#queuedBytes = queuedBytes;
    this.#waits.set(callId, wait);
    this.#pollLater();
  }

  cancel(callId: CallId): void {
    const wait = this.#waits.get(callId);
    if (wait === undefined) return;
    this.#waits.delete(callId);
    this.#queuedBytes -= costOf(wait);
  }

  /** Looks for free memory now, and not only at the next poll. */
  wake(): void {
    if (this.#waits.size > 0) this.#context.scheduler.add(this);
  }

  step(): StepOutcome {
    const [first] = this.#waits;
    if (first === undefined) return "done";
    const [callId, wait] = first;
    const fits = this.#memory.hasSpace(wait.bytes);
    if (!fits && !this.#isLate(wait)) {
      this.#pollLater();
      return "asleep";
    }
    this.cancel(callId);
    try {
      if (fits) wait.retry(wait);
      else this.#refuse(callId);
    } catch (error) {
      this.#context.sink.fault(callId, error);
    }
    return "again";
  }

  /**
   * Starts a timer for the next check for free memory. The timer does not restart itself, so the
   * polling ends when the scheduler stops calling `step`.
   */
  #pollLater(): void {
    if (this.#isPollDue) return;
    this.#isPollDue = true;
    this.#context.clock.startTimer(POLL_MS, () => {
      this.#isPollDue = false;
      this.wake();
    });
  }

  #isLate({ sinceMs }: MemoryWait): boolean {
    return this.#context.clock.monotonicMs() - sinceMs >= MEMORY_WAIT_MS;
  }

  #refuse(callId: CallId): void {
    const { code, message } = WIRE_ERRORS.tooManyRequests;
    this.#context.sink.finish(callId, code, message);
  }
}

function costOf({ requestBytes }: MemoryWait): number {
  return Math.max(requestBytes, WAIT_BYTES_MIN);
}
