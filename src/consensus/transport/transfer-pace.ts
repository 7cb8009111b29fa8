import type { Clock, TimerHandle } from "../../platform/clock.ts";

/** Bytes that a transfer sends in one turn: half a millisecond. */
export const TURN_BYTES = 256 * 1024;
/**
 * Time between the beginnings of two turns while the member has other work: 256 MiB/s, which leaves
 * half of the time to the others.
 */
const PERIOD_MS = 1;
/** If the event loop comes back later than this, it had other work. */
const ALONE_MS = 0.05;
/** Timers have whole milliseconds: a shorter rest is added to the next one. */
const REST_MS_MIN = 1;
/**
 * Longest time that a turn waits for a moment without requests: a few of them, one after the other,
 * on a fast disk. Where there is no such moment, some 70 MiB/s are left.
 */
const GIVE_WAY_MS = 3;

/**
 * Limits the rate of long transfers while a member serves clients: one turn after the other while
 * it has nothing else to do, and at most one every PERIOD_MS otherwise.
 *
 * Turns also give way to requests that are under way. A write comes back to the event loop several
 * times, from the disk and from the followers, and would wait for a turn each time.
 */
export class TransferPace {
  readonly #clock: Clock;
  /** When the next turn may begin if the member has other work. */
  #dueMs = 0;
  readonly #isBusy: () => boolean;
  /** The turn that waits for `idle`, and the timer that ends its wait. */
  #waiting: { readonly turn: () => void; readonly timer: TimerHandle } | null = null;

  /** `isBusy`: whether requests are under way; `idle` must be called when that has ended. */
  constructor(clock: Clock, isBusy: () => boolean) {
    this.#clock = clock;
    this.#isBusy = isBusy;
  }

  /** To be called when a turn begins. */
  began(): void {
    this.#dueMs = Math.max(this.#dueMs, this.#clock.monotonicMs()) + PERIOD_MS;
  }

  /** To be called at the end of a turn: calls `turn` when the next one may begin. */
  next(turn: () => void): void {
    const clock = this.#clock;
    const endMs = clock.monotonicMs();
    clock.defer(() => {
      const nowMs = clock.monotonicMs();
      if (nowMs - endMs < ALONE_MS) this.#dueMs = nowMs;
      const isBusy = this.#isBusy();
      const restMs = (isBusy ? endMs + GIVE_WAY_MS : this.#dueMs) - nowMs;
      if (restMs < REST_MS_MIN) turn();
      else if (isBusy) this.#waiting = { turn, timer: clock.startTimer(restMs, this.#goOn) };
      else clock.startTimer(restMs, turn);
    });
  }

  /**
   * No request is under way any more: a turn that gave way follows, behind their replies. If it is
   * not due yet, it waits for the next such moment.
   */
  idle(): void {
    if (this.#dueMs - this.#clock.monotonicMs() < REST_MS_MIN) this.#goOn();
  }

  readonly #goOn = (): void => {
    if (this.#waiting === null) return;
    const { turn, timer } = this.#waiting;
    this.#waiting = null;
    this.#clock.cancelTimer(timer);
    this.#clock.defer(turn);
  };
}
