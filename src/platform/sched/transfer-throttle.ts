import type { Clock } from "../clock.ts";

/** The part of the time that a transfer gets while the member has other work. */
const SHARE = 0.3;
/**
 * A turn gives way to a write until it is this many times as late as that is old. So a transfer
 * runs beside writes that are quick, and stands still while they pile up behind a slow sync or a
 * collection of garbage.
 */
const PATIENCE = 10;
/**
 * A turn that is this late gives way no more: writes may wait for ever, perhaps for the very member
 * that the transfer is for.
 */
const LATE_MS_MAX = 250;
/** The rest after a turn that stood still, as on a stuck disk: receivers give up after 30 s. */
const REST_MS_MAX = 250;
/** Late turns that follow each other without a look at the sockets: two milliseconds in all. */
const TURNS_IN_A_ROW_MAX = 4;
/** If the event loop comes back later than this, it had other work. */
const ALONE_MS = 0.05;
/** A member counts as writing for this long after a write, so also in the gaps between them. */
const WRITING_MS = 20;
/** How often a turn that gives way looks at the writes. */
const POLL_MS = 1;

/** Where the writes of a member are: the entries between the two indexes are in flight. */
export interface Writes {
  readonly appliedIndex: number;
  readonly lastIndex: number;
}

export interface TransferThrottleOptions {
  readonly clock: Clock;
  /** The writes of this member, to which the transfer gives way. */
  readonly writes: () => Writes;
}

/**
 * Says when the turns of a long transfer run, each about half a millisecond long. They follow each
 * other while the member has nothing else to do. Otherwise they get SHARE of the time, and give way
 * to writes that have waited for long. What they lose so is made up for: the transfer is paid for
 * by the writes that are quick (docs/decisions/0017-throttling-transfers.md).
 */
export class TransferThrottle {
  readonly #clock: Clock;
  readonly #writes: WriteAge;
  /** When the next turn should begin. */
  #dueMs = 0;
  /** When the last turn ended without asking for another; null while one is asked for. */
  #pausedMs: number | null = 0;
  #isTurning = false;
  /** The turn that was asked for, until it begins. */
  #turn: (() => void) | null = null;

  constructor({ clock, writes }: TransferThrottleOptions) {
    this.#clock = clock;
    this.#writes = new WriteAge(writes);
  }

  /**
   * Calls `turn` when the next one may begin, never inside this call. One at a time can be asked
   * for, also by the turn before it.
   */
  next(turn: () => void): void {
    const isAsked = this.#turn !== null;
    this.#turn = turn;
    if (!isAsked && !this.#isTurning) this.#schedule();
  }

  #schedule(): void {
    const clock = this.#clock;
    const askedMs = clock.monotonicMs();
    // To wait for a slow reader is not to be late.
    if (this.#pausedMs !== null) {
      const lateMs = Math.max(this.#pausedMs - this.#dueMs, 0);
      this.#dueMs = Math.max(this.#dueMs, askedMs - lateMs);
    }
    this.#pausedMs = null;
    clock.defer(() => {
      const nowMs = clock.monotonicMs();
      const isAlone = nowMs - askedMs < ALONE_MS && !this.#writes.isWriting(nowMs);
      if (isAlone) this.#dueMs = nowMs;
      this.#try(isAlone);
    });
  }

  /**
   * Takes turns if their time has come, and else waits for that. `hasCore`: other threads on the
   * same core, such as the one that writes the log, have had it. Linux lets those wait for up to a
   * tick, 4 ms, behind turns that follow each other.
   */
  #try(hasCore: boolean): void {
    const clock = this.#clock;
    const nowMs = clock.monotonicMs();
    const untilMs = nowMs - Math.min(this.#writes.ageMs(nowMs) * PATIENCE, LATE_MS_MAX);
    if (this.#dueMs > untilMs) {
      clock.startTimer(Math.max(this.#dueMs - nowMs, POLL_MS), () => this.#try(true));
    } else if (hasCore || clock.stepAside === undefined) {
      this.#takeTurns(untilMs);
    } else {
      clock.stepAside();
      // They may have sent something.
      clock.defer(() => this.#try(true));
    }
  }

  /** Takes the turns that were due at `untilMs`, as far as they are asked for. */
  #takeTurns(untilMs: number): void {
    const clock = this.#clock;
    // What is owed stays bounded, also where the event loop is too slow for the share.
    this.#dueMs = Math.max(this.#dueMs, clock.monotonicMs() - 2 * LATE_MS_MAX);
    this.#isTurning = true;
    for (let left = TURNS_IN_A_ROW_MAX; left > 0 && this.#dueMs <= untilMs; left -= 1) {
      const turn = this.#turn;
      if (turn === null) break;
      this.#turn = null;
      const beganMs = clock.monotonicMs();
      turn();
      const tookMs = clock.monotonicMs() - beganMs;
      this.#dueMs += Math.min(tookMs / SHARE, tookMs + REST_MS_MAX);
    }
    this.#isTurning = false;
    if (this.#turn === null) this.#pausedMs = clock.monotonicMs();
    else this.#schedule();
  }
}

/** Estimates how long writes have waited, from a look now and then: it costs the writes nothing. */
class WriteAge {
  readonly #writes: () => Writes;
  /** The last entry at some look, and the time of that look. Later entries are younger. */
  #markIndex = 0;
  #markMs = Number.POSITIVE_INFINITY;
  /** No write that is in flight is older than this time. */
  #sinceMs = 0;
  /** The last entry, and when it was seen first. */
  #lastIndex = 0;
  #lastMs = Number.NEGATIVE_INFINITY;

  constructor(writes: () => Writes) {
    this.#writes = writes;
  }

  /** No write that is in flight is older than this, ms; 0 when there is none. */
  ageMs(nowMs: number): number {
    this.#look(nowMs);
    return nowMs - this.#sinceMs;
  }

  /** True when a write is in flight, or has come lately. */
  isWriting(nowMs: number): boolean {
    return this.ageMs(nowMs) > 0 || nowMs - this.#lastMs <= WRITING_MS;
  }

  #look(nowMs: number): void {
    const { appliedIndex, lastIndex } = this.#writes();
    if (lastIndex !== this.#lastIndex) [this.#lastIndex, this.#lastMs] = [lastIndex, nowMs];
    // Another leader may have replaced the marked entry by fewer.
    if (appliedIndex < Math.min(this.#markIndex, lastIndex)) return;
    this.#sinceMs = appliedIndex >= lastIndex ? nowMs : Math.min(this.#markMs, nowMs);
    [this.#markIndex, this.#markMs] = [lastIndex, nowMs];
  }
}
