import { assert } from "../../base/assert.ts";
import type { LeaseChange } from "../mvcc/types.ts";
import { Attachments } from "./attachments.ts";
import { DueHeap } from "./due-heap.ts";
import { joinLeaseId, type LeaseId } from "./lease-id.ts";
import { LeaseTable, NO_SLOT } from "./lease-table.ts";
import { COMMON_TTL_MIN_S, TTL_MAX_S } from "./limits.ts";
import { RunningTime } from "./running-time.ts";
import type { ByteSpan } from "../../base/span.ts";

const MS_PER_S = 1000;
/** Interval between checkpoints of a lease. As in etcd, shorter leases get none. */
export const CHECKPOINT_INTERVAL_MS = 5 * 60 * MS_PER_S;

/** Lease timers started per step after a promotion: about 0.5 ms. */
const STARTS_PER_STEP = 2048;

/** Why a lease is not granted. */
export type GrantError = "leaseNotFound" | "leaseTtlTooLarge" | "leaseExists";

/** Failure results of `renew`. They are negative, unlike a TTL. */
export const Renewal = {
  /** The lease does not exist. */
  unknown: -1,
  /** The lease has expired or is being revoked. Retry after the revoke is applied. */
  ending: -2,
  /** The lease has an applied or pending checkpoint, which must first be cleared through Raft. */
  checkpointed: -3,
  /** This member is not the primary. */
  notPrimary: -4,
} as const;

/** Settings that are fixed for the life of a lessor. */
export interface LessorOptions {
  /** Up to 53 bits, unpredictable in production: so that clients cannot aim at one hash bucket. */
  readonly hashSeed: number;
  /** This member keeps each lease for at least this long (see limits.ts). */
  readonly ttlMinSeconds: number;
  /** True when long leases get checkpoints (feature LeaseCheckpoint). */
  readonly hasCheckpoints: boolean;
  /** The interval at which `tick` is called. Without it, pauses of the process are not noticed. */
  readonly tickMs?: number;
}

/** A lease as it is stored. */
export interface StoredLease {
  readonly id: bigint;
  /** Seconds. */
  readonly ttl: number;
  /** Seconds that were left at the last checkpoint, 0 when there was none. */
  readonly remaining: number;
}

/** A checkpoint that is due. */
export interface DueCheckpoint {
  readonly id: bigint;
  readonly remaining: number;
}

/** A lease that nobody has renewed since `markIdle`, and its remaining time in whole ms. */
export interface IdleLease {
  readonly id: bigint;
  readonly leftMs: number;
}

/**
 * Tracks all leases and their keys. The leader's lessor, the primary, also tracks expiry times.
 * Leases are identified by their LeaseTable slot. Parameters and results are in monotonic ms. The
 * stored times are in `RunningTime`, because no client can renew a lease at a paused leader.
 *
 * Invariant: leases and attachments change only by applied entries, identically on all members.
 * Invariant: expiry times are not replicated; both heaps are empty unless this is the primary.
 * Invariant: a renewal never moves an expiry time earlier.
 * Invariant: at most one lease is being revoked at a time.
 */
export class Lessor {
  /** Called after a key was attached to the lease in `slot`. */
  onAttach: ((slot: number, key: ByteSpan) => void) | null = null;
  /** The shortest TTL that this member proposes. In a federation it is the primary cluster's. */
  ttlMinSeconds: number;
  readonly #options: LessorOptions;
  readonly #table: LeaseTable;
  readonly #attachments: Attachments;
  /** Leases ordered by expiry time, or by the retry time of a failed revoke. */
  readonly #expiries = new DueHeap();
  readonly #checkpoints = new DueHeap();
  readonly #time: RunningTime;
  #isPrimary = false;
  /**
   * Timers are started in steps after a promotion. These are the time of the promotion, the
   * extension that each lease gets, and the first slot whose timer has not been started.
   */
  #promotedMs = 0;
  #extendMs = 0;
  #nextStart = Number.POSITIVE_INFINITY;
  /** By slot: 1 if the lease was neither granted, renewed nor revoked since `markIdle`. */
  #isIdle = new Uint8Array(0);
  /** The lease whose keys are being deleted. */
  #revoking = NO_SLOT;
  /** Counters for metrics. */
  granted = 0;
  revoked = 0;
  renewed = 0;
  /** Number of promotions to primary. Each one restarts all lease timers. */
  promotions = 0;
  /** By default, as in etcd, the time of an overdue lease goes on falling below zero. */
  secondsLeftMin = -Infinity;

  constructor(options: LessorOptions) {
    this.#options = options;
    this.ttlMinSeconds = options.ttlMinSeconds;
    this.#table = new LeaseTable(options.hashSeed);
    this.#attachments = new Attachments(this.#table);
    this.#time = new RunningTime(options.tickMs ?? Infinity);
  }

  /** Call at least once in `tickMs`, to show that the process runs. */
  tick(nowMs: number): void {
    this.#time.at(nowMs);
  }

  /** Number of leases. */
  get size(): number {
    return this.#table.size;
  }

  /** This member decides what expires. */
  get isPrimary(): boolean {
    return this.#isPrimary;
  }

  has(id: bigint): boolean {
    return this.#table.findId(id) !== NO_SLOT;
  }

  /** Slot of a lease, or NO_SLOT. */
  find(id: bigint): number {
    return this.#table.findId(id);
  }

  /** Adds a lease from the backend at startup. `leaseChanged` attaches its keys afterwards. */
  restore({ id, ttl, remaining }: StoredLease): void {
    if (this.has(id)) return;
    const slot = this.#table.add(id, promisedTtl(ttl, this.#options.ttlMinSeconds));
    this.#table.remaining[slot] = Math.max(0, remaining);
  }

  /** Grants a lease and returns its slot, or an error. See `promisedTtl` for a short TTL. */
  grant(id: bigint, ttlSeconds: number, nowMs: number): number | GrantError {
    if (id === 0n) return "leaseNotFound";
    if (ttlSeconds > TTL_MAX_S) return "leaseTtlTooLarge";
    if (this.has(id)) return "leaseExists";
    const slot = this.#table.add(id, promisedTtl(ttlSeconds, this.ttlMinSeconds));
    if (this.#isPrimary) {
      const runningMs = this.#time.at(nowMs);
      this.#start(slot, runningMs + this.#keptSeconds(slot) * MS_PER_S, runningMs);
    }
    this.granted += 1;
    return slot;
  }

  /**
   * Starts a revoke. The lease exists until `endRevoke`, which may be several time slices later,
   * but can no longer be renewed.
   */
  beginRevoke(slot: number): void {
    assert(this.#revoking === NO_SLOT, "lease: another revoke is in flight");
    this.#revoking = slot;
  }

  /** Removes the lease after its keys have been deleted. */
  endRevoke(slot: number): void {
    this.#revoking = NO_SLOT;
    for (let key = this.#table.firstKey[slot]!; key !== 0; key = this.#table.firstKey[slot]!) {
      this.#attachments.set(key, NO_SLOT);
    }
    this.#expiries.delete(slot);
    this.#checkpoints.delete(slot);
    this.#table.remove(slot);
    this.#isIdle[slot] = 0;
    this.revoked += 1;
  }

  /** A key was put or deleted. A lease that does not exist counts as none. */
  leaseChanged({ key, keyId, lease }: LeaseChange): void {
    const slot = lease === 0n ? NO_SLOT : this.#table.findId(lease);
    this.#attachments.set(keyId, slot);
    if (slot !== NO_SLOT) this.onAttach?.(slot, key);
  }

  /** Ids (see LeaseChange) of the keys that the lease has. */
  keysOf(slot: number): Uint32Array {
    const keys = new Uint32Array(this.#table.keyCount[slot]!);
    let key = this.#table.firstKey[slot]!;
    for (let at = 0; at < keys.length; at += 1) {
      keys[at] = key;
      key = this.#attachments.next(key);
    }
    return keys;
  }

  /** How many keys the lease has. */
  keyCountOf(slot: number): number {
    return this.#table.keyCount[slot]!;
  }

  /** The id of the lease's first key, or 0. Iterate with `keyAfter`. */
  firstKeyOf(slot: number): number {
    return this.#table.firstKey[slot]!;
  }

  keyAfter(keyId: number): number {
    return this.#attachments.next(keyId);
  }

  /** Exclusive upper bound of the ids of attached keys. `slotsEnd` is the same for slots. */
  get keyIdsEnd(): number {
    return this.#attachments.keyIdsEnd;
  }

  get slotsEnd(): number {
    return this.#table.top;
  }

  /** Slot of the key's lease, or NO_SLOT. */
  leaseOf(keyId: number): number {
    return this.#attachments.leaseOf(keyId);
  }

  /** Slots of all leases, in no order. */
  slots(): Uint32Array {
    const slots = new Uint32Array(this.size);
    let at = 0;
    for (let slot = 1; slot < this.#table.top; slot += 1) {
      if (this.#table.ttl[slot]! > 0) slots[at++] = slot;
    }
    return slots;
  }

  idOf(slot: number): bigint {
    return joinLeaseId(this.#table.high(slot), this.#table.low(slot));
  }

  /** Like `idOf`, without allocating a bigint. */
  readId(slot: number, out: LeaseId): void {
    out.high = this.#table.high(slot);
    out.low = this.#table.low(slot);
  }

  /** Granted time to live, seconds. */
  ttlOf(slot: number): number {
    return this.#table.ttl[slot]!;
  }

  /** When it expires, monotonic ms; Infinity when this is not the primary. */
  expiryMsOf(slot: number): number {
    return this.#endMsOf(slot) + this.#time.pausedMs;
  }

  #endMsOf(slot: number): number {
    return slot < this.#nextStart || this.#hasExpiry(slot)
      ? this.#table.expiryMs[slot]!
      : this.#promotedExpiryMs(slot);
  }

  /** The whole seconds until it expires, on the primary. */
  secondsLeft(slot: number, nowMs: number): number {
    const leftMs = this.#endMsOf(slot) - this.#time.at(nowMs);
    return Math.max(this.secondsLeftMin, Math.trunc(leftMs / MS_PER_S));
  }

  /** The remaining time from the last checkpoint, seconds; 0 for none. */
  remainingOf(slot: number): number {
    return this.#table.remaining[slot]!;
  }

  /** Generation counter, which distinguishes leases that reuse a slot. */
  lifeOf(slot: number): number {
    return this.#table.life[slot]!;
  }

  /**
   * Renews the lease whose id has the signed halves `high` and `low`. Returns the granted TTL in
   * seconds, or a `Renewal` failure.
   */
  renew(high: number, low: number, nowMs: number): number {
    const ttl = this.extend(high, low, nowMs);
    if (ttl >= 0) this.renewed += 1;
    return ttl;
  }

  /** As `renew`, but not counted. It keeps a lease from expiring while its renewal has to wait. */
  extend(high: number, low: number, nowMs: number): number {
    const table = this.#table;
    if (!this.#isPrimary) return Renewal.notPrimary;
    const slot = table.find(high, low);
    if (slot === NO_SLOT) return Renewal.unknown;
    this.#isIdle[slot] = 0;
    const endMs = this.#endMsOf(slot);
    const runningMs = this.#time.at(nowMs);
    if (endMs <= runningMs || slot === this.#revoking) return Renewal.ending;
    if (table.remaining[slot]! > 0 || table.checkpointing[slot]! > 0) return Renewal.checkpointed;
    const ttl = table.ttl[slot]!;
    // Keep the extension from a promotion: the previous leader may have renewed the lease before it
    // noticed that it was deposed.
    const expiryMs = Math.max(endMs, runningMs + this.#keptSeconds(slot) * MS_PER_S);
    table.expiryMs[slot] = expiryMs;
    this.#expiries.set(slot, expiryMs);
    return ttl;
  }

  /**
   * Makes this member the primary and restarts all timers, extended by `extendMs`. The caller must
   * then call `startMore` until it returns false.
   */
  promote(extendMs: number, nowMs: number): void {
    this.demote();
    this.#isPrimary = true;
    this.promotions += 1;
    this.#isIdle = new Uint8Array(0);
    // Checkpoints proposed in earlier terms have been applied by now, or never will be.
    this.#table.checkpointing.fill(0);
    this.#promotedMs = this.#time.at(nowMs);
    this.#extendMs = extendMs;
    this.#nextStart = 1;
    this.startMore();
  }

  /** Starts the next batch of timers after a promotion. Returns true if more remain. */
  startMore(): boolean {
    const end = Math.min(this.#nextStart + STARTS_PER_STEP, this.#table.top);
    for (let slot = this.#nextStart; slot < end; slot += 1) {
      // Leases granted or renewed since the promotion already have an expiry time.
      if (this.#table.ttl[slot]! === 0 || this.#hasExpiry(slot)) continue;
      this.#start(slot, this.#promotedExpiryMs(slot), this.#promotedMs);
    }
    this.#nextStart = end < this.#table.top ? end : Number.POSITIVE_INFINITY;
    return end < this.#table.top;
  }

  /** Marks all leases as idle, until their next renewal or the next promotion. */
  markIdle(): void {
    const { ttl, top } = this.#table;
    this.#isIdle = new Uint8Array(top);
    for (let slot = 1; slot < top; slot += 1) this.#isIdle[slot] = Number(ttl[slot]! > 0);
  }

  /** The idle leases with their times at `nowMs`. It skips those that were revoked since. */
  idleLeases(nowMs: number): IteratorObject<IdleLease> {
    const runningMs = this.#time.at(nowMs);
    const isIdle = this.#isIdle;
    const expiryMs = this.#table.expiryMs.slice(0, isIdle.length);
    return isIdle
      .keys()
      .filter((slot) => isIdle[slot] === 1 && expiryMs[slot]! < Infinity)
      .map((slot) => ({
        id: this.idOf(slot),
        leftMs: Math.max(0, Math.ceil(expiryMs[slot]! - runningMs)),
      }));
  }

  /** Lets an idle lease expire in `leftMs` at the latest. */
  shortenIfIdle(id: bigint, leftMs: number, nowMs: number): void {
    const slot = this.find(id);
    if (!this.#isPrimary || this.#isIdle[slot] !== 1) return;
    const runningMs = this.#time.at(nowMs);
    if (runningMs + leftMs < this.#endMsOf(slot)) this.#start(slot, runningMs + leftMs, runningMs);
  }

  /** Stops tracking expiry, because this member is no longer the primary. */
  demote(): void {
    this.#isPrimary = false;
    this.#nextStart = Number.POSITIVE_INFINITY;
    this.#expiries.clear();
    this.#checkpoints.clear();
    this.#table.expiryMs.fill(Number.POSITIVE_INFINITY);
  }

  /** When the next lease expires, Infinity when none does. */
  get nextExpiryMs(): number {
    return this.#expiries.firstMs + this.#time.pausedMs;
  }

  /**
   * Adds up to `countMax` expired leases to `into`, the earliest first. They are not returned again
   * unless `retry` is called for them.
   */
  takeExpired(nowMs: number, countMax: number, into: bigint[]): void {
    const runningMs = this.#time.at(nowMs);
    for (let taken = 0; taken < countMax && this.#expiries.firstMs <= runningMs; taken += 1) {
      const slot = this.#expiries.first;
      this.#expiries.delete(slot);
      into.push(this.idOf(slot));
    }
  }

  /** After a failed revoke, makes `takeExpired` return the lease again at `atMs`. */
  retry(id: bigint, atMs: number): void {
    const slot = this.find(id);
    if (slot === NO_SLOT || !this.#isPrimary) return;
    this.#expiries.set(slot, Math.max(atMs - this.#time.pausedMs, this.#table.expiryMs[slot]!));
  }

  /**
   * Adds up to `countMax` due checkpoints to `into`. Each one has to end with `checkpoint` or
   * `dropCheckpoints`.
   */
  takeCheckpoints(nowMs: number, countMax: number, into: DueCheckpoint[]): void {
    const runningMs = this.#time.at(nowMs);
    while (into.length < countMax && this.#checkpoints.firstMs <= runningMs) {
      const slot = this.#checkpoints.first;
      const leftMs = this.#table.expiryMs[slot]! - runningMs;
      const remaining = Math.ceil(leftMs / MS_PER_S);
      // A lease that was just renewed needs no checkpoint yet, and an expired one needs none any
      // more.
      this.#checkpoints.set(slot, runningMs + CHECKPOINT_INTERVAL_MS);
      if (leftMs <= 0) this.#checkpoints.delete(slot);
      else if (remaining < this.#table.ttl[slot]!) {
        into.push({ id: this.idOf(slot), remaining });
        this.#table.checkpointing[slot]! += 1;
      }
    }
  }

  /** Releases checkpoints whose proposal failed. */
  dropCheckpoints(due: readonly DueCheckpoint[]): void {
    for (const { id } of due) this.#checkpointed(this.find(id));
  }

  /** Applies a checkpoint; `remaining` 0 clears it. Returns the lease's slot, or NO_SLOT. */
  checkpoint(id: bigint, remaining: number, nowMs: number): number {
    const slot = this.find(id);
    if (slot === NO_SLOT) return NO_SLOT;
    this.#table.remaining[slot] = Math.max(0, remaining);
    if (remaining > 0) this.#checkpointed(slot);
    if (this.#isPrimary) this.#scheduleCheckpoint(slot, this.#time.at(nowMs));
    return slot;
  }

  #checkpointed(slot: number): void {
    // The count is 0 for NO_SLOT and for checkpoints that another member proposed.
    if (this.#table.checkpointing[slot]! > 0) this.#table.checkpointing[slot]! -= 1;
  }

  /** Starts the lease's timer. */
  #start(slot: number, expiryMs: number, runningMs: number): void {
    assert(this.#isPrimary, "lease: only the primary starts timers");
    this.#table.expiryMs[slot] = expiryMs;
    this.#expiries.set(slot, expiryMs);
    this.#scheduleCheckpoint(slot, runningMs);
  }

  #hasExpiry(slot: number): boolean {
    return this.#table.expiryMs[slot]! !== Number.POSITIVE_INFINITY;
  }

  /** The expiry time that the last promotion gives a lease. */
  #promotedExpiryMs(slot: number): number {
    return this.#promotedMs + this.#extendMs + this.#secondsLeft(slot) * MS_PER_S;
  }

  #scheduleCheckpoint(slot: number, runningMs: number): void {
    if (!this.#options.hasCheckpoints) return;
    if (this.#secondsLeft(slot) * MS_PER_S <= CHECKPOINT_INTERVAL_MS) return;
    this.#checkpoints.set(slot, runningMs + CHECKPOINT_INTERVAL_MS);
  }

  /** The time that a new leader owes a lease: its checkpointed remaining TTL, if it has one. */
  #secondsLeft(slot: number): number {
    const remaining = this.#table.remaining[slot]!;
    return remaining > 0 ? remaining : Math.max(this.#keptSeconds(slot), COMMON_TTL_MIN_S);
  }

  /**
   * The seconds for which this member keeps a lease: its TTL, but at least `ttlMinSeconds`. An etcd
   * member with the same flags promises clients that minimum, even if the log entry has less.
   */
  #keptSeconds(slot: number): number {
    return Math.max(this.#table.ttl[slot]!, this.ttlMinSeconds);
  }
}

/**
 * The TTL that a member stores and tells clients for a lease whose entry has `ttlSeconds`. A
 * minimum above the common one counts only if the proposer has put it into the entry, because the
 * next leader may have a shorter election timeout.
 */
function promisedTtl(ttlSeconds: number, ttlMinSeconds: number): number {
  return Math.max(ttlSeconds, Math.min(ttlMinSeconds, COMMON_TTL_MIN_S));
}
