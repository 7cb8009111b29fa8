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
 * How long turns wait, on average, for a moment without requests. Where there is no such moment,
 * some 100 MiB/s are left.
 */
const GIVE_WAY_MS = 2;
/**
 * Turns that did not wait so long leave the rest to later ones, up to this. So requests that have
 * piled up behind a slow sync or a collection of garbage are not held up any further.
 */
const GIVE_WAY_MS_MAX = 50;
/** A member counts as serving for this long after a request, so also in the gaps between them. */
const SERVING_MS = 20;

/**
 * Limits the rate of long transfers while a member serves clients: one turn after the other while
 * it has nothing else to do, and at most one every PERIOD_MS otherwise.
 *
 * Turns also give way to requests that are under way. A write comes back to the event loop several
 * times, from the disk and from the followers, and would wait for a turn each time.
 *
 * And they give way to other threads on the same core, such as the one that writes the log. Linux
 * lets those wait for up to a tick, 4 ms, behind turns that follow each other.
 */
export class TransferPace {
  readonly #clock: Clock;
  /** When the next turn may begin if the member has other work. */
  #dueMs = 0;
  /** Until when the next turn gives way. */
  #patientUntilMs = Number.NEGATIVE_INFINITY;
  /** When the last request ended. */
  #servedMs = Number.NEGATIVE_INFINITY;
  readonly #isBusy: () => boolean;
  /** The turn that waits, and the timer that ends its wait. */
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
    const savedMs = Math.max(this.#patientUntilMs - endMs, 0);
    this.#patientUntilMs = endMs + Math.min(savedMs + GIVE_WAY_MS, GIVE_WAY_MS_MAX);
    clock.defer(() => {
      const nowMs = clock.monotonicMs();
      const isAlone = nowMs - endMs < ALONE_MS && nowMs - this.#servedMs > SERVING_MS;
      if (isAlone) this.#dueMs = nowMs;
      this.#try(turn, isAlone);
    });
  }

  /** No request is under way any more: a turn that gave way may follow, behind their replies. */
  idle(): void {
    this.#servedMs = this.#clock.monotonicMs();
    this.#wake();
  }

  #wake(): void {
    if (this.#waiting === null) return;
    const { turn, timer } = this.#waiting;
    this.#waiting = null;
    this.#clock.cancelTimer(timer);
    this.#clock.defer(() => this.#try(turn, false));
  }

  /**
   * Calls `turn` if its time has come, and else waits for that. `hasCore`: others that wanted the
   * core have had it.
   */
  #try(turn: () => void, hasCore: boolean): void {
    const clock = this.#clock;
    const restMs = (this.#isBusy() ? this.#patientUntilMs : this.#dueMs) - clock.monotonicMs();
    if (restMs >= REST_MS_MIN) {
      this.#waiting = { turn, timer: clock.startTimer(restMs, () => this.#wake()) };
    } else if (hasCore || clock.stepAside === undefined) {
      turn();
    } else {
      clock.stepAside();
      // They may have sent something.
      clock.defer(() => this.#try(turn, true));
    }
  }
}
