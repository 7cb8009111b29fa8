/** The handle of a pending timer; never 0. */
export type TimerHandle = number;

/**
 * The only source of time for a member, so that the simulator can control it. Callbacks never run
 * inside the call that registers them.
 */
export interface Clock {
  /** Milliseconds since an arbitrary origin, fractional, never going back. */
  monotonicMs(): number;
  /** Milliseconds since the Unix epoch; may jump. */
  wallMs(): number;
  /** Calls `callback` once, not before `delayMs` have passed. */
  startTimer(delayMs: number, callback: () => void): TimerHandle;
  /** Cancels a timer; handles of timers that have run, and unknown ones, are ignored. */
  cancelTimer(handle: TimerHandle): void;
  /** Calls `callback` once, after the socket and disk events that are already pending. */
  defer(callback: () => void): void;
  /**
   * Yields the CPU to other runnable threads and processes. Takes under 0.1 ms if there are none.
   * The simulated clock does not implement it.
   */
  stepAside?(): void;
  /**
   * For how long the event loop has waited for events since its start, in ms. The simulated clock
   * does not implement it.
   */
  idleMs?(): number;
}
