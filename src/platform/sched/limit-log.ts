import { LogThrottle } from "../log-throttle.ts";
import type { Platform } from "../platform.ts";
import { clientOf, type Party } from "./fair-share.ts";

/** A client that stays at a limit is logged again after this time. */
export const LIMIT_LOG_PERIOD_MS = 60_000;
/**
 * The most clients that are logged for one limit in one period. Each limit counts separately, so
 * that a flood at one limit does not hide the others.
 */
const CLIENTS_MAX = 4;
/** The most pairs of a client and a reason that are logged for one method in one period. */
const REFUSALS_MAX = 16;

/** Logs which client has reached a limit or was refused, at a bounded rate. A process has one. */
export class LimitLog {
  #platform: Pick<Platform, "clock" | "logger"> | null = null;
  readonly #throttle = new LogThrottle(LIMIT_LOG_PERIOD_MS, CLIENTS_MAX);
  readonly #refusalThrottle = new LogThrottle(LIMIT_LOG_PERIOD_MS, REFUSALS_MAX);

  /** Sets the logger and the clock. Nothing is logged before this call. */
  writeTo(platform: Pick<Platform, "clock" | "logger">): void {
    this.#platform = platform;
  }

  /** Like `reached`, for a connection whose user is not known. */
  readonly reachedAt = (limit: string, address: string): void =>
    this.reached(limit, { user: null, address });

  /** Call when a stream, or a request on it, is refused. `reason` must not quote the request. */
  refusedOnStream(reason: string, party: Party, method: string): void {
    this.#logCall("refused a request on a stream", reason, party, method);
  }

  /** Call when a reply ends in the middle of a message, so that its client gets no `reason`. */
  brokeOff(reason: string, party: Party, method: string): void {
    this.#logCall("broke off a reply in the middle of a message", reason, party, method);
  }

  #logCall(text: string, reason: string, party: Party, method: string): void {
    if (this.#platform === null) return;
    const nowMs = this.#platform.clock.monotonicMs();
    const omitted = this.#refusalThrottle.admit(nowMs, method, `${clientOf(party)} ${reason}`);
    if (omitted === null) return;
    this.#platform.logger.log("warn", text, {
      reason,
      remote: party.address,
      user: party.user ?? undefined,
      method,
      ...omitted,
    });
  }

  /** Call whenever a limit acts. The text of `limit` must not depend on the client's input. */
  reached(limit: string, party: Party, method?: string): void {
    if (this.#platform === null) return;
    const nowMs = this.#platform.clock.monotonicMs();
    const omitted = this.#throttle.admit(nowMs, limit, clientOf(party));
    if (omitted === null) return;
    this.#platform.logger.log("warn", "a client has reached a limit", {
      limit,
      remote: party.address,
      user: party.user ?? undefined,
      method,
      ...omitted,
    });
  }
}
