import type { Clock, TimerHandle } from "../../platform/clock.ts";

/**
 * The clock of one simulated process. When the process ends its timers end with it. It may run fast
 * or slow. While the process is stalled no callback is called; afterwards those that are due run in
 * the order of a real event loop: timers, completions of disk and sockets, then deferred callbacks.
 */
export class ProcessClock implements Clock {
  readonly #world: Clock;
  #isDead = false;
  #isStalled = false;
  /** How fast this clock runs, compared with that of the world. */
  #rate = 1;
  #ownMs: number;
  #atWorldMs: number;
  /** Callbacks that became due while the process was stalled. */
  readonly #timers = new Map<TimerHandle, () => void>();
  readonly #completions: (() => void)[] = [];
  #deferred: (() => void)[] = [];

  constructor(world: Clock) {
    this.#world = world;
    this.#ownMs = world.monotonicMs();
    this.#atWorldMs = this.#ownMs;
  }

  /** From now on no callback is called. */
  die(): void {
    this.#isDead = true;
  }

  /**
   * Makes this clock run `rate` times as fast as the world's. Timers that were started before keep
   * their time.
   */
  setRate(rate: number): void {
    this.#ownMs = this.monotonicMs();
    this.#atWorldMs = this.#world.monotonicMs();
    this.#rate = rate;
  }

  /** Holds back all callbacks until `resume`. */
  stall(): void {
    this.#isStalled = true;
  }

  /**
   * Lets the callbacks run that were held back. Sockets must be resumed after this call, so that
   * their events come later.
   */
  resume(): void {
    this.#isStalled = false;
    for (const handle of this.#timers.keys()) this.#world.startTimer(0, () => this.#late(handle));
    for (const _ of this.#completions) this.#world.startTimer(0, () => this.#completeOldest());
    for (const callback of this.#deferred) this.defer(callback);
    this.#deferred = [];
  }

  /** Runs a disk completion in FIFO order, or queues it while the process is stalled. */
  complete(callback: () => void): void {
    if (this.#isDead) return;
    this.#completions.push(callback);
    this.#completeOldest();
  }

  monotonicMs(): number {
    return this.#ownMs + (this.#world.monotonicMs() - this.#atWorldMs) * this.#rate;
  }

  wallMs(): number {
    return this.#world.wallMs();
  }

  startTimer(delayMs: number, callback: () => void): TimerHandle {
    const handle = this.#world.startTimer(delayMs / this.#rate, () => {
      if (this.#isDead) return;
      if (this.#isStalled) this.#timers.set(handle, callback);
      else callback();
    });
    return handle;
  }

  cancelTimer(handle: TimerHandle): void {
    this.#world.cancelTimer(handle);
    this.#timers.delete(handle);
  }

  defer(callback: () => void): void {
    this.#world.defer(() => {
      if (this.#isDead) return;
      if (this.#isStalled) this.#deferred.push(callback);
      else callback();
    });
  }

  #completeOldest(): void {
    if (!this.#isDead && !this.#isStalled) this.#completions.shift()?.();
  }

  #late(handle: TimerHandle): void {
    const callback = this.#timers.get(handle);
    if (this.#isDead || this.#isStalled || callback === undefined) return;
    this.#timers.delete(handle);
    callback();
  }
}
