// A write to the store cannot give up for a read. So before an entry changes anything, apply pauses
// until the values that the entry will read are cached. See docs/design/threads.md#reads-that-wait.

import type { Sliced } from "../../base/sliced.ts";
import { newSpan } from "../../base/span.ts";
import type { Clock } from "../../platform/clock.ts";
import { type DiskReads, DiskWait } from "../../platform/disk-reads.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { ProtoError } from "../../proto/wire.ts";
import { type Entry, EntryType } from "../../raft/types.ts";
import type { KeyRange } from "../auth/permissions.ts";
import { planRange } from "../kv/range/range-plan.ts";
import { keyRangeOf } from "../kv/range/range-reader.ts";
import { STEP_KEYS } from "../kv/steps.ts";
import { Comparer, readsEntry } from "../kv/txn/compare.ts";
import { readLongTxnEntry } from "../kv/txn/long-entry.ts";
import type { TxnPlan } from "../kv/txn/plan.ts";
import type { KvStore, RangeCursor } from "../mvcc/store/store.ts";
import { unlessDamaged } from "../../storage/bolt/pages/error.ts";

/** The keys of one pass. Reading them takes about a time slice if they are cached. */
export const FETCH_KEYS_MAX = 256;
/** The bytes of one pass, for the same reason. */
export const FETCH_BYTES_MAX = 1024 * 1024;
/** Each level of the tree may need a wait. More waits mean that the cache loses the blocks. */
export const WAITS_MAX = 8;
/** While an entry waits, the values of so many later entries are fetched in the same batches. */
export const AHEAD_ENTRIES = 32;

type Operation = pb.RequestOp["request"];

export interface ValueFetcherOptions {
  readonly clock: Clock;
  readonly store: KvStore;
  readonly reads: DiskReads;
  /** True if a call on this member waits for the result of the request with this id. */
  readonly wants: (id: bigint) => boolean;
}

/**
 * Brings values into the cache of the operating system.
 *
 * Invariant: it decides no result. Apply reads a value that was left out with a blocking call.
 */
export class ValueFetcher {
  readonly #options: ValueFetcherOptions;
  readonly #comparer: Comparer;
  readonly #cursor: RangeCursor;
  readonly #stored = newSpan();
  #wait: DiskWait | null = null;
  #waitsSinceMs = 0;
  /** What the running pass may still look at, and the last of its reads that gave up. */
  #keysLeft = 0;
  #bytesLeft = 0;
  #missed: DiskWait | null = null;

  constructor(options: ValueFetcherOptions) {
    this.#options = options;
    this.#comparer = new Comparer(options.store);
    this.#cursor = options.store.newCursor();
  }

  /** The read for which `fetching` has paused, until that read is over. */
  get wait(): DiskWait | null {
    return this.#wait?.isOver === false ? this.#wait : null;
  }

  /** The age of `wait` in ms; 0 if there is none. */
  get waitMs(): number {
    return this.wait === null ? 0 : this.#options.clock.monotonicMs() - this.#waitsSinceMs;
  }

  /** Pauses until the values that `operation` reads are cached. Resume it when `wait` is null. */
  *fetching(operation: Operation, isWanted: boolean): Sliced<void> {
    for (let waits = 0; waits < WAITS_MAX; waits += 1) {
      this.#wait = this.#pass(() => this.#visit(operation, isWanted));
      if (this.#wait === null) return;
      this.#waitsSinceMs = this.#options.clock.monotonicMs();
      yield;
    }
  }

  /** Queues the reads that the entries from `from` on would make in the present state. */
  fetchAhead(entries: readonly Entry[], from: number): void {
    this.#pass(() => {
      for (const entry of entries.slice(from, from + AHEAD_ENTRIES)) {
        this.#bytesLeft -= entry.data.length;
        const request = this.#hasBudget() ? requestOf(entry) : null;
        if (request === null) continue;
        this.#visit(operationOf(request), this.#options.wants(request.header?.id ?? request.id));
      }
    });
  }

  /** The outer attempt makes one batch of the blocks that the inner ones miss. */
  #pass(visit: () => void): DiskWait | null {
    this.#keysLeft = FETCH_KEYS_MAX;
    this.#bytesLeft = FETCH_BYTES_MAX;
    this.#missed = null;
    // Ignore damage here. A pass also reads values that apply will not need, such as those of both
    // branches of a transaction.
    unlessDamaged(() => this.#options.reads.attempt(visit, "apply"));
    return this.#missed;
  }

  #hasBudget(): boolean {
    return this.#keysLeft > 0 && this.#bytesLeft > 0;
  }

  #visit(operation: Operation, isWanted: boolean): void {
    if (operation === undefined || !readsValues(operation, isWanted)) return;
    switch (operation.case) {
      case "requestPut":
        return this.#readRange({ key: operation.value.key, rangeEnd: new Uint8Array(0) });
      case "requestDeleteRange":
        return this.#readRange(operation.value);
      case "requestRange": {
        const { revision, keysOnly } = operation.value;
        const { isPlain, readMax } = planRange(operation.value);
        return this.#readRange(operation.value, isPlain && keysOnly, readMax, revision);
      }
      case "requestTxn":
        for (const { request } of this.#branchOf(operation.value)) this.#visit(request, isWanted);
    }
  }

  /** Returns both branches if the choice would take a scan, or a value that is not cached. */
  #branchOf({ compare: compares, success, failure }: pb.TxnRequest): readonly pb.RequestOp[] {
    const { store, reads } = this.#options;
    let isKnown = true;
    for (const compare of compares) {
      const isOfLease = compare.target === pb.CompareCompareTarget.LEASE;
      if (readsEntry(compare)) this.#readRange(compare, isOfLease);
      const holds =
        compare.rangeEnd.length === 0 && this.#hasBudget()
          ? reads.attempt(() => this.#comparer.holdsForKey(compare, store.currentRevision))
          : null;
      if (holds === false) return failure;
      isKnown &&= holds === true;
    }
    return isKnown ? success : [...success, ...failure];
  }

  #readRange(range: KeyRange, isOnlyLeased = false, keysMax = Infinity, revision = 0): void {
    const { store, reads } = this.#options;
    const cursor = this.#cursor;
    if (revision > 0 && store.checkRevision(revision) !== null) return;
    cursor.open(keyRangeOf(range), revision > 0 ? revision : store.currentRevision);
    cursor.skipsLeft = STEP_KEYS;
    for (let keys = 0; keys < keysMax && this.#hasBudget() && cursor.next(); keys += 1) {
      this.#keysLeft -= 1;
      if (isOnlyLeased && !cursor.hasLease) continue;
      this.#bytesLeft -= cursor.sizeBytes;
      const outcome = reads.attempt(() => store.readKeyValue(cursor, this.#stored));
      if (outcome instanceof DiskWait) this.#missed = outcome;
    }
    // Skipping that many deleted keys has used up the time of the pass.
    if (cursor.isPaused) this.#keysLeft = 0;
  }
}

/** True if choosing the branches of `txn` may read a value. It is cheap, and allocates nothing. */
export function comparesValues({ compare, success, failure }: pb.TxnRequest): boolean {
  return compare.some(readsEntry) || success.some(isNested) || failure.some(isNested);
}

/** True if the chosen branch of a transaction without nested ones may read a value. */
export function planReadsValues({ steps }: TxnPlan, isWanted: boolean): boolean {
  for (const { op } of steps) if (readsValues(op?.request, isWanted)) return true;
  return false;
}

/** Only the member that answers the call reads the values of the response. */
function readsValues(operation: Operation, isWanted: boolean): boolean {
  switch (operation?.case) {
    case "requestPut": {
      const { prevKv, ignoreValue, ignoreLease } = operation.value;
      return ignoreValue || ignoreLease || (isWanted && prevKv);
    }
    case "requestDeleteRange":
      return isWanted && operation.value.prevKv;
    case "requestRange":
      return isWanted && !operation.value.countOnly;
    default:
      return operation !== undefined;
  }
}

function isNested({ request }: pb.RequestOp): boolean {
  return request?.case === "requestTxn";
}

/** Returns null for a long transaction, and for an entry in another format, such as etcd's v2. */
function requestOf({ type, data }: Entry): pb.InternalRaftRequest | null {
  try {
    if (type !== EntryType.normal || readLongTxnEntry(data) !== null) return null;
    return pb.decodeInternalRaftRequest(data, 0, data.length);
  } catch (error) {
    if (error instanceof ProtoError) return null;
    throw error;
  }
}

function operationOf({ request }: pb.InternalRaftRequest): Operation {
  if (request?.case === "put") return { case: "requestPut", value: request.value };
  if (request?.case === "txn") return { case: "requestTxn", value: request.value };
  if (request?.case === "deleteRange") return { case: "requestDeleteRange", value: request.value };
  return undefined;
}
