import { retrying } from "../../../platform/disk-reads.ts";
import { inOneGo, Recursion, type Sliced } from "../../../base/sliced.ts";
import { ByteWriter } from "../../../base/byte-writer.ts";
import { ChunkWriter } from "../../../base/chunk-writer.ts";
import { copyOf, copyOfSpan, newSpan } from "../../../base/span.ts";
import type { FramedCopy, KvStore, RangeCursor } from "../../mvcc/store/store.ts";
import type {
  DeleteRangeRequest,
  PutRequest,
  RangeRequest,
  RequestOp,
} from "../../../proto/gen/etcdserverpb.ts";
import { unlessDamaged } from "../../../storage/bolt/pages/error.ts";
import { keyRangeOf, RangeReader } from "../range/range-reader.ts";
import { STEP_BYTES, STEP_KEYS } from "../steps.ts";
import type { TxnPlan, TxnStep } from "./plan.ts";
import { chunksOf, newTxnResult, NO_CHUNKS, type OpResult, type TxnResult } from "./result.ts";

/** DeleteRangeResponse.prev_kvs, field 3, length delimited. */
const TAG_PREV_KVS = 0x1a;
/** Operations on one key in one step. */
const OPS_PER_STEP = 64;

/**
 * Limit for the ranges and earlier values in the reply of one transaction, if more than one
 * operation has any: otherwise 128 ranges of everything would take 128 times the store.
 * This is not an account of the memory budget: it decides the result of an applied entry, which
 * must not depend on the member that applies it.
 */
const TXN_REPLY_BYTES_MAX = 256 * 1024 * 1024;

/** Why a transaction has no response: it is too large, or what it reads is compacted or damaged. */
export type TxnFailure = "replyTooLarge" | "compacted" | "replyDamaged";

/** A transaction in flight. */
export interface TxnRun {
  readonly wanted: boolean;
  /** The revision that it reads if it writes nothing. */
  readonly revision: number;
  /** The memory that this member can give its reply, even if one operation needs all of it. */
  readonly memoryBytesMax: number;
  /** Bytes of its reply so far. */
  replyBytes: number;
  /** The memory that the range in progress is expected to need. */
  rangeBytes: number;
  failure: TxnFailure | null;
  ops: number;
  /**
   * If true, a damaged page that only the reply needs sets `failure`, and the transaction goes on.
   * If false, the read of that page throws.
   */
  survivesDamage: boolean;
  /** Null until a nested transaction runs. */
  recursion: Recursion | null;
}

/** The result of a deletion. */
type DeleteResult = OpResult & { readonly op: "deleteRange" };

/** Executes validated operations. Puts and deletes need an open store write; ranges do not. */
export class Executor {
  readonly #store: KvStore;
  readonly #reader: RangeReader;
  readonly #cursor: RangeCursor;
  readonly #out = new ByteWriter();
  readonly #key = newSpan();
  readonly #value = newSpan();
  readonly #prev = newSpan();
  readonly #isReadOnly: boolean;
  readonly #replyBytesMax: number;

  /**
   * With `isReadOnly` the executor reads the published state, even while apply is in the middle of
   * an entry. Only then may `replyBytesMax` differ between members.
   */
  constructor(
    store: KvStore,
    reader: RangeReader,
    isReadOnly: boolean,
    replyBytesMax = TXN_REPLY_BYTES_MAX,
  ) {
    this.#replyBytesMax = replyBytesMax;
    this.#isReadOnly = isReadOnly;
    this.#store = store;
    this.#reader = reader;
    this.#cursor = store.newCursor();
  }

  /** Runs the steps in order, depth first, all at once. */
  run(plan: TxnPlan, wanted: boolean): TxnResult | TxnFailure {
    return inOneGo(this.runInSteps(plan, this.newRun(wanted)));
  }

  /** `wanted`: a call waits for the result. `revision`: where a read-only transaction reads. */
  newRun(
    wanted: boolean,
    revision = this.#store.currentRevision,
    memoryBytesMax = Infinity,
  ): TxnRun {
    return {
      wanted,
      revision,
      memoryBytesMax,
      replyBytes: 0,
      rangeBytes: 0,
      failure: null,
      ops: 0,
      survivesDamage: false,
      recursion: null,
    };
  }

  /** Like `run`, in steps. All writes are made even if the response cannot be built. */
  *runInSteps(plan: TxnPlan, run: TxnRun): Sliced<TxnResult | TxnFailure> {
    const result = yield* this.#runPlan(plan, run);
    return run.failure ?? result;
  }

  *#runPlan(plan: TxnPlan, run: TxnRun): Sliced<TxnResult> {
    const responses: OpResult[] = [];
    let stepFromBytes = run.replyBytes;
    for (const step of plan.steps) {
      let quick: OpResult | undefined;
      if (step.nested !== null) quick = undefined;
      else if (this.#isReadOnly) quick = yield* retrying(() => this.#runQuick(step.op, run));
      else quick = this.#runQuick(step.op, run);
      const result = quick ?? (yield* this.#runOther(step, run));
      if (run.wanted) responses.push(result);
      run.ops += 1;
      const isLarge = copiesValue(step.op) || run.replyBytes - stepFromBytes >= STEP_BYTES;
      // A range may have a thousand keys, so it is a step of its own.
      if (quick !== undefined && !isLarge && run.ops % OPS_PER_STEP !== 0) continue;
      stepFromBytes = run.replyBytes;
      yield;
    }
    return newTxnResult(plan.succeeded, responses);
  }

  /** False once earlier operations have exceeded the limit, or have used up the memory. */
  #hasCapacity(run: TxnRun): boolean {
    if (run.replyBytes > this.#replyBytesMax) run.failure = "replyTooLarge";
    return this.#fitsInMemory(run);
  }

  /** False once the reply, with `opBytes` of the present operation, needs too much memory. */
  #fitsInMemory(run: TxnRun, opBytes = 0): boolean {
    if (run.replyBytes + opBytes > run.memoryBytesMax) run.failure = "replyTooLarge";
    return run.failure === null;
  }

  /** Puts one key. Returns the encoded previous KeyValue if it exists and was requested. */
  put(request: PutRequest, wanted: boolean, run?: TxnRun): Uint8Array | null {
    const key = this.#key;
    key.bytes = request.key;
    key.start = 0;
    key.end = request.key.length;
    const prev = wanted && request.prevKv ? this.#readPrev(run) : null;
    const value = this.#value;
    value.bytes = request.value;
    value.start = 0;
    value.end = request.value.length;
    const { counts } = this.#store;
    counts.puts += 1;
    counts.putBytes += key.end + value.end;
    if (readsFirst(request)) counts.ranges += 1;
    if (!request.ignoreValue && !request.ignoreLease) {
      this.#store.put(key, value, request.lease);
      return prev;
    }
    const again = {
      ...(request.ignoreValue ? {} : { value }),
      ...(request.ignoreLease ? {} : { lease: request.lease }),
    };
    // The key can only be missing after a delete earlier in the same transaction. etcd panics in
    // that case; we recreate the key with the request's own value and lease.
    if (!this.#store.putAgain(key, again)) this.#store.put(key, value, request.lease);
    return prev;
  }

  /**
   * Deletes all of a range. Appends the earlier KeyValues to `prevKvs`, unless it is null, for as
   * long as `hasCapacity` returns true.
   */
  *deleteInSteps(
    request: DeleteRangeRequest,
    prevKvs: ByteWriter | null,
    hasCapacity = (): boolean => true,
    run?: TxnRun,
  ): Sliced<number> {
    this.#store.counts.deletes += 1;
    if (request.prevKv) this.#store.counts.ranges += 1;
    for (let deleted = 0; ;) {
      const out = prevKvs !== null && hasCapacity() ? prevKvs : null;
      const step = this.deleteRange(request, STEP_KEYS, out, run);
      deleted += step;
      if (step === 0 || (out === null && step < STEP_KEYS)) return deleted;
      yield;
    }
  }

  /**
   * Deletes up to `keysMax` keys and returns the count. If `prevKvs` is given, the previous
   * KeyValues are appended to it and large values may end the call early. Then only a count of 0
   * means that the range is empty.
   */
  deleteRange(
    request: DeleteRangeRequest,
    keysMax: number,
    prevKvs: ByteWriter | null,
    run?: TxnRun,
  ): number {
    const copied = prevKvs && readForReply(run, () => this.#copyPrevKvs(request, keysMax, prevKvs));
    return this.#store.deleteRange(keyRangeOf(request), copied ?? keysMax);
  }

  /** Runs a put or a single-key range. Returns undefined for operations that need steps. */
  #runQuick({ request }: RequestOp, run: TxnRun): OpResult | undefined {
    switch (request?.case) {
      case "requestPut": {
        const isWanted = run.wanted && request.value.prevKv && this.#fitsInMemory(run);
        const prevKv = this.put(request.value, isWanted, run);
        run.replyBytes += prevKv?.length ?? 0;
        return { op: "put", revision: this.#store.readRevision, prevKv };
      }
      case "requestRange":
        if (request.value.rangeEnd.length > 0) return undefined;
        return this.#rangeOfKey(request.value, run);
      case "requestDeleteRange":
        return undefined;
      default:
        // Validation rejects empty operations, and nested transactions are separate plan steps.
        return { op: "range", revision: this.#revisionSoFar(run), body: NO_CHUNKS };
    }
  }

  *#runOther({ op, nested }: TxnStep, run: TxnRun): Sliced<OpResult> {
    if (nested !== null) {
      run.recursion ??= new Recursion();
      return { op: "txn", result: yield* run.recursion.call(this.#runPlan(nested, run)) };
    }
    const { request } = op;
    if (request?.case === "requestDeleteRange") return yield* this.delete(request.value, run);
    if (request?.case === "requestRange") return yield* this.#range(request.value, run);
    return { op: "range", revision: 0, body: NO_CHUNKS };
  }

  #rangeOfKey(request: RangeRequest, run: TxnRun): OpResult {
    if (!run.wanted || !this.#hasCapacity(run))
      return { op: "range", revision: 0, body: NO_CHUNKS };
    const out = this.#out;
    out.reset();
    readForReply(run, () => this.#reader.write(request, this.#rangeRevision(request, run), out));
    this.#store.counts.ranges += 1;
    run.replyBytes += out.length;
    const body = { parts: [copyOf(out.bytes, 0, out.length)], bytes: out.length };
    return { op: "range", revision: this.#revisionSoFar(run), body };
  }

  *#range(request: RangeRequest, run: TxnRun): Sliced<OpResult> {
    if (!run.wanted || !this.#hasCapacity(run))
      return { op: "range", revision: 0, body: NO_CHUNKS };
    this.#store.counts.ranges += 1;
    const out = new ChunkWriter();
    const reader = new RangeReader(this.#store);
    const at = this.#rangeRevision(request, run);
    const steps = reader.writeInSteps(request, at, out);
    const next = () => readForReply(run, () => steps.next());
    let step = next();
    for (; step?.done !== true; step = next()) {
      if (!this.#fitsInMemory(run, out.totalBytes)) {
        steps.return(false);
        return { op: "range", revision: 0, body: NO_CHUNKS };
      }
      run.rangeBytes = Math.max(reader.expectedBytes, out.totalBytes);
      yield;
    }
    if (!step.value) run.failure = "compacted";
    run.rangeBytes = 0;
    run.replyBytes += out.totalBytes;
    return { op: "range", revision: this.#revisionSoFar(run), body: chunksOf(out) };
  }

  #rangeRevision(request: RangeRequest, run: TxnRun): number {
    if (request.revision > 0) return request.revision;
    return this.#isReadOnly ? run.revision : this.#store.readRevision;
  }

  /** Deletes all of a range. The result is complete only if `run.failure` is null afterwards. */
  *delete(request: DeleteRangeRequest, run: TxnRun): Sliced<DeleteResult> {
    const prevKvs =
      run.wanted && request.prevKv && this.#hasCapacity(run) ? new ChunkWriter() : null;
    const hasCapacity = (): boolean => this.#fitsInMemory(run, prevKvs?.totalBytes);
    const deleted = yield* this.deleteInSteps(request, prevKvs, hasCapacity, run);
    const chunks = prevKvs === null ? NO_CHUNKS : chunksOf(prevKvs);
    run.replyBytes += chunks.bytes;
    return { op: "deleteRange", revision: this.#revisionSoFar(run), deleted, prevKvs: chunks };
  }

  /** The revision in headers inside the transaction: rev + 1 once anything changed, rev before. */
  #revisionSoFar(run: TxnRun): number {
    if (this.#isReadOnly) return run.revision;
    const { currentRevision, pendingChanges } = this.#store;
    return pendingChanges > 0 ? currentRevision + 1 : currentRevision;
  }

  #readPrev(run?: TxnRun): Uint8Array | null {
    const prev = this.#prev;
    const read = (): boolean => this.#reader.readOne(this.#key, this.#store.readRevision, prev);
    return readForReply(run, read) === true ? copyOfSpan(prev) : null;
  }

  /** Returns how many were copied. */
  #copyPrevKvs(request: DeleteRangeRequest, keysMax: number, out: ByteWriter): number {
    const cursor = this.#cursor;
    cursor.open(keyRangeOf(request), this.#store.readRevision);
    const copy: FramedCopy = {
      target: out.bytes,
      offset: out.length,
      limit: out.bytes.length,
      tag: TAG_PREV_KVS,
      kvsMax: keysMax,
      kvs: 0,
      isAtEnd: false,
    };
    let copied = 0;
    let bytes = 0;
    for (;;) {
      copy.kvsMax = keysMax - copied;
      cursor.copyFramed(copy);
      copied += copy.kvs;
      bytes += copy.offset - out.length;
      out.length = copy.offset;
      if (copy.isAtEnd || copied >= keysMax || bytes >= STEP_BYTES) return copied;
      // The next entry did not fit, so force the buffer to grow.
      out.reserve(out.bytes.length - out.length + 1);
      copy.target = out.bytes;
      copy.offset = out.length;
      copy.limit = out.bytes.length;
    }
  }
}

/**
 * Runs a read that only the reply needs. Returns null if damage has failed `run`. The writes go on,
 * as they do on the members that build no reply.
 */
function readForReply<T>(run: TxnRun | undefined, read: () => T): T | null {
  if (run?.survivesDamage !== true) return read();
  const result = unlessDamaged(read);
  if (result !== "damaged") return result;
  run.failure = "replyDamaged";
  return null;
}

/** True if the operation rewrites the key's existing value, which may be large. */
function copiesValue(op: RequestOp | null): boolean {
  return op?.request?.case === "requestPut" && op.request.value.ignoreValue;
}

/** True if a put reads the previous KeyValue, which the metrics count as a separate operation. */
export function readsFirst(request: PutRequest): boolean {
  return request.prevKv || request.ignoreValue || request.ignoreLease;
}

/** True when the metrics count more than one operation for `plan`, its compares aside. */
export function hasSeveralOperations(plan: TxnPlan): boolean {
  let { steps } = plan;
  while (steps.length === 1 && steps[0].nested !== null) steps = steps[0].nested.steps;
  if (steps.length !== 1) return steps.length > 1;
  const request = steps[0].op?.request;
  if (request?.case === "requestPut") return readsFirst(request.value);
  return request?.case === "requestDeleteRange" && request.value.prevKv;
}
