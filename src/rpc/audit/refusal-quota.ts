import type { Clock, TimerHandle } from "../../platform/clock.ts";

/** An empty quota refills in a day. */
const REFILL_MS = 86_400_000;
/** Omitted records are counted in one line per user at this interval: 100 KB a day. */
const REPORT_MS = 60_000;

/**
 * Limits the size of the records of refused calls, so that they cannot rotate the history away.
 * Each user has a quota, and all callers without a login share one.
 */
export class RefusalQuota {
  readonly #clock: Clock;
  readonly #quotaBytes: number;
  readonly #onOmitted: (user: string | null, records: number) => void;
  /** When each quota is full again, in monotonic ms. */
  readonly #fullMs = new Map<string | null, number>();
  readonly #omitted = new Map<string | null, number>();
  #timer: TimerHandle = 0;

  constructor(
    clock: Clock,
    quotaBytes: number,
    onOmitted: (user: string | null, records: number) => void,
  ) {
    this.#clock = clock;
    this.#quotaBytes = quotaBytes;
    this.#onOmitted = onOmitted;
  }

  /** Charges a record. Returns false, and counts the record, if it must be omitted. */
  admits(user: string | null, bytes: number): boolean {
    const nowMs = this.#clock.monotonicMs();
    const costMs = (bytes / this.#quotaBytes) * REFILL_MS;
    const fullMs = Math.max(nowMs, this.#fullMs.get(user) ?? nowMs) + costMs;
    if (fullMs <= nowMs + REFILL_MS) {
      this.#fullMs.set(user, fullMs);
      return true;
    }
    if (this.#omitted.size === 0) this.#timer = this.#clock.startTimer(REPORT_MS, this.report);
    this.#omitted.set(user, (this.#omitted.get(user) ?? 0) + 1);
    return false;
  }

  /** Reports the records that were omitted since the last report. */
  readonly report = (): void => {
    this.#clock.cancelTimer(this.#timer);
    for (const [user, records] of this.#omitted) this.#onOmitted(user, records);
    this.#omitted.clear();
  };
}
