// The requests of one Watch call that wait for a rate limit. A refusal is no option: several
// clients take a refused watcher for a created one, or give all their watchers up.

import { Queue } from "../../base/queue.ts";
import type { Clock, TimerHandle } from "../../platform/clock.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { CallId } from "../../rpc/rpc.ts";

/** The pause between two attempts. The limits count in seconds. */
const RETRY_MS = 100;
/** The memory of a waiting request besides its bytes. */
const REQUEST_BYTES = 256;

/** Passes encoded requests to `handle` in their order. It returns false while the limit holds. */
export class DelayedRequests {
  readonly #clock: Clock;
  readonly #memory: MemoryAccount;
  readonly #callId: CallId;
  readonly #handle: (request: Uint8Array) => boolean;
  readonly #requests = new Queue<Uint8Array>();
  #timer: TimerHandle = 0;

  constructor(
    { clock, memory }: { readonly clock: Clock; readonly memory: MemoryAccount },
    callId: CallId,
    handle: (request: Uint8Array) => boolean,
  ) {
    this.#clock = clock;
    this.#memory = memory;
    this.#callId = callId;
    this.#handle = handle;
  }

  get isEmpty(): boolean {
    return this.#requests.size === 0;
  }

  /** Keeps `request`, which must not be borrowed. Returns false if there is no memory for it. */
  add(request: Uint8Array): boolean {
    if (!this.#memory.tryTakeFor(this.#callId, REQUEST_BYTES + request.length)) return false;
    if (this.isEmpty) this.#timer = this.#clock.startTimer(RETRY_MS, this.#retry);
    this.#requests.push(request);
    return true;
  }

  /** Drops all requests. `handle` may call it. */
  clear(): void {
    this.#clock.cancelTimer(this.#timer);
    while (!this.isEmpty) this.#dropFirst();
  }

  readonly #retry = (): void => {
    while (!this.isEmpty && this.#handle(this.#requests.peek()!)) this.#dropFirst();
    if (!this.isEmpty) this.#timer = this.#clock.startTimer(RETRY_MS, this.#retry);
  };

  #dropFirst(): void {
    const request = this.#requests.shift();
    if (request !== undefined)
      this.#memory.releaseFor(this.#callId, REQUEST_BYTES + request.length);
  }
}
