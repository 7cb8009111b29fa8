// What one request holds while the coordinator works on it.
import { clientOf } from "../../platform/sched/fair-share.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import { backoffMs } from "../../platform/sched/retry.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { Failure, type Flow, type Flows } from "./flows.ts";

/** A request that holds more than this part of its account does not wait for more. */
const WAITING_FRACTION_MAX = 1 / 64;
/** The generators, closures and timers of a request that waits. */
const FLOW_BYTES = 4096;

/** A request has failed, because the `bytes` that it needs while it waits were not free. */
export class MemoryShort extends Failure {
  readonly bytes: number;

  constructor(bytes: number) {
    super("tooManyRequests");
    this.bytes = bytes;
  }
}

/** It counts against the share of the call's client, and is free as soon as the call has ended. */
export class CallMemory {
  heldBytes = 0;
  /** The user or host of the call. */
  readonly client: string;
  /** The remote address of the call's connection. */
  readonly address: string;
  readonly onClose = new Set<() => void>();
  readonly #account: MemoryAccount;
  readonly #callId: CallId | null;
  #isClosed = false;

  /** `callId` is null for the reads of locks. Those are few, and must pass a full account. */
  constructor(account: MemoryAccount, callId: CallId | null, client = "", address = "") {
    this.client = client;
    this.address = address;
    this.#account = account;
    this.#callId = callId;
  }

  /** @throws Failure if the call has ended, so that its work ends too. */
  failIfClosed(): void {
    if (this.#isClosed) throw new Failure("stopped");
  }

  /** @throws Failure if the call has ended. */
  tryTake(bytes: number): boolean {
    this.failIfClosed();
    const isTaken =
      this.#callId === null || this.#account.tryTakeFor(this.#callId, bytes, this.heldBytes);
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
    if (this.#callId !== null) this.#account.takeFor(this.#callId, bytes);
    this.heldBytes += bytes;
  }

  /** Releases everything. It may be called twice. */
  [Symbol.dispose](): void {
    this.take(-this.heldBytes);
    this.#isClosed = true;
    for (const closed of this.onClose) closed();
    this.onClose.clear();
  }
}

/** Opens the memory of calls, and closes it when they are cancelled. */
export class CallMemories {
  readonly #host: KeySpaceHost;
  readonly #requests: MemoryAccount;
  readonly #answers: MemoryAccount;
  readonly #open = new Map<CallId, Set<CallMemory>>();

  constructor(host: KeySpaceHost) {
    this.#host = host;
    this.#requests = host.platform.memory.account("pendingReads");
    this.#answers = host.platform.memory.account("ranges");
  }

  /** Reserves memory for a waiting request: `bytes` and a fixed overhead. @throws MemoryShort */
  forRequest(callId: CallId, bytes = 0): CallMemory {
    const memory = this.#openIn(this.#requests, callId);
    if (memory.tryTake(FLOW_BYTES + bytes)) return memory;
    memory[Symbol.dispose]();
    throw new MemoryShort(FLOW_BYTES + bytes);
  }

  /** For the answers of the groups, and the response. @throws Failure if the call has ended. */
  forAnswers(callId: CallId): CallMemory {
    return this.#openIn(this.#answers, callId);
  }

  cancel(callId: CallId): void {
    for (const memory of this.#open.get(callId) ?? []) memory[Symbol.dispose]();
  }

  #openIn(account: MemoryAccount, callId: CallId): CallMemory {
    const call = this.#host.dispatcher.calls.find(callId);
    if (call === null) throw new Failure("stopped");
    const memory = new CallMemory(account, callId, clientOf(call.caller), call.caller.address);
    const open = this.#open.get(callId) ?? new Set();
    this.#open.set(callId, open.add(memory));
    memory.onClose.add(() => {
      open.delete(memory);
      if (open.size === 0) this.#open.delete(callId);
    });
    return memory;
  }
}
