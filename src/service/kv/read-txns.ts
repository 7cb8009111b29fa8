import { type DiskReads, DiskWait } from "../../platform/disk-reads.ts";
import type { Sliced } from "../../base/sliced.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import { RangeReader } from "../../state/kv/range/range-reader.ts";
import { Comparer } from "../../state/kv/txn/compare.ts";
import { Executor, type TxnRun } from "../../state/kv/txn/execute.ts";
import { type Leases, PlanChecker, planTxn, type TxnPlan } from "../../state/kv/txn/plan.ts";
import type { TxnResult } from "../../state/kv/txn/result.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import { newSpan } from "../../base/span.ts";
import type { KvStore, ReadView } from "../../state/mvcc/store/store.ts";
import { newKeyState } from "../../state/mvcc/types.ts";
import type { Clock } from "../../platform/clock.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import type { RequestOp, TxnRequest } from "../../proto/gen/etcdserverpb.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import type { HeaderWriter } from "../header.ts";
import { type ReplySink, type CallId, ownerOf } from "../../rpc/rpc.ts";
import { type LargeReplies } from "./large-replies.ts";
import { type MemoryWait, MemoryWaits } from "../memory-waits.ts";
import type { ReadTimes } from "./read-times.ts";
import type { ReadAccess } from "../auth/access-control.ts";

/** A transaction with more keys than this is time-sliced, because each value can be a megabyte. */
const AT_ONCE_KEYS = 4;
/** A larger entry also causes time slicing: one socket read can hold hundreds of requests. */
const AT_ONCE_ENTRY_BYTES = 16 * 1024;

/** Memory of a waiting transaction, besides its request and reply, bytes. */
const TXN_BYTES = 4096;
/** The memory of a decoded compare or operation, with its step of the plan and its result. */
export const PART_BYTES = 768;

export interface ReadTxnsOptions {
  readonly clock: Clock;
  readonly store: KvStore;
  readonly leases: Leases;
  readonly header: HeaderWriter;
  readonly scheduler: Scheduler;
  readonly sink: ReplySink;
  readonly access: ReadAccess;
  readonly replies: LargeReplies;
  /** Limits the memory of waiting transactions. */
  readonly memory: MemoryAccount;
  /** See `MemoryBudget.replyBytesMax`. */
  readonly replyBytesMax?: number;
  readonly txnTimes?: ReadTimes;
}

/** How a transaction starts again, at a later revision, after it has waited for memory. */
interface Restart {
  /** The wait that has led to the present attempt, if there was one. */
  readonly waited: MemoryWait | undefined;
  readonly retry: MemoryWait["retry"];
}

/**
 * Runs read-only transactions, each at one revision. A transaction runs inline while the time slice
 * lasts and then continues as a task, because a hundred full scans can take a minute.
 */
export class ReadTxns {
  readonly #options: ReadTxnsOptions;
  readonly #comparer: Comparer;
  readonly #checker: PlanChecker;
  readonly #executor: Executor;
  readonly #waiting = new Map<CallId, ReadTxn>();
  readonly #memoryWaits: MemoryWaits;
  readonly #out = new ByteWriter();
  readonly #state = newKeyState();

  constructor(options: ReadTxnsOptions) {
    const { store, leases } = options;
    this.#options = options;
    this.#memoryWaits = new MemoryWaits(options, options.memory);
    this.#comparer = new Comparer(store);
    this.#checker = new PlanChecker(store, leases);
    this.#executor = new Executor(store, new RangeReader(store), true, options.memory.capBytes);
  }

  /**
   * Answers `request` at the current revision. The request is borrowed, and `own` must return a
   * copy of it. `own` is called at most once, before `start` returns. `waited` is given if the call
   * starts again after a wait for memory.
   */
  start(
    callId: CallId,
    request: TxnRequest,
    requestBytes: number,
    own: () => TxnRequest,
    waited?: MemoryWait,
  ): void {
    const { store, sink, access } = this.#options;
    const refusal = access.check(callId, { case: "txn", value: request });
    if (refusal !== null) return sink.finish(callId, refusal.code, refusal.message);
    const revision = store.currentRevision;
    const isLong = mayBeLong(request) || this.#namesLargeEntry(request, revision);
    const parts = request.compare.length + request.success.length + request.failure.length;
    const heldBytes = requestBytes + parts * PART_BYTES;
    if (!isLong && this.#run(callId, heldBytes, this.#steps.bind(this, request, revision))) return;
    const copy = own();
    this.#run(callId, heldBytes, this.#steps.bind(this, copy, revision), {
      waited,
      retry: (wait) => this.start(callId, copy, requestBytes, () => copy, wait),
    });
  }

  /**
   * Like `start`, for a nested transaction that is not borrowed. `check` authorizes it, and begins
   * in the step that chooses the revision. Each attempt calls `open` for a new request, because a
   * `LongTxn` keeps what an abandoned attempt has decoded.
   */
  startNested(
    callId: CallId,
    open: () => TxnRequest,
    heldBytes: number,
    check: (request: TxnRequest) => Sliced<RequestError | null>,
    waited?: MemoryWait,
  ): void {
    const request = open();
    const steps = this.#steps.bind(this, request, this.#options.store.currentRevision);
    function* checkedSteps(txn: ReadTxn): Sliced<TxnResult | RequestError> {
      return (yield* check(request)) ?? (yield* steps(txn));
    }
    this.#run(callId, heldBytes, checkedSteps, {
      waited,
      retry: (wait) => this.startNested(callId, open, heldBytes, check, wait),
    });
  }

  /**
   * Runs a read-only transaction. Without `restart`, it must finish within this call. If it would
   * then have to wait for the disk or for memory, this method sends no answer and returns false.
   */
  #run(
    callId: CallId,
    heldBytes: number,
    steps: ReadTxnOptions["steps"],
    restart?: Restart,
  ): boolean {
    const isLong = restart !== undefined;
    const { store, clock, scheduler, memory, sink } = this.#options;
    const revision = store.currentRevision;
    const view = isLong ? store.openView(revision, clock.monotonicMs()) : null;
    const { txnTimes } = this.#options;
    const timed = isLong ? txnTimes?.long() : undefined;
    const startMs = txnTimes?.begin() ?? 0;
    const txn = new ReadTxn({
      callId,
      sink,
      clock,
      reads: store.reads,
      view: view === null || typeof view === "string" ? null : view,
      memory,
      heldBytes: TXN_BYTES + heldBytes,
      reservedBytes: restart?.waited?.bytes ?? 0,
      steps,
      onMemoryShort: (bytes) => {
        this.#waiting.delete(callId);
        if (restart !== undefined) this.#waitForMemory(callId, heldBytes, bytes, restart);
      },
      finished: (result) => {
        this.#waiting.delete(callId);
        this.#answer(callId, result, revision);
        if (timed !== undefined) timed(typeof result !== "string");
        else if (typeof result === "string") txnTimes?.long()(false);
        else txnTimes?.end(startMs);
      },
    });
    this.#waiting.set(callId, txn);
    let outcome = txn.step();
    while (outcome === "again" && (!isLong || scheduler.hasTime("request"))) outcome = txn.step();
    if (outcome === "done") return true;
    if (!isLong) this.cancel(callId);
    else if (outcome !== "asleep") scheduler.add(txn, "background", ownerOf(sink.caller(callId)));
    return isLong;
  }

  #waitForMemory(callId: CallId, requestBytes: number, bytes: number, restart: Restart): void {
    const sinceMs = restart.waited?.sinceMs ?? this.#options.clock.monotonicMs();
    this.#memoryWaits.add(callId, { requestBytes, bytes, sinceMs, retry: restart.retry });
  }

  /** Frees the state of a cancelled call. */
  cancel(callId: CallId): void {
    this.#memoryWaits.cancel(callId);
    const txn = this.#waiting.get(callId);
    if (txn === undefined) return;
    txn.cancel();
    this.#options.scheduler.drop(txn);
    this.#waiting.delete(callId);
  }

  /** Transactions that wait. */
  get inFlight(): number {
    return this.#waiting.size + this.#memoryWaits.size;
  }

  /** Whether one of the few single keys that `request` names has a large entry. */
  #namesLargeEntry({ compare, success, failure }: TxnRequest, revision: number): boolean {
    const isLarge = (key: Uint8Array, at: number): boolean =>
      this.#options.store.find(newSpan(key), at > 0 ? at : revision, this.#state) &&
      this.#state.sizeBytes > AT_ONCE_ENTRY_BYTES;
    const readsLarge = ({ request }: RequestOp): boolean =>
      request?.case === "requestRange" && isLarge(request.value.key, request.value.revision);
    return (
      compare.some(({ key }) => isLarge(key, revision)) ||
      success.some(readsLarge) ||
      failure.some(readsLarge)
    );
  }

  *#steps(request: TxnRequest, revision: number, txn: ReadTxn): Sliced<TxnResult | RequestError> {
    // The first step runs even if the time slice is used up, so it must not read anything.
    if (txn.view !== null) yield;
    const plan = yield* planTxn(request, this.#comparer, revision);
    const error = this.#checker.check(plan, revision);
    if (error !== null) return error;
    if (request.compare.length + plan.steps.length > 1) this.#options.store.counts.txns += 1;
    const oldest = oldestRevision(plan, revision);
    if (txn.view !== null && oldest < revision) {
      const { store, clock } = this.#options;
      const view = store.openView(oldest, clock.monotonicMs());
      if (typeof view === "string") return "compacted";
      txn.view.close();
      txn.view = view;
    }
    txn.run = this.#executor.newRun(true, revision, this.#options.replyBytesMax);
    return yield* this.#executor.runInSteps(plan, txn.run);
  }

  #answer(callId: CallId, result: TxnResult | RequestError, revision: number): void {
    const sink = this.#options.sink;
    if (typeof result === "string") {
      const { code, message } =
        WIRE_ERRORS[result === "replyTooLarge" ? "readReplyTooLarge" : result];
      sink.finish(callId, code, message);
      return;
    }
    const head = this.#out;
    head.reset();
    this.#options.header.write(head, revision);
    this.#options.replies.txn(callId, head, result, WIRE_ERRORS.readReplyTooLarge);
  }
}

/** True if the transaction is nested, or names a range or more than a few single keys. */
export function mayBeLong({ compare, success, failure }: TxnRequest): boolean {
  if (Math.max(compare.length, success.length, failure.length) > AT_ONCE_KEYS) return true;
  return compare.some(hasRangeEnd) || success.some(mayBeLongOp) || failure.some(mayBeLongOp);
}

function mayBeLongOp({ request }: RequestOp): boolean {
  if (request === undefined || request.case === "requestPut") return false;
  return request.case === "requestTxn" || hasRangeEnd(request.value);
}

function hasRangeEnd({ rangeEnd }: { readonly rangeEnd: Uint8Array }): boolean {
  return rangeEnd.length > 0;
}

/** The oldest revision that is read, not above `revision`. */
function oldestRevision(plan: TxnPlan, revision: number): number {
  let oldest = revision;
  for (const { op, nested } of plan.steps) {
    if (nested !== null) oldest = oldestRevision(nested, oldest);
    if (op?.request?.case !== "requestRange") continue;
    const at = op.request.value.revision;
    if (at > 0 && at < oldest) oldest = at;
  }
  return oldest;
}

interface ReadTxnOptions {
  readonly callId: CallId;
  readonly sink: ReplySink;
  readonly clock: Clock;
  readonly reads: DiskReads;
  /** Protects the revision from compaction. Null if the transaction runs synchronously. */
  readonly view: ReadView | null;
  readonly memory: MemoryAccount;
  /** Bytes that it holds besides its reply. */
  readonly heldBytes: number;
  /** The bytes that the transaction reserves in its first step, even if it needs fewer. */
  readonly reservedBytes: number;
  /**
   * Called when the transaction has given up for lack of memory, and has released all that it held.
   * It should start again when `bytes` are free.
   */
  readonly onMemoryShort: (bytes: number) => void;
  readonly steps: (txn: ReadTxn) => Sliced<TxnResult | RequestError>;
  /** Not called after `cancel`. */
  readonly finished: (result: TxnResult | RequestError) => void;
}

/** One transaction in flight. */
class ReadTxn implements Task {
  view: ReadView | null;
  /** Null until its plan is made. */
  run: TxnRun | null = null;
  readonly #options: ReadTxnOptions;
  readonly #steps: Sliced<TxnResult | RequestError>;
  #takenBytes = 0;
  #isOver = false;

  constructor(options: ReadTxnOptions) {
    this.#options = options;
    this.view = options.view;
    this.#steps = options.steps(this);
  }

  onError(error: unknown): void {
    this.#options.sink.fault(this.#options.callId, error);
  }

  step(): StepOutcome {
    if (this.#isOver) return "done";
    // The view can expire during a long wait for the disk.
    if (this.view?.isCancelled === true) return this.#finish("timeout");
    this.view?.touch(this.#options.clock.monotonicMs());
    if (!this.#takeMemory()) return "asleep";
    const { reads, sink, callId } = this.#options;
    const step = reads.step(this.#steps, ownerOf(sink.caller(callId)));
    const result = !(step instanceof DiskWait) && step.done === true ? step.value : null;
    if (typeof result === "string") return this.#finish(result);
    // Invariant: what a step has built is counted at once. Thousands may run before its next turn.
    if (!this.#takeMemory(result)) return "asleep";
    if (result !== null) return this.#finish(result);
    if (step instanceof DiskWait) return step;
    return "again";
  }

  /** Stops the work of a cancelled call. */
  cancel(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.view?.close();
    this.#options.memory.releaseFor(this.#options.callId, this.#takenBytes);
  }

  #finish(result: TxnResult | RequestError): "done" {
    this.cancel();
    this.#options.finished(result);
    return "done";
  }

  /** Reserves the reply's memory. If the account is full, ends this attempt and returns false. */
  #takeMemory(result: TxnResult | null = null): boolean {
    const { memory, heldBytes, reservedBytes } = this.#options;
    const runBytes = this.run === null ? 0 : this.run.replyBytes + this.run.rangeBytes;
    const neededBytes = Math.max(heldBytes + (result?.bytes ?? runBytes), reservedBytes);
    const more = neededBytes - this.#takenBytes;
    if (more <= 0) return true;
    if (!memory.tryTakeFor(this.#options.callId, more, this.#takenBytes)) {
      this.cancel();
      // The size of an unfinished reply is unknown. Doubling keeps the number of attempts small.
      this.#options.onMemoryShort(neededBytes + (result === null ? runBytes : 0));
      return false;
    }
    this.#takenBytes += more;
    return true;
  }
}
