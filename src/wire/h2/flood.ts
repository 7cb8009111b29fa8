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

  /** To be called for a frame with content, in either direction. */
  traffic(): void {
    this.#control.earn(limits.CONTROL_FRAMES_EARNED);
  }

  /** To be called when a stream has ended normally. */
  streamDone(): void {
    this.#resets.earn(1);
  }
}
