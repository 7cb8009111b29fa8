// What one request holds while the coordinator works on it.
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import { backoffMs } from "../../platform/sched/retry.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { Failure, type Flow, type Flows } from "./flows.ts";

/** A request that holds more than this part of its account does not wait for more. */
const WAITING_FRACTION_MAX = 1 / 64;

/** It counts against the share of the call's client, and is free as soon as the call has ended. */
export class CallMemory {
  heldBytes = 0;
  readonly #account: MemoryAccount;
  readonly #callId: CallId | null;
  #isClosed = false;

  /** `callId` is null for the member's own reads. */
  constructor(account: MemoryAccount, callId: CallId | null) {
    this.#account = account;
    this.#callId = callId;
  }

  /** @throws Failure if the call has ended, so that its work ends too. */
  tryTake(bytes: number): boolean {
    if (this.#isClosed) throw new Failure("stopped");
    const isTaken =
      this.#callId === null
        ? this.#account.tryTake(bytes, this.heldBytes)
        : this.#account.tryTakeFor(this.#callId, bytes, this.heldBytes);
    if (isTaken) this.heldBytes += bytes;
    return isTaken;
  }

  /** Waits for the memory, so that a client is slowed before it is refused. @throws Failure */
  *reserve(bytes: number, flows: Flows, untilMs: number): Flow<void> {
    for (let tries = 0; !this.tryTake(bytes); tries += 1) {
      // Large requests that wait for each other's memory would all time out.
      const isLarge = this.heldBytes > this.#account.capBytes * WAITING_FRACTION_MAX;
      if (isLarge || flows.nowMs >= untilMs) throw new Failure("tooManyRequests");
      yield* flows.sleep(backoffMs("memory", tries));
    }
  }

  /** Counts memory that cannot be refused. Negative `bytes` release it. */
  take(bytes: number): void {
    if (this.#isClosed) return;
    if (this.#callId === null) this.#account.take(bytes);
    else this.#account.takeFor(this.#callId, bytes);
    this.heldBytes += bytes;
  }

  /** Releases everything. It may be called twice. */
  [Symbol.dispose](): void {
    this.take(-this.heldBytes);
    this.#isClosed = true;
  }
}
