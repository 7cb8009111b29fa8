import { durationText } from "../../base/units.ts";
import { LogThrottle } from "../../platform/log-throttle.ts";
import type { Logger } from "../../platform/logger.ts";

/** etcd's warning. Tools count it. */
const LATE =
  "leader failed to send out heartbeat on time; took too long, " +
  "leader is overloaded likely from slow disk";
/** The warning names a follower at most once in this time. */
const PERIOD_MS = 5000;

/** Counts and logs heartbeats that leave over two intervals after the last ones, as etcd does. */
export class LateHeartbeats {
  count = 0;
  readonly #intervalMs: number;
  readonly #logger: Logger;
  readonly #throttle = new LogThrottle(PERIOD_MS);
  #lateAfterMs = Number.POSITIVE_INFINITY;

  constructor(intervalMs: number, logger: Logger) {
    this.#intervalMs = intervalMs;
    this.#logger = logger;
  }

  /** Each of `followers` gets a heartbeat now (monotonic ms). */
  sent(nowMs: number, followers: readonly { readonly id: bigint }[]): void {
    const lateMs = nowMs - this.#lateAfterMs;
    this.#lateAfterMs = nowMs + 2 * this.#intervalMs;
    if (lateMs <= 0) return;
    this.count += followers.length;
    for (const to of followers.map(({ id }) => id.toString(16))) {
      const omitted = this.#throttle.admit(nowMs, LATE, to);
      if (omitted === null) continue;
      this.#logger.log("warn", LATE, {
        to,
        "heartbeat-interval": durationText(this.#intervalMs),
        "expected-duration": durationText(2 * this.#intervalMs),
        "exceeded-duration": durationText(lateMs),
        ...omitted,
      });
    }
  }

  /** No heartbeat is due until this member leads again. */
  ceasedToLead(): void {
    this.#lateAfterMs = Number.POSITIVE_INFINITY;
  }
}
