import { performance } from "node:perf_hooks";
import type { Clock, TimerHandle } from "../clock.ts";
import {
  clearTimeout,
  monotonicMs,
  setImmediate,
  setTimeout,
  wallMs,
} from "../../base/node/real-time.ts";

/** Largest delay of a Node timer; longer ones would run after 1 ms. */
const DELAY_MS_MAX = 2 ** 31 - 1;

/** Node has no `sched_yield`. A minimal sleep has the same effect; the OS adds about 50 µs. */
const STEP_ASIDE_MS = 0.01;
const NEVER_NOTIFIED = new Int32Array(new SharedArrayBuffer(4));

/**
 * Node counts whole milliseconds, so a timer can fire up to 1 ms early and has to be set again.
 * From this delay on, an extra millisecond matters less than that second wake-up.
 */
const PADDED_FROM_MS = 50;

interface Pending {
  readonly dueMs: number;
  readonly callback: () => void;
  timeout: NodeJS.Timeout;
}

/**
 * The clocks of the machine, and Node's timers. A pending timer keeps the process alive; `close`
 * cancels all.
 */
export class NodeClock implements Clock {
  readonly #timers = new Map<TimerHandle, Pending>();
  readonly #observers: ((lateMs: number) => void)[] = [];
  #nextHandle = 1;

  monotonicMs(): number {
    return monotonicMs();
  }

  wallMs(): number {
    return wallMs();
  }

  startTimer(delayMs: number, callback: () => void): TimerHandle {
    const handle = this.#nextHandle++;
    const dueMs = monotonicMs() + delayMs;
    this.#timers.set(handle, { dueMs, callback, timeout: this.#arm(handle, delayMs) });
    return handle;
  }

  cancelTimer(handle: TimerHandle): void {
    const pending = this.#timers.get(handle);
    if (pending === undefined) return;
    clearTimeout(pending.timeout);
    this.#timers.delete(handle);
  }

  defer(callback: () => void): void {
    setImmediate(callback);
  }

  idleMs(): number {
    return performance.nodeTiming.idleTime;
  }

  stepAside(): void {
    Atomics.wait(NEVER_NOTIFIED, 0, 0, STEP_ASIDE_MS);
  }

  /**
   * Calls `observer` before each timer's callback, with the time by which the timer is late. A
   * member ticks all the time, so periodic checks need no wake-ups of their own.
   */
  observe(observer: (lateMs: number) => void): void {
    this.#observers.push(observer);
  }

  /** Cancels every timer; deferred callbacks still run. */
  close(): void {
    for (const pending of this.#timers.values()) clearTimeout(pending.timeout);
    this.#timers.clear();
  }

  #arm(handle: TimerHandle, delayMs: number): NodeJS.Timeout {
    const paddedMs = delayMs < PADDED_FROM_MS ? delayMs : delayMs + 1;
    const wholeMs = Math.min(Math.max(Math.ceil(paddedMs), 0), DELAY_MS_MAX);
    return setTimeout(() => this.#fire(handle), wholeMs);
  }

  #fire(handle: TimerHandle): void {
    const pending = this.#timers.get(handle);
    if (pending === undefined) return;
    const leftMs = pending.dueMs - monotonicMs();
    if (leftMs > 0) {
      pending.timeout = this.#arm(handle, leftMs);
      return;
    }
    this.#timers.delete(handle);
    for (const observer of this.#observers) observer(-leftMs);
    pending.callback();
  }
}
