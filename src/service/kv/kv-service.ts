import type { Sliced } from "../../base/sliced.ts";
import { type ByteSpan, copyOf, copyOfSpan, newSpan } from "../../base/span.ts";
import type { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { RequestField } from "../../proto/log-request.ts";
import { ProtoError } from "../../proto/wire.ts";
import { hasFilter, SortOrder, SortTarget } from "../../state/kv/range/range-plan.ts";
import { putCost, refusedByAlarm, txnCost } from "../../state/kv/gate.ts";
import type { Quota } from "../../state/apply/quota.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import { isLongTxn, LongTxn } from "../../state/kv/txn/long-txn.ts";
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
import type { Alarms } from "../../state/membership/alarms.ts";
import type { WriteGate } from "../auth/write-gate.ts";
import type { NoSpaceAlarm } from "../maintenance/no-space-alarm.ts";
import type { Proposer } from "../propose/proposer.ts";
import { Gets, kindOfGet } from "../range/gets.ts";
import type { RangeContext, RangeService } from "../range/range-service.ts";
import { copyRequest } from "../range/range-messages.ts";
import type { PendingReads } from "../reads.ts";
import { Code, type CallId, ownerOf } from "../../rpc/rpc.ts";
import { checkDeleteRange, checkPut, checkRange, checkTxn, isReadOnly } from "./check.ts";
import { LongTxns } from "./long-txns.ts";
import type { ReadTimes } from "./read-times.ts";
import { mayBeLong, PART_BYTES, type ReadTxns } from "./read-txns.ts";
import type { KeyConsensus } from "../consensus.ts";
import { TxnWork } from "./txn-work.ts";
import { WaitingRanges } from "./waiting-ranges.ts";

/** Steps of routing a transaction that run inline, about 1 ms. A longer one joins `LongTxns`. */
const INLINE_STEPS = 4;

export interface KvServiceOptions extends RangeContext {
  readonly consensus: KeyConsensus;
  readonly gate: WriteGate;
  readonly alarms: Alarms;
  readonly proposer: Proposer;
  readonly reads: PendingReads<"keys">;
  readonly ranges: RangeService;
  readonly readTxns: ReadTxns;
  readonly rangeTimes: ReadTimes;
  readonly txnTimes: ReadTimes;
  readonly maxTxnOps: number;
  readonly maxTxnRepeatedKeys: number;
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
      consensus: options.consensus,
      reads: options.reads,
      scheduler: options.scheduler,
      memory: options.memory.account("pendingReads"),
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
    this.#longTxns = new LongTxns({
      scheduler: options.scheduler,
      maxTxnOps: options.maxTxnOps,
      onError: (callId, error) => {
        if (!(error instanceof ProtoError)) return options.sink.fault(callId, error);
        options.sink.finish(callId, Code.internal, unreadableRequest(error));
      },
      refusesForSpace: (callId, cost) => this.#refusesEarlyForSpace(callId, cost),
      fail: (callId, error) => this.#fail(callId, error),
      accept: (callId, bytes, cost) => this.#route(callId, openTxn(bytes), cost, newSpan(bytes)),
    });
  }

  /** Frees what a cancelled Range holds. */
  cancelRange(callId: CallId): void {
    this.#waitingRanges.cancel(callId);
    this.#options.reads.cancel(callId);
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

  put(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { access, gate, quota } = this.#options;
    const value = decodePutRequest(bytes, start, end);
    const denial = access.isEnabled ? gate.denialOf(callId, { case: "put", value }) : null;
    // etcd looks at the quota before it looks at the request.
    if (denial === null && !quota.admits(putCost(value.key.length, value.value.length))) {
      return this.#refuseForSpace(callId);
    }
    const error = checkPut(value);
    if (error !== null) this.#fail(callId, error);
    else this.#write(callId, RequestField.put, denial, { bytes, start, end });
  }

  deleteRange(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const value = decodeDeleteRangeRequest(bytes, start, end);
    const error = checkDeleteRange(value);
    if (error !== null) return this.#fail(callId, error);
    const denial = this.#options.gate.denialOf(callId, { case: "deleteRange", value });
    this.#write(callId, RequestField.deleteRange, denial, { bytes, start, end });
  }

  txn(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { access, gate, maxTxnOps } = this.#options;
    const raw = { bytes, start, end };
    if (isLongTxn(bytes, start, end)) return this.#startLong(callId, raw);
    const value = decodeTxnRequest(bytes, start, end);
    const cost = txnCost(value);
    if (this.#refusesEarlyForSpace(callId, cost)) return;
    const error = checkTxn(value, maxTxnOps);
    if (error !== null) return this.#fail(callId, error);
    if (isReadOnly(value)) return this.#readTxn(callId, value, raw);
    if (!mayBeLong(value)) {
      const denial = access.isEnabled ? gate.denialOf(callId, { case: "txn", value }) : null;
      return this.#writeTxn(callId, cost, denial, raw);
    }
    const steps = this.#route(callId, value, cost, raw);
    for (let i = 0; i < INLINE_STEPS; i++) if (steps.next().done === true) return;
    this.#startLong(callId, raw);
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

  #write(callId: CallId, field: RequestField, denial: RequestError | null, raw: ByteSpan): void {
    if (denial !== null) this.#options.gate.refuse(callId, denial, raw);
    else this.#options.proposer.propose(field, raw.bytes, raw, callId);
  }

  #writeTxn(callId: CallId, cost: number, denial: RequestError | null, raw: ByteSpan): void {
    if (denial === null && !this.#options.quota.admits(cost)) this.#refuseForSpace(callId);
    else this.#write(callId, RequestField.txn, denial, raw);
  }

  /** etcd looks at the quota first. Only a caller that may write anything raises the alarm so. */
  #refusesEarlyForSpace(callId: CallId, cost: number): boolean {
    const { quota, gate } = this.#options;
    const isRefused = !quota.admits(cost) && gate.isUnrestricted(callId);
    if (isRefused) this.#refuseForSpace(callId);
    return isRefused;
  }

  #startLong(callId: CallId, raw: ByteSpan): void {
    this.#longTxns.start(callId, copyOfSpan(raw), ownerOf(this.#options.sink.caller(callId)));
  }

  /** Reads, refuses or proposes a validated transaction. Only its last step has an effect. */
  *#route(callId: CallId, txn: TxnRequest, cost: number, raw: ByteSpan): Sliced<void> {
    const { gate, store, maxTxnRepeatedKeys: keysMax } = this.#options;
    const work = new TxnWork(store, txn);
    yield* work.survey();
    if (!work.hasWrites && !work.isNested) {
      // Each branch has `maxTxnOps` operations at most.
      return this.#readTxn(callId, decodeTxnRequest(raw.bytes, raw.start, raw.end), raw);
    }
    // The estimate comes after the permissions, because it reveals the size of ranges.
    const denial =
      (work.hasWrites ? null : gate.earlyErrorOf(callId, raw.end - raw.start)) ??
      (yield* gate.denialOfTxn(callId, txn, cost));
    if (denial !== null) gate.refuse(callId, denial, raw);
    else if (!work.hasWrites) this.#readNested(callId, copyOfSpan(raw), work.parts);
    else if (keysMax > 0 && (yield* work.repeatsMoreThan(keysMax)))
      this.#fail(callId, "tooMuchWork");
    else this.#writeTxn(callId, cost, null, raw);
  }

  /** etcd applies such a transaction, so it is always linearizable and has the errors of apply. */
  #readNested(callId: CallId, bytes: Uint8Array, parts: number): void {
    const { alarms, consensus, gate, readTxns } = this.#options;
    const run = (): void => {
      const txn = openTxn(bytes);
      function* check(): Sliced<RequestError | null> {
        return refusedByAlarm(alarms, "txn", 0) ?? (yield* gate.denialOfTxn(callId, txn, 0));
      }
      readTxns.startNested(callId, txn, bytes.length + parts * PART_BYTES, check());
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

  #refuseForSpace(callId: CallId): void {
    this.#options.noSpace.refuse((error) => this.#fail(callId, error));
  }

  #fail(callId: CallId, error: RequestError): void {
    const { code, message } = WIRE_ERRORS[error];
    this.#options.sink.finish(callId, code, message);
  }
}

/** `bytes` must be a valid transaction, and must not change. */
function openTxn(bytes: Uint8Array): TxnRequest {
  const { length } = bytes;
  return isLongTxn(bytes, 0, length)
    ? new LongTxn(bytes, 0, length)
    : decodeTxnRequest(bytes, 0, length);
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
