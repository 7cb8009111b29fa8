import type { Clock, TimerHandle } from "../platform/clock.ts";
import type { Call } from "./call.ts";

/** Width of a slot, ms: a deadline is noticed up to this late. */
const SLOT_MS = 8;
/** The slots cover 8.2 s, so that calls with the usual 5 s are looked at only once. */
const SLOT_COUNT = 1024;
/** The timer passes over up to this many empty slots: most calls end long before their deadline. */
const SKIPPED_SLOTS_MAX = 32;

/**
 * Deadlines of calls, on a timer wheel: adding and removing one is cheap, and a single timer serves
 * all of them. Without deadlines there is no timer.
 *
 * Invariant: a call is in the list of its `wheelSlot`, or in none when that is -1.
 */
export class Deadlines {
  readonly #clock: Clock;
  readonly #expired: (call: Call) => void;
  readonly #heads: (Call | null)[] = new Array<Call | null>(SLOT_COUNT).fill(null);
  #count = 0;
  #timer: TimerHandle | null = null;
  /** The slot that the timer is for. */
  #awaited = 0;
  /** The next slot to check, counted from the clock's zero. */
  #position = 0;

  /**
   * `expired` is called for each call whose deadline has passed, after the deadline was removed.
   */
  constructor(clock: Clock, expired: (call: Call) => void) {
    this.#clock = clock;
    this.#expired = expired;
  }

  /** Sets the deadline of a call that has none. `deadlineMs` is monotonic and in the future. */
  add(call: Call, deadlineMs: number): void {
    call.deadlineMs = deadlineMs;
    const isFirst = this.#count++ === 0 && this.#timer === null;
    if (isFirst) this.#position = Math.floor(this.#clock.monotonicMs() / SLOT_MS);
    // Rounded up, so that the deadlines of a slot have passed when it is checked.
    const due = Math.max(Math.floor(deadlineMs / SLOT_MS) + 1, this.#position);
    const slot = due % SLOT_COUNT;
    const head = this.#heads[slot] as Call | null;
    call.wheelSlot = slot;
    call.earlier = null;
    call.later = head;
    if (head !== null) head.earlier = call;
    this.#heads[slot] = call;
    if (this.#timer === null || due < this.#awaited) this.#arm();
  }

  /** Forgets the deadline of a call, if it has one. */
  remove(call: Call): void {
    const slot = call.wheelSlot;
    if (slot < 0) return;
    const { earlier, later } = call;
    if (earlier === null) this.#heads[slot] = later;
    else earlier.later = later;
    if (later !== null) later.earlier = earlier;
    call.earlier = null;
    call.later = null;
    call.wheelSlot = -1;
    this.#count--;
  }

  /** Sets the timer to the next slot that has calls. */
  #arm(): void {
    const clock = this.#clock;
    const last = this.#position + SKIPPED_SLOTS_MAX;
    let slot = this.#position;
    while (slot < last && this.#heads[slot % SLOT_COUNT] === null) slot++;
    if (this.#timer !== null) clock.cancelTimer(this.#timer);
    this.#awaited = slot;
    const delayMs = Math.ceil(slot * SLOT_MS - clock.monotonicMs());
    this.#timer = clock.startTimer(Math.max(1, delayMs), this.#tick);
  }

  readonly #tick = (): void => {
    this.#timer = null;
    const nowMs = this.#clock.monotonicMs();
    const now = Math.floor(nowMs / SLOT_MS);
    // After a long stall every slot is checked once.
    const from = Math.max(this.#position, now - SLOT_COUNT + 1);
    this.#position = now + 1;
    for (let slot = from; slot <= now; slot++) this.#visit(slot % SLOT_COUNT, nowMs);
    if (this.#count > 0) this.#arm();
  };

  #visit(slot: number, nowMs: number): void {
    let due: Call[] | null = null;
    for (let call = this.#heads[slot] as Call | null; call !== null; call = call.later) {
      if (call.deadlineMs <= nowMs) (due ??= []).push(call);
    }
    if (due === null) return;
    // `expired` may end other calls of this list, and new calls may already use their records.
    for (const call of due) {
      if (call.wheelSlot !== slot || call.deadlineMs > nowMs) continue;
      this.remove(call);
      this.#expired(call);
    }
  }
}
