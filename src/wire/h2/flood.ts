import * as limits from "./limits.ts";

/** A budget of tokens that refills with time. It reads the clock only when it runs out. */
class TokenBucket {
  tokens: number;
  readonly #burst: number;
  readonly #perMs: number;
  #sinceMs: number;

  constructor(burst: number, perSecond: number, nowMs: number) {
    this.tokens = burst;
    this.#burst = burst;
    this.#perMs = perSecond / 1000;
    this.#sinceMs = nowMs;
  }

  /** Takes `cost` tokens; false when there are not enough, even with those that time has added. */
  spend(cost: number, nowMs: () => number): boolean {
    if (this.tokens < cost) {
      const now = nowMs();
      const earned = Math.max(0, now - this.#sinceMs) * this.#perMs;
      this.tokens = Math.min(this.#burst, this.tokens + earned);
      this.#sinceMs = now;
      if (this.tokens < cost) return false;
    }
    this.tokens -= cost;
    return true;
  }

  earn(tokens: number): void {
    if (this.tokens < this.#burst) this.tokens += tokens;
  }
}

/**
 * Distinguishes floods from normal use with token buckets. Frames without content and stream resets
 * take tokens. Time and real traffic refill the buckets.
 */
export class FloodGuard {
  readonly trustsPeer: boolean;
  readonly #control: TokenBucket;
  readonly #resets: TokenBucket;
  readonly #nowMs: () => number;
  /**
   * The number of stream resets that do not count as a flood, because they may have piled up while
   * the connection was silent. See `BACKLOG_SILENCE_MS`.
   */
  #backlogResets = 0;
  /** The number of closed streams for which a reset by the peer may still arrive. */
  #crossingResets = 0;

  constructor(nowMs: () => number, trustsPeer = false) {
    this.trustsPeer = trustsPeer;
    const now = nowMs();
    this.#control = new TokenBucket(
      limits.CONTROL_FRAMES_BURST,
      limits.CONTROL_FRAMES_PER_SECOND,
      now,
    );
    this.#resets = new TokenBucket(limits.RESETS_BURST, limits.RESETS_PER_SECOND, now);
    this.#nowMs = nowMs;
  }

  /** To be called for a frame without content. False: there were too many. */
  control(cost: number): boolean {
    return this.trustsPeer || this.#control.spend(cost, this.#nowMs);
  }

  /** To be called when the peer causes a stream to be reset. False: there were too many. */
  reset(): boolean {
    return this.trustsPeer || this.#resets.spend(1, this.#nowMs);
  }

  /**
   * Allows extra stream resets after a long silence. Call it for each input, with the time since
   * the previous input.
   */
  received(silentMs: number): void {
    if (silentMs < limits.BACKLOG_SILENCE_MS) return;
    const earned = Math.floor(silentMs * limits.RESETS_PER_SILENT_MS);
    this.#backlogResets = Math.min(this.#backlogResets + earned, limits.STREAMS_HARD_MAX);
  }

  /**
   * Call when the peer resets a stream soon after opening it. Returns true if the reset does not
   * count as part of a flood, because it may have been delayed by an outage. That uses up one of
   * the resets that `received` has allowed.
   */
  excusesEarlyReset(): boolean {
    if (this.#backlogResets === 0) return false;
    this.#backlogResets -= 1;
    return true;
  }

  /**
   * Call when the peer resets a closed stream. Returns true if the reset does not count as part of
   * a flood, because the peer may have sent it before it saw the stream end. That uses up one of
   * the resets that `expectLateReset` has allowed.
   */
  excusesLateReset(): boolean {
    if (this.#crossingResets === 0) return false;
    this.#crossingResets -= 1;
    return true;
  }

  /**
   * Allows one more reset of a closed stream, because that reset may already be on its way. Call it
   * when a stream closes, unless the peer has reset it.
   */
  expectLateReset(): void {
    if (this.#crossingResets < limits.STREAMS_HARD_MAX) this.#crossingResets += 1;
  }

  /** To be called for a frame with content, in either direction. */
  traffic(): void {
    this.#control.earn(limits.CONTROL_FRAMES_EARNED);
  }

  /** To be called when a stream has ended normally. */
  streamDone(): void {
    this.#resets.earn(1);
  }
}
