import { panic } from "../../base/assert.ts";
import { Queue } from "../../base/queue.ts";
import type { Clock, TimerHandle } from "../../platform/clock.ts";
import { Timers } from "./timers.ts";

/** Initial capacity, in timers. */
const HANDLES_MIN = 4096;

/** Step limit of one run, so that a livelock fails the test instead of hanging it. */
const STEPS_MAX = 50_000_000;

/**
 * A clock whose time only moves when it is told to. At each moment, timers and completions that are
 * due run first, in the order in which they were registered, then deferred callbacks. Only when
 * there are none left, time jumps to the next timer.
 */
export class VirtualClock implements Clock {
  readonly #timers = new Timers();
  /** Indexed by handle: 1 while the timer is pending. Uses much less memory than a `Set`. */
  #isPending = new Uint8Array(HANDLES_MIN);
  #pendingCount = 0;
  readonly #deferred = new Queue<() => void>();
  readonly #wallOriginMs: number;
  #wallJumpMs = 0;
  #nowMs = 0;
  #nextHandle = 1;

  /** `wallOriginMs`: the value of `wallMs` at the start; default 2026-01-01T00:00:00Z. */
  constructor(wallOriginMs = 1_767_225_600_000) {
    this.#wallOriginMs = wallOriginMs;
  }

  monotonicMs(): number {
    return this.#nowMs;
  }

  wallMs(): number {
    return this.#wallOriginMs + this.#wallJumpMs + this.#nowMs;
  }

  /** Moves the wall clock forward, or back, without moving monotonic time. */
  jumpWall(byMs: number): void {
    this.#wallJumpMs += byMs;
  }

  startTimer(delayMs: number, callback: () => void): TimerHandle {
    if (!(delayMs >= 0 && delayMs < Number.POSITIVE_INFINITY)) panic(`delay of ${delayMs} ms`);
    const handle = this.#nextHandle++;
    this.#timers.push(this.#nowMs + delayMs, handle, callback);
    if (handle >= this.#isPending.length) this.#grow();
    this.#isPending[handle] = 1;
    this.#pendingCount += 1;
    return handle;
  }

  cancelTimer(handle: TimerHandle): void {
    if (this.#isPending[handle] !== 1) return;
    this.#isPending[handle] = 0;
    this.#pendingCount -= 1;
  }

  defer(callback: () => void): void {
    this.#deferred.push(callback);
  }

  /** Number of timers and deferred callbacks that will still run. */
  get waiting(): number {
    return this.#pendingCount + this.#deferred.size;
  }

  /**
   * Runs the next callback that is due up to `limitMs` (inclusive, monotonic), and moves time there
   * if necessary; false when there is none.
   */
  step(limitMs = Number.POSITIVE_INFINITY): boolean {
    const timers = this.#timers;
    while (timers.size > 0 && this.#isPending[timers.firstNumber] !== 1) timers.pop();
    const atMs = timers.size === 0 ? Number.POSITIVE_INFINITY : timers.firstMs;
    if (atMs > this.#nowMs && this.#deferred.size > 0) {
      this.#deferred.shift()!();
      return true;
    }
    if (timers.size === 0 || atMs > limitMs) return false;
    this.cancelTimer(timers.firstNumber);
    if (atMs > this.#nowMs) this.#nowMs = atMs;
    timers.pop()();
    return true;
  }

  /** Moves time on to exactly `atMs` (monotonic). Call it after `step(atMs)` has returned false. */
  skipTo(atMs: number): void {
    this.#nowMs = Math.max(this.#nowMs, atMs);
  }

  /** Runs until nothing is left; returns the number of steps. */
  runUntilIdle(stepsMax = STEPS_MAX): number {
    let steps = 0;
    while (this.step()) if (++steps > stepsMax) panic(`no end after ${stepsMax} steps`);
    return steps;
  }

  /** Runs everything that is due within `durationMs`, and moves time on by that much. */
  runFor(durationMs: number): void {
    const untilMs = this.#nowMs + durationMs;
    let steps = 0;
    while (this.step(untilMs)) if (++steps > STEPS_MAX) panic(`no end after ${steps} steps`);
    this.#nowMs = untilMs;
  }

  /** Runs until `condition` holds. False when nothing is left to run, or `limitMs` have passed. */
  runUntil(condition: () => boolean, limitMs = Number.POSITIVE_INFINITY): boolean {
    const untilMs = this.#nowMs + limitMs;
    let steps = 0;
    while (!condition()) {
      if (!this.step(untilMs)) return false;
      if (++steps > STEPS_MAX) panic(`no end after ${steps} steps`);
    }
    return true;
  }

  #grow(): void {
    const more = new Uint8Array(this.#isPending.length * 2);
    more.set(this.#isPending);
    this.#isPending = more;
  }
}
