import { wallMsOf } from "../../base/text.ts";
import type { Clock, TimerHandle } from "../../platform/clock.ts";
import { LogThrottle } from "../../platform/log-throttle.ts";
import type { LogFields, Logger } from "../../platform/logger.ts";
import type { Histogram } from "../../platform/metrics.ts";
import type { Network } from "../../platform/network.ts";
import { type PeerResponse, sendRequest } from "./http-client.ts";
import { IdleConnections } from "./idle-connections.ts";
import type { PeerUrls } from "./peer-urls.ts";

/** Pause between two probes (etcd's). */
const PAUSE_MS = 4000;
/**
 * The next probe reuses the connection within this time, as in etcd, because a TLS handshake costs
 * as much as a second of an idle member. etcd closes a connection after 5 s.
 */
const REUSE_MS = 4500;
/** The timeout is that of the pipeline. A valid response has about 60 bytes. */
const PROBE = { path: "/raft/probing", timeoutMs: 5000, responseBytesMax: 1024 };
/** Clocks may differ by this much without a warning (etcd's). */
const DIFFERENCE_MS_MAX = 1000;
/** A warning is not repeated sooner, so that an unstable peer does not fill the log. */
const REPEAT_MS = 30_000;
/** Weight of a new sample in the smoothed round-trip time (RFC 6298), which etcd reports too. */
const SAMPLE_WEIGHT = 1 / 8;

export interface ProberOptions {
  readonly clock: Clock;
  readonly network: Network;
  readonly logger: Logger;
  readonly id: bigint;
  readonly urls: PeerUrls;
  readonly roundTrips: Histogram;
}

/**
 * Periodically requests a peer's time, to measure round trips and clock drift. The results go to
 * the log and the metrics only.
 */
export class Prober {
  /** The probes keep a connection of this pool open. Other short requests may use it too. */
  readonly pool: IdleConnections;
  readonly #options: ProberOptions;
  readonly #logThrottle = new LogThrottle(REPEAT_MS);
  /** The logged reason why the peer is still unhealthy, or empty. */
  #reported = "";
  #smoothedMs: number | null = null;
  #endedMs = 0;
  #timer: TimerHandle;
  #cancel = (): void => {};

  constructor(options: ProberOptions) {
    this.#options = options;
    this.pool = new IdleConnections(options.clock, REUSE_MS);
    this.#timer = options.clock.startTimer(PAUSE_MS, this.#probe);
  }

  /** Stops probing, and cancels the probe in flight. */
  stop(): void {
    this.#options.clock.cancelTimer(this.#timer);
    this.#cancel();
    this.pool.clear();
  }

  readonly #probe = (): void => {
    const { clock, urls } = this.#options;
    const url = urls.current;
    // After a stall of this process, the probe runs before the timer of the pool.
    if (clock.monotonicMs() - this.#endedMs > REUSE_MS) this.pool.clear();
    let sentMs = 0;
    const onSent = (): void => {
      sentMs = clock.monotonicMs();
    };
    let failure = "";
    const onFailure = (cause: string): void => void (failure = cause);
    this.#cancel = sendRequest(
      this.#options,
      { ...PROBE, method: "GET", url, pool: this.pool, onSent, onFailure },
      (answer) => {
        this.#endedMs = clock.monotonicMs();
        this.#timer = clock.startTimer(PAUSE_MS, this.#probe);
        const time = answer === null ? failure : timeOf(answer);
        if (typeof time !== "string") this.#answered(time, clock.monotonicMs() - sentMs);
        else if (
          time !== this.#reported &&
          this.#warn("peer is unhealthy", { url, reason: time })
        ) {
          this.#reported = time;
        }
      },
    );
  };

  #answered(peerMs: number, roundTripMs: number): void {
    const { clock, roundTrips } = this.#options;
    this.#reported = "";
    this.#smoothedMs ??= roundTripMs;
    this.#smoothedMs += SAMPLE_WEIGHT * (roundTripMs - this.#smoothedMs);
    roundTrips.observe(this.#smoothedMs / 1000);
    // The peer may have read its clock at any moment of the round trip.
    const doubtMs = roundTripMs / 2;
    const aheadMs = peerMs - (clock.wallMs() - doubtMs);
    if (Math.abs(aheadMs) - doubtMs <= DIFFERENCE_MS_MAX) return;
    this.#warn("clock of peer differs", { "ahead-ms": Math.round(aheadMs) });
  }

  /** Returns false if it is too early to repeat the warning. */
  #warn(text: string, fields: LogFields): boolean {
    const { clock, logger, id } = this.#options;
    if (!this.#logThrottle.isDue(clock.monotonicMs(), text)) return false;
    logger.log("warn", text, { "peer-id": id.toString(16), ...fields });
    return true;
  }
}

/** The time of a healthy peer in Unix ms, or a description of the problem. */
function timeOf(answer: PeerResponse): number | string {
  if (answer.status !== 200) return `answered ${answer.status}`;
  try {
    const said = JSON.parse(new TextDecoder().decode(answer.body)) as Record<
      string,
      unknown
    > | null;
    if (said?.["OK"] !== true) return "answered without an OK";
    const now = said["Now"];
    return (typeof now === "string" ? wallMsOf(now) : null) ?? "answered without a time";
  } catch {
    return "answered with no JSON";
  }
}
