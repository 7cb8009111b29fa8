import type { Sliced } from "../../base/sliced.ts";
import type { Scheduler, Task } from "../../platform/sched/scheduler.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import type { Quota } from "../../state/apply/quota.ts";
import { LongTxn } from "../../state/kv/txn/long-txn.ts";
import { prescanTxn } from "../../state/kv/txn/prescan.ts";
import { ProtoError } from "../../proto/wire.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { checkLongTxn, isReadOnly } from "./check.ts";

/** Dependencies, and one callback for each outcome of validation. */
export interface LongTxnsOptions {
  readonly scheduler: Scheduler;
  readonly quota: Quota;
  readonly maxTxnOps: number;
  readonly unreadable: (callId: CallId, error: ProtoError) => void;
  readonly refuseForSpace: (callId: CallId) => void;
  readonly fail: (callId: CallId, error: RequestError) => void;
  readonly accept: (callId: CallId, bytes: Uint8Array, isReadOnly: boolean) => void;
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
  /** In the order in which they came; the first is being checked. */
  readonly #waiting = new Map<CallId, Waiting>();
  #steps: Sliced<void> | null = null;
  readonly #task: Task = { step: () => this.#step() };

  constructor(options: LongTxnsOptions) {
    this.#options = options;
  }

  /** Number of transactions that wait or are being checked. */
  get inFlight(): number {
    return this.#waiting.size;
  }

  /** Queues a request for validation. Takes ownership of `bytes`. */
  start(callId: CallId, bytes: Uint8Array): void {
    this.#waiting.set(callId, { callId, bytes });
    this.#options.scheduler.add(this.#task);
  }

  /** Frees the state of a cancelled call. */
  cancel(callId: CallId): void {
    const [first] = this.#waiting.keys();
    if (first === callId) this.#steps = null;
    this.#waiting.delete(callId);
  }

  #step(): boolean {
    const [first] = this.#waiting.values();
    if (first === undefined) return true;
    this.#steps ??= this.#check(first);
    try {
      if (this.#steps.next().done !== true) return false;
    } catch (error) {
      if (!(error instanceof ProtoError)) throw error;
      this.#options.unreadable(first.callId, error);
    }
    this.#steps = null;
    this.#waiting.delete(first.callId);
    return false;
  }

  *#check({ callId, bytes }: Waiting): Sliced<void> {
    const { quota, maxTxnOps, refuseForSpace, fail, accept } = this.#options;
    // The log entry adds one level of nesting, and etcd panics on an entry that it cannot decode.
    if (!quota.admits(yield* prescanTxn(bytes, 0, bytes.length, 1))) return refuseForSpace(callId);
    const txn = new LongTxn(bytes, 0, bytes.length);
    const error = yield* checkLongTxn(txn, maxTxnOps);
    if (error !== null) return fail(callId, error);
    yield* txn.open();
    accept(callId, bytes, isReadOnly(txn));
  }
}
