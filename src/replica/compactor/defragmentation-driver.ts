import { DiskWait } from "../../platform/disk-reads.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Stopwatch } from "../../platform/metrics.ts";
import { POLL_MS } from "../../platform/sched/retry.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import type { BoltBackend } from "../../storage/bolt/tree/bolt-backend.ts";
import type { Defragmentation } from "../../storage/bolt/tree/defragmentation.ts";
import type { Committer } from "../../state/apply/committer.ts";
import type { Quota } from "../../state/apply/quota.ts";
import { DefragmentationPolicy } from "./defragmentation-policy.ts";
import { isPageDamage } from "../../storage/bolt/pages/error.ts";

/** The pause after a time slice under load: the work then takes a fifth of the event loop. */
const PAUSE_MS = 2;
/**
 * A commit delays WAL syncs, so a pause follows it: the commit's duration for each entry applied
 * since the previous such pause, up to this many. An idle member does not pause.
 */
const DISK_PAUSE_FACTOR_MAX = 4;
/**
 * For this long after a request the work takes larger steps and does not pause, because etcdctl
 * gives up after half of it. A caller with a larger file has chosen a longer time-out.
 */
const HURRY_MS = 10_000;
/** Retry interval, in ms, while a reader holds old pages. */
const HELD_PAUSE_MS = 50;
/** The most retries. A requested run waits for a minute, which outlasts a stalled download. */
const HELD_PAUSES_MAX = { automatic: 100, requested: 1200 } as const;
/** A run that had to wait for a reader goes over the file again if this part is still free. */
const AGAIN_FREE_PART_MIN = 1 / 8;
/** Interval for checking the file's free space, in ms. */
const CHECK_INTERVAL_MS = 1000;

export interface DefragmentationDriverOptions {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly store: { readonly pendingChanges: number; readonly counts: { readonly ranges: number } };
  readonly committer: Committer;
  readonly backend: BoltBackend;
  /** Times each run, for metrics. */
  readonly stopwatch?: Stopwatch;
  /** If true, a damaged page ends only the run. Otherwise its error goes to the event loop. */
  readonly survivesDamage?: boolean;
  readonly hasPrefixQuota?: boolean;
}

/**
 * Shrinks the database file online, on request or when its policy says so. It works in time slices
 * between entries. Only one run is active at a time.
 */
export class DefragmentationDriver implements Task {
  readonly #options: DefragmentationDriverOptions;
  readonly #policy: DefragmentationPolicy;
  #work: Defragmentation | null = null;
  /** Callbacks for the end of this run, and for the end of the next run. */
  #waiting: ((error?: Error) => void)[] = [];
  #next: ((error?: Error) => void)[] = [];
  /** When the commit began that has to be durable before the next slice; -1: there is none. */
  #commitMs = -1;
  /** The batch of that commit. */
  #batch = 0;
  #endTiming: (() => void) | undefined;
  /** The applied index at the first slice of the next commit; -1 before that slice. */
  #batchStartIndex = -1;
  /** Entries applied plus ranges read, as of the previous slice. */
  #requestCount = 0;
  #heldPauses = 0;
  /** Whether this run has waited for a reader, and whether it is on its second attempt. */
  #wasHeld = false;
  #isAgain = false;
  #hurryEndMs = 0;
  /** The argument of the latest tick. */
  #quota: (() => Quota) | undefined;
  #nextCheckMs = 0;
  #isStopped = false;
  /** True while the commit that the work has asked for waits for pages. */
  #owesCommit = false;

  constructor(options: DefragmentationDriverOptions) {
    this.#options = options;
    this.#policy = new DefragmentationPolicy(options.hasPrefixQuota);
  }

  /** True during a run. */
  get isWorking(): boolean {
    return this.#work !== null;
  }

  /**
   * Calls `done` when a run that begins now or later has ended. The file is then as short as
   * possible, and has no data that was deleted before the call. `done` gets an error if the run has
   * met a damaged page, or if a reader has kept old pages for too long.
   */
  request(done: (error?: Error) => void): void {
    this.#next.push(done);
    this.#hurryEndMs = this.#options.clock.monotonicMs() + HURRY_MS;
    if (this.#work === null) this.#begin();
  }

  /** Starts a run like the automatic ones, which erase nothing, unless one is active. */
  start(): void {
    if (this.#work === null) this.#begin();
  }

  /** Call periodically. Starts a run if one is due. */
  tick(quota: () => Quota): void {
    const { clock, backend } = this.#options;
    this.#quota = quota;
    const nowMs = clock.monotonicMs();
    if (this.#work !== null || nowMs < this.#nextCheckMs) return;
    this.#nextCheckMs = nowMs + CHECK_INTERVAL_MS;
    const { fileBytes, sizeInUseBytes: usedBytes } = backend;
    const sample = { nowMs, fileBytes, usedBytes, isSpaceShort: () => quota().isSpaceShort };
    if (this.#policy.isDue(sample)) this.#begin();
  }

  /** Stops for good; callbacks are not called any more. */
  stop(): void {
    this.#isStopped = true;
    this.#work?.end();
    this.#work = null;
  }

  /** Includes space after the last page, which an interrupted run can leave. */
  #freeBytes(): number {
    const { fileBytes, sizeInUseBytes } = this.#options.backend;
    return fileBytes - sizeInUseBytes;
  }

  #begin(): void {
    if (this.#isStopped) return;
    this.#waiting = this.#next;
    this.#next = [];
    this.#heldPauses = 0;
    this.#batchStartIndex = -1;
    this.#wasHeld = false;
    this.#isAgain = false;
    this.#endTiming = this.#options.stopwatch?.();
    this.#work = this.#newWork();
    this.#schedule();
  }

  /** An automatic run erases nothing, because `skeinutl recover` needs the free pages. */
  #newWork(): Defragmentation {
    const work = this.#options.backend.newDefragmentation();
    work.erases = this.#waiting.length > 0;
    return work;
  }

  /**
   * A requested run may grow the file to close small gaps, and so may one that brings the file of a
   * prefix quota back below the quota. It must not fill the disk.
   */
  readonly #mayGrow = (bytes: number): boolean => {
    const quota = this.#quota?.();
    if (quota === undefined) return false;
    const isNeeded = this.#options.hasPrefixQuota === true && quota.isSpaceShort;
    if (this.#waiting.length === 0 && !isNeeded) return false;
    return !quota.disk.isShort && quota.disk.freeBytes >= bytes;
  };

  readonly #schedule = (): void => this.#options.scheduler.add(this);

  step(deadlineMs: number, nowMs: number): StepOutcome {
    if (this.#work === null) return "done";
    const { clock, store, committer, backend } = this.#options;
    const isHurried = nowMs < this.#hurryEndMs;
    this.#work.isHurried = isHurried;
    this.#work.commitScale = committer.backgroundScale;
    this.#work.mayGrow = this.#mayGrow;
    // Under a heavy load some commit is always in flight, so the run waits only for its own.
    // While a long entry is being applied, nothing may be committed.
    if (backend.durableBatch < this.#batch || store.pendingChanges > 0) {
      clock.startTimer(POLL_MS.disk, this.#schedule);
      return "asleep";
    }
    if (this.#commitMs >= 0) {
      const entries = committer.consistentIndex - this.#batchStartIndex;
      const pauseMs = Math.min(entries, DISK_PAUSE_FACTOR_MAX) * (nowMs - this.#commitMs);
      this.#commitMs = this.#batchStartIndex = -1;
      if (pauseMs === 0 || isHurried) return "again";
      clock.startTimer(pauseMs, this.#schedule);
      return "asleep";
    }
    if (this.#batchStartIndex < 0) this.#batchStartIndex = committer.consistentIndex;
    const isOver = (): boolean => clock.monotonicMs() >= deadlineMs;
    let state = this.#owesCommit ? "commit" : this.#move(isOver);
    if (state === "damaged") return "done";
    if (state instanceof DiskWait) return state;
    this.#wasHeld ||= state === "held";
    if (state === "done" && this.#beginsAgain()) state = "working";
    this.#heldPauses = state === "held" ? this.#heldPauses + 1 : 0;
    const pausesMax = HELD_PAUSES_MAX[this.#waiting.length > 0 ? "requested" : "automatic"];
    if (state === "done" || this.#heldPauses > pausesMax) {
      this.#end(state === "done" ? undefined : new Error("a reader holds old pages"));
      return "done";
    }
    if (state === "commit") {
      this.#owesCommit = !committer.tryCommit();
      if (!this.#owesCommit) {
        this.#commitMs = nowMs;
        this.#batch = committer.lastBatch;
      }
      clock.startTimer(POLL_MS.disk, this.#schedule);
    } else if (state === "held" || (!isHurried && this.#hasNewRequests())) {
      clock.startTimer(state === "held" ? HELD_PAUSE_MS : PAUSE_MS, this.#schedule);
    } else return "again";
    return "asleep";
  }

  /** Moves some pages. A damaged page stays where it is, and ends the run. */
  #move(isOver: () => boolean): ReturnType<Defragmentation["step"]> | "damaged" | DiskWait {
    try {
      return this.#options.backend.reads.attempt(() => this.#work!.step(isOver));
    } catch (error) {
      if (!isPageDamage(error) || this.#options.survivesDamage !== true) throw error;
      this.#end(error);
      return "damaged";
    }
  }

  /** True if the member has handled a read or a write since the previous call. */
  #hasNewRequests(): boolean {
    const { committer, store } = this.#options;
    const before = this.#requestCount;
    this.#requestCount = committer.consistentIndex + store.counts.ranges;
    return this.#requestCount !== before;
  }

  /** Starts a second attempt if the first could not use the pages that a reader was holding. */
  #beginsAgain(): boolean {
    const { backend } = this.#options;
    if (!this.#wasHeld || this.#isAgain) return false;
    if (this.#freeBytes() < backend.fileBytes * AGAIN_FREE_PART_MIN) return false;
    this.#isAgain = true;
    this.#work = this.#newWork();
    return true;
  }

  #end(error?: Error): void {
    if (!isPageDamage(error)) this.#endTiming?.();
    this.#work?.end();
    this.#work = null;
    this.#policy.ended(this.#options.clock.monotonicMs());
    for (const done of this.#waiting.splice(0)) done(error);
    if (this.#next.length > 0) this.#begin();
  }
}
