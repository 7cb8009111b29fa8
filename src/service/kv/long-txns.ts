import type { Sliced } from "../../base/sliced.ts";
import { FairQueue } from "../../platform/sched/fair-queue.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import { LongTxn } from "../../state/kv/txn/long-txn.ts";
import { prescanTxn } from "../../state/kv/txn/prescan.ts";
import { hasTooManyFields, TXN_REQUEST } from "../../rpc/field-limit.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { checkLongTxn } from "./check.ts";

/** Dependencies, and one callback for each outcome of validation. */
export interface LongTxnsOptions {
  readonly scheduler: Scheduler;
  readonly maxTxnOps: number;
  /** A step has thrown. For a malformed request the error is a ProtoError. */
  readonly onError: (callId: CallId, error: unknown) => void;
  /** Returns true if it has refused the call, because `cost` exceeds the quota. */
  readonly refusesForSpace: (callId: CallId, cost: number) => boolean;
  readonly fail: (callId: CallId, error: RequestError) => void;
  readonly accept: (callId: CallId, bytes: Uint8Array, cost: number) => Sliced<void>;
}

interface Waiting {
  readonly callId: CallId;
  readonly bytes: Uint8Array;
}

/**
 * Validates very large transactions in time slices, with the same errors as `checkTxn`. It handles
 * one at a time, because the keys of a transaction can take several megabytes.
 */
export class LongTxns {
  readonly #options: LongTxnsOptions;
  readonly #waiting = new FairQueue<CallId, Waiting>();
  #current: { readonly callId: CallId; readonly steps: Sliced<void> } | null = null;
  readonly #task: Task = { step: () => this.#step() };

  constructor(options: LongTxnsOptions) {
    this.#options = options;
  }

  /** Number of transactions that wait or are being checked. */
  get inFlight(): number {
    return this.#waiting.size + (this.#current === null ? 0 : 1);
  }

  /** Queues a request of the client `owner` for validation. Takes ownership of `bytes`. */
  start(callId: CallId, bytes: Uint8Array, owner = ""): void {
    this.#waiting.add(callId, [owner], { callId, bytes });
    this.#options.scheduler.add(this.#task);
  }

  /** Frees the state of a cancelled call. */
  cancel(callId: CallId): void {
    if (this.#current?.callId === callId) this.#current = null;
    this.#waiting.delete(callId);
  }

  #step(): StepOutcome {
    if (this.#current === null) {
      const next = this.#waiting.takeLightest();
      if (next === undefined) return "done";
      this.#current = { callId: next.callId, steps: this.#check(next) };
    }
    const { callId, steps } = this.#current;
    try {
      if (steps.next().done !== true) return "again";
    } catch (error) {
      this.#options.onError(callId, error);
    }
    this.#current = null;
    return "again";
  }

  *#check({ callId, bytes }: Waiting): Sliced<void> {
    const { maxTxnOps, refusesForSpace, fail, accept } = this.#options;
    if (yield* hasTooManyFields(TXN_REQUEST, bytes, 0, bytes.length))
      return fail(callId, "tooManyFields");
    // The log entry adds one level of nesting, and etcd panics on an entry that it cannot decode.
    const cost = yield* prescanTxn(bytes, 0, bytes.length, 1);
    if (refusesForSpace(callId, cost)) return;
    const txn = new LongTxn(bytes, 0, bytes.length);
    const error = yield* checkLongTxn(txn, maxTxnOps);
    if (error !== null) return fail(callId, error);
    yield* accept(callId, bytes, cost);
  }
}
