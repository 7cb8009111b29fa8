import type { ClientView } from "../../../client/view.ts";
import type { Clock } from "../../../platform/clock.ts";

/** The time limit of a call for which no client waits. It outlasts an election. */
export const BACKGROUND_CALL_MS = 5000;

/** The access of one instance to the cluster. All its calls and waits end together. */
export class StoreLink {
  /** The keys below the prefix. */
  readonly store: ClientView;
  readonly clock: Clock;
  readonly #end = new AbortController();
  readonly #waiters = new Set<() => void>();

  constructor(store: ClientView, clock: Clock) {
    this.store = store;
    this.clock = clock;
  }

  /** Is aborted with the first reason that `end` has got. */
  get signal(): AbortSignal {
    return this.#end.signal;
  }

  readonly end = (reason: unknown): void => {
    // Until a stack trace is text, it refers to the objects of its frames. The reason outlives the
    // instance, and would keep the old tree in memory while the next one is loaded.
    if (reason instanceof Error) reason.stack = String(reason.stack);
    this.#end.abort(reason);
    this.wake();
  };

  /** The options of a call. */
  limits(timeoutMs = BACKGROUND_CALL_MS): { signal: AbortSignal; timeoutMs: number } {
    return { signal: this.signal, timeoutMs };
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
      const timer = limitMs === Infinity ? 0 : this.clock.startTimer(limitMs, resolve);
      this.#waiters.add(waiter);
      await promise;
      this.#waiters.delete(waiter);
      this.clock.cancelTimer(timer);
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
    await new Promise<void>((resolve) => this.clock.defer(resolve));
    this.signal.throwIfAborted();
  }
}
