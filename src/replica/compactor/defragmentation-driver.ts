import type { KvStore } from "../../state/mvcc/store/store.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Stopwatch } from "../../platform/metrics.ts";
import type { BoltBackend } from "../../storage/bolt/tree/bolt-backend.ts";
import type { Defragmentation } from "../../storage/bolt/tree/defragmentation.ts";
import type { Committer } from "../../state/apply/committer.ts";

/** Length of a slice of the work … */
const SLICE_MS = 0.5;
/** … and the pause after it: a fifth of the event loop at most. */
const PAUSE_MS = 2;
/**
 * While the disk does a commit of this work, the log has to wait. Afterwards the disk is left to
 * the log for this many times as long.
 */
const DISK_PAUSE_FACTOR = 4;
/** How often the driver looks whether a commit is durable. */
const POLL_MS = 1;
/**
 * How often it checks whether a reader has released old pages, ms, and how often in a row before it
 * gives up.
 */
const HELD_PAUSE_MS = 50;
const HELD_PAUSES_MAX = 100;
/** Begins by itself when this part of the file is free … */
const FREE_PART_MIN = 0.5;
/** … and at least so many bytes: less is not worth writing the rest. */
const FREE_BYTES_MIN = 64 * 1024 * 1024;
/** A run that had to wait for a reader goes over the file again if this part is still free. */
const AGAIN_FREE_PART_MIN = 1 / 8;
/** How often it checks how much of the file is free, ms. */
const LOOK_INTERVAL_MS = 10_000;

export interface DefragmentationDriverOptions {
  readonly clock: Clock;
  readonly store: KvStore;
  readonly committer: Committer;
  readonly backend: BoltBackend;
  /** Times each run, for metrics. */
  readonly stopwatch?: Stopwatch;
}

/**
 * Makes the database file shorter, on request or because much of it is free, in slices between
 * entries and with pauses, while the member serves. One run at a time.
 */
export class DefragmentationDriver {
  readonly #options: DefragmentationDriverOptions;
  #work: Defragmentation | null = null;
  /** Callbacks for the end of this run, and those that came too late for it. */
  #waiting: (() => void)[] = [];
  #next: (() => void)[] = [];
  /** When the commit began that has to be durable before the next slice; -1: there is none. */
  #commitMs = -1;
  #endTiming: (() => void) | undefined;
  #heldPauses = 0;
  /** Whether this run has waited for a reader, and whether it is on its second attempt. */
  #wasHeld = false;
  #isAgain = false;
  #lookMs = 0;
  #isStopped = false;

  constructor(options: DefragmentationDriverOptions) {
    this.#options = options;
  }

  /** True while it works. */
  get isWorking(): boolean {
    return this.#work !== null;
  }

  /**
   * Calls `done` when a run that begins now or later has ended, and the file is as short as
   * possible. It gives up when a reader keeps old pages for more than five seconds; the rest is
   * then left to a later run.
   */
  request(done: () => void): void {
    this.#next.push(done);
    if (this.#work === null) this.#begin();
  }

  /** To be called now and then: begins a run when much of the file is free. */
  tick(): void {
    const { clock, backend } = this.#options;
    const nowMs = clock.monotonicMs();
    if (this.#work !== null || nowMs < this.#lookMs) return;
    this.#lookMs = nowMs + LOOK_INTERVAL_MS;
    const freeBytes = this.#freeBytes();
    if (freeBytes >= FREE_BYTES_MIN && freeBytes >= backend.fileBytes * FREE_PART_MIN)
      this.#begin();
  }

  /** Stops for good; callbacks are not called any more. */
  stop(): void {
    this.#isStopped = true;
    this.#work?.end();
    this.#work = null;
  }

  /** Also those behind the last page, which a run has left that was cut short. */
  #freeBytes(): number {
    const { fileBytes, sizeInUseBytes } = this.#options.backend;
    return fileBytes - sizeInUseBytes;
  }

  #begin(): void {
    if (this.#isStopped) return;
    this.#waiting = this.#next;
    this.#next = [];
    this.#heldPauses = 0;
    this.#wasHeld = false;
    this.#isAgain = false;
    this.#endTiming = this.#options.stopwatch?.();
    this.#work = this.#options.backend.newDefragmentation();
    this.#options.clock.defer(this.#step);
  }

  readonly #step = (): void => {
    if (this.#work === null) return;
    const { clock, store, committer } = this.#options;
    // While a long entry is being applied, nothing may be committed.
    if (!committer.isFree || store.pendingChanges > 0) {
      clock.startTimer(POLL_MS, this.#step);
      return;
    }
    const nowMs = clock.monotonicMs();
    if (this.#commitMs >= 0) {
      const pauseMs = DISK_PAUSE_FACTOR * (nowMs - this.#commitMs);
      this.#commitMs = -1;
      clock.startTimer(pauseMs, this.#step);
      return;
    }
    const untilMs = nowMs + SLICE_MS;
    let state = this.#work.step(() => clock.monotonicMs() >= untilMs);
    this.#wasHeld ||= state === "held";
    if (state === "done" && this.#beginsAgain()) state = "working";
    this.#heldPauses = state === "held" ? this.#heldPauses + 1 : 0;
    if (state === "done" || this.#heldPauses > HELD_PAUSES_MAX) {
      this.#end();
    } else if (state === "commit") {
      this.#commitMs = nowMs;
      committer.commit();
      clock.startTimer(POLL_MS, this.#step);
    } else {
      clock.startTimer(state === "held" ? HELD_PAUSE_MS : PAUSE_MS, this.#step);
    }
  };

  /** The pages that a reader has given back meanwhile were no room for the first attempt. */
  #beginsAgain(): boolean {
    const { backend } = this.#options;
    if (!this.#wasHeld || this.#isAgain) return false;
    if (this.#freeBytes() < backend.fileBytes * AGAIN_FREE_PART_MIN) return false;
    this.#isAgain = true;
    this.#work = backend.newDefragmentation();
    return true;
  }

  #end(): void {
    this.#endTiming?.();
    this.#work?.end();
    this.#work = null;
    this.#lookMs = this.#options.clock.monotonicMs() + LOOK_INTERVAL_MS;
    for (const done of this.#waiting.splice(0)) done();
    if (this.#next.length > 0) this.#begin();
  }
}
