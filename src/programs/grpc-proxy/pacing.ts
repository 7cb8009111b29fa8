// All clients share the proxy's connection to a member. These classes pace the starts and resets of
// calls, so that one client cannot fill that connection or make the member close it.

import { hostOf } from "../../base/address.ts";
import type { Clock } from "../../platform/clock.ts";
import { clientOf, type Party } from "../../platform/sched/fair-share.ts";
import { RoundRobin } from "../../platform/sched/round-robin.ts";

/** Enough for 50,000 calls per second that take 10 ms each. */
export const SLOTS_MAX = 512;
/** A call that takes longer waits for something, such as a lock or a dead member. */
export const SLOT_HOLD_MS = 500;
/** Logins wait for the member's processors, so sending more of them sooner would not help. */
export const LOGIN_HOLD_MS = 30_000;
/** How often waiting calls look for slots that have been held for too long. */
const SLOT_CHECK_MS = 50;
/** A member closes a connection that resets unanswered calls at twice this rate. */
const RESETS = { perInterval: 500, intervalMs: 5000 } as const;
/** Cancelled calls that may wait for their reset before new ones are refused: some 20 MB. */
export const WAITING_RESETS_MAX = 10_000;

/** A call to a member. */
export interface PacedCall {
  readonly caller: Party;
  /** Sends the request. */
  begin(): void;
  /** Resets the stream. */
  abandon(): void;
}

function namesOf({ caller }: PacedCall): string[] {
  return [clientOf(caller), hostOf(caller.address), caller.address];
}

/** Bounds the calls that have no response yet. While no slot is free, clients take turns. */
export class CallSlots {
  readonly #clock: Clock;
  readonly #holdMs: number;
  /** When each call got its slot, in monotonic ms, oldest first. */
  readonly #holders = new Map<PacedCall, number>();
  readonly #waiting = new RoundRobin<PacedCall>();
  #isAdvanceDue = false;
  #isCheckDue = false;

  constructor(clock: Clock, holdMs = SLOT_HOLD_MS) {
    this.#clock = clock;
    this.#holdMs = holdMs;
  }

  /** Begins the call, at once if a slot is free. */
  acquire(call: PacedCall): void {
    if (this.#waiting.size === 0 && this.#holders.size < SLOTS_MAX) return this.#begin(call);
    this.#waiting.add(namesOf(call), call);
    if (!this.#isCheckDue) this.#check();
  }

  /** Frees the call's slot or its place in the queue, if it has one. */
  release(call: PacedCall): void {
    if (this.#holders.delete(call)) this.#advanceSoon();
    else if (this.#waiting.size > 0) this.#waiting.delete(namesOf(call), call);
  }

  #begin(call: PacedCall): void {
    this.#holders.set(call, this.#clock.monotonicMs());
    call.begin();
  }

  #advanceSoon(): void {
    if (this.#isAdvanceDue || this.#waiting.size === 0) return;
    this.#isAdvanceDue = true;
    this.#clock.defer(() => {
      this.#isAdvanceDue = false;
      const waiting = this.#waiting;
      while (waiting.size > 0 && this.#holders.size < SLOTS_MAX) this.#begin(waiting.take());
    });
  }

  #check(): void {
    const beforeMs = this.#clock.monotonicMs() - this.#holdMs;
    for (const [call, sinceMs] of this.#holders) if (sinceMs <= beforeMs) this.release(call);
    this.#isCheckDue = this.#waiting.size > 0;
    if (this.#isCheckDue) this.#clock.startTimer(SLOT_CHECK_MS, () => this.#check());
  }
}

/** Resets cancelled calls without a response, at the rate of `RESETS`. Clients take turns. */
export class Resets {
  readonly #clock: Clock;
  readonly #waiting = new RoundRobin<PacedCall>();
  #left: number = RESETS.perInterval;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** True if too many calls wait, and many of them are this client's. */
  isOverloadedBy(caller: Party): boolean {
    if (this.#waiting.size < WAITING_RESETS_MAX) return false;
    return this.#waiting.sizeOf(clientOf(caller)) > RESETS.perInterval;
  }

  /** Abandons the call, at once if the rate allows it. */
  add(call: PacedCall): void {
    if (this.#left === 0) return this.#waiting.add(namesOf(call), call);
    if (this.#left-- === RESETS.perInterval)
      this.#clock.startTimer(RESETS.intervalMs, this.#refill);
    call.abandon();
  }

  /** Forgets a call that has ended. */
  delete(call: PacedCall): void {
    if (this.#waiting.size > 0) this.#waiting.delete(namesOf(call), call);
  }

  readonly #refill = (): void => {
    this.#left = RESETS.perInterval;
    while (this.#left > 0 && this.#waiting.size > 0) this.add(this.#waiting.take());
  };
}
