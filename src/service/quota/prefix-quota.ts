// `--quota-prefix-percent`: keeps one prefix from filling the database
// (docs/design/limits.md#prefix-quota).
import { inOneGo, type Sliced } from "../../base/sliced.ts";
import type { ByteSpan } from "../../base/span.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { Scheduler, StepOutcome } from "../../platform/sched/scheduler.ts";
import type { PutRequest, TxnRequest } from "../../proto/gen/etcdserverpb.ts";
import type { RequestField } from "../../proto/log-request.ts";
import type { Dispatcher } from "../../rpc/dispatcher.ts";
import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { WAITING_CALL_BYTES } from "../../rpc/waiting-calls.ts";
import type { Quota } from "../../state/apply/quota.ts";
import type { Stores } from "../../state/apply/stores.ts";
import type { Request } from "../../state/kv/gate.ts";
import type { Proposer } from "../propose/proposer.ts";
import type { Account } from "./account-table.ts";
import { PrefixAccounts } from "./prefix-accounts.ts";
import { type Demand, PrefixLimit, type PrefixLimitOptions } from "./prefix-limit.ts";
import { PrefixReport } from "./prefix-report.ts";

/**
 * The writes in flight at all members may take this part of the space that the limit spares. They
 * can pass the limit by that much, if one member's writes are slow and another uses up the room.
 */
const IN_FLIGHT_PART = 1 / 4;
/** A Map is faster with small integers. Ids are consecutive, so these bits tell those in flight. */
const ID_MASK = 2 ** 30 - 1;

/** The writes of one account. Its entry exists only while one of them is in flight or waits. */
interface Lane {
  inFlight: number;
  /** The oldest first. */
  readonly waiting: Set<WaitingWrite>;
}

interface WaitingWrite {
  readonly callId: CallId;
  readonly demand: Demand;
  readonly sinceMs: number;
  readonly resume: () => void;
}

export interface PrefixQuotaOptions extends Pick<
  PrefixLimitOptions,
  "percent" | "maxRequestBytes" | "backend"
> {
  readonly platform: Pick<ProcessPlatform, "clock" | "logger" | "metrics" | "memory">;
  readonly stores: Pick<Stores, "store" | "membership">;
  readonly quota: Pick<Quota, "configuredBytes" | "isSuspended" | "neededBytes">;
  readonly scheduler: Scheduler;
  readonly dispatcher: Dispatcher;
  readonly proposer: Proposer;
}

/**
 * Refuses, delays or proposes the writes of this member's clients.
 *
 * The accounts know only of applied writes, so the writes in flight could carry a prefix far beyond
 * its limit. Each member therefore keeps its writes in flight within a small part of the room that
 * the prefix has left, and further ones wait. Each account may always have one write in flight.
 *
 * Invariant: a write that is refused here was not proposed.
 */
export class PrefixQuota {
  readonly accounts: PrefixAccounts;
  readonly #options: PrefixQuotaOptions;
  readonly #limit: PrefixLimit;
  readonly #report: PrefixReport;
  /** By the name of the account. */
  readonly #lanes = new Map<string, Lane>();
  /** By the low bits of the request id. */
  readonly #inFlight = new Map<number, Demand>();
  #inFlightBytes = 0;
  #waitingBytes = 0;
  #memberCount = 1;
  readonly #resuming = { step: () => this.#resumeOne() };

  constructor(options: PrefixQuotaOptions) {
    const { platform, stores, scheduler, percent, maxRequestBytes, backend, quota } = options;
    const { store } = stores;
    this.#options = options;
    const accounts = (this.accounts = new PrefixAccounts(store, scheduler, () => this.#wake()));
    const quotaBytes = quota.configuredBytes;
    const limitOptions = { percent, quotaBytes, maxRequestBytes, backend, store, accounts };
    this.#limit = new PrefixLimit(limitOptions);
    this.#report = new PrefixReport({ platform, percent, quota, accounts, limit: this.#limit });
    quota.neededBytes = () => this.#limit.neededBytes;
    options.proposer.observeEnds((requestId) => this.#ended(requestId));
  }

  /** What a put asks for; null on a standby, where only the primary's quota counts. */
  demandOfPut(put: PutRequest): Demand | null {
    return this.#options.quota.isSuspended ? null : this.#limit.demandOfPut(put, this.#isNear);
  }

  /** Like `demandOfPut`, for a validated transaction of any length. */
  *demandOfTxn(txn: TxnRequest): Sliced<Demand | null> {
    if (this.#options.quota.isSuspended) return null;
    return yield* this.#limit.demandOfTxn(txn, this.#isNear);
  }

  /** Proposes a request whose caller may write its keys, or refuses it, or lets it wait. */
  propose(callId: CallId, field: RequestField, raw: ByteSpan, demand: Demand): void {
    const { proposer } = this.#options;
    if (!this.#isDue(demand)) return this.#delay(callId, raw, demand);
    if (demand.exceeded !== null) return this.#fail(callId, this.#report.refuse(demand.exceeded));
    proposer.propose(field, raw.bytes, raw, callId);
    const requestId = proposer.latestRequestOf(callId);
    if (requestId === null) return;
    this.#inFlight.set(requestId & ID_MASK, demand);
    this.#inFlightBytes += demand.bytes;
    if (demand.account !== null) this.#laneOf(demand.account.name).inFlight += 1;
  }

  /** The refusal of a request that a standby has forwarded, or null. It cannot be made to wait. */
  refusalOf(request: Request): WireError | null {
    let demand: Demand | null = null;
    if (request.case === "put") demand = this.demandOfPut(request.value);
    if (request.case === "txn") demand = inOneGo(this.demandOfTxn(request.value));
    const exceeded = this.accounts.isComplete ? demand?.exceeded : null;
    return exceeded ? this.#report.refuse(exceeded) : null;
  }

  /** Call once per Raft tick. The writes that have waited since before `timedOutMs` fail. */
  tick(timedOutMs: number): void {
    this.#memberCount = Math.max(1, this.#options.stores.membership.list().length);
    this.accounts.tick();
    this.#limit.tick();
    for (const { waiting } of this.#lanes.values()) {
      for (const { callId, sinceMs } of waiting) {
        if (sinceMs >= timedOutMs) break;
        this.#options.dispatcher.calls.abort(callId, WIRE_ERRORS.timeout);
      }
    }
    this.#wake();
  }

  /** False if a write to any account may be proposed at once. */
  get #isNear(): boolean {
    return !this.#hasRoomInFlight(null);
  }

  #hasRoomInFlight(account: Account | null): boolean {
    const { percent } = this.#options;
    const sparedBytes = (this.#limit.roomBytes(account) * (100 - percent)) / percent;
    return this.#inFlightBytes * this.#memberCount < sparedBytes * IN_FLIGHT_PART;
  }

  /** False if a write must wait before it is proposed or refused. */
  #isDue({ account, exceeded, needsGrace }: Demand): boolean {
    if (account === null) return true;
    if (exceeded !== null) return this.accounts.isCurrent;
    if (needsGrace && !this.accounts.isComplete) return false;
    if ((this.#lanes.get(account.name)?.inFlight ?? 0) === 0) return true;
    return this.#hasRoomInFlight(account);
  }

  #delay(callId: CallId, raw: ByteSpan, demand: Demand): void {
    const { dispatcher, platform } = this.#options;
    const call = dispatcher.calls.find(callId);
    if (call === null) return;
    const bytes = raw.end - raw.start + WAITING_CALL_BYTES;
    // The other half is left to the calls that wait for other reasons.
    if (this.#waitingBytes > platform.memory.capBytes("waitingCalls") / 2) {
      return this.#fail(callId, WIRE_ERRORS.tooManyRequests);
    }
    const { name } = demand.account!;
    dispatcher.repeat(call, raw, (resume) => {
      const write = { callId, demand, sinceMs: platform.clock.monotonicMs(), resume };
      this.#laneOf(name).waiting.add(write);
      this.#waitingBytes += bytes;
      return () => {
        this.#laneOf(name).waiting.delete(write);
        this.#waitingBytes -= bytes;
        this.#dropIfIdle(name);
      };
    });
  }

  #ended(requestId: number): void {
    const demand = this.#inFlight.get(requestId & ID_MASK);
    if (demand === undefined) return;
    this.#inFlight.delete(requestId & ID_MASK);
    this.#inFlightBytes -= demand.bytes;
    if (demand.account !== null) {
      this.#laneOf(demand.account.name).inFlight -= 1;
      this.#dropIfIdle(demand.account.name);
    }
    this.#wake();
  }

  #wake(): void {
    if (this.#waitingBytes > 0) this.#options.scheduler.add(this.#resuming, "request");
  }

  /** The handler gets the call again, and judges it by the present state. */
  #resumeOne(): StepOutcome {
    for (const { waiting } of this.#lanes.values()) {
      const [first] = waiting;
      if (first === undefined || !this.#isDue(first.demand)) continue;
      // `resume` does nothing while the replica is being replaced.
      waiting.delete(first);
      first.resume();
      return "again";
    }
    return "done";
  }

  #laneOf(name: string): Lane {
    if (!this.#lanes.has(name)) this.#lanes.set(name, { inFlight: 0, waiting: new Set() });
    return this.#lanes.get(name)!;
  }

  #dropIfIdle(name: string): void {
    const { inFlight, waiting } = this.#laneOf(name);
    if (inFlight === 0 && waiting.size === 0) this.#lanes.delete(name);
  }

  #fail(callId: CallId, { code, message }: WireError): void {
    this.#options.dispatcher.sink.finish(callId, code, message);
  }
}
