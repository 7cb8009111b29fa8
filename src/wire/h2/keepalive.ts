import { IDLE_PING_INTERVAL_MS, PING_STRIKES_MAX } from "./limits.ts";
import type { KeepaliveRule, PingRule } from "./types.ts";

/**
 * grpc-go's rule for pings of a client (`handlePing` of its `http2_server`): a ping too soon after
 * the last one is a strike. When headers or data were sent in between, all strikes are forgotten.
 */
export class PingEnforcer {
  readonly #rule: PingRule;
  #strikes = 0;
  #lastPingMs = Number.NEGATIVE_INFINITY;
  /** To be set when HEADERS or DATA are sent. */
  trafficSent = false;

  constructor(rule: PingRule) {
    this.#rule = rule;
  }

  /**
   * Call when a ping arrives. If it returns false, end the connection with `ENHANCE_YOUR_CALM` and
   * `too_many_pings`.
   */
  allows(nowMs: number, liveStreams: number): boolean {
    const sinceMs = nowMs - this.#lastPingMs;
    this.#lastPingMs = nowMs;
    if (this.trafficSent) {
      this.trafficSent = false;
      this.#strikes = 0;
      return true;
    }
    const idle = liveStreams === 0 && !this.#rule.permitWithoutStream;
    if (sinceMs < (idle ? IDLE_PING_INTERVAL_MS : this.#rule.minIntervalMs)) this.#strikes++;
    return this.#strikes <= PING_STRIKES_MAX;
  }
}

/** The result of `KeepaliveClock.step`: do nothing, send a ping, or close the connection. */
export const KeepaliveStep = { nothing: 0, ping: 1, dead: 2 } as const;

/** Decides when to ping a silent peer, and when to consider it dead. */
export class KeepaliveClock {
  readonly #rule: KeepaliveRule;
  #heardMs: number;
  #pingedMs = -1;

  constructor(rule: KeepaliveRule, nowMs: number) {
    this.#rule = rule;
    this.#heardMs = nowMs;
  }

  /** To be called when anything arrives from the peer. */
  heard(nowMs: number): void {
    this.#heardMs = nowMs;
    this.#pingedMs = -1;
  }

  step(nowMs: number, liveStreams: number): number {
    if (this.#pingedMs >= 0) {
      const dead = nowMs - this.#pingedMs >= this.#rule.timeoutMs;
      return dead ? KeepaliveStep.dead : KeepaliveStep.nothing;
    }
    if (liveStreams === 0 && !this.#rule.withoutStream) return KeepaliveStep.nothing;
    if (nowMs - this.#heardMs < this.#rule.afterMs) return KeepaliveStep.nothing;
    this.#pingedMs = nowMs;
    return KeepaliveStep.ping;
  }
}
