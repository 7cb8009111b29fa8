import { DiskWait } from "../../platform/disk-reads.ts";
import type { CompactedHash } from "../../state/mvcc/store/compaction-hash.ts";
import type { HashTask, KvStore } from "../../state/mvcc/store/store.ts";
import type { RevisionError } from "../../state/mvcc/types.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Histogram } from "../../platform/metrics.ts";
import type { Scheduler, StepOutcome } from "../../platform/sched/scheduler.ts";
import { isPageDamage } from "../../storage/bolt/pages/error.ts";
import type { HashGap, HashGaps } from "../../state/mvcc/store/hash-gaps.ts";

/** Changes that one step of a hash reads: a fraction of a millisecond. */
const STEP_CHANGES = 1000;
/** CRC-32C of the bucket's name: what etcd answers for a negative revision, before all changes. */
const HASH_OF_NOTHING = 0x40a4756d;

export interface KvHashesOptions {
  readonly clock: Clock;
  readonly store: KvStore;
  readonly scheduler: Scheduler;
}

/** HashKV at a revision. Hashes with different `compactRevision` cannot be compared. */
export interface KvHash extends CompactedHash {
  /** What the hash leaves out. Only self-repair asks for a hash with gaps. */
  readonly gaps?: readonly HashGap[];
}

/** A hash, or why there is none. */
export type HashResult = KvHash | RevisionError | "damaged";

/** HashKV for clients, for other members and for corruption checks, computed in slices. */
export class KvHashes {
  readonly #options: KvHashesOptions;
  readonly #running = new Set<HashTask>();
  #isStopped = false;
  /** Takes the seconds of each hash that was computed. */
  durations: Histogram | null = null;

  constructor(options: KvHashesOptions) {
    this.#options = options;
  }

  /** The newest revision. */
  get revision(): number {
    return this.#options.store.currentRevision;
  }

  /** Number of hashes that are being computed. */
  get inFlight(): number {
    return this.#running.size;
  }

  /** The hashes that finished compactions left, the newest first. */
  compacted(): readonly KvHash[] {
    return this.#options.store.compactedHashes().toReversed();
  }

  /**
   * Calls `done` with the hash at `revision` (0: the newest). If that happens at once, null is
   * returned; otherwise a function that cancels it. After `stop` nothing is called.
   */
  at(revision: number, done: (result: HashResult) => void): (() => void) | null {
    const known = this.#isStopped ? null : this.#options.store.compactedHash(revision);
    if (known === null) return this.#read(revision, done);
    done(known);
    return null;
  }

  /**
   * Like `at`, for self-repair. It always reads the store, because a member that has restarted
   * remembers no hashes. It gets past a damaged large value, so that a member with such damage can
   * still confirm the data of the others. The hash leaves out `gaps`.
   */
  fresh(
    revision: number,
    done: (result: HashResult) => void,
    gaps: HashGaps = [],
  ): (() => void) | null {
    return this.#read(revision, done, gaps);
  }

  #read(
    revision: number,
    done: (result: HashResult) => void,
    gaps?: HashGaps,
  ): (() => void) | null {
    if (this.#isStopped) return null;
    const { store, clock } = this.#options;
    const asked = revision === 0 ? store.currentRevision : revision;
    const result = this.#beforeAll(revision) ?? store.checkRevision(asked);
    if (result === null)
      return this.#compute(store.newHash(asked, clock.monotonicMs(), gaps), done);
    done(result);
    return null;
  }

  /** Ends all work, as the store is about to be closed. */
  stop(): void {
    this.#isStopped = true;
    for (const task of this.#running) task.close();
    this.#running.clear();
  }

  #beforeAll(revision: number): KvHash | null {
    if (revision >= 0) return null;
    const { compactRevision } = this.#options.store;
    return { hash: HASH_OF_NOTHING, hashRevision: revision, compactRevision, hasKeys: false };
  }

  #compute(task: HashTask, done: (result: HashResult) => void): () => void {
    const { clock, scheduler, store } = this.#options;
    const startedMs = clock.monotonicMs();
    const step = (): StepOutcome => {
      if (!this.#running.has(task)) return "done";
      const hashed = store.reads.attempt(() => task.step(STEP_CHANGES, clock.monotonicMs()));
      if (hashed instanceof DiskWait) return hashed;
      if (!hashed) return "again";
      this.#running.delete(task);
      task.close();
      this.durations?.observe((clock.monotonicMs() - startedMs) / 1000);
      const { hash, hashRevision, compactRevision, hasKeys, gaps, isCompacted } = task;
      done(isCompacted ? "compacted" : { hash, hashRevision, compactRevision, hasKeys, gaps });
      return "done";
    };
    const cancel = (): void => {
      this.#running.delete(task);
      task.close();
    };
    const onError = (error: unknown): void => {
      if (!isPageDamage(error) || !this.#running.has(task)) throw error;
      cancel();
      done("damaged");
    };
    this.#running.add(task);
    scheduler.add({ step, onError });
    return cancel;
  }
}
