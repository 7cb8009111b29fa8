import { copyOf } from "../base/span.ts";
import type { Clock, TimerHandle } from "../platform/clock.ts";
import type { MemoryAccount } from "../platform/sched/memory-budget.ts";
import { redirectText } from "../wire/grpc/redirect.ts";
import type { CallTable } from "./call-table.ts";
import type { Call, Handler, Wait } from "./call.ts";
import type { WireError } from "./errors.ts";
import type { MethodPath } from "./methods.ts";
import { redirectStatus, repeatingClientOf } from "./redirect-status.ts";
import type { Refusal } from "./refusal.ts";
import { type CallId, Code } from "./rpc.ts";

/** Long enough to open a large database. After that, the client should try another member. */
export const SERVICE_WAIT_MS = 30_000;
/**
 * Without a service, a keep-alive stream waits for only this long if its client will open it again
 * elsewhere, because its leases run out meanwhile. So does a login, which etcd's Go client needs
 * before each new stream. That client's 100 attempts then still outlast `SERVICE_WAIT_MS`.
 */
export const RENEWAL_WAIT_MS = 500;
/**
 * Any other keep-alive stream that cannot be served during an install is refused after this time.
 * Most installs are shorter, and a lease of 10 s can then still be renewed at another member.
 */
export const RENEWAL_REFUSAL_MS = 3000;
const LOGIN: MethodPath = "etcdserverpb.Auth/Authenticate";
/** Estimated memory of a waiting call or event, without its message. */
export const WAITING_CALL_BYTES = 256;

const NO_SERVICE = "this member is starting or installing a Raft snapshot";
/** The reason why calls wait while no service is attached. */
export const STARTING: Refusal = {
  name: "STARTING",
  message: `${NO_SERVICE}; try another member`,
  refusesReads: true,
};
const NOT_READY: WireError = { code: Code.unavailable, message: `skein: ${STARTING.message}` };

/** Something that the client did while its call was waiting. Bytes are a stream message. */
export type CallEvent = Uint8Array | "halfClose" | "writable";

/** A call that waits for a service. */
export interface WaitingCall {
  /** Starts or resumes the call in the service that is attached by then. */
  readonly proceed: () => void;
  readonly events: CallEvent[];
  readonly timer: TimerHandle;
  reservedBytes: number;
  stopWait?: ReturnType<Wait>;
}

/** Handles calls that wait for a service or for admission, and records their events for replay. */
export class WaitingCalls implements Handler {
  /** True once a service was detached. Calls then wait for an install, and not for the start. */
  hasHadService = false;
  readonly #clock: Clock;
  readonly #calls: CallTable;
  readonly #memory: MemoryAccount;
  /** In order of arrival. */
  readonly #waiting = new Map<CallId, WaitingCall>();

  constructor(clock: Clock, calls: CallTable, memory: MemoryAccount) {
    this.#clock = clock;
    this.#calls = calls;
    this.#memory = memory;
  }

  /**
   * Makes `call` wait, or ends it if there is no memory for the `bytes` that `proceed` holds.
   * `hasService` is true if the call waits only for admission.
   */
  add(call: Call, bytes: number, proceed: () => void, hasService = false): void {
    const { id } = call;
    const redirect = hasService ? null : this.#redirectOf(call);
    const isLosingTime = call.method.effect === "renewal" && this.hasHadService && !hasService;
    const limitMs = isLosingTime ? RENEWAL_REFUSAL_MS : SERVICE_WAIT_MS;
    const timer =
      redirect === null
        ? this.#clock.startTimer(limitMs, () => this.#calls.abort(id, NOT_READY))
        : this.#clock.startTimer(RENEWAL_WAIT_MS, () => this.#calls.sendBack(id, redirect));
    call.handler = this;
    this.#waiting.set(id, { proceed, events: [], timer, reservedBytes: 0 });
    this.#calls.holdInput(id, true);
    this.#reserve(id, bytes);
  }

  /** The status that sends a renewal or a login elsewhere, or null. Both are safe to repeat. */
  #redirectOf({ id, method }: Call): WireError | null {
    if (method.effect !== "renewal" && method.path !== LOGIN) return null;
    const client = repeatingClientOf(this.#calls, id);
    return client && redirectStatus(client, method, redirectText(NO_SERVICE));
  }

  /** Starts the work that a call waits for, after `add`. */
  start(callId: CallId, wait: Wait, resume: () => void): void {
    this.#waiting.get(callId)!.stopWait = wait(resume);
  }

  /** The ids of the calls, oldest first. */
  ids(): CallId[] {
    return [...this.#waiting.keys()];
  }

  /** Removes and returns a call; undefined if it is not waiting. */
  take(callId: CallId): WaitingCall | undefined {
    const waiting = this.#waiting.get(callId);
    if (waiting === undefined) return undefined;
    this.cancel(callId);
    this.#calls.holdInput(callId, false);
    return waiting;
  }

  message(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    this.#reserve(callId, end - start)?.events.push(copyOf(bytes, start, end));
  }

  halfClose(callId: CallId): void {
    this.#reserve(callId, 0)?.events.push("halfClose");
  }

  writable(callId: CallId): void {
    // It goes first: replayed messages may fill the stream again, which would make it untrue.
    this.#reserve(callId, 0)?.events.unshift("writable");
  }

  cancel(callId: CallId): void {
    const waiting = this.#waiting.get(callId);
    if (waiting === undefined) return;
    this.#waiting.delete(callId);
    this.#clock.cancelTimer(waiting.timer);
    waiting.stopWait?.();
    this.#memory.releaseFor(callId, waiting.reservedBytes);
  }

  /** Returns null, and ends the call, when memory is short. */
  #reserve(callId: CallId, bytes: number): WaitingCall | null {
    if (!this.#memory.tryTakeFor(callId, WAITING_CALL_BYTES + bytes)) {
      this.#calls.abort(callId, NOT_READY);
      return null;
    }
    const waiting = this.#waiting.get(callId)!;
    waiting.reservedBytes += WAITING_CALL_BYTES + bytes;
    return waiting;
  }
}
