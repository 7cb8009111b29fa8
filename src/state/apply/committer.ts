import { DiskError } from "../../platform/disk.ts";
import {
  type Backend,
  COMMIT_BYTES_MAX,
  COMMIT_INTERVAL_MS,
  COMMIT_OPS_MAX,
  OPEN_BYTES_MAX,
} from "../../storage/backend/backend.ts";
import {
  type ConsistentIndex,
  writeConsistentIndex,
} from "../../storage/schema/consistent-index.ts";

/** Bytes that background maintenance may move at a time: well below a millisecond. */
export const MAINTAIN_BYTES = 256 * 1024;

const NOTHING_APPLIED: ConsistentIndex = { index: 0, term: 0 };

/** When a batch is closed at the latest; operators may set it. There is also a limit of bytes. */
export interface CommitLimits {
  /** Age of the oldest change in the batch, ms. */
  readonly intervalMs: number;
  readonly ops: number;
}

const LIMITS_DEFAULT: CommitLimits = { intervalMs: COMMIT_INTERVAL_MS, ops: COMMIT_OPS_MAX };

/**
 * Decides when the backend's batch is closed, and puts the consistent index into it, so that data
 * and index are in one commit. A batch never ends inside an entry. One is on its way to the disk at
 * a time; meanwhile the next one gathers.
 */
export class Committer {
  readonly #backend: Backend;
  readonly #limits: CommitLimits;
  #index: number;
  #term: number;
  #openedMs = 0;
  /**
   * True after a fault in the middle of some work: an entry may have changed the state without its
   * index being noted, so nothing more is committed.
   */
  isSealed = false;
  /** The batch that was closed last, and the last entry in it. */
  #batch = 0;
  #closed: ConsistentIndex;
  #durable: ConsistentIndex;

  /** `start`: the last entry that the backend already has. */
  constructor(backend: Backend, start = NOTHING_APPLIED, limits = LIMITS_DEFAULT) {
    this.#backend = backend;
    this.#limits = limits;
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
    if (this.isFree) this.#durable = this.#closed;
    return this.#durable;
  }

  /** True when the disk is too far behind: nothing more should be applied for now. */
  get isBehind(): boolean {
    return this.#backend.pendingBytes >= OPEN_BYTES_MAX && !this.isFree;
  }

  /** To be called when an entry is completely applied. */
  advance(index: number, term: number): void {
    // An entry that comes again after a restart, and was skipped, must not lower the index.
    if (index <= this.#index) return;
    this.#index = index;
    this.#term = term;
    const backend = this.#backend;
    const { pendingOps, pendingBytes } = backend;
    const isDue = pendingOps >= this.#limits.ops || pendingBytes >= COMMIT_BYTES_MAX;
    if (isDue && this.isFree) this.commit();
  }

  /** To be called now and then, between entries: commits a batch that is old enough. */
  tick(nowMs: number): void {
    // Entries without effect write nothing, but until they are covered the log is kept.
    const uncovered = this.#index - this.#closed.index;
    const isNothing = this.#backend.pendingOps === 0 && uncovered < this.#limits.ops;
    if (isNothing) this.#openedMs = nowMs;
    else if (nowMs - this.#openedMs >= this.#limits.intervalMs && this.isFree) this.commit();
  }

  /** Cleans up a little, between entries; true while there is more to do. */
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
    if (this.isFree) this.#durable = this.#closed;
    this.#closed = { index: this.#index, term: this.#term };
    writeConsistentIndex(this.#backend, this.#closed);
    this.#batch = this.#backend.commit();
    return this.#batch;
  }

  /** True when no batch is on its way to the disk. */
  get isFree(): boolean {
    return this.#backend.durableBatch >= this.#batch;
  }
}
