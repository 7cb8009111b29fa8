import type { Sliced } from "../../base/sliced.ts";
import { type ByteSpan, copyOf, copyOfSpan } from "../../base/span.ts";
import type { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { RequestField } from "../../proto/log-request.ts";
import { hasFilter, SortOrder, SortTarget } from "../../state/kv/range/range-plan.ts";
import { refusedByAlarm } from "../../state/kv/gate.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import {
  decodeCompactionRequest,
  decodeRangeRequest,
  decodeTxnRequest,
  type RangeRequest,
  type TxnRequest,
} from "../../proto/gen/etcdserverpb.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import type { Alarms } from "../../state/membership/alarms.ts";
import type { Proposer } from "../propose/proposer.ts";
import { Gets, kindOfGet } from "../range/gets.ts";
import type { RangeContext, RangeService } from "../range/range-service.ts";
import { copyRequest } from "../range/range-messages.ts";
import type { PendingReads } from "../reads.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { checkRange } from "./check.ts";
import { KvWrites, type KvWritesOptions, openTxn } from "./kv-writes.ts";
import type { ReadTimes } from "./read-times.ts";
import { PART_BYTES, type ReadTxns } from "./read-txns.ts";
import type { KeyConsensus } from "../consensus.ts";
import { WaitingRanges } from "./waiting-ranges.ts";

export interface KvServiceOptions extends RangeContext, KvWritesOptions {
  readonly consensus: KeyConsensus;
  readonly alarms: Alarms;
  readonly proposer: Proposer;
  readonly reads: PendingReads<"keys">;
  readonly ranges: RangeService;
  /** False once a call has ended. */
  readonly isLive: (callId: CallId) => boolean;
  readonly readTxns: ReadTxns;
  readonly rangeTimes: ReadTimes;
  readonly txnTimes: ReadTimes;
  readonly maxRequestBytes: number;
  readonly memory: MemoryBudget;
  /** Registers a Compact call that must be answered only after the compaction has finished. */
  readonly onPhysicalCompaction: (callId: CallId) => void;
}

/** The KV service: validates, then proposes or reads. */
export class KvService {
  readonly writes: KvWrites;
  readonly #options: KvServiceOptions;
  readonly #gets: Gets;
  readonly #waitingRanges: WaitingRanges;

  constructor(options: KvServiceOptions) {
    this.#options = options;
    const { ranges } = options;
    this.#gets = new Gets(options, ranges);
    this.#waitingRanges = new WaitingRanges({
      consensus: options.consensus,
      reads: options.reads,
      scheduler: options.scheduler,
      memory: options.memory.account("pendingReads"),
      isLive: options.isLive,
      answer: (callId, bytes, start, end) => {
        try {
          if (kindOfGet(bytes, start, end) !== null) this.#gets.add(callId, bytes, start);
          else this.#answerRange(callId, decodeRangeRequest(bytes, start, end));
        } catch (error) {
          options.sink.fault(callId, error);
        }
      },
      afterAnswers: () => this.#gets.answer(),
      fail: (callId) => this.#timeOut(callId, options.rangeTimes),
    });
    this.writes = new KvWrites(options, {
      partsMax: Infinity,
      write: (callId, field, raw) => options.proposer.propose(field, raw.bytes, raw, callId),
      readTxn: (callId, txn, raw) => this.#readTxn(callId, txn, raw),
      readNested: (callId, raw, parts) => this.#readNested(callId, copyOfSpan(raw), parts),
    });
  }

  /** Frees what a cancelled Range holds. */
  cancelRange(callId: CallId): void {
    this.#options.reads.cancel(callId);
    this.#options.ranges.cancel(callId);
  }

  /** Frees what a cancelled Txn holds. A proposal cannot be taken back. */
  cancelTxn(callId: CallId): void {
    this.writes.cancel(callId);
    this.#options.reads.cancel(callId);
    this.#options.readTxns.cancel(callId);
  }

  /** To be called once a tick. */
  tick(): void {
    this.#waitingRanges.tick();
    this.#options.rangeTimes.flush();
    this.#options.txnTimes.flush();
  }

  /** The Range calls that wait for a read index. */
  waitingRanges(): CallId[] {
    return this.#waitingRanges.callIds();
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
    if (this.#waitingRanges.add(callId, bytes, start, end)) return;
    // Any caller can fill the batches. A range that waits alone counts against its client's share.
    const own = copyRequest(request ?? decodeRangeRequest(bytes, start, end));
    this.#whenReadable(callId, () => this.#answerRange(callId, own));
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

  /** etcd applies such a transaction, so it is always linearizable and has the errors of apply. */
  #readNested(callId: CallId, bytes: Uint8Array, parts: number): void {
    const { alarms, consensus, gate, readTxns } = this.#options;
    const run = (): void => {
      const open = (): TxnRequest => openTxn(bytes);
      function* check(txn: TxnRequest): Sliced<RequestError | null> {
        return refusedByAlarm(alarms, "txn", 0) ?? (yield* gate.denialOfTxn(callId, txn, 0));
      }
      readTxns.startNested(callId, open, bytes.length + parts * PART_BYTES, check);
    };
    if (consensus.readNow()) run();
    else this.#whenReadable(callId, run);
  }

  /** Read-only transactions skip the log. */
  #readTxn(callId: CallId, request: TxnRequest, raw: ByteSpan): void {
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
