import { assert } from "../../base/assert.ts";
import { DiskError } from "../../platform/disk.ts";
import {
  type Backend,
  COMMIT_BYTES_MAX,
  COMMIT_INTERVAL_MS,
  COMMIT_OPS_MAX,
} from "../../storage/backend/backend.ts";
import {
  type ConsistentIndex,
  writeConsistentIndex,
} from "../../storage/schema/consistent-index.ts";
import type { Wal } from "../../storage/wal/types.ts";

/** Bytes that background maintenance may move at a time: well below a millisecond. */
export const MAINTAIN_BYTES = 256 * 1024;

/**
 * On a slow disk, the default interval between commits is the duration of this many syncs. The
 * three syncs of a commit then take a tenth of the disk's time.
 */
const INTERVAL_SYNCS = 30;
/** The longest default interval between commits. It keeps the replay after a crash short. */
const INTERVAL_MS_MAX = 5000;
/**
 * Writes count as paused when none has come for the duration of this many syncs. A single write may
 * itself wait for two syncs.
 */
const PAUSE_SYNCS = 4;
/**
 * How the commits of compaction and defragmentation grow on a slow disk. Their size is multiplied
 * by the duration of a sync divided by `syncMs`. The factor is at most `max`, and at most
 * `CommitLimits.openBytesMax` divided by `bytes`.
 */
const BACKGROUND_SCALE = { syncMs: 2, bytes: 16 * 1024 * 1024, max: 4 } as const;

const NOTHING_APPLIED: ConsistentIndex = { index: 0, term: 0 };

/** Thresholds for committing a batch, set by the operator. COMMIT_BYTES_MAX applies as well. */
export interface CommitLimits {
  /**
   * The batch is committed when its oldest change has this age. 0 selects COMMIT_INTERVAL_MS, and
   * also commits the batch when writes pause for a tick. With 0, a slow disk lengthens both the
   * interval and the required pause.
   */
  readonly intervalMs: number;
  readonly ops: number;
  /** With `intervalMs` 0, this many first batches are committed at the next tick. Default: 0. */
  readonly earlyCommits?: number;
  /** Apply pauses when the open batch reaches this size during a commit. Default: no limit. */
  readonly openBytesMax?: number;
  /** A full batch stays open while pages of its commit are not cached. By default, it blocks. */
  readonly waitsForPages?: boolean;
  /** The log of the applied entries. Without it, they must be durable before they are applied. */
  readonly wal?: Pick<Wal, "whenDurable" | "isDurable">;
}

const LIMITS_DEFAULT: CommitLimits = { intervalMs: 0, ops: COMMIT_OPS_MAX };

/**
 * Decides when to commit the backend's batch, and writes the consistent index into it. While one
 * batch is being written to disk, the next one accumulates.
 *
 * Invariant: data and consistent index are committed together, never in the middle of an entry.
 * Invariant: durable index <= index of the last committed batch <= consistent index.
 * Invariant: a commit writes nothing before the WAL has synced the entries up to its index.
 * Invariant: the consistent index never decreases.
 */
export class Committer {
  readonly #backend: Backend;
  readonly #limits: CommitLimits;
  readonly #openBytesMax: number;
  readonly #commitBytes: number;
  #index: number;
  #term: number;
  /** No change in the open batch is older than this. */
  #openedMs = 0;
  #tickedMs = 0;
  /** The operations that the open batch had at the last tick. */
  #tickedOps = 0;
  /** The last tick that found new operations in the open batch. */
  #writtenMs = 0;
  #commits = 0;
  /**
   * True after a fault. An entry may have changed the state without advancing the consistent index,
   * so no further commit is allowed.
   */
  isSealed = false;
  /** Set by the applier when a time slice ends with part of an entry's changes in the batch. */
  hasPartialEntry = false;
  /**
   * True while an entry is partly applied. Unlike `hasPartialEntry`, it is also true between two
   * requests of one entry of a federation, where a commit is allowed.
   */
  isMidEntry = false;
  /** Writes state that changes with most entries into the batch, just before each commit. */
  beforeCommit: (() => void) | null = null;
  /** The number of the last committed batch, and the last entry in it. */
  #batch = 0;
  #closed: ConsistentIndex;
  #durable: ConsistentIndex;

  /** `start`: the last entry that the backend already has. */
  constructor(backend: Backend, start = NOTHING_APPLIED, limits = LIMITS_DEFAULT) {
    this.#backend = backend;
    this.#limits = limits;
    this.#openBytesMax = limits.openBytesMax ?? Infinity;
    this.#commitBytes = Math.min(COMMIT_BYTES_MAX, this.#openBytesMax);
    this.#index = start.index;
    this.#term = start.term;
    this.#closed = start;
    this.#durable = start;
  }

  /** Entries up to this index (inclusive) are applied. */
  get consistentIndex(): number {
    return this.#index;
  }

  /** The last entry that was applied. */
  get applied(): ConsistentIndex {
    return { index: this.#index, term: this.#term };
  }

  /** The last entry that would be in the backend after a crash. */
  get durable(): ConsistentIndex {
    this.#noteDurable();
    return this.#durable;
  }

  #noteDurable(): void {
    if (!this.isFree) return;
    const { index } = this.#closed;
    // A commit that raises the index has waited for the WAL, and no applied entry is saved again.
    const isInWal = index === this.#durable.index || this.#limits.wal?.isDurable(index) !== false;
    assert(isInWal, "apply: the database file is ahead of the synced WAL");
    this.#durable = this.#closed;
  }

  /** Backpressure: true when apply must pause until the disk catches up. */
  get isBehind(): boolean {
    const backend = this.#backend;
    if (backend.pendingBytes < this.#openBytesMax) return false;
    return !this.isFree || backend.awaitsPages === true;
  }

  /** The part of its limit that the open batch has reached. Apply pauses at 1. */
  get usedRoom(): number {
    return this.#backend.pendingBytes / this.#openBytesMax;
  }

  /** True if the values that a compaction has to move fill the open batch, or enlarge the file. */
  get isFullOfRewrites(): boolean {
    if (this.#backend.isGrowingNeedlessly === true) return true;
    return (this.#backend.rewrittenBytes ?? 0) >= this.#commitBytes * this.backgroundScale;
  }

  /** How many times its usual size a commit of a compaction or a defragmentation should have. */
  get backgroundScale(): number {
    const { syncMs, bytes, max } = BACKGROUND_SCALE;
    const wanted = (this.#backend.syncMs ?? 0) / syncMs;
    return Math.max(1, Math.min(wanted, this.#openBytesMax / bytes, max));
  }

  /** Call when an entry is completely applied. */
  advance(index: number, term: number): void {
    this.hasPartialEntry = false;
    // An entry that is replayed and skipped after a restart must not lower the index.
    if (index <= this.#index) return;
    this.#index = index;
    this.#term = term;
    const backend = this.#backend;
    const { pendingOps, pendingBytes } = backend;
    const isDue = pendingOps >= this.#limits.ops || pendingBytes >= this.#commitBytes;
    if (!isDue || !this.isFree) return;
    // Each entry that is applied between two waits may need further pages, so there is a bound.
    if (this.#limits.waitsForPages && pendingBytes < 2 * this.#openBytesMax) this.tryCommit();
    else this.commit();
  }

  /** Commits the batch if it is due. Call it periodically, between entries. */
  tick(nowMs: number): void {
    // No-op entries write nothing, but the log must be kept until a commit covers their index.
    const uncovered = this.#index - this.#closed.index;
    const { pendingOps, syncMs = 0 } = this.#backend;
    const { intervalMs, ops, earlyCommits = 0 } = this.#limits;
    const isEarly = intervalMs === 0 && this.#commits < earlyCommits;
    const isUnchanged = pendingOps === this.#tickedOps;
    if (!isUnchanged) this.#writtenMs = nowMs;
    const hasPaused =
      intervalMs === 0 && isUnchanged && nowMs - this.#writtenMs >= PAUSE_SYNCS * syncMs;
    const isOld = nowMs - this.#openedMs >= (intervalMs || defaultIntervalMs(syncMs));
    this.#tickedMs = nowMs;
    this.#tickedOps = pendingOps;
    if (pendingOps === 0 && uncovered < ops) this.#openedMs = nowMs;
    else if ((isOld || hasPaused || isEarly) && this.isFree) this.tryCommit();
  }

  /** Like `commit`, but returns false instead of waiting for pages that are not cached. */
  tryCommit(): boolean {
    if (!this.isSealed && this.#backend.prepareCommit?.() === false) return false;
    this.commit();
    return true;
  }

  /** Runs one step of backend maintenance, between entries. Returns true if work remains. */
  maintain(): boolean {
    return this.#backend.maintain(MAINTAIN_BYTES);
  }

  /** Stops all commits, after a fault. */
  seal(): void {
    this.isSealed = true;
  }

  /**
   * Commits the open batch; only between entries. Returns the batch's number.
   * @throws DiskError after `seal`.
   */
  commit(): number {
    if (this.isSealed) throw new DiskError("EIO", "the database", "after a fault, commit to");
    // After a crash, replay would apply the committed part a second time.
    assert(!this.hasPartialEntry, "apply: commit in the middle of an entry");
    this.#noteDurable();
    this.#closed = { index: this.#index, term: this.#term };
    this.#openedMs = this.#tickedMs;
    this.#tickedOps = 0;
    this.#commits += 1;
    this.beforeCommit?.();
    writeConsistentIndex(this.#backend, this.#closed);
    const { wal } = this.#limits;
    const { index } = this.#closed;
    this.#batch = this.#backend.commit(wal && ((open) => wal.whenDurable(index, open)));
    return this.#batch;
  }

  /** The number of the last committed batch, which may not be durable yet. */
  get lastBatch(): number {
    return this.#batch;
  }

  /** True when no commit is in flight. */
  get isFree(): boolean {
    return this.#backend.durableBatch >= this.#batch;
  }
}

function defaultIntervalMs(syncMs: number): number {
  return Math.min(Math.max(COMMIT_INTERVAL_MS, INTERVAL_SYNCS * syncMs), INTERVAL_MS_MAX);
}
