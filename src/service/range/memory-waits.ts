import type { Clock } from "../../platform/clock.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import type { RangeRequest } from "../../proto/gen/etcdserverpb.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import type { CallId, ReplySink } from "../../rpc/rpc.ts";

/** The longest wait of a call whose deadline is not earlier. It equals etcd's request timeout. */
export const MEMORY_WAIT_MS = 7000;
/** A waiting call takes about a KiB here, so the queue stays below a quarter of its account. */
const ACCOUNT_BYTES_PER_WAIT = 4096;

/** A call that needs more memory than is free. */
export interface MemoryWait {
  /** A copy that does not refer to the socket's buffer. */
  readonly request: RangeRequest;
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
 * The calls that wait for space in a memory account, the oldest first.
 *
 * Invariant: a waiting call holds nothing of the account, and no view.
 */
export class MemoryWaits implements Task {
  readonly #context: MemoryWaitsContext;
  readonly #memory: MemoryAccount;
  readonly #waits = new Map<CallId, MemoryWait>();

  constructor(context: MemoryWaitsContext, memory: MemoryAccount) {
    this.#context = context;
    this.#memory = memory;
  }

  get size(): number {
    return this.#waits.size;
  }

  /** Queues a call, or refuses it if the queue is full or the call has waited too long. */
  add(callId: CallId, wait: MemoryWait): void {
    const isFull = this.#waits.size * ACCOUNT_BYTES_PER_WAIT >= this.#memory.capBytes;
    if (isFull || this.#isLate(wait)) this.#refuse(callId);
    else this.#waits.set(callId, wait);
  }

  cancel(callId: CallId): void {
    this.#waits.delete(callId);
  }

  /** Call once a tick, and when memory may have become free. */
  wake(): void {
    if (this.#waits.size > 0) this.#context.scheduler.add(this);
  }

  step(): StepOutcome {
    const [first] = this.#waits;
    if (first === undefined) return "done";
    const [callId, wait] = first;
    const fits = this.#memory.hasSpace(wait.bytes);
    if (!fits && !this.#isLate(wait)) return "done";
    this.#waits.delete(callId);
    try {
      if (fits) wait.retry(wait);
      else this.#refuse(callId);
    } catch (error) {
      this.#context.sink.fault(callId, error);
    }
    return "again";
  }

  #isLate({ sinceMs }: MemoryWait): boolean {
    return this.#context.clock.monotonicMs() - sinceMs >= MEMORY_WAIT_MS;
  }

  #refuse(callId: CallId): void {
    const { code, message } = WIRE_ERRORS.tooManyRequests;
    this.#context.sink.finish(callId, code, message);
  }
}
