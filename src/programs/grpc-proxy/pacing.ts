// All clients share the proxy's connection to a member. These classes pace the starts and resets of
// calls, so that one client cannot fill that connection or make the member close it.

import { hostOf } from "../../base/address.ts";
import type { Connection } from "../../client/transport/connection.ts";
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
/** Fewer calls that were reset keep their slots until other calls wait, which saves a timer. */
const ABANDONED_MIN = 32;
/** Four times the age from which a member does not count a reset, to allow for uneven delays. */
export const YOUNG_MS = 100;
/** A member closes a connection that resets young calls at twice this rate. Clients share it. */
export const EARLY_RESETS = { perInterval: 500, intervalMs: 5000 } as const;
/** Together with the calls that hold a slot, this stays below the burst that a member allows. */
export const EARLY_RESETS_MAX = 1400;
/** A connection with fewer early resets in an interval is not the cause of its client's debt. */
const FEW_RESETS = EARLY_RESETS.perInterval / 10;

/**
 * The debt of a client up to which one of its connections may call, after that connection's own
 * early `resets` in this interval. Other programs may share the host or the user. So a connection
 * with few resets has a reserve, and one with none has a reserve that those cannot use up.
 */
function allowanceAfter(resets: number): number {
  if (resets >= FEW_RESETS) return EARLY_RESETS.perInterval;
  return EARLY_RESETS.perInterval * (resets > 0 ? 2 : 2.5);
}

/** A call to a member. */
export interface PacedCall {
  readonly caller: Party;
  /** Sends the request. */
  begin(): void;
  /** Resets the stream. */
  abandon(): void;
  /** False while the request may still be on its way to the member; see `Receipts`. */
  wasRead(): boolean;
}

/** A unary call of the proxy's own, with an empty message and no login. */
export function emptyCall(path: string) {
  const message = new Uint8Array(0);
  return { path, extraFields: [], message, isOpen: false, hasBackpressure: false };
}

/** The cheapest call that every member answers, also without a login or a leader. */
const RECEIPT = emptyCall("/grpc.health.v1.Health/Check");

/**
 * Finds out how far a member has read a connection, by a call behind the others. On a TLS port,
 * etcd reads requests more slowly than a client can make and cancel them.
 */
export class Receipts {
  readonly #clock: Clock;
  readonly #states = new WeakMap<Connection, { readUpToMs: number; isAsking: boolean }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** True if the member has read what was sent at `sentMs`. If not, it asks for a receipt. */
  hasRead(connection: Connection, sentMs: number): boolean {
    const state = this.#states.get(connection) ?? { readUpToMs: -Infinity, isAsking: false };
    this.#states.set(connection, state);
    if (sentMs <= state.readUpToMs) return true;
    if (state.isAsking) return false;
    const askedMs = this.#clock.monotonicMs();
    const onEnd = (): void => {
      state.readUpToMs = askedMs;
      state.isAsking = false;
    };
    const call = connection.start(RECEIPT, { onMessage() {}, wantsMore: () => true, onEnd });
    // A connection that takes no call cannot be filled any further.
    state.isAsking = call !== null;
    return call === null;
  }
}

function namesOf({ caller }: PacedCall): string[] {
  return [clientOf(caller), hostOf(caller.address), caller.address];
}

/**
 * Bounds the calls that have no response yet. While no slot is free, clients take turns.
 *
 * Invariant: a call without a response frees its slot only after the member has read it.
 */
export class CallSlots {
  readonly #clock: Clock;
  readonly #holdMs: number;
  /** When each call got its slot, in monotonic ms, oldest first. */
  readonly #holders = new Map<PacedCall, number>();
  /** The holders that were reset. */
  readonly #abandoned = new Set<PacedCall>();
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
    this.#abandoned.delete(call);
    if (this.#holders.delete(call)) this.#advanceSoon();
    else if (this.#waiting.size > 0) this.#waiting.delete(namesOf(call), call);
  }

  /** Like `release`, for a call that was reset. */
  releaseOnceRead(call: PacedCall): void {
    if (!this.#holders.has(call) || call.wasRead()) return this.release(call);
    this.#abandoned.add(call);
    if (!this.#isCheckDue) this.#checkLater();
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
    for (const [call, sinceMs] of this.#holders) {
      const isDue = sinceMs <= beforeMs || this.#abandoned.has(call);
      if (isDue && call.wasRead()) this.release(call);
    }
    this.#checkLater();
  }

  #checkLater(): void {
    this.#isCheckDue = this.#waiting.size > 0 || this.#abandoned.size >= ABANDONED_MIN;
    if (this.#isCheckDue) this.#clock.startTimer(SLOT_CHECK_MS, () => this.#check());
  }
}

/**
 * Resets cancelled calls that have no response. A member of Skein closes a connection that resets
 * many young calls, because that is how a flood looks.
 *
 * Invariant: the reset of a call that could still win a lock or an election never waits.
 * Invariant: no cancelled call stays open for longer than `YOUNG_MS`, so they cannot pile up.
 */
export class Resets {
  readonly #clock: Clock;
  /** The resets of young calls that time has not paid for yet, by client. */
  readonly #debts = new Map<string, number>();
  #debtTotal = 0;
  /** What each connection has added to a debt in this interval, by its address. */
  readonly #recent = new Map<string, number>();
  readonly #waiting = new Set<() => void>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** False if this client must not begin a call that it could cancel with `resetNow`. */
  allows(caller: Party): boolean {
    const debt = this.#debts.get(clientOf(caller)) ?? 0;
    const allowance = allowanceAfter(this.#recent.get(caller.address) ?? 0);
    return this.#debtTotal < EARLY_RESETS_MAX && debt * this.#debts.size < allowance;
  }

  /** After `allows` was false, calls `retry` when debts have shrunk. The result cancels that. */
  whenRepaid(retry: () => void): () => void {
    this.#waiting.add(retry);
    return () => this.#waiting.delete(retry);
  }

  /** Resets a call of this age, in ms. If it is young, that counts against its client. */
  resetNow(call: PacedCall, ageMs: number): void {
    call.abandon();
    if (ageMs >= YOUNG_MS) return;
    if (this.#debts.size === 0) this.#clock.startTimer(EARLY_RESETS.intervalMs, this.#repay);
    const client = clientOf(call.caller);
    this.#debts.set(client, (this.#debts.get(client) ?? 0) + 1);
    this.#debtTotal += 1;
    const { address } = call.caller;
    this.#recent.set(address, (this.#recent.get(address) ?? 0) + 1);
  }

  /** Resets a call once it is no longer young. It keeps its slot until then. */
  resetSoon(call: PacedCall, ageMs: number): void {
    if (ageMs >= YOUNG_MS) call.abandon();
    else this.#clock.startTimer(YOUNG_MS - ageMs, () => call.abandon());
  }

  readonly #repay = (): void => {
    this.#recent.clear();
    const share = EARLY_RESETS.perInterval / this.#debts.size;
    for (const [client, debt] of this.#debts) {
      this.#debtTotal -= Math.min(debt, share);
      if (debt > share) this.#debts.set(client, debt - share);
      else this.#debts.delete(client);
    }
    if (this.#debts.size > 0) this.#clock.startTimer(EARLY_RESETS.intervalMs, this.#repay);
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const retry of waiting) retry();
  };
}
