import type { Platform } from "../platform.ts";
import { clientOf, type Party } from "./fair-share.ts";

/** A client that stays at a limit is logged again after this time. */
export const LIMIT_LOG_PERIOD_MS = 60_000;
/**
 * The most clients that are logged for one limit in one period. Each limit counts separately, so
 * that a flood at one limit does not hide the others.
 */
const CLIENTS_MAX = 4;
/** The most different limits that are logged in one period. No overload reaches so many. */
const LIMITS_MAX = 32;

/** Logs which client has reached which limit, at a bounded rate. A process has one. */
export class LimitLog {
  #platform: Pick<Platform, "clock" | "logger"> | null = null;
  /** The clients that were logged in this period, by limit. */
  readonly #logged = new Map<string, Set<string>>();
  #periodEndMs = -Infinity;
  #omitted = 0;

  /** Sets the logger and the clock. Nothing is logged before this call. */
  writeTo(platform: Pick<Platform, "clock" | "logger">): void {
    this.#platform = platform;
  }

  /** Like `reached`, for a connection whose user is not known. */
  readonly reachedAt = (limit: string, address: string): void =>
    this.reached(limit, { user: null, address });

  /** Call whenever a limit acts. The text of `limit` must not depend on the client's input. */
  reached(limit: string, party: Party, method?: string): void {
    if (this.#platform === null) return;
    const nowMs = this.#platform.clock.monotonicMs();
    if (nowMs >= this.#periodEndMs) {
      this.#periodEndMs = nowMs + LIMIT_LOG_PERIOD_MS;
      this.#logged.clear();
    }
    const clients = this.#logged.get(limit) ?? new Set();
    const isFull =
      clients.size === 0 ? this.#logged.size >= LIMITS_MAX : clients.size >= CLIENTS_MAX;
    if (isFull || clients.has(clientOf(party))) {
      this.#omitted += 1;
      return;
    }
    this.#logged.set(limit, clients.add(clientOf(party)));
    this.#platform.logger.log("warn", "a client has reached a limit", {
      limit,
      remote: party.address,
      user: party.user ?? undefined,
      method,
      "omitted-lines": this.#omitted,
    });
    this.#omitted = 0;
  }
}
