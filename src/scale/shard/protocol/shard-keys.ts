// The keys of one shard: an ordinary MVCC store that is told the revision of each write.

import { assert } from "../../../base/assert.ts";
import { ByteWriter } from "../../../base/byte-writer.ts";
import { IdMap } from "../../../base/id-map.ts";
import { inOneGo } from "../../../base/sliced.ts";
import { copyOf, copyOfSpan, newSpan } from "../../../base/span.ts";
import { compareBytes } from "../../../base/text.ts";
import { PAYLOAD_BYTES_MAX } from "../../../consensus/multi/types.ts";
import type { RangeRequest, TxnRequest } from "../../../proto/gen/etcdserverpb.ts";
import * as pb from "../../../proto/gen/shardpb.ts";
import { EMPTY_BYTES } from "../../../proto/wire.ts";
import { KeySet } from "../../../state/auth/key-set.ts";
import { keyRangeOf, RangeReader } from "../../../state/kv/range/range-reader.ts";
import { Comparer } from "../../../state/kv/txn/compare.ts";
import { Executor, type TxnFailure } from "../../../state/kv/txn/execute.ts";
import { type Leases, PlanChecker, planTxn, type TxnPlan } from "../../../state/kv/txn/plan.ts";
import { newTxnResult, type OpResult } from "../../../state/kv/txn/result.ts";
import { type TxnResult, writeTxnResult } from "../../../state/kv/txn/result.ts";
import { openStore } from "../../../state/mvcc/store/kv-store.ts";
import { rebuildIndex, reportLeases } from "../../../state/mvcc/store/restore.ts";
import type { KvStore } from "../../../state/mvcc/store/store.ts";
import type { LeaseChange } from "../../../state/mvcc/types.ts";
import { EventScan } from "../../../state/mvcc/watch/event-scan.ts";
import { NO_END, WatchFlag } from "../../../state/mvcc/watch/watcher.ts";
import type { Backend } from "../../../storage/backend/backend.ts";
import { takesRevision } from "./footprint.ts";
import type { Keys } from "./routing.ts";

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
/** A scan stops after this many bytes of events, since a watch may ask all shards at once. */
const SCAN_BYTES = 256 * 1024;
/** It also stops after this many events or runs of other changes: a few milliseconds. */
const SCAN_STEPS = 1000;
const SKIP_STEPS = 100;

/** An answer with these fields. */
export function answerOf(fields: Partial<pb.Answer>): pb.Answer {
  return { ...pb.createAnswer(), ...fields };
}

/** Evaluates, executes and reads with the code of an unsharded member. Nothing here pauses. */
export class ShardKeys {
  readonly store: KvStore;
  readonly #comparer: Comparer;
  readonly #executor: Executor;
  readonly #reader: Executor;
  readonly #keyIdsByLease = new IdMap<Set<number>>();
  readonly #leaseByKeyId = new Map<number, bigint>();

  /** @throws DamagedStoreError */
  constructor(backend: Backend, hashSeed: number) {
    // Other shards have the missing revisions, so every gap counts as explained.
    const restored = rebuildIndex(backend, hashSeed, Number.POSITIVE_INFINITY);
    const onLeaseChange = (change: LeaseChange): void => this.#leaseChanged(change);
    inOneGo(reportLeases(backend, restored.index, onLeaseChange));
    const store = openStore({ backend, hashSeed, restored, onLeaseChange });
    const ranges = new RangeReader(store);
    this.store = store;
    this.#comparer = new Comparer(store);
    this.#executor = new Executor(store, ranges, false, ANSWER_BYTES_MAX);
    this.#reader = new Executor(store, ranges, true, ANSWER_BYTES_MAX);
  }

  /** Chooses the branches. Returns null if the transaction would fail, or change nothing. */
  evaluate(txn: TxnRequest, leases: Leases): TxnPlan | null {
    const { store } = this;
    const plan = inOneGo(planTxn(txn, this.#comparer, store.currentRevision));
    if (new PlanChecker(store, leases).check(plan) !== null) return null;
    return takesRevision(plan, (keys) => this.#exists(keys, store.currentRevision)) ? plan : null;
  }

  /** Executes a plan of `evaluate` at `revision`. The answer has a result only if `isWanted`. */
  execute(plan: TxnPlan, revision: number, isWanted: boolean): pb.Answer {
    this.#begin(revision);
    const result = this.#executor.run(plan, isWanted);
    assert(this.store.end() === revision, "shard: a write has left its revision empty");
    return isWanted ? resultAnswer(result, { revision }) : answerOf({ revision });
  }

  /** Executes this shard's part of a commit. */
  commit({ revision, steps, revokedLease }: pb.Resolution, isWanted: boolean): pb.Answer {
    const { store } = this;
    if (revision === 0) return answerOf({});
    this.#begin(revision);
    const run = this.#executor.newRun(isWanted);
    const responses: OpResult[] = [];
    for (const { rank, op } of steps) {
      store.skipToSub(Math.min(rank, RANK_MAX) * SUBS_PER_RANK);
      const plan = { succeeded: true, steps: [{ op: op!, nested: null }] };
      const result = inOneGo(this.#executor.runInSteps(plan, run));
      if (typeof result !== "string") responses.push(...result.responses);
    }
    for (const key of this.#keysOf({ ...pb.createRead(), lease: revokedLease }).sort(compareBytes))
      store.delete(newSpan(key));
    store.end();
    return resultAnswer(run.failure ?? newTxnResult(true, responses), { revision });
  }

  /** The caller has waited until every write up to `read.revision` was executed. */
  read(read: pb.Read): pb.Answer {
    const { revision, probes, ranges } = read;
    const { store } = this;
    const wanted = (range: RangeRequest): number =>
      range.revision > 0 ? range.revision : revision;
    const oldest = ranges.reduce((least, range) => Math.min(least, wanted(range)), revision);
    if (oldest < store.compactRevision) return answerOf({ status: pb.AnswerStatus.COMPACTED });
    // The revisions above the store's have changed other shards only.
    const at = Math.min(revision, store.currentRevision);
    const steps = ranges.map((range) => {
      const value = { ...range, revision: Math.min(wanted(range), store.currentRevision) };
      return { op: { request: { case: "requestRange" as const, value } }, nested: null };
    });
    return resultAnswer(this.#reader.run({ succeeded: true, steps }, true), {
      probes: probes.map((probe) => ({
        exists: this.#exists(probe, at),
        holds: inOneGo(this.#comparer.holdAllInSteps([probe], at)),
      })),
      leaseKeys: this.#keysOf(read),
    });
  }

  /** The caller has waited until every write up to `scan.last` was executed. */
  scan({ key, rangeEnd, first, firstSub, last, prevKv }: pb.Scan): pb.Answer {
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
    for (let bytes = 0, steps = 0; bytes < SCAN_BYTES && steps < SCAN_STEPS;) {
      const state = scan.next();
      if (state === "end") return answerOf({ events });
      steps += state === "paused" ? SKIP_STEPS : 1;
      if (state === "paused") continue;
      const framed = new Uint8Array(scan.size());
      bytes += scan.copyPart(0, { into: framed, at: 0, maxBytes: framed.length });
      events.push({ sub: scan.sub, framed });
    }
    return answerOf({ events, more: true, revision: scan.revision, sub: scan.sub + 1 });
  }

  #begin(revision: number): void {
    this.store.advanceTo(revision - 1);
    this.store.begin();
  }

  #exists({ key, rangeEnd = EMPTY_BYTES }: Keys, revision: number): boolean {
    const cursor = this.store.newCursor();
    cursor.open(keyRangeOf({ key, rangeEnd }), revision);
    return cursor.next();
  }

  /** The keys of leases that `read` asks for, in no order. */
  #keysOf({ lease, allLeases, leaseKeysMax, leaseKeysExcept }: pb.Read): Uint8Array[] {
    const keyIds = allLeases ? this.#leaseByKeyId.keys() : this.#keyIdsByLease.get(lease);
    if (keyIds === undefined) return [];
    const [keys, key, except] = [[] as Uint8Array[], newSpan(), new KeySet(leaseKeysExcept)];
    for (const keyId of keyIds) {
      this.store.keyOf(keyId, key);
      if (!except.has(key) && keys.push(copyOfSpan(key)) === leaseKeysMax) break;
    }
    return keys;
  }

  #leaseChanged({ keyId, lease }: LeaseChange): void {
    const before = this.#leaseByKeyId.get(keyId);
    if (before !== undefined) {
      const keyIds = this.#keyIdsByLease.get(before)!;
      keyIds.delete(keyId);
      if (keyIds.size === 0) this.#keyIdsByLease.delete(before);
      this.#leaseByKeyId.delete(keyId);
    }
    if (lease === 0n) return;
    this.#leaseByKeyId.set(keyId, lease);
    this.#keyIdsByLease.set(
      lease,
      (this.#keyIdsByLease.get(lease) ?? new Set<number>()).add(keyId),
    );
  }
}

function resultAnswer(result: TxnResult | TxnFailure, fields: Partial<pb.Answer>): pb.Answer {
  assert(result !== "compacted", "shard: a range has lost its revision without a pause");
  const answer = answerOf(fields);
  if (result === "replyTooLarge" || result.bytes + pb.sizeAnswer(answer) > ANSWER_BYTES_MAX) {
    return answerOf({ status: pb.AnswerStatus.TOO_LARGE });
  }
  const out = new ByteWriter();
  writeTxnResult(result, out);
  return { ...answer, result: copyOf(out.bytes, 0, out.length) };
}
