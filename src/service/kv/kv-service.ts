import { copyOf } from "../../base/span.ts";
import type { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { hasFilter, SortOrder, SortTarget } from "../../state/kv/range/range-plan.ts";
import { putCost, txnCost } from "../../state/kv/gate.ts";
import type { Quota } from "../../state/apply/quota.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import { isLongTxn } from "../../state/kv/txn/long-txn.ts";
import {
  decodeCompactionRequest,
  decodeDeleteRangeRequest,
  decodePutRequest,
  decodeRangeRequest,
  decodeTxnRequest,
  type RangeRequest,
  type TxnRequest,
} from "../../proto/gen/etcdserverpb.ts";
import { unreadableRequest, WIRE_ERRORS } from "../../rpc/errors.ts";
import type { NoSpaceAlarm } from "../maintenance/no-space-alarm.ts";
import { type Proposer, RequestField } from "../propose/proposer.ts";
import { Gets, kindOfGet } from "../range/gets.ts";
import type { RangeContext, RangeService } from "../range/range-service.ts";
import { copyRequest } from "../range/range-messages.ts";
import type { PendingReads } from "../reads.ts";
import { Code, type CallId } from "../../rpc/rpc.ts";
import { checkDeleteRange, checkPut, checkRange, checkTxn, isReadOnly } from "./check.ts";
import { LongTxns } from "./long-txns.ts";
import type { ReadTimes } from "./read-times.ts";
import type { ReadTxns } from "./read-txns.ts";
import type { Consensus } from "../consensus.ts";
import { WaitingRanges } from "./waiting-ranges.ts";

export interface KvServiceOptions extends RangeContext {
  readonly consensus: Consensus;
  readonly proposer: Proposer;
  readonly reads: PendingReads;
  readonly ranges: RangeService;
  readonly readTxns: ReadTxns;
  readonly rangeTimes: ReadTimes;
  readonly txnTimes: ReadTimes;
  readonly maxTxnOps: number;
  readonly maxRequestBytes: number;
  readonly memory: MemoryBudget;
  readonly quota: Quota;
  readonly noSpace: NoSpaceAlarm;
  /** Registers a Compact call that must be answered only after the compaction has finished. */
  readonly onPhysicalCompaction: (callId: CallId) => void;
}

/** The KV service: validates, then proposes or reads. */
export class KvService {
  readonly #options: KvServiceOptions;
  readonly #longTxns: LongTxns;
  readonly #gets: Gets;
  readonly #waitingRanges: WaitingRanges;

  constructor(options: KvServiceOptions) {
    this.#options = options;
    const { ranges } = options;
    this.#gets = new Gets(options, ranges);
    this.#waitingRanges = new WaitingRanges({
      ...options,
      memory: options.memory.account("pendingReads"),
      answer: (callId, bytes, start, end) => {
        if (kindOfGet(bytes, start, end) !== null) this.#gets.add(callId, bytes, start);
        else this.#answerRange(callId, decodeRangeRequest(bytes, start, end));
      },
      afterAnswers: () => this.#gets.answer(),
      fail: (callId) => this.#timeOut(callId, options.rangeTimes),
    });
    this.#longTxns = new LongTxns({
      scheduler: options.scheduler,
      quota: options.quota,
      maxTxnOps: options.maxTxnOps,
      unreadable: (callId, error) => {
        options.sink.finish(callId, Code.internal, unreadableRequest(error));
      },
      refuseForSpace: (callId) => this.#refuseForSpace(callId),
      fail: (callId, error) => this.#fail(callId, error),
      accept: (callId, bytes, readsOnly) => this.#takeLongTxn(callId, bytes, readsOnly),
    });
  }

  /** Frees what a cancelled Range holds. */
  cancelRange(callId: CallId): void {
    this.#waitingRanges.cancel(callId);
    this.#options.ranges.cancel(callId);
  }

  /** Frees what a cancelled Txn holds. A proposal cannot be taken back. */
  cancelTxn(callId: CallId): void {
    this.#longTxns.cancel(callId);
    this.#options.reads.cancel(callId);
    this.#options.readTxns.cancel(callId);
  }

  /** To be called once a tick. */
  tick(): void {
    this.#waitingRanges.tick();
    this.#options.rangeTimes.flush();
    this.#options.txnTimes.flush();
  }

  /** Answers the batched gets before the end of the event-loop iteration. */
  answerGets(): void {
    this.#gets.answer();
  }

  /** The store is about to be closed. */
  stop(): void {
    this.#gets.stop();
  }

  /** Range: linearizable unless the request says otherwise. */
  range(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const get = kindOfGet(bytes, start, end);
    const request = get === null ? decodeRangeRequest(bytes, start, end) : null;
    const error = request && checkRange(request);
    if (error !== null) {
      this.#fail(callId, error);
      return;
    }
    const mayBeStale = request === null ? get === "serializable" : request.serializable;
    if (mayBeStale || this.#options.consensus.readNow()) {
      if (request === null) this.#gets.add(callId, bytes, start);
      else this.#answerRange(callId, request);
      return;
    }
    if (!this.#waitingRanges.add(callId, bytes, start, end)) this.#fail(callId, "tooManyRequests");
  }

  /** As Range, but custom sort orders and revision filters are refused. */
  rangeStream(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const request = decodeRangeRequest(bytes, start, end);
    const error = checkRange(request) ?? checkStream(request);
    if (error !== null) {
      this.#fail(callId, error);
      return;
    }
    this.#options.store.counts.ranges += 1;
    const { ranges, maxRequestBytes, consensus } = this.#options;
    if (request.serializable || consensus.readNow()) {
      ranges.rangeStream(callId, request, maxRequestBytes);
      return;
    }
    const own = copyRequest(request);
    this.#whenReadable(callId, () => ranges.rangeStream(callId, own, maxRequestBytes));
  }

  put(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const request = decodePutRequest(bytes, start, end);
    // etcd looks at the quota before it looks at the request.
    if (!this.#options.quota.admits(putCost(request.key.length, request.value.length))) {
      this.#refuseForSpace(callId);
      return;
    }
    const error = checkPut(request);
    if (error !== null) this.#fail(callId, error);
    else this.#options.proposer.propose(RequestField.put, bytes, { start, end }, callId);
  }

  deleteRange(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const error = checkDeleteRange(decodeDeleteRangeRequest(bytes, start, end));
    if (error !== null) this.#fail(callId, error);
    else this.#options.proposer.propose(RequestField.deleteRange, bytes, { start, end }, callId);
  }

  txn(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    if (isLongTxn(bytes, start, end)) {
      this.#longTxns.start(callId, copyOf(bytes, start, end));
      return;
    }
    const request = decodeTxnRequest(bytes, start, end);
    if (!this.#options.quota.admits(txnCost(request))) {
      this.#refuseForSpace(callId);
      return;
    }
    const error = checkTxn(request, this.#options.maxTxnOps);
    if (error !== null) {
      this.#fail(callId, error);
      return;
    }
    if (isReadOnly(request)) this.#readTxn(callId, request, { bytes, start, end });
    else this.#options.proposer.propose(RequestField.txn, bytes, { start, end }, callId);
  }

  compact(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const request = decodeCompactionRequest(bytes, start, end);
    if (request.physical) this.#options.onPhysicalCompaction(callId);
    this.#options.proposer.propose(RequestField.compaction, bytes, { start, end }, callId);
  }

  /** Answers a Range that cannot use the single-key fast path. */
  #answerRange(callId: CallId, request: RangeRequest): void {
    const { store, ranges, rangeTimes } = this.#options;
    store.counts.ranges += 1;
    const isRefused = request.revision > 0 && store.checkRevision(request.revision) !== null;
    const refused = isRefused ? rangeTimes.long() : null;
    const startMs = rangeTimes.begin();
    ranges.range(callId, request);
    if (refused === null) rangeTimes.end(startMs);
    else refused(false);
  }

  #timeOut(callId: CallId, times: ReadTimes): void {
    times.timedOut();
    this.#fail(callId, "timeout");
  }

  #takeLongTxn(callId: CallId, bytes: Uint8Array, readsOnly: boolean): void {
    const raw = { bytes, start: 0, end: bytes.length };
    // A transaction that only reads has no nested ones, so each branch has `maxTxnOps` operations
    // at most.
    if (readsOnly) this.#readTxn(callId, decodeTxnRequest(bytes, 0, bytes.length), raw);
    else this.#options.proposer.propose(RequestField.txn, bytes, raw, callId);
  }

  /** Read-only transactions skip the log. */
  #readTxn(
    callId: CallId,
    request: TxnRequest,
    raw: { readonly bytes: Uint8Array; readonly start: number; readonly end: number },
  ): void {
    const requestBytes = raw.end - raw.start;
    const own = (): TxnRequest => {
      const copy = copyOf(raw.bytes, raw.start, raw.end);
      return decodeTxnRequest(copy, 0, copy.length);
    };
    if (isSerializable(request) || this.#options.consensus.readNow()) {
      this.#options.readTxns.start(callId, request, requestBytes, own);
      return;
    }
    const later = own();
    const { reads, readTxns, txnTimes } = this.#options;
    const run = (): void => readTxns.start(callId, later, requestBytes, () => later);
    reads.add(run, () => this.#timeOut(callId, txnTimes), callId);
  }

  #whenReadable(callId: CallId, run: () => void): void {
    this.#options.reads.add(run, () => this.#fail(callId, "timeout"), callId);
  }

  #refuseForSpace(callId: CallId): void {
    this.#options.noSpace.refuse((error) => this.#fail(callId, error));
  }

  #fail(callId: CallId, error: RequestError): void {
    const { code, message } = WIRE_ERRORS[error];
    this.#options.sink.finish(callId, code, message);
  }
}

/** Refuses what RangeStream does not offer. */
export function checkStream(request: RangeRequest): RequestError | null {
  const { sortOrder, sortTarget } = request;
  const isKeyAscend = sortOrder === SortOrder.ascend && sortTarget === SortTarget.key;
  if (sortOrder !== SortOrder.none && !isKeyAscend) return "rangeStreamSort";
  return hasFilter(request) ? "rangeStreamFilter" : null;
}

/** A transaction without operations counts as serializable, as in etcd. */
export function isSerializable(request: TxnRequest): boolean {
  return [...request.success, ...request.failure].every(
    ({ request: op }) => op?.case === "requestRange" && op.value.serializable,
  );
}
