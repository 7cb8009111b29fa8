// The keys of one group: an ordinary MVCC store that is told the revision of each write.

import { assert } from "../../base/assert.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import type { Sliced } from "../../base/sliced.ts";
import { newSpan } from "../../base/span.ts";
import { compareBytes } from "../../base/text.ts";
import type { DeleteRangeRequest, PutRequest, TxnRequest } from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { RangeReader } from "../../state/kv/range/range-reader.ts";
import { STEP_KEYS } from "../../state/kv/steps.ts";
import { Comparer } from "../../state/kv/txn/compare.ts";
import { Executor } from "../../state/kv/txn/execute.ts";
import { type Leases, PlanChecker, planTxn, type TxnPlan } from "../../state/kv/txn/plan.ts";
import {
  newTxnResult,
  type OpResult,
  writeDeleted,
  writePrevKv,
} from "../../state/kv/txn/result.ts";
import { writeTxnResult } from "../../state/kv/txn/result.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import type { Backend } from "../../storage/backend/backend.ts";
import { ByteSlab } from "./byte-slab.ts";
import type { PlainPut, PlannedWrite } from "./direct-write.ts";
import { keysOf, operationsOf } from "./footprint.ts";
import { answerOf, GroupReader, resultAnswer } from "./group-reader.ts";
import type { LeaseKeys, GroupIndex } from "./group-index.ts";
import { sortInSteps } from "./sort.ts";

/**
 * The changes of a commit's operation begin at its rank times this, so that watches can order the
 * changes of different groups. Beyond a million keys of one deletion in one group, or beyond
 * RANK_MAX operations, events of one revision may come in another order than in etcd.
 */
export const SUBS_PER_RANK = 2 ** 20;
/** Leaves half of the sub-revisions to the last operations. */
export const RANK_MAX = 1023;
/**
 * A tombstone of the empty key, which no request can name. It stands in a revision that has no
 * event, because a gap in the history of a database snapshot counts as damage.
 */
export const PLACEHOLDER = Uint8Array.of(0x0a, 0);

/** See `WriteResult.body`. Null if the response is too large. */
export type WriteBody = Uint8Array | null;

/** Gives each change a rank of its own, since a split may part the changes of one transaction. */
class DirectExecutor extends Executor {
  readonly #store: KvStore;

  constructor(store: KvStore) {
    super(store, new RangeReader(store), false);
    this.#store = store;
  }

  override put(request: PutRequest, wanted: boolean): Uint8Array | null {
    this.#store.skipToSub(this.#store.pendingChanges * SUBS_PER_RANK);
    return super.put(request, wanted);
  }

  override deleteInSteps(request: DeleteRangeRequest, prevKvs: ByteWriter | null): Sliced<number> {
    this.#store.skipToSub(this.#store.pendingChanges * SUBS_PER_RANK);
    return super.deleteInSteps(request, prevKvs);
  }
}

/** Evaluates and executes with the code of an unsharded member. */
export class GroupKeys {
  readonly store: KvStore;
  readonly reader: GroupReader;
  readonly #comparer: Comparer;
  readonly #executor: Executor;
  readonly #directExecutor: DirectExecutor;
  readonly #leases: LeaseKeys;
  readonly #out = new ByteWriter();
  readonly #bodies = new ByteSlab();
  #isCommitting = false;

  constructor(backend: Backend, { restored, leases }: GroupIndex) {
    const store = openStore({ backend, hashSeed: 0, restored, onLeaseChange: leases.changed });
    this.store = store;
    this.reader = new GroupReader(store, leases);
    this.#leases = leases;
    this.#comparer = new Comparer(store);
    this.#executor = new Executor(store, new RangeReader(store), false);
    this.#directExecutor = new DirectExecutor(store);
  }

  /** True while an execution has paused. The store must then be neither committed nor compacted. */
  get isWriting(): boolean {
    return this.#isCommitting || this.store.readRevision > this.store.currentRevision;
  }

  /** Chooses the branches. Returns null if the transaction would fail, or change nothing. */
  *evaluate(txn: TxnRequest, leases: Leases): Sliced<TxnPlan | null> {
    const { store } = this;
    const plan = yield* planTxn(txn, this.#comparer, store.currentRevision);
    if (new PlanChecker(store, leases).check(plan) !== null) return null;
    for (const op of operationsOf(plan)) {
      if (op.request?.case === "requestPut") return plan;
      if (op.request?.case !== "requestDeleteRange") continue;
      if (yield* this.reader.exists(keysOf(op), store.currentRevision)) return plan;
    }
    return null;
  }

  /** Executes a plain put at `revision`. */
  put({ key, value, lease }: PlainPut, revision: number): void {
    const { store } = this;
    this.#begin(revision);
    store.put(key, value, lease);
    store.end();
    store.counts.puts += 1;
    store.counts.putBytes += key.end - key.start + value.end - value.start;
  }

  /** Executes a plan of `evaluate` at `revision`. `wanted` is its write, if a caller waits. */
  *execute(plan: TxnPlan, revision: number, wanted: PlannedWrite | null): Sliced<WriteBody> {
    const executor = this.#directExecutor;
    const out = this.#out;
    this.#begin(revision);
    const result = yield* executor.runInSteps(plan, executor.newRun(wanted !== null));
    assert(this.store.end() === revision, "group: a write has left its revision empty");
    if (wanted === null || typeof result === "string") return null;
    const only = wanted.request.case === "requestTxn" ? null : result.responses[0];
    if (only?.op === "put") writePrevKv(only.prevKv, out);
    else if (only?.op === "deleteRange") writeDeleted(only.deleted, only.prevKvs, out);
    else writeTxnResult(result, out);
    return this.#takeBody();
  }

  /** Executes the resolution of a freeze, or a barrier. */
  *commit(resolution: pb.Resolution, isWanted: boolean): Sliced<pb.Answer> {
    const { revision, ended } = resolution;
    if (ended.length === 0 && revision > 0) return yield* this.#runSteps(resolution, isWanted);
    this.#isCommitting = true;
    for (const each of ended) yield* this.#revoke(each);
    this.#isCommitting = false;
    return answerOf({ status: ended.length > 0 ? pb.AnswerStatus.DONE : pb.AnswerStatus.DECLINED });
  }

  /** Appends a page of another group's history. */
  import({ changes, compactRevision }: pb.Import): void {
    const { store } = this;
    for (const { revision: main, sub, isTombstone, value } of changes) {
      store.importChange({ main, sub, isTombstone }, value);
    }
    if (compactRevision <= Math.max(store.compactRevision, 0)) return;
    store.advanceTo(Math.max(store.currentRevision, compactRevision));
    store.compact(compactRevision);
  }

  *#runSteps({ revision, steps }: pb.Resolution, isWanted: boolean): Sliced<pb.Answer> {
    const { store } = this;
    this.#begin(revision);
    const run = this.#executor.newRun(isWanted);
    const responses: OpResult[] = [];
    for (const { rank, op } of steps) {
      store.skipToSub(Math.min(rank, RANK_MAX) * SUBS_PER_RANK);
      const plan = { succeeded: true, steps: [{ op: op!, nested: null }] };
      const result = yield* this.#executor.runInSteps(plan, run);
      if (typeof result !== "string") responses.push(...result.responses);
    }
    store.end();
    return resultAnswer(run.failure ?? newTxnResult(true, responses), { revision });
  }

  *#revoke({ lease, revision, mayBeEmpty }: pb.EndedLease): Sliced<void> {
    const { store } = this;
    const keys = yield* this.reader.leaseKeys({ ...pb.createRead(), lease });
    if (keys.length > 0 && revision > 0) {
      this.#begin(revision);
      for (const [at, key] of (yield* sortInSteps(keys, compareBytes)).entries()) {
        store.delete(newSpan(key));
        if (at % STEP_KEYS === STEP_KEYS - 1) yield;
      }
      store.end();
      yield;
    } else if (mayBeEmpty) {
      store.importChange({ main: revision, sub: 0, isTombstone: true }, PLACEHOLDER);
    }
    assert(this.#leases.of(lease) === undefined, "group: a key outlives its lease");
  }

  #takeBody(): Uint8Array {
    const out = this.#out;
    const body = this.#bodies.copy({ bytes: out.bytes, start: 0, end: out.length });
    out.reset();
    return body;
  }

  #begin(revision: number): void {
    this.store.advanceTo(revision - 1);
    this.store.begin();
  }
}
