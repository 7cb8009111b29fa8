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
  /** Calls `callback` once, after the events of sockets and disk that are already due. */
  defer(callback: () => void): void;
  /**
   * Lets the threads and processes that wait for this core run first. Takes less than a tenth of a
   * millisecond where there are none. Virtual time has no cores, and goes without.
   */
  stepAside?(): void;
}
