import type { Clock } from "../platform/clock.ts";
import { FairShare, type Holding } from "../platform/sched/fair-share.ts";
import type { LimitLog } from "../platform/sched/limit-log.ts";
import type { Balance, Reclaimer } from "../platform/sched/memory-budget.ts";
import type { CallTable } from "./call-table.ts";
import type { CallId } from "./rpc.ts";

/** Shares each memory account, and the whole budget, among the clients of a call table. */
export class CallShares implements Reclaimer {
  readonly #clock: Clock;
  readonly #calls: CallTable;
  readonly #limitLog: LimitLog;
  readonly #shares = new Map<Balance, { share: FairShare; evicted: Set<CallId> }>();

  constructor(clock: Clock, calls: CallTable, limitLog: LimitLog) {
    this.#limitLog = limitLog;
    this.#clock = clock;
    this.#calls = calls;
  }

  reclaim(balance: Balance, callId: CallId, bytes: number, excessBytes: number): boolean {
    const call = this.#calls.find(callId);
    if (call === null) return false;
    const { share, evicted } = this.#shares.get(balance) ?? this.#open(balance);
    // A stream frees its watchers in time slices. No other call should lose meanwhile.
    let leavingBytes = 0;
    for (const id of evicted) {
      leavingBytes += balance.byCall.get(id) ?? 0;
      if (!balance.byCall.has(id)) evicted.delete(id);
    }
    leavingBytes = Math.min(leavingBytes, balance.capBytes / 4);
    if (share.reclaim(call.caller, bytes, excessBytes - leavingBytes)) return true;
    this.#limitLog.reached(balance.name, call.caller, call.method.path);
    return false;
  }

  #open(balance: Balance): { share: FairShare; evicted: Set<CallId> } {
    const evicted = new Set<CallId>();
    const holdings = (): Iterable<Holding> => this.#holdings(balance, evicted);
    const state = { share: new FairShare(this.#clock, holdings), evicted };
    this.#shares.set(balance, state);
    return state;
  }

  *#holdings({ byCall }: Balance, evicted: Set<CallId>): Iterable<Holding> {
    for (const [callId, amount] of byCall) {
      const call = this.#calls.find(callId);
      if (call === null || call.frontEnd!.isInProcess === true) continue;
      const evict = (): void => {
        evicted.add(callId);
        this.#calls.evict(callId);
      };
      yield { user: call.caller.user, address: call.caller.address, amount, evict };
    }
  }
}
