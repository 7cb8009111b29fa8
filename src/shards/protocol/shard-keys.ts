// The keys of one shard: an ordinary MVCC store that is told the revision of each write.

import { assert } from "../../base/assert.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import { ChunkWriter } from "../../base/chunk-writer.ts";
import type { Sliced } from "../../base/sliced.ts";
import { copyOf, copyOfSpan, newSpan } from "../../base/span.ts";
import { compareBytes } from "../../base/text.ts";
import { PAYLOAD_BYTES_MAX } from "../../consensus/multi/types.ts";
import type { RangeRequest, TxnRequest } from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { EMPTY_BYTES } from "../../proto/wire.ts";
import { KeySet } from "../../state/auth/key-set.ts";
import { keyRangeOf, RangeReader } from "../../state/kv/range/range-reader.ts";
import { STEP_BYTES, STEP_KEYS } from "../../state/kv/steps.ts";
import { Comparer } from "../../state/kv/txn/compare.ts";
import { Executor, type TxnFailure } from "../../state/kv/txn/execute.ts";
import { type Leases, PlanChecker, planTxn, type TxnPlan } from "../../state/kv/txn/plan.ts";
import { chunksOf, newTxnResult, type OpResult } from "../../state/kv/txn/result.ts";
import { type TxnResult, writeTxnResult } from "../../state/kv/txn/result.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { EventScan } from "../../state/mvcc/watch/event-scan.ts";
import { NO_END, WatchFlag } from "../../state/mvcc/watch/watcher.ts";
import type { Backend } from "../../storage/backend/backend.ts";
import { keysOf, operationsOf } from "./footprint.ts";
import type { Keys } from "./routing.ts";
import type { LeaseKeys, ShardIndex } from "./shard-index.ts";
import { sortInSteps } from "./sort.ts";

/**
 * The changes of a commit's operation begin at its rank times this, so that watches can order the
 * changes of different shards. Beyond a million keys of one deletion in one shard, or beyond
 * RANK_MAX operations, events of one revision may come in another order than in etcd.
 */
export const SUBS_PER_RANK = 2 ** 20;
/** Leaves half of the sub-revisions to the last operations. */
export const RANK_MAX = 1023;
/** An answer is one message between members. */
const ANSWER_BYTES_MAX = PAYLOAD_BYTES_MAX - 64 * 1024;
/** The memory of a decoded event besides its bytes. */
export const DECODED_EVENT_BYTES = 600;
/** A scan stops after this many events or runs of other changes: a few milliseconds. */
const SCAN_STEPS = 1000;
const SKIP_STEPS = 100;

/** An answer with these fields. */
export function answerOf(fields: Partial<pb.Answer>): pb.Answer {
  return { ...pb.createAnswer(), ...fields };
}

/**
 * Evaluates, executes and reads with the code of an unsharded member. Reads may run side by side,
 * also while one evaluation or execution has paused.
 */
export class ShardKeys {
  readonly store: KvStore;
  readonly #comparer: Comparer;
  readonly #executor: Executor;
  readonly #reader: RangeReader;
  readonly #leases: LeaseKeys;

  constructor(backend: Backend, { restored, leases }: ShardIndex) {
    const store = openStore({ backend, hashSeed: 0, restored, onLeaseChange: leases.changed });
    this.store = store;
    this.#leases = leases;
    this.#comparer = new Comparer(store);
    this.#reader = new RangeReader(store);
    this.#executor = new Executor(store, this.#reader, false, ANSWER_BYTES_MAX);
  }

  /** True while an execution has paused. The store must then be neither committed nor compacted. */
  get isWriting(): boolean {
    return this.store.readRevision > this.store.currentRevision;
  }

  /** Chooses the branches. Returns null if the transaction would fail, or change nothing. */
  *evaluate(txn: TxnRequest, leases: Leases): Sliced<TxnPlan | null> {
    const { store } = this;
    const plan = yield* planTxn(txn, this.#comparer, store.currentRevision);
    if (new PlanChecker(store, leases).check(plan) !== null) return null;
    for (const op of operationsOf(plan)) {
      if (op.request?.case === "requestPut") return plan;
      if (op.request?.case !== "requestDeleteRange") continue;
      if (yield* this.#exists(keysOf(op), store.currentRevision)) return plan;
    }
    return null;
  }

  /** Executes a plan of `evaluate` at `revision`. The answer has a result only if `isWanted`. */
  *execute(plan: TxnPlan, revision: number, isWanted: boolean): Sliced<pb.Answer> {
    this.#begin(revision);
    const result = yield* this.#executor.runInSteps(plan, this.#executor.newRun(isWanted));
    assert(this.store.end() === revision, "shard: a write has left its revision empty");
    return isWanted ? resultAnswer(result, { revision }) : answerOf({ revision });
  }

  /** Executes this shard's part of a commit. */
  *commit({ revision, steps, revokedLease }: pb.Resolution, isWanted: boolean): Sliced<pb.Answer> {
    const { store } = this;
    if (revision === 0) return answerOf({});
    this.#begin(revision);
    const run = this.#executor.newRun(isWanted);
    const responses: OpResult[] = [];
    for (const { rank, op } of steps) {
      store.skipToSub(Math.min(rank, RANK_MAX) * SUBS_PER_RANK);
      const plan = { succeeded: true, steps: [{ op: op!, nested: null }] };
      const result = yield* this.#executor.runInSteps(plan, run);
      if (typeof result !== "string") responses.push(...result.responses);
    }
    const revoked = yield* this.#keysOf({ ...pb.createRead(), lease: revokedLease });
    for (const [at, key] of (yield* sortInSteps(revoked, compareBytes)).entries()) {
      store.delete(newSpan(key));
      if (at % STEP_KEYS === STEP_KEYS - 1) yield;
    }
    store.end();
    if (revoked.length > 0) {
      const left = yield* this.#keysOf({ ...pb.createRead(), lease: revokedLease });
      assert(left.length === 0, "shard: a key outlives its lease");
    }
    return resultAnswer(run.failure ?? newTxnResult(true, responses), { revision });
  }

  /** The caller has waited until every write up to `read.revision` was executed. */
  *read(read: pb.Read): Sliced<pb.Answer> {
    const { store } = this;
    // The revisions above the store's have changed other shards only.
    const at = Math.min(read.revision, store.currentRevision);
    const ranges = read.ranges.map((range) => {
      const wanted = range.revision > 0 ? range.revision : at;
      return { ...range, revision: Math.min(wanted, store.currentRevision) };
    });
    const oldest = ranges.reduce((least, { revision }) => Math.min(least, revision), at);
    const steps = this.#reading({ ...read, revision: at, ranges });
    while (oldest >= store.compactRevision) {
      const next = steps.next();
      if (next.done === true) return next.value;
      yield;
    }
    return answerOf({ status: pb.AnswerStatus.COMPACTED });
  }

  /** The caller has waited until every write up to `scan.last` was executed. */
  scan({ key, rangeEnd, first, firstSub, last, prevKv, bytesMax }: pb.Scan): pb.Answer {
    const { store } = this;
    if (first < store.compactRevision) return answerOf({ status: pb.AnswerStatus.COMPACTED });
    const end = rangeEnd.length === 0 ? NO_END : rangeEnd;
    const spec = { key, end, flags: prevKv ? WatchFlag.prevKv : 0 };
    const scan = new EventScan(store, spec, {
      first,
      firstSub,
      last,
      prevFrom: store.compactRevision,
    });
    const events: pb.ScannedEvent[] = [];
    for (let bytes = 0, steps = 0; bytes <= bytesMax && steps < SCAN_STEPS;) {
      const state = scan.next();
      if (state === "end") return answerOf({ events });
      steps += state === "paused" ? SKIP_STEPS : 1;
      if (state === "paused") continue;
      const framed = new Uint8Array(scan.size());
      bytes += scan.copyPart(0, { into: framed, at: 0, maxBytes: framed.length });
      bytes += DECODED_EVENT_BYTES;
      events.push({ sub: scan.sub, framed });
    }
    return answerOf({ events, more: true, revision: scan.revision, sub: scan.sub + 1 });
  }

  #begin(revision: number): void {
    this.store.advanceTo(revision - 1);
    this.store.begin();
  }

  /** Every revision in `read` is one of this store, and stays readable. */
  *#reading(read: pb.Read): Sliced<pb.Answer> {
    const probes: pb.Probed[] = [];
    for (const probe of read.probes) {
      const exists = yield* this.#exists(probe, read.revision);
      probes.push({ exists, holds: yield* this.#comparer.holdAllInSteps([probe], read.revision) });
    }
    const leaseKeys = yield* this.#keysOf(read);
    return resultAnswer(yield* this.#readRanges(read.ranges), { probes, leaseKeys });
  }

  /** Unlike an Executor, it gives up within a range that is too large. */
  *#readRanges(ranges: readonly RangeRequest[]): Sliced<TxnResult | TxnFailure> {
    const responses: OpResult[] = [];
    let [bytes, pausedAtBytes] = [0, 0];
    for (const range of ranges) {
      if (bytes > ANSWER_BYTES_MAX) return "replyTooLarge";
      if (bytes - pausedAtBytes >= STEP_BYTES) {
        pausedAtBytes = bytes;
        yield;
      }
      const { revision } = range;
      const out = new ChunkWriter();
      this.store.counts.ranges += 1;
      if (range.rangeEnd.length === 0) this.#reader.write(range, revision, out);
      else {
        for (const pause of new RangeReader(this.store).writeInSteps(range, revision, out)) {
          if (bytes + out.totalBytes > ANSWER_BYTES_MAX) return "replyTooLarge";
          yield pause;
        }
      }
      bytes += out.totalBytes;
      responses.push({ op: "range", revision, body: chunksOf(out) });
    }
    return newTxnResult(true, responses);
  }

  *#exists({ key, rangeEnd = EMPTY_BYTES }: Keys, revision: number): Sliced<boolean> {
    const cursor = this.store.newCursor();
    cursor.open(keyRangeOf({ key, rangeEnd }), revision);
    for (;;) {
      cursor.skipsLeft = STEP_KEYS;
      if (cursor.next()) return true;
      if (!cursor.isPaused) return false;
      yield;
    }
  }

  /** The keys of leases that `read` asks for, in no order. */
  *#keysOf({ lease, allLeases, leaseKeysMax, leaseKeysExcept }: pb.Read): Sliced<Uint8Array[]> {
    const keyIds = allLeases ? this.#leases.all() : this.#leases.of(lease);
    if (keyIds === undefined) return [];
    const [keys, key, except] = [[] as Uint8Array[], newSpan(), new KeySet(leaseKeysExcept)];
    let visited = 0;
    for (const keyId of keyIds) {
      this.store.keyOf(keyId, key);
      if (!except.has(key) && keys.push(copyOfSpan(key)) === leaseKeysMax) break;
      if (++visited % STEP_KEYS === 0) yield;
    }
    return keys;
  }
}

function resultAnswer(result: TxnResult | TxnFailure, fields: Partial<pb.Answer>): pb.Answer {
  assert(result !== "compacted", "shard: a range has lost its revision");
  const answer = answerOf(fields);
  if (result === "replyTooLarge" || result.bytes + pb.sizeAnswer(answer) > ANSWER_BYTES_MAX) {
    return answerOf({ status: pb.AnswerStatus.TOO_LARGE });
  }
  const out = new ByteWriter();
  writeTxnResult(result, out);
  return { ...answer, result: copyOf(out.bytes, 0, out.length) };
}
