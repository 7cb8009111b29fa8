import type { MemberConfig } from "../config.ts";

/**
 * A process pause or a disk wait of at least this length counts as slow. The value exceeds the 100
 * ms for which a CPU limit throttles a container. A leader that is slow only because of its load
 * should stay, since the next leader would get the same load.
 */
const SLOW_MS = 150;
/**
 * The length of one measuring window. A window ends at the first tick after this time, so even a
 * very long pause counts in only one window.
 */
const WINDOW_MS = 800;
/**
 * The number of measuring windows that a member remembers. The member is slow if most of them have
 * a long delay, which takes about 3 s.
 */
const WINDOWS = 5;
/** With a longer election timeout than this, `SLOW_MS` and `WINDOW_MS` grow in proportion. */
const BASE_TIMEOUT_MS = 1000;

/**
 * What delays a member: pauses of its process, the disk of its log or, on a leader, late answers of
 * its quorum. Answers are late if the leader loses packets, because TCP then waits for a time-out.
 */
export type DelayCause = "pauses" | "slow-disk" | "late-answers";

/** A delay and its cause. */
export interface Delay {
  readonly cause: DelayCause;
  readonly ms: number;
}

const NO_DELAY: Delay = { cause: "pauses", ms: 0 };

/** Measures this member's delays over the last seconds. */
export class DelayMeter {
  /** The shortest delay that counts as slow, in ms. */
  readonly slowMs: number;
  readonly #windowMs: number;
  readonly #tickMs: number;
  /** The longest delay of each of the last windows, oldest first. */
  readonly #windows: Delay[] = [];
  /** The longest delay of the open window. */
  #longest = NO_DELAY;
  #windowEndMs: number | null = null;
  #lastTickMs: number | null = null;

  constructor(config: Pick<MemberConfig, "electionTimeoutMs" | "heartbeatIntervalMs">) {
    const scale = Math.max(1, config.electionTimeoutMs / BASE_TIMEOUT_MS);
    this.slowMs = SLOW_MS * scale;
    this.#windowMs = WINDOW_MS * scale;
    this.#tickMs = config.heartbeatIntervalMs;
  }

  /**
   * Records the delays since the previous tick. Call it once per tick. `diskWaitTicks` is how long
   * the current write of the log has been waiting. `silentTicks` is how long a leader has not heard
   * from a quorum, which is one tick if all is well.
   */
  tick(nowMs: number, diskWaitTicks: number, silentTicks = 0): void {
    this.#observe("pauses", nowMs - (this.#lastTickMs ?? nowMs) - this.#tickMs);
    this.#observe("slow-disk", diskWaitTicks * this.#tickMs);
    this.#observe("late-answers", (silentTicks - 1) * this.#tickMs);
    this.#lastTickMs = nowMs;
    this.#windowEndMs ??= nowMs + this.#windowMs;
    if (nowMs < this.#windowEndMs) return;
    this.#windows.push(this.#longest);
    if (this.#windows.length > WINDOWS) this.#windows.shift();
    this.#longest = NO_DELAY;
    this.#windowEndMs = nowMs + this.#windowMs;
  }

  #observe(cause: DelayCause, ms: number): void {
    if (ms > this.#longest.ms) this.#longest = { cause, ms };
  }

  /** The longest recent delay in ms. Null until the member has run for long enough to know. */
  get worstMs(): number | null {
    if (this.#windows.length < WINDOWS) return null;
    return Math.max(this.#longest.ms, ...this.#windows.map(({ ms }) => ms));
  }

  /** The median delay if the member has been slow for some seconds and still is; else null. */
  get lasting(): Delay | null {
    if (this.#windows.length < WINDOWS || this.#windows.at(-1)!.ms < this.slowMs) return null;
    const median = this.#windows.toSorted((a, b) => a.ms - b.ms)[Math.floor(WINDOWS / 2)]!;
    return median.ms >= this.slowMs ? median : null;
  }
}
