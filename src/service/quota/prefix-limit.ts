// Decides whether the prefix quota refuses a write (docs/design/limits.md#prefix-quota).
import type { Sliced } from "../../base/sliced.ts";
import { compareSpans, type ByteSpan, newSpan } from "../../base/span.ts";
import { rawBytes } from "../../base/text.ts";
import type { PutRequest, TxnRequest } from "../../proto/gen/etcdserverpb.ts";
import type { SizedBackend } from "../../state/apply/quota.ts";
import { putCost } from "../../state/kv/gate.ts";
import { LongTxn } from "../../state/kv/txn/long-txn.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { newKeyState } from "../../state/mvcc/types.ts";
import type { Account } from "./account-table.ts";
import type { PrefixAccounts } from "./prefix-accounts.ts";

/**
 * How often a prefix above its limit may update a key between two compactions. The deletion of a
 * Pod takes up to five updates: the deletion time, two states, the grace period and a finalizer.
 */
export const GRACE_UPDATES = 5;
/** How much such an update may add to a value: the last state of a Pod's containers. */
export const GRACE_GROWTH_BYTES = 2048;
/**
 * Partly filled pages are charged to the prefixes in proportion, up to this factor: a value of just
 * over half a page can take a whole one. The rest of the size in use is not theirs, such as leases.
 */
const PAGE_SLACK_MAX = 2;
/** A prefix that the others have pushed above its limit may grow by this part of the free space. */
const ALLOWANCE_PART = 1 / 10;
/** A prefix that holds this part of `percent` has reached its limit without the others. */
const ALONE_PART = 15 / 16;
/** A Kubernetes API server writes a revision to this key before each compaction. */
const COMPACT_REV_KEY = newSpan(rawBytes("compact_rev_key"));
/** Far more than the digits of a revision. With longer values, that key could be a flood too. */
const COMPACT_REV_BYTES_MAX = 256;

/** What the puts of one request ask of the database. Both branches of a transaction count. */
export interface Demand {
  /** An upper bound on the bytes that they store. It is 0 if the limit does not concern them. */
  bytes: number;
  /** The bytes of the present values that they store again (`ignore_value`). */
  repeatedBytes: number;
  /** The fullest account that they write to; null if the store was far from the limit. */
  account: Account | null;
  /** An account that is above its limit, and refuses one of the puts. */
  exceeded: Account | null;
  /** True if a put is allowed only as one of the few updates above the limit. */
  needsGrace: boolean;
}

export interface PrefixLimitOptions {
  /** `--quota-prefix-percent`, from 1 to 99. */
  readonly percent: number;
  readonly quotaBytes: number;
  readonly maxRequestBytes: number;
  readonly backend: Pick<SizedBackend, "sizeInUseBytes">;
  readonly store: KvStore;
  readonly accounts: PrefixAccounts;
}

/**
 * A prefix may hold percent / (100 - percent) times the free space. This is the dynamic threshold
 * of shared buffers (Choudhury and Hahne, 1998).
 */
export class PrefixLimit {
  readonly #options: PrefixLimitOptions;
  /** By account: the revision after which updates count against `GRACE_UPDATES`. */
  readonly #graceFrom = new Map<string, number>();
  /** The compaction since which `#graceFrom` holds. */
  #graceCompaction = 0;
  /** By account: its bytes when it was first seen above its limit. */
  readonly #bytesAtLimit = new Map<string, number>();
  readonly #state = newKeyState();

  constructor(options: PrefixLimitOptions) {
    this.#options = options;
  }

  /** The bytes that one prefix may hold now. */
  get limitBytes(): number {
    const { percent } = this.#options;
    return (this.#freeBytes * percent) / (100 - percent);
  }

  /** The size in use without the tombstones, which a compaction removes with their keys. */
  get neededBytes(): number {
    const { accounts, backend } = this.#options;
    // A tombstone is smaller than the put that it follows.
    if (!accounts.isComplete) return backend.sizeInUseBytes / 2;
    return backend.sizeInUseBytes - this.heldBytes({ bytes: accounts.tombstoneBytes });
  }

  /** An account's part of the size in use. Before the first count, any account may have it all. */
  heldBytes({ bytes }: Pick<Account, "bytes">): number {
    const { accounts, backend } = this.#options;
    const usedBytes = backend.sizeInUseBytes;
    if (!accounts.isComplete) return usedBytes;
    return bytes * Math.min(PAGE_SLACK_MAX, usedBytes / Math.max(accounts.totalBytes, 1));
  }

  /**
   * The bytes that `account` can add before it is above its limit, or with null, that any account
   * can add. A negative number means that it is above it.
   *
   * Invariant: the room is not negative while the store is less than `percent` full.
   */
  roomBytes(account: Account | null): number {
    const roomBytes = this.#roomBelowLimit(account);
    if (roomBytes >= 0 || account === null) return roomBytes;
    return Math.max(roomBytes, this.#allowanceLeft(account));
  }

  /**
   * A flood lowers the limit of all prefixes, so it can push a larger one that is at rest above
   * it. Only growth tells the two apart: the flood uses its allowance up at once.
   */
  #allowanceLeft(account: Account): number {
    const { percent, quotaBytes, accounts } = this.#options;
    const isAlone = this.heldBytes(account) >= (quotaBytes * percent * ALONE_PART) / 100;
    if (isAlone || !accounts.isComplete) return -Infinity;
    const { name, bytes } = account;
    if (!this.#bytesAtLimit.has(name)) this.#bytesAtLimit.set(name, bytes);
    const grownBytes = bytes - this.#bytesAtLimit.get(name)!;
    return this.#freeBytes * ALLOWANCE_PART - this.heldBytes({ bytes: grownBytes });
  }

  #roomBelowLimit(account: Account | null): number {
    const { percent, quotaBytes } = this.#options;
    const commonBytes = this.#freeBytes - (quotaBytes * (100 - percent)) / 100;
    if (account === null) return commonBytes;
    // Each new byte also lowers the limit.
    const ownBytes = ((this.limitBytes - this.heldBytes(account)) * (100 - percent)) / 100;
    return Math.max(commonBytes, ownBytes);
  }

  /** Judges a put. Unless `isNear`, the store must be less than `percent` full. */
  demandOfPut(put: PutRequest, isNear: boolean): Demand {
    const demand = noDemand();
    this.#addPut(demand, put, isNear);
    return demand;
  }

  /** Like `demandOfPut`, for a validated transaction of any length. */
  *demandOfTxn(txn: TxnRequest, isNear: boolean): Sliced<Demand> {
    const demand = noDemand();
    yield* this.#addTxn(demand, txn, isNear);
    // A short request can store many large values again, and so jump far beyond the limit.
    const { account, repeatedBytes } = demand;
    const isJump = repeatedBytes > this.#options.maxRequestBytes;
    if (isJump && repeatedBytes > this.roomBytes(account)) demand.exceeded ??= account;
    return demand;
  }

  /** Notes which accounts are above their limits, so that all members count the same updates. */
  tick(): void {
    if (this.roomBytes(null) >= 0) return this.#bytesAtLimit.clear();
    for (const account of this.#options.accounts.list()) {
      if (this.#roomBelowLimit(account) >= 0) this.#bytesAtLimit.delete(account.name);
      if (this.roomBytes(account) < 0) this.#graceFromOf(account);
    }
  }

  /**
   * The deletion of a flood can fill the quota with its tombstones, and is never refused. So that
   * the others can write until the next compaction, tombstones do not take the last free space.
   */
  get #freeBytes(): number {
    const { percent, quotaBytes, backend } = this.#options;
    const afterTwoFloodsBytes = quotaBytes * (1 - percent / 100) ** 2;
    const unusedBytes = quotaBytes - backend.sizeInUseBytes;
    if (unusedBytes >= afterTwoFloodsBytes) return unusedBytes;
    return Math.max(0, unusedBytes, Math.min(afterTwoFloodsBytes, quotaBytes - this.neededBytes));
  }

  *#addTxn(demand: Demand, txn: TxnRequest, isNear: boolean): Sliced<void> {
    const long = txn instanceof LongTxn ? txn : null;
    if (long !== null) yield* long.open();
    for (const { request } of txn.success.concat(txn.failure)) {
      if (request?.case === "requestPut") this.#addPut(demand, request.value, isNear);
      if (request?.case === "requestTxn") yield* this.#addTxn(demand, request.value, isNear);
      if (long?.counter.isDue() === true) yield;
    }
    long?.close();
  }

  #addPut(demand: Demand, put: PutRequest, isNear: boolean): void {
    const { store, accounts, maxRequestBytes } = this.#options;
    const key = newSpan(put.key);
    const isShort = !put.ignoreValue && put.value.length <= COMPACT_REV_BYTES_MAX;
    if (isShort && compareSpans(key, COMPACT_REV_KEY) === 0) return;
    // A write in flight may replace the value that `ignore_value` stores again.
    demand.bytes += putCost(put.key.length, put.ignoreValue ? maxRequestBytes : put.value.length);
    if (!isNear && !put.ignoreValue) return;
    if (put.ignoreValue && store.find(key, store.currentRevision, this.#state)) {
      demand.repeatedBytes += this.#state.sizeBytes;
    }
    const account = accounts.accountOf(key);
    if (demand.account === null || account.bytes > demand.account.bytes) demand.account = account;
    if (this.roomBytes(account) >= 0) return;
    if (this.#hasGrace(account, key, put.value.length)) demand.needsGrace = true;
    else demand.exceeded = account;
  }

  /** Kubernetes often deletes an object by updating it first, so a few small updates may pass. */
  #hasGrace(account: Account, key: ByteSpan, valueBytes: number): boolean {
    const { store, percent, quotaBytes } = this.#options;
    const state = this.#state;
    if (this.#freeBytes <= (quotaBytes * (100 - percent)) / 200) return false;
    if (!store.find(key, store.currentRevision, state)) return false;
    const { version, createRevision, sizeBytes } = state;
    if (key.end - key.start + valueBytes > sizeBytes + GRACE_GROWTH_BYTES) return false;
    const existed = store.find(key, this.#graceFromOf(account), state);
    const firstVersion = existed && state.createRevision === createRevision ? state.version : 1;
    return version - firstVersion < GRACE_UPDATES;
  }

  /** The revision at which the account was first seen above its limit since the last compaction. */
  #graceFromOf({ name }: Account): number {
    const { store, accounts } = this.#options;
    if (!accounts.isComplete) return store.currentRevision;
    if (this.#graceCompaction !== store.compactRevision) this.#graceFrom.clear();
    this.#graceCompaction = store.compactRevision;
    if (!this.#graceFrom.has(name)) this.#graceFrom.set(name, store.currentRevision);
    return this.#graceFrom.get(name)!;
  }
}

function noDemand(): Demand {
  return { bytes: 0, repeatedBytes: 0, account: null, exceeded: null, needsGrace: false };
}
