// Reads of one group's keys.
import { DiskWait, retrying } from "../../platform/disk-reads.ts";
import { assert } from "../../base/assert.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import { ChunkWriter } from "../../base/chunk-writer.ts";
import type { Sliced } from "../../base/sliced.ts";
import { copyOfSpan, newSpan } from "../../base/span.ts";
import type { RangeRequest, RequestOp, TxnRequest } from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { EMPTY_BYTES } from "../../proto/read.ts";
import { TxnWork } from "../../service/kv/txn-work.ts";
import { KeySet } from "../../state/auth/key-set.ts";
import { planRange } from "../../state/kv/range/range-plan.ts";
import { keyRangeOf, RangeReader } from "../../state/kv/range/range-reader.ts";
import { STEP_BYTES, STEP_KEYS } from "../../state/kv/steps.ts";
import { Comparer } from "../../state/kv/txn/compare.ts";
import type { TxnFailure } from "../../state/kv/txn/execute.ts";
import {
  chunksOf,
  newTxnResult,
  type OpResult,
  type TxnResult,
  writeTxnResult,
} from "../../state/kv/txn/result.ts";
import { type KeyLookup, LOOKUP_KEYS_MAX } from "../../state/mvcc/store/key-lookup.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { EventScan } from "../../state/mvcc/watch/event-scan.ts";
import { NO_END } from "../../state/mvcc/watch/watcher.ts";
import { ByteSlab } from "./byte-slab.ts";
import { keysOf, copiesStoredKeys } from "./footprint.ts";
import type { LeaseKeys } from "./group-index.ts";
import type { Keys } from "./routing.ts";

/** A scan stops after this many runs of other changes: a few milliseconds. */
const SCAN_STEPS = 10;

/** The memory of a decoded KeyValue besides its key and value: an object and two views. */
export const DECODED_KV_BYTES = 300;
/** A page of a large read, which is copied and decoded in a few milliseconds. */
export const READ_PAGE_BYTES = 1024 * 1024;
/** A batch of gets leaves out larger values, and all beyond the total. So it fits one fragment. */
const GET_VALUE_BYTES_MAX = 64 * 1024;
const GETS_BYTES_MAX = 896 * 1024;

/** The memory of a read in progress, which updates `bytes` before it pauses. */
export interface ReadSize {
  bytes: number;
  /** A larger result is given up. */
  readonly bytesMax: number;
}

/** An answer with these fields. */
export function answerOf(fields: Partial<pb.Answer>): pb.Answer {
  return { ...pb.createAnswer(), ...fields };
}

/** The answer with the result of a transaction. */
export function resultAnswer(
  result: TxnResult | TxnFailure,
  fields: Partial<pb.Answer>,
): pb.Answer {
  assert(result !== "compacted", "group: a range has lost its revision");
  assert(result !== "replyDamaged", "group: damage has not stopped the member");
  if (result === "replyTooLarge") return answerOf({ status: pb.AnswerStatus.TOO_LARGE });
  const out = new ByteWriter();
  out.reserve(result.bytes);
  writeTxnResult(result, out);
  return answerOf({ ...fields, result: out.bytes.subarray(0, out.length) });
}

/** Reads may run side by side, also while an evaluation or an execution has paused. */
export class GroupReader {
  readonly store: KvStore;
  readonly #comparer: Comparer;
  readonly #reader: RangeReader;
  readonly #lookup: KeyLookup;
  readonly #leases: LeaseKeys;
  readonly #values = new ByteSlab();

  constructor(store: KvStore, leases: LeaseKeys) {
    this.store = store;
    this.#leases = leases;
    this.#comparer = new Comparer(store);
    this.#reader = new RangeReader(store);
    this.#lookup = store.newLookup();
  }

  /** The caller has waited until every write up to `revision` was executed. */
  gets({ keys, revision }: pb.Gets): pb.Answer {
    const { store } = this;
    const lookup = this.#lookup;
    const found = newSpan();
    if (revision < store.compactRevision) return answerOf({ status: pb.AnswerStatus.COMPACTED });
    const answer = pb.createAnswer();
    for (let from = 0, bytes = 0; from < keys.length; from += LOOKUP_KEYS_MAX) {
      lookup.clear();
      for (const key of keys.slice(from, from + LOOKUP_KEYS_MAX)) lookup.add(newSpan(key));
      const bytesMax = bytes < GETS_BYTES_MAX ? GET_VALUE_BYTES_MAX : 0;
      const readAt = Math.min(revision, store.currentRevision);
      // If an entry is not cached, all are skipped. Each is then read by itself, and waits alone.
      const wait = store.reads.attempt(() => lookup.read(readAt, bytesMax));
      if (wait instanceof DiskWait) lookup.read(readAt, 0);
      for (let at = 0; at < lookup.count; at += 1) {
        const result = bytes < GETS_BYTES_MAX ? lookup.resultAt(at, found) : "tooLarge";
        if (result === "tooLarge") answer.skipped.push(from + at);
        answer.values.push(result === "found" ? this.#values.copy(found) : EMPTY_BYTES);
        bytes += answer.values.at(-1)!.length;
      }
    }
    store.counts.ranges += keys.length - answer.skipped.length;
    return answer;
  }

  /** About the bytes of the stored keys and values that `operations` would copy now. */
  *resultBytes(operations: readonly RequestOp[]): Sliced<number> {
    let bytes = 0;
    for (const op of operations) {
      if (!copiesStoredKeys(op)) continue;
      const { key, rangeEnd = EMPTY_BYTES } = keysOf(op);
      const range = op.request?.case === "requestRange" ? op.request.value : null;
      const keysMax = range === null ? Infinity : planRange(range).limit;
      const keysOnly = range?.keysOnly;
      const measure = this.store.newMeasure();
      measure.open(keyRangeOf({ key, rangeEnd }), this.store.currentRevision, keysMax, keysOnly);
      while (!(yield* retrying(() => measure.step(STEP_KEYS)))) yield;
      bytes += keysOnly === true ? measure.framedKeysBytes : measure.framedBytes;
    }
    return bytes;
  }

  /** The caller has waited until every write up to `read.revision` was executed. */
  *read(read: pb.Read, size: ReadSize): Sliced<pb.Answer> {
    const { store } = this;
    // The revisions above the store's have changed other groups only.
    const at = Math.min(read.revision, store.currentRevision);
    const ranges = read.ranges.map((range) => {
      const wanted = range.revision > 0 ? range.revision : at;
      return { ...range, revision: Math.min(wanted, store.currentRevision) };
    });
    const oldest = ranges.reduce((least, { revision }) => Math.min(least, revision), at);
    const steps = this.#reading({ ...read, revision: at, ranges }, size);
    while (oldest >= store.compactRevision) {
      const next = steps.next();
      if (next.done === true) return next.value;
      yield;
    }
    return answerOf({ status: pb.AnswerStatus.COMPACTED });
  }

  /** The caller has waited until every write up to `scan.last` was executed. */
  scan({ key, rangeEnd, first, firstSub, last }: pb.Scan): pb.Answer {
    const { store } = this;
    if (first < store.compactRevision) return answerOf({ status: pb.AnswerStatus.COMPACTED });
    const end = rangeEnd.length === 0 ? NO_END : rangeEnd;
    const spec = { key, end, flags: 0 };
    const scan = new EventScan(store, spec, {
      first,
      firstSub,
      last,
      prevFrom: store.compactRevision,
    });
    for (let steps = 0; steps < SCAN_STEPS; steps += 1) {
      const state = scan.next();
      if (state !== "paused") return answerOf({ hasEvent: state === "event" });
    }
    return answerOf({ more: true, revision: scan.revision, sub: scan.sub + 1 });
  }

  /** Every revision in `read` is one of this store, and stays readable. */
  *#reading(read: pb.Read, size: ReadSize): Sliced<pb.Answer> {
    if (read.estimate !== undefined)
      return yield* this.#estimate(read.estimate, read.repeatedKeysMax);
    const probes: pb.Probed[] = [];
    for (const probe of read.probes) {
      const exists = yield* this.exists(probe, read.revision);
      probes.push({ exists, holds: yield* this.#comparer.holdAllInSteps([probe], read.revision) });
    }
    const leaseKeys = yield* this.leaseKeys(read, size);
    const leases = read.leases.filter((lease) => this.#leases.of(lease) !== undefined);
    const result = yield* this.#readRanges(yield* this.#pageOf(read), size);
    return resultAnswer(result, { probes, leaseKeys, leases });
  }

  *#estimate(txn: TxnRequest, repeatedKeysMax: number): Sliced<pb.Answer> {
    const work = new TxnWork(this.store, txn);
    yield* work.survey();
    if (repeatedKeysMax > 0 && (yield* work.repeatsMoreThan(repeatedKeysMax))) {
      return answerOf({ status: pb.AnswerStatus.TOO_MUCH_WORK });
    }
    return answerOf({ resultBytes: yield* this.resultBytes(txn.success) });
  }

  /** The first ranges that fit the page, or else the beginning of the first one. */
  *#pageOf({ ranges, pageBytes }: pb.Read): Sliced<RangeRequest[]> {
    const cursor = this.store.newCursor();
    const key = newSpan();
    let leftBytes = pageBytes || Infinity;
    for (const [at, range] of ranges.entries()) {
      const { isPlain, limit } = planRange(range);
      cursor.open(keyRangeOf(range), range.revision);
      for (let keys = 0; keys < limit && !range.countOnly;) {
        cursor.skipsLeft = STEP_KEYS;
        if (cursor.next()) {
          cursor.readKey(key);
          leftBytes -= DECODED_KV_BYTES + (range.keysOnly ? key.end - key.start : cursor.sizeBytes);
          keys += 1;
        } else if (cursor.isPaused) yield;
        else break;
        if (leftBytes >= 0) continue;
        if (at > 0 || pageBytes < READ_PAGE_BYTES) return ranges.slice(0, at);
        // A range in another order cannot be continued, so it is read whole.
        return [isPlain ? { ...range, limit: keys } : range];
      }
    }
    return ranges;
  }

  /** Unlike an Executor, it gives up within a range that is too large. */
  *#readRanges(ranges: readonly RangeRequest[], size: ReadSize): Sliced<TxnResult | TxnFailure> {
    const responses: OpResult[] = [];
    let bytes = 0;
    let pausedAtBytes = 0;
    for (const range of ranges) {
      if (bytes > size.bytesMax) return "replyTooLarge";
      if (bytes - pausedAtBytes >= STEP_BYTES) {
        size.bytes = pausedAtBytes = bytes;
        yield;
      }
      const { revision } = range;
      const out = new ChunkWriter();
      this.store.counts.ranges += 1;
      if (range.rangeEnd.length === 0)
        yield* retrying(() => this.#reader.write(range, revision, out));
      else {
        const reader = new RangeReader(this.store);
        for (const pause of reader.writeInSteps(range, revision, out)) {
          if (bytes + out.totalBytes > size.bytesMax) return "replyTooLarge";
          size.bytes = bytes + Math.max(out.totalBytes, reader.expectedBytes);
          yield pause;
        }
      }
      bytes += out.totalBytes;
      responses.push({ op: "range", revision, body: chunksOf(out) });
    }
    return newTxnResult(true, responses);
  }

  /** True if one of the keys exists at `revision`. */
  *exists({ key, rangeEnd = EMPTY_BYTES }: Keys, revision: number): Sliced<boolean> {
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
  *leaseKeys(
    { lease, allLeases, leaseKeysMax, leaseKeysExcept }: pb.Read,
    size = { bytes: 0 },
  ): Sliced<Uint8Array[]> {
    const keyIds = allLeases ? this.#leases.all() : this.#leases.of(lease);
    if (keyIds === undefined) return [];
    const keys: Uint8Array[] = [];
    const key = newSpan();
    const except = new KeySet(leaseKeysExcept);
    let visited = 0;
    for (const keyId of keyIds) {
      this.store.keyOf(keyId, key);
      if (!except.has(key)) {
        size.bytes += DECODED_KV_BYTES + key.end - key.start;
        if (keys.push(copyOfSpan(key)) === leaseKeysMax) break;
      }
      if (++visited % STEP_KEYS === 0) yield;
    }
    return keys;
  }
}
