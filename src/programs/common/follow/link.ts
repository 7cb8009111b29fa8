import type { ClientPlatform } from "../../../client/index.ts";

/** The time limit of a call for which no client waits. It outlasts an election. */
export const BACKGROUND_CALL_MS = 5000;

/** The timers that both a client's platform and a process's clock have. */
export type LinkTimers = Pick<ClientPlatform, "startTimer" | "cancelTimer" | "defer">;

/** The options of one call to the cluster. */
export interface CallLimits {
  readonly signal: AbortSignal;
  readonly timeoutMs: number;
}

/**
 * The access to one unbroken history of the cluster. All its calls and waits end together.
 *
 * Invariant: while the link is suspended, no call that has its `limits` is sent.
 */
export class FollowLink {
  /** Set by a follower that can prove the history. Without it, a lost contact ends the link. */
  canResume = false;
  /** Set once the program has had a current copy, so that the next attempt need not wait long. */
  hasWorked = false;
  /** How often all connections were lost. A proof counts only if this did not change meanwhile. */
  suspensions = 0;
  /** Set by `FollowLoop`. @throws HistoryError if a member may have been forced; EtcdError. */
  compareMembers: (limits: CallLimits) => Promise<void> = async () => {};
  readonly #timers: LinkTimers;
  readonly #end = new AbortController();
  #contact = new AbortController();
  readonly #waiters = new Set<() => void>();

  constructor(timers: LinkTimers) {
    this.#timers = timers;
  }

  /** Is aborted with the first reason that `end` has got. */
  get signal(): AbortSignal {
    return this.#end.signal;
  }

  /** True from the loss of all connections until the history is proven to be the same. */
  get isSuspended(): boolean {
    return this.#contact.signal.aborted;
  }

  readonly end = (reason: unknown): void => {
    // Until a stack trace is text, it refers to the objects of its frames. The reason outlives the
    // link, and would keep the old copy in memory while the next one is loaded.
    if (reason instanceof Error) reason.stack = String(reason.stack);
    this.#end.abort(reason);
    this.#contact.abort(reason);
    this.wake();
  };

  /** Cancels the calls in flight. New ones fail with `Canceled` until `resume`. */
  suspend(): void {
    this.suspensions++;
    this.#contact.abort();
    this.wake();
  }

  resume(): void {
    if (!this.signal.aborted) this.#contact = new AbortController();
    this.wake();
  }

  /** The options of a call. */
  limits(timeoutMs = BACKGROUND_CALL_MS): CallLimits {
    return { signal: this.#contact.signal, timeoutMs };
  }

  /** Makes all calls of `until` test their conditions. */
  readonly wake = (): void => {
    for (const waiter of this.#waiters) waiter();
  };

  /** Waits until `condition` holds. Returns false at the time limit. @throws the reason of `end` */
  async until(condition: () => boolean, limitMs = Infinity): Promise<boolean> {
    if (!this.signal.aborted && !condition()) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const waiter = (): void => (this.signal.aborted || condition() ? resolve() : undefined);
      const timer = limitMs === Infinity ? 0 : this.#timers.startTimer(limitMs, resolve);
      this.#waiters.add(waiter);
      await promise;
      this.#waiters.delete(waiter);
      if (limitMs !== Infinity) this.#timers.cancelTimer(timer);
    }
    this.signal.throwIfAborted();
    return condition();
  }

  /** @throws the reason of `end` */
  async sleep(delayMs: number): Promise<void> {
    await this.until(() => false, delayMs);
  }

  /** Lets the event loop handle its pending input. @throws the reason of `end` */
  async nextIteration(): Promise<void> {
    await new Promise<void>((resolve) => this.#timers.defer(resolve));
    this.signal.throwIfAborted();
  }
}
