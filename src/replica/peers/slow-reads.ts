import { ROUND_MS, type RoundFigures } from "../../consensus/group/read-rounds.ts";
import { durationText } from "../../base/units.ts";
import { LogThrottle } from "../../platform/log-throttle.ts";
import type { LogFields, Logger } from "../../platform/logger.ts";

const RETRYING = "waiting for ReadIndex response took too long, retrying";
const TIMED_OUT = "timed out waiting for read index response (local node might have slow network)";
/** Each of the two lines appears at most once in this time. */
const PERIOD_MS = 5000;

/** Logs etcd's warnings about a read index that is late. Tools count these lines. */
export class SlowReadLog {
  readonly #logger: Logger;
  readonly #timeoutMs: number;
  readonly #throttle = new LogThrottle(PERIOD_MS);
  #slowRounds = 0;
  #expiredReads = 0;

  /** A read fails after `timeoutMs`. */
  constructor(logger: Logger, timeoutMs: number) {
    this.#logger = logger;
    this.#timeoutMs = timeoutMs;
  }

  /** Call once per tick, with the number of reads that have timed out so far. */
  tick(nowMs: number, { slowRounds, lastSlow, ledMs }: RoundFigures, expired: number): void {
    const warn = (message: string, fields: LogFields): void => {
      const omitted = this.#throttle.admit(nowMs, message);
      if (omitted !== null) this.#logger.log("warn", message, { ...fields, ...omitted });
    };
    if (slowRounds > this.#slowRounds) {
      warn(RETRYING, { "sent-request-id": lastSlow, "retry-timeout": durationText(ROUND_MS) });
    }
    // A read that has got its index has waited for the disk, and not for the network.
    if (expired > this.#expiredReads && ledMs < nowMs - this.#timeoutMs) {
      warn(TIMED_OUT, { timeout: durationText(this.#timeoutMs) });
    }
    this.#slowRounds = slowRounds;
    this.#expiredReads = expired;
  }
}
