/** Lets one loop sleep until a time, or until it has work. No call of `wake` is missed. */
export class Wakeup {
  #isSet = false;
  #resolve: (() => void) | null = null;

  /** Ends the current `wait`, or else the next one. */
  readonly wake = (): void => {
    this.#isSet = true;
    this.#resolve?.();
  };

  /** Resolves after `delayMs` (below 2^31), after `wake`, or when `signal` is aborted. */
  async wait(delayMs: number, signal?: AbortSignal): Promise<void> {
    if (!this.#isSet && signal?.aborted !== true) {
      const timer = setTimeout(this.wake, Math.max(0, delayMs));
      signal?.addEventListener("abort", this.wake);
      await new Promise<void>((resolve) => (this.#resolve = resolve));
      clearTimeout(timer);
      signal?.removeEventListener("abort", this.wake);
    }
    this.#isSet = false;
  }
}
